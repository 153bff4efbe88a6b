"""Find lines that two writers changed concurrently, which a person has to resolve."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from difflib import SequenceMatcher

from msgspec import Struct

from waggle.core.files.textmerge.lines import normalize_line
from waggle.core.files.textmerge.merge import Text

_LINES_MAX = 2000


class SavedChange(Struct, frozen=True):
    """A save: its author, its base and its text."""

    by: str
    base: Text
    text: Text


class LineConflict(Struct, frozen=True):
    """Several versions of one line that were all kept."""

    lines: tuple[int, ...]
    """Their line numbers, starting at 1."""
    by: tuple[str, ...]
    """Their authors, in the same order."""


def find_line_conflicts(current: Text, changes: Iterable[SavedChange]) -> list[LineConflict]:
    """Return the groups of lines in `current` that are concurrent edits of the same line."""
    line_numbers: dict[str, int] = {}
    for number, line in enumerate((current or "").splitlines(), 1):
        line_numbers.setdefault(normalize_line(line), number)
    versions: dict[str, dict[int, str]] = defaultdict(dict)
    for change in changes:
        base_lines = (change.base or "").splitlines()
        saved_lines = (change.text or "").splitlines()
        for old_line, new_line in _iter_replaced_lines(base_lines, saved_lines):
            old = normalize_line(old_line)
            new = normalize_line(new_line)
            if new in line_numbers and old not in line_numbers:
                versions[old].setdefault(line_numbers[new], change.by)
    conflicts = []
    for author_by_number in versions.values():
        if len(author_by_number) > 1:
            numbers = tuple(sorted(author_by_number))
            authors = tuple(author_by_number[number] for number in numbers)
            conflicts.append(LineConflict(numbers, authors))
    return sorted(conflicts, key=lambda conflict: conflict.lines)


def _iter_replaced_lines(old: Sequence[str], new: Sequence[str]) -> Iterable[tuple[str, str]]:
    """Yield the pairs of lines in which the second replaced the first."""
    if len(old) > _LINES_MAX or len(new) > _LINES_MAX:
        return
    opcodes = SequenceMatcher(None, old, new).get_opcodes()
    for operation, old_start, old_end, new_start, new_end in opcodes:
        if operation != "replace" or old_end - old_start != new_end - new_start:
            continue
        for old_line, new_line in zip(old[old_start:old_end], new[new_start:new_end], strict=True):
            if old_line and new_line:
                yield old_line, new_line
