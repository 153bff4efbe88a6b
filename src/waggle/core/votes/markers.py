"""Find the part of a reply that is marked as its answer. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import accumulate

ANSWER_MARKER = "ANSWER:"
FENCE = re.compile(r"\s*+(`{3,}+|~{3,}+)[^`]*+$")
MARKER_LINE = (
    r" {0,3}(?:#+ |[-*+] )?(?P<emphasis>[*_`]{1,3})?%s[*_`]{0,3}:"
    r"(?:(?(emphasis)[*_`]{1,3}(?!\S)|(?!))|\*\*|__)?"
)
"""Matches a marker with its Markdown decoration. A quoted one is somebody else's."""
CONFIDENCE_LINE = re.compile(r"[-#*_` ]*CONFIDENCE[*_`]*:[*_` ]*(100|[0-9]{1,2})[%*_`.\s]*")
ANSWER_LINE = re.compile(MARKER_LINE % "ANSWER")
_STRAY_MARKER = re.compile(rf"{ANSWER_MARKER}|(?i:final answer)[*_]{{0,3}}:")
"""Models write a final answer in any case. A mere `answer:` is common in evidence."""
_INLINE_QUOTATION = re.compile(r"""`[^`]*`|"[^"]*"|\u201c[^\u201c\u201d]*\u201d|\B'[^']*'""")


def enumerate_outside_fences(lines: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield the lines that are not in a fenced code block, with their indexes."""
    opening = ""
    for index, line in enumerate(lines):
        fence = FENCE.match(line)
        if opening:
            # A block can show another one, whose fence is shorter or of the other kind.
            if fence and fence[1].startswith(opening):
                opening = ""
            continue
        if fence is None:
            yield index, line
            if marker := ANSWER_LINE.match(line):  # a block can start on the marker's line
                fence = FENCE.match(line, marker.end())
        if fence:
            opening = fence[1]


def locate_answer(text: str, *, is_marked: bool) -> tuple[tuple[int, int], bool]:
    """Return the offsets of the answer in `text`, and whether it follows `ANSWER:`.

    It ends before a last line that states a confidence. A text that `is_marked` has lost a marker.
    """
    body, newline, last_line = text.rstrip().rpartition("\n")
    end = len(body) if newline and CONFIDENCE_LINE.fullmatch(last_line) else len(text)
    start = 0 if is_marked else find_marker_end(text[:end])
    return (start or 0, end), start is not None


def find_marker_end(message: str) -> int | None:
    """Return the offset after the last `ANSWER:` that starts a line outside a code block.

    A model that corrects itself repeats the marker.
    """
    markers = locate_markers(message)
    return markers[-1][1] if markers else None


def locate_markers(message: str) -> list[tuple[int, int]]:
    """Return the offsets of each `ANSWER:` that starts a line outside a code block."""
    lines = message.split("\n")
    starts = list(accumulate((len(line) + 1 for line in lines), initial=0))
    return [
        (starts[index], starts[index] + marker.end())
        for index, line in enumerate_outside_fences(lines)
        if (marker := ANSWER_LINE.match(line))
    ]


def list_stray_answers(answer: str) -> list[str]:
    """Return what follows each `ANSWER:` within a later line of the prose in `answer`."""
    stray = []
    for index, line in enumerate_outside_fences(answer.split("\n")):
        is_quoted = line.startswith(("    ", "\t")) or line.lstrip().startswith(">")
        if index == 0 or is_quoted or not _STRAY_MARKER.search(line):
            continue
        if _STRAY_MARKER.search(_INLINE_QUOTATION.sub("", line)):
            stray.append(_STRAY_MARKER.split(line)[-1].removeprefix("**").strip())
    return stray
