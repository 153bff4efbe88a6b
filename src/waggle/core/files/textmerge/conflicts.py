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
    for item in changes:
        for old, new in _iter_replaced_lines(
            (item.base or "").splitlines(), (item.text or "").splitlines()
        ):
            if normalize_line(new) in line_numbers and normalize_line(old) not in line_numbers:
                versions[normalize_line(old)].setdefault(line_numbers[normalize_line(new)], item.by)
    conflicts = [sorted(numbers.items()) for numbers in versions.values() if len(numbers) > 1]
    return sorted(
        (
            LineConflict(tuple(n for n, _ in item), tuple(by for _, by in item))
            for item in conflicts
        ),
        key=lambda item: item.lines,
    )


def _iter_replaced_lines(old: Sequence[str], new: Sequence[str]) -> Iterable[tuple[str, str]]:
    """Yield the pairs of lines in which the second replaced the first."""
    if len(old) > _LINES_MAX or len(new) > _LINES_MAX:
        return
    for operation, old_start, old_end, new_start, new_end in SequenceMatcher(
        None, old, new
    ).get_opcodes():
        if operation == "replace" and old_end - old_start == new_end - new_start:
            yield from (
                pair
                for pair in zip(old[old_start:old_end], new[new_start:new_end], strict=True)
                if all(pair)
            )
