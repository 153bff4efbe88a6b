"""Find the saves that removed lines which nobody may have meant to remove, and put those back."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import cache, cached_property
from itertools import groupby, pairwise
from typing import Literal

from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.files.known_versions import MERGE_CACHE_MAX, VersionStore
from waggle.core.files.merged_text import (
    UnreadableTextError,
    compute_merged_text,
    merge_saves,
    read_blob_text,
    read_save_texts,
)
from waggle.core.files.textmerge.front_matter import find_front_matter_end
from waggle.core.files.textmerge.lines import Key, compute_line_keys, remove_lines
from waggle.core.files.textmerge.merge import Text, merge_text
from waggle.core.files.textmerge.stamp import remove_stamps
from waggle.core.files.textmerge.versions import FileVersion, find_lost_lines
from waggle.core.log.space import LocalSpace
from waggle.core.state.file_modes import ReplayableSave, list_replayable_saves
from waggle.core.state.file_saves import GUESSED_LINES_MAX

SAVES_MAX = 300
"""How many of a file's latest saves are examined."""
MASS_REMOVAL_MIN = 3
"""A save that removes this many lines, and more than half of all, removes most of a file."""
ROUTINE_OVERWRITES_MIN = 3
"""After this many overwrites in a row by one device, a file counts as one that is overwritten."""
ROUTINE_UPDATES_MIN = 5
"""After this many updates of one line in a row by one device, the line counts as a field."""
RemovalReason = Literal["guess", "most", "overwritten"]
"""The writer may not have seen the lines, they were most of the file, or a later value won."""


class Removal(Struct, frozen=True):
    """Lines that a save removed."""

    save: ReplayableSave
    reason: RemovalReason
    source: FileVersion
    """A text that had them."""
    keys: frozenset[Key]

    @property
    def lines(self) -> list[str]:
        """The lines as they were written, in order."""
        keyed_lines = zip(compute_line_keys(self.source.lines), self.source.lines, strict=True)
        return [line for key, line in keyed_lines if key in self.keys]


class _SavedEdit(Struct, frozen=True, dict=True):
    """A save with its texts."""

    index: int
    """Its position among all saves of the file."""
    save: ReplayableSave
    base: FileVersion
    saved: FileVersion

    @cached_property
    def missing_lines(self) -> set[str]:
        """The lines of the base that the text lacks verbatim, which are quick to find."""
        return set(self.base.lines).difference(self.saved.lines, [""])

    @cached_property
    def added_lines(self) -> set[str]:
        """The lines of the text that the base lacks verbatim."""
        return set(self.saved.lines).difference(self.base.lines, [""])

    @cached_property
    def lost_keys(self) -> frozenset[Key]:
        """The lines that it removed."""
        if not self.missing_lines:
            return frozenset()
        return find_lost_lines(self.base, self.saved)

    @property
    def removes_half(self) -> bool:
        """Whether it may have removed at least half of the lines of a file that still exists."""
        if not self.missing_lines:
            return False
        line_count = len(set(self.base.lines) - {""})
        return self.saved.text is not None and 2 * len(self.missing_lines) >= line_count

    @property
    def is_overwrite(self) -> bool:
        """Whether it replaced at least half of the file with a similar amount of text."""
        return self.removes_half and 2 * len(self.added_lines) >= len(self.missing_lines)

    def updates(self, previous: _SavedEdit) -> bool:
        """Return whether it only replaces lines, among them one that its device has just saved."""
        return (
            self.save.replica == previous.save.replica
            and bool(self.missing_lines)
            and len(self.added_lines) == len(self.missing_lines)
            and not self.missing_lines.isdisjoint(previous.added_lines)
        )


def find_removals(
    space: LocalSpace, store: VersionStore, path: str, since_s: float
) -> list[Removal]:
    """Return the doubtful removals since `since_s` whose lines are still gone, newest first."""
    saves = list_replayable_saves(space.refresh_view(), path)
    old_count = sum(timestamp_to_millis(save.at) < since_s * 1000 for save in saves)
    start = max(old_count, len(saves) - SAVES_MAX)
    if start == len(saves):
        return []
    # A few earlier saves show whether the first of these only continue a routine.
    edits = _read_edits(space, saves, max(start - ROUTINE_UPDATES_MIN, 0))
    routine = _find_routine_overwrites(edits) | _find_routine_updates(edits)
    present = FileVersion(0, merge_saves(space, store, path, saves)).line_keys
    removed_later: set[str] = set()
    removals = []
    for edit in reversed(edits):
        if edit.index < start:
            break
        candidates = []
        if edit.index not in routine:
            candidates.append(_judge_edit(edit))
        # The texts between older saves are not cached, and would each need a whole replay.
        if len(saves) - edit.index < MERGE_CACHE_MAX and _changes_front_matter(edit):
            before = merge_saves(space, store, path, saves[: edit.index])
            candidates.append(_find_overwritten_values(edit, before))
        for candidate in filter(None, candidates):
            removal = _keep_missing_lines(candidate, present, removed_later)
            if removal.keys:
                removals.append(removal)
        removed_later |= edit.missing_lines
    return removals


def _read_edits(space: LocalSpace, saves: Sequence[ReplayableSave], start: int) -> list[_SavedEdit]:
    """Return the saves from the index `start` on, with their texts."""

    @cache  # the base of a save is usually the text of the one before
    def read_version(oid: str | None) -> FileVersion:
        text = read_blob_text(space, oid)
        return FileVersion(0, remove_stamps(text) if saves[0].may_hold_stamps else text)

    edits = []
    for index, save in enumerate(saves[start:], start):
        with suppress(UnreadableTextError):  # such a save has no effect yet
            edits.append(_SavedEdit(index, save, read_version(save.base), read_version(save.text)))
    return edits


def _find_routine_overwrites(edits: Sequence[_SavedEdit]) -> set[int]:
    """Return the saves of a device that keeps overwriting the file, such as a heartbeat.

    The first save of such a series is not routine, because it may have replaced a real text.
    """
    routine = set()
    for (is_overwrite, _), group in groupby(
        edits, lambda edit: (edit.is_overwrite, edit.save.replica)
    ):
        series = list(group)
        if not is_overwrite:
            continue
        for edit in series[1:]:
            is_whole = edit.base.line_keys.isdisjoint(edit.saved.line_keys)
            is_small = len(edit.missing_lines) < MASS_REMOVAL_MIN
            if (is_whole and is_small) or len(series) >= ROUTINE_OVERWRITES_MIN:
                routine.add(edit.index)
    return routine


def _find_routine_updates(edits: Sequence[_SavedEdit]) -> set[int]:
    """Return the saves of a device that keeps updating one field, such as a time in a report."""
    routine = set()
    for is_update, group in groupby(pairwise(edits), lambda pair: pair[1].updates(pair[0])):
        indexes = [edit.index for _, edit in group]
        if is_update and len(indexes) >= ROUTINE_UPDATES_MIN:
            routine.update(indexes[1:])
    return routine


def _judge_edit(edit: _SavedEdit) -> Removal | None:
    """Return the lines that `edit` removed from its base, if that is doubtful."""
    save = edit.save
    if edit.removes_half:
        count = len(edit.lost_keys)
        if count >= MASS_REMOVAL_MIN and 2 * count > len(edit.base.line_keys):
            return Removal(save, "most", edit.base, edit.lost_keys)
    if save.ignored_stamp or len(save.guessed) == GUESSED_LINES_MAX:
        return Removal(save, "guess", edit.base, edit.lost_keys)
    if not save.guessed:
        return None
    numbers = set(save.guessed)
    keys = compute_line_keys(edit.base.lines)
    guessed = frozenset(key for number, key in enumerate(keys, 1) if number in numbers and key[0])
    return Removal(save, "guess", edit.base, guessed)


def _get_front_matter(version: FileVersion) -> Sequence[str]:
    return version.lines[: find_front_matter_end(version.lines) + 1]


def _changes_front_matter(edit: _SavedEdit) -> bool:
    return _get_front_matter(edit.base) != _get_front_matter(edit.saved)


def _find_overwritten_values(edit: _SavedEdit, before: Text) -> Removal:
    """Return the front matter that `edit` replaced although its base did not have it.

    A key can have only one value, so this is the one case in which the merge drops a line.
    """
    source = FileVersion(0, before)
    after = FileVersion(
        0, merge_text(edit.base.text, before, edit.saved.text, edit.save.merge_rules)
    )
    front_matter = {key for key in compute_line_keys(_get_front_matter(source)) if key[0]}
    keys = frozenset(front_matter - after.line_keys - edit.base.line_keys)
    return Removal(edit.save, "overwritten", source, keys)


def _keep_missing_lines(
    removal: Removal, present: frozenset[Key], removed_later: set[str]
) -> Removal:
    """Return `removal` without the lines that are back, or that a later save accounts for."""
    source = removal.source
    missing = set()
    for key, line in zip(compute_line_keys(source.lines), source.lines, strict=True):
        if key in removal.keys and key not in present and line not in removed_later:
            missing.add(key)
    return Removal(removal.save, removal.reason, source, frozenset(missing))


def restore_removed_lines(
    space: LocalSpace, store: VersionStore, path: str, save: ReplayableSave
) -> Text:
    """Return the file's text with the lines put back that are reported for `save`.

    If none are reported, all lines that it removed are put back. Raises `UnreadableTextError`.
    """
    removals = find_removals(space, store, path, since_s=0)
    sources = [(item.source, item.keys) for item in removals if item.save.id == save.id]
    if not sources:
        base, saved = (FileVersion(0, text) for text in read_save_texts(space, save))
        sources = [(base, find_lost_lines(base, saved))]
    text = compute_merged_text(space, store, path)
    for source, keys in sources:
        missing = keys - FileVersion(0, text).line_keys
        if source.text is not None and missing:
            without = remove_lines(source.text, _add_empty_lines(source, missing))
            text = merge_text(without, text, source.text)
    return text


def _add_empty_lines(source: FileVersion, keys: frozenset[Key]) -> set[Key]:
    """Return `keys` with the empty lines that follow them, which separate their paragraphs."""
    texts = {key[0] for key in keys}
    all_keys = compute_line_keys(source.lines)
    return {*keys, *(key for key in all_keys if not key[0] and key[1] in texts)}
