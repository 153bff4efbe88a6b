"""The versions that a file has had, how two of them differ, and which is nearest to a text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from functools import cached_property
from itertools import product
from typing import NamedTuple

from msgspec import Struct

from waggle.core.files.textmerge.lines import (
    Key,
    compute_line_keys,
    find_continuation,
    is_edit_of,
    normalize_line,
    split_lines,
)
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.textmerge.wrapping import find_rewrapped_lines, join_rewrapped_paragraphs

_EDITED_LINE_WEIGHT = 0.5
"""The weight of an edited line. An added or removed line weighs 1."""
_PAIRS_MAX = 100
"""How many pairs of a removed and an added line are compared for each version."""
_CONTINUATION_PAIRS_MAX = 40_000


class FileVersion(Struct, frozen=True, dict=True):
    """A text that the file had on this device."""

    at: float
    """In seconds since the epoch."""
    text: Text
    """Without its stamp."""
    was_seen: bool = True
    """Whether someone here could have started from it, because they wrote or read it."""
    stamp: str = ""
    """The stamp that it had on disk: its own, or that of the version that its writer read."""

    @cached_property
    def lines(self) -> Sequence[str]:
        """Its lines, including the empty ones."""
        return split_lines(self.text or "")[0]

    @cached_property
    def line_keys(self) -> frozenset[Key]:
        """The keys of its non-empty lines."""
        return _compute_nonempty_keys(self.lines)


def _compute_nonempty_keys(lines: Sequence[str]) -> frozenset[Key]:
    return frozenset(key for key in compute_line_keys(lines) if key[0])


class LineDifference(NamedTuple):
    """The non-empty lines that only one of two texts has. A rewrapped paragraph is one line."""

    removed: frozenset[Key]
    added: frozenset[Key]


def compare_versions(old: FileVersion, new: FileVersion) -> LineDifference:
    """Return how `new` differs from `old`, apart from the wrapping of paragraphs."""
    old_keys = old.line_keys
    new_keys = new.line_keys
    if rewrapped := find_rewrapped_lines(old.lines, new.lines):
        joined = join_rewrapped_paragraphs((old.lines, new.lines), rewrapped)
        old_keys, new_keys = map(_compute_nonempty_keys, joined)
    return LineDifference(old_keys - new_keys, new_keys - old_keys)


def find_removed_lines(old: FileVersion, new: FileVersion) -> frozenset[Key]:
    """Return the lines of `old` that `new` lacks, except in paragraphs that were only rewrapped."""
    removed = old.line_keys - new.line_keys
    rewrapped = find_rewrapped_lines(old.lines, new.lines)
    if not rewrapped:
        return removed
    old_units, new_units = join_rewrapped_paragraphs((old.lines, new.lines), rewrapped)
    new_paragraphs = set(map(normalize_line, new_units))
    moved: set[str] = set()
    for unit in old_units:
        lines = unit.split("\n")
        if normalize_line(unit) in new_paragraphs and not rewrapped.isdisjoint(lines):
            moved.update(map(normalize_line, lines))
    return frozenset(key for key in removed if key[0] not in moved)


def find_lost_lines(old: FileVersion, new: FileVersion) -> frozenset[Key]:
    """Return the lines that `new` has removed from `old`, unless it only ticked or completed them.

    A line that gained whole words is lost, because `deploy docs` does not stand for `deploy`.
    """
    removed = find_removed_lines(old, new)
    continuations = map_lines_to_continuations(removed, new.line_keys - old.line_keys)
    completed = {
        key
        for key, rest in continuations.items()
        if not rest or (rest.isascii() and rest.isalpha())
    }
    return removed - completed


def map_lines_to_continuations(removed: Collection[Key], added: Collection[Key]) -> dict[Key, str]:
    """Return, for each `removed` line that an `added` one begins with, the text that follows."""
    continuations: dict[Key, str] = {}
    if len(removed) * len(added) > _CONTINUATION_PAIRS_MAX:
        return continuations
    for key, added_key in product(removed, sorted(added)):
        rest = find_continuation(key[0], added_key[0])
        if rest is not None:
            continuations.setdefault(key, rest)
    return continuations


def find_nearest_version(history: Sequence[FileVersion], target: FileVersion) -> FileVersion | None:
    """Return the version with the fewest changed lines. Ties go to an equal, then the latest."""
    distances = {
        index: len(version.line_keys ^ target.line_keys)
        for index, version in enumerate(history)
        if version.text is not None
    }
    if not distances:
        return None
    # Even if all its differences are edited lines, a version beyond this cannot be the nearest.
    distance_max = min(distances.values()) * 2 / _EDITED_LINE_WEIGHT

    def weigh_version(index: int) -> tuple[float, bool, int, int]:
        difference = compare_versions(history[index], target)
        differs = history[index].text != target.text
        return _weigh_difference(difference), differs, -_count_shared_tokens(difference), -index

    candidates = [index for index, distance in distances.items() if distance <= distance_max]
    return history[min(candidates, key=weigh_version)]


def _weigh_difference(difference: LineDifference) -> float:
    removed, added = difference
    distance = len(removed) + len(added)
    if len(removed) * len(added) >= _PAIRS_MAX:
        return distance
    # `distance` counts an edited line twice: as removed and as added.
    return distance - (2 - _EDITED_LINE_WEIGHT) * count_edited_lines(difference)


def _count_shared_tokens(difference: LineDifference) -> int:
    """Count the tokens common to the removed and the added lines. It only breaks ties."""
    if not difference.removed or not difference.added:
        return 0
    return (_count_tokens(difference.removed) & _count_tokens(difference.added)).total()


def _count_tokens(keys: Collection[Key]) -> Counter[str]:
    tokens: Counter[str] = Counter()
    for line, _, _ in keys:
        tokens.update(line.split())
    return tokens


def count_edited_lines(difference: LineDifference) -> int:
    """Count the removed lines of which an added line looks like an edited version."""
    unmatched = sorted(difference.added)
    count = 0
    for key in sorted(difference.removed):
        for added_key in unmatched:
            if is_edit_of(key[0], added_key[0]):
                unmatched.remove(added_key)
                count += 1
                break
    return count
