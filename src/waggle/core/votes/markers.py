"""Find the part of a reply that is marked as its answer. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

FENCE = re.compile(r"\s*(```|~~~)[^`]*$")
MARKER_LINE = (
    r" {0,3}(?:#+ |[-*+] )?(?P<emphasis>[*_`]{1,3})?%s[*_`]{0,3}:"
    r"(?:(?(emphasis)[*_`]{1,3}(?!\S)|(?!))|\*\*|__)?"
)
"""Matches a marker with its Markdown decoration. A quoted one is somebody else's."""
CONFIDENCE_LINE = re.compile(r"[-#*_` ]*CONFIDENCE[*_`]*:[*_` ]*(100|[0-9]{1,2})[%*_`.\s]*")
ANSWER_LINE = re.compile(MARKER_LINE % "ANSWER")


def enumerate_outside_fences(lines: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield the lines that are not in a fenced code block, with their indexes."""
    is_inside = False
    for index, line in enumerate(lines):
        if FENCE.match(line):
            is_inside = not is_inside
        elif not is_inside:
            yield index, line


def locate_answer(text: str, *, is_marked: bool) -> tuple[tuple[int, int], bool]:
    """Return the offsets of the answer in `text`, and whether it follows `ANSWER:`.

    It ends before a last line that states a confidence. A text that `is_marked` has lost a marker.
    """
    body, newline, last_line = text.rstrip().rpartition("\n")
    end = len(body) if newline and CONFIDENCE_LINE.fullmatch(last_line) else len(text)
    start = 0 if is_marked else find_marker_end(text[:end])
    return (start or 0, end), start is not None


def find_marker_end(message: str) -> int | None:
    """Return the offset after the first `ANSWER:` that starts a line outside a code block."""
    lines = message.split("\n")
    for index, line in enumerate_outside_fences(lines):
        if marker := ANSWER_LINE.match(line):
            return sum(len(earlier) + 1 for earlier in lines[:index]) + marker.end()
    return None
