"""Aligns two diffs of one file side by side on the lines of their base. This module is pure.

Each base line has one row, whatever each side did to it. Added lines follow the lines that they
replace, so two fixes for the same bug appear next to each other.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from difflib import SequenceMatcher
from itertools import accumulate, zip_longest
from typing import Literal

from msgspec import Struct

CONTEXT_LINES = 3
"""The number of unchanged lines shown around each change."""
MARKED_CHARS_MAX = 400
"""Longer lines get no word-level highlighting."""
SIMILARITY_MIN = 0.4
"""Lines that are less similar than this are treated as unrelated."""
_TOKEN = re.compile(r"\w+|\s+|.")
_HUNK = re.compile(r"@@ -(\d+)(?:,(\d+))? \+")
_CHANGE = re.compile(r"(?=[-+])((?:-.*\n)*)(?:\\.*\n)?((?:\+.*\n)*)")
"""Captures the removed and the added lines, around any "No newline at end of file" marker."""
PAIRED_MIN = 40
Span = tuple[int, int]


class Edit(Struct, frozen=True):
    """A zero-based range of base lines and its replacement. Either may be empty."""

    start: int
    removed_count: int
    lines: tuple[str, ...]

    @property
    def end(self) -> int:
        """The index of the base line that follows the edit."""
        return self.start + self.removed_count


class Cell(Struct, frozen=True):
    """One side of a row."""

    kind: Literal["same", "gone", "new", "none"]
    text: str = ""
    number: int = 0
    """The one-based line number on this side. For a removed line, that of the line now there."""
    marks: tuple[Span, ...] = ()
    """The spans that differ from the line that it replaces or is replaced by."""


EMPTY_CELL = Cell("none")


class AlignedRow(Struct, frozen=True):
    """One base line on both sides, or lines that were added at the same position."""

    number: int | None
    """The one-based line number in the base, or None for added lines."""
    left: Cell
    right: Cell
    starts_hunk: bool = False
    """Whether this is the first row or follows omitted lines."""

    @property
    def changed_line_count(self) -> int:
        """The number of changed lines in this row."""
        return sum(cell.kind in {"gone", "new"} for cell in (self.left, self.right))


def parse_edits(patch: str, max_added: int = sys.maxsize) -> list[Edit]:
    """Parse one file's patch into edits, stopping after about `max_added` added lines.

    Context lines are not part of any edit.
    """
    edits: list[Edit] = []
    text, offset, base_index = f"{patch}\n", 0, 0
    while offset < len(text) and max_added > 0:
        if hunk_header := _HUNK.match(text, offset):
            base_index = int(hunk_header[1]) - (hunk_header[2] != "0")
        if change := _CHANGE.match(text, offset):
            removed_count, added_count = change[1].count("\n"), change[2].count("\n")
            lines = [
                line[1:]
                for line in change[2].split("\n", min(added_count, max_added))[
                    : min(added_count, max_added)
                ]
            ]
            edits += _split_linewise(Edit(base_index, removed_count, tuple(lines)), added_count)
            offset, base_index, max_added = (
                change.end(),
                base_index + removed_count,
                max_added - added_count,
            )
        else:
            base_index += text[offset] == " "
            offset = text.index("\n", offset) + 1
    return edits


def _split_linewise(edit: Edit, added_count: int) -> Iterable[Edit]:
    """Split a long line-for-line replacement, as in a lock file, into one edit per line."""
    if added_count != edit.removed_count or added_count <= PAIRED_MIN:
        return (edit,)
    return (Edit(edit.start + n, 1, (line,)) for n, line in enumerate(edit.lines[:added_count]))


def align_edits(
    base: Sequence[str], left: Sequence[Edit], right: Sequence[Edit], context: int = CONTEXT_LINES
) -> Iterator[AlignedRow]:
    """Yield the side-by-side rows of two diffs, with `context` lines around each change."""
    sides = _EditCursor(left), _EditCursor(right)
    for begin, end in merge_spans(
        (max(0, edit.start - context), min(len(base), edit.end + context))
        for edit in (*left, *right)
    ):
        starts_hunk = True
        for base_index in range(begin, end + 1):
            for cells in zip_longest(
                *(side.take_added_cells(base_index) for side in sides), fillvalue=EMPTY_CELL
            ):
                yield AlignedRow(None, cells[0], cells[1], starts_hunk)
                starts_hunk = False
            if base_index < end:
                text = base[base_index]
                yield AlignedRow(
                    base_index + 1,
                    sides[0].build_base_cell(base_index, text),
                    sides[1].build_base_cell(base_index, text),
                    starts_hunk,
                )
                starts_hunk = False


def merge_spans(spans: Iterable[Span]) -> list[Span]:
    """Return `spans` in order, with those that overlap or touch joined."""
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


class _EditCursor:
    """Steps through one side's edits, in the order of the base lines."""

    def __init__(self, edits: Sequence[Edit]) -> None:
        self._edits = edits
        self._next = 0
        self._shift = 0
        """The net number of lines that were added before the current position."""
        self._marks: dict[int, tuple[Span, ...]] = {}

    def build_base_cell(self, base_index: int, text: str) -> Cell:
        """Return this side's cell for a base line, which is either unchanged or removed."""
        edit = self._edits[self._next] if self._next < len(self._edits) else None
        if edit is None or base_index < edit.start:
            return Cell("same", text, base_index + 1 + self._shift)
        n, number = base_index - edit.start, edit.start + 1 + self._shift
        if n >= len(edit.lines):
            return Cell("gone", text, number)
        old_marks, self._marks[n] = find_differing_spans(text, edit.lines[n])
        return Cell("gone", text, number, old_marks)

    def take_added_cells(self, base_index: int) -> Iterator[Cell]:
        """Yield the lines that were added before a base line, and advance the cursor."""
        while self._next < len(self._edits) and self._edits[self._next].end == base_index:
            edit = self._edits[self._next]
            for n, text in enumerate(edit.lines):
                number = edit.start + 1 + self._shift + n
                yield Cell("new", text, number, self._marks.pop(n, ()))
            self._marks.clear()
            self._shift += len(edit.lines) - edit.removed_count
            self._next += 1


def find_differing_spans(old: str, new: str) -> tuple[tuple[Span, ...], tuple[Span, ...]]:
    """Return the spans that differ in each line, or none if the lines are too dissimilar."""
    if max(len(old), len(new)) > MARKED_CHARS_MAX:
        return (), ()
    tokens = _TOKEN.findall(old), _TOKEN.findall(new)
    matcher = SequenceMatcher(None, *tokens, autojunk=False)
    common_chars = sum(
        len(token)
        for start, _, n in matcher.get_matching_blocks()
        for token in tokens[0][start : start + n]
        if token.strip()
    )
    required_chars = SIMILARITY_MIN * max(len(old.replace(" ", "")), len(new.replace(" ", "")))
    if common_chars < required_chars:
        return (), ()
    changed = [opcode[1:] for opcode in matcher.get_opcodes() if opcode[0] != "equal"]
    return (
        _to_character_spans(tokens[0], [(begin, end) for begin, end, _, _ in changed]),
        _to_character_spans(tokens[1], [(begin, end) for _, _, begin, end in changed]),
    )


def _to_character_spans(tokens: Sequence[str], token_ranges: Iterable[Span]) -> tuple[Span, ...]:
    """Convert ranges of tokens to ranges of characters."""
    starts = [0, *accumulate(map(len, tokens))]
    return tuple((starts[begin], starts[end]) for begin, end in token_ranges if end > begin)
