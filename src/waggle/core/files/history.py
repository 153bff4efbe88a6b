"""Reads a shared file's saves: what each one changed, and which lines were edited concurrently."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from waggle.base.utils.ids import normalize_id_prefix, require_unique_match
from waggle.base.utils.text import sanitize_line
from waggle.core.files.known_versions import VersionStore
from waggle.core.files.merged_text import UnreadableTextError, read_save_texts
from waggle.core.files.textmerge.conflicts import LineConflict, SavedChange, find_line_conflicts
from waggle.core.files.textmerge.lines import normalize_line, split_lines
from waggle.core.files.textmerge.merge import Text
from waggle.core.log.space import LocalSpace
from waggle.core.state.file_modes import ReplayableSave, list_replayable_saves

RECENT_SAVES = 50
"""How many recent saves are searched for concurrent edits of a line."""


def find_concurrent_edits(space: LocalSpace, path: str, text: Text) -> list[LineConflict]:
    """Return the lines that several devices changed concurrently in a file's recent saves."""
    changes = []
    for save in list_replayable_saves(space.refresh_view(), path)[-RECENT_SAVES:]:
        with suppress(UnreadableTextError):  # Such a save has no effect yet.
            base, saved = read_save_texts(space, save)
            changes.append(SavedChange(save.replica, base, saved))
    return find_line_conflicts(text, changes)


def list_changed_lines(space: LocalSpace, save: ReplayableSave) -> tuple[list[str], list[str]]:
    """Return the lines that `save` added and those that it removed, or none if it is unreadable."""
    try:
        base, saved = read_save_texts(space, save)
    except UnreadableTextError:
        return [], []
    old = Counter((base or "").splitlines())
    new = Counter((saved or "").splitlines())
    return [*(new - old).elements()], [*(old - new).elements()]


def find_save_index(path: str, history: Sequence[ReplayableSave], prefix: str) -> int:
    """Return the index of the save in `history` whose id starts with `prefix`."""
    ids = [item.id for item in history]
    hint = f"To list the saved versions, run `waggle files log {sanitize_line(path)}`."
    prefix = normalize_id_prefix(prefix)
    matches = [item for item in ids if item.startswith(prefix)]
    return ids.index(require_unique_match(prefix, matches, "save", hint))


def number_kept_lines(store: VersionStore, since_s: float) -> dict[str, tuple[int, ...]]:
    """Return, by file, the numbers of the lines that were kept since `since_s` and are on disk."""
    kept_by_path = store.list_kept_lines(since_s)
    if not kept_by_path:
        return {}
    states = store.load_file_states()
    numbers_by_path = {}
    for path, kept in kept_by_path.items():
        lines, _ = split_lines(states[path].text or "")
        numbers = [number for number, line in enumerate(lines, 1) if normalize_line(line) in kept]
        if numbers:
            numbers_by_path[path] = tuple(numbers)
    return numbers_by_path
