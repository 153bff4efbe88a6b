"""Line comparison, ignoring bullets, numbers and spacing.

Duplicate lines are distinguished by the heading above them and by their occurrence number.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from functools import lru_cache
from typing import NamedTuple

Key = tuple[str, str, int]
"""A normalized line, the context that distinguishes it from equal lines, and its occurrence."""
_LIST_MARKER = re.compile(r"\s*(?:(?:[-*+]|\d{1,9}[.)])(?:\s+|$))?")


class Layout(NamedTuple):
    """The properties of a file as a whole, as opposed to its lines."""

    has_bom: bool
    """Whether it starts with a byte order mark."""
    crlf: bool


@lru_cache(64)
def split_lines(text: str) -> tuple[Sequence[str], Layout]:
    """Return the lines of a text and its layout."""
    has_bom = text.startswith("\ufeff")
    crlf = text.count("\r\n") * 2 > text.count("\n")
    text = text.removeprefix("\ufeff").replace("\r\n", "\n").removesuffix("\n")
    layout = Layout(has_bom, crlf)
    if not text:
        return (), layout
    return tuple(text.split("\n")), layout


def join_lines(lines: Sequence[str], layout: Layout) -> str:
    """Join lines into a text that ends with a newline."""
    text = "".join(f"{line}\n" for line in lines)
    if layout.crlf:
        text = text.replace("\n", "\r\n")
    if layout.has_bom:
        text = f"\ufeff{text}"
    return text


def remove_lines(text: str, keys: Collection[Key]) -> str:
    """Return `text` without the lines that have one of `keys`."""
    lines, layout = split_lines(text)
    keyed_lines = zip(compute_line_keys(lines), lines, strict=True)
    return join_lines([line for key, line in keyed_lines if key not in keys], layout)


def is_fence(line: str) -> bool:
    """Return whether `line` opens or closes a block of code."""
    return line.lstrip().startswith(("```", "~~~"))


@lru_cache(16384)
def normalize_line(line: str) -> str:
    """Return the form in which a line is compared."""
    if "|" in line and "-" in line:
        cells = [cell.strip().strip(":") for cell in line.strip().strip("|").split("|")]
        if all(cell and not cell.strip("-") for cell in cells):
            return f"|---|{len(cells)}"  # a table's separator row, of any width
    if marker := _LIST_MARKER.match(line):
        line = line[marker.end() :]
    return " ".join(line.split())


def find_repeated_lines(texts: Iterable[Sequence[str]]) -> set[str]:
    """Return the normalized lines that occur more than once in any of `texts`."""
    repeated: set[str] = set()
    for lines in texts:
        counts = Counter(map(normalize_line, lines))
        repeated |= {line for line, count in counts.items() if count > 1 and line}
    return repeated


def compute_line_keys(lines: Sequence[str], repeated: Collection[str] = ()) -> list[Key]:
    """Return the key of each line. For the lines in `repeated`, it includes their heading."""
    keys: list[Key] = []
    occurrences: Counter[tuple[str, str]] = Counter()
    above = ""
    heading = ""
    for line in lines:
        normalized = normalize_line(line)
        if normalized.startswith("#"):
            heading = normalized
        if not normalized:
            context = above
        elif normalized in repeated and normalized != heading:
            context = heading
        else:
            context = ""
        identity = (normalized, context)
        occurrences[identity] += 1
        keys.append((*identity, occurrences[identity]))
        above = normalized or above
    return keys


_LONG_PARAGRAPH_TOKENS = 25
_SIMILARITY_MIN = 0.7
_CHECKBOX = re.compile(r"\[.\] ")
_KEY_PREFIX = re.compile(r"[^:|]{1,40}:\s")


def is_edit_of(first: str, second: str) -> bool:
    """Return whether one normalized line is an edited version of the other.

    That is so if one is a prefix of the other, both have the same `key:`, only the checkbox
    differs, or they are long paragraphs that are mostly the same. Overlap proves nothing for short
    lines, because the lines of a log are all similar.
    """
    if not first or not second:
        return False
    if first.startswith(second) or second.startswith(first):
        return True
    key_prefix = _KEY_PREFIX.match(first)
    if key_prefix and second.startswith(key_prefix[0]):
        return True
    if _CHECKBOX.sub("", first, count=1) == _CHECKBOX.sub("", second, count=1):
        return True
    first_tokens = Counter(first.split())
    second_tokens = Counter(second.split())
    shorter, longer = sorted((first_tokens.total(), second_tokens.total()))
    if shorter < _LONG_PARAGRAPH_TOKENS:
        return False
    return (first_tokens & second_tokens).total() > _SIMILARITY_MIN * longer


def find_continuation(old: str, new: str) -> str | None:
    """Return what the normalized line `new` appends to `old`, or None if it lacks some of its text.

    The state of a checkbox is ignored.
    """
    old = _CHECKBOX.sub("", old, count=1)
    new = _CHECKBOX.sub("", new, count=1)
    if not new.startswith(old):
        return None
    continuation = new.removeprefix(old)
    if old[-1:].isdigit() and continuation[:1].isdigit():
        return None  # another number, not a longer text
    return continuation
