"""Reads a shared file's saves: what each one changed, and which lines were edited concurrently."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from waggle.base.utils.ids import normalize_id_prefix, require_unique_match
from waggle.base.utils.text import sanitize_line
from waggle.core.files.merged_text import UnreadableTextError, read_blob_text, replay_saves
from waggle.core.files.textmerge.conflicts import LineConflict, SavedChange, find_line_conflicts
from waggle.core.files.textmerge.merge import Text
from waggle.core.log.space import LocalSpace
from waggle.core.state.file_saves import StoredSave, list_file_saves

RECENT_SAVES = 50
"""How many recent saves are searched for concurrent edits of a line."""


def find_concurrent_edits(space: LocalSpace, path: str, text: Text) -> list[LineConflict]:
    """Return the lines that several devices changed concurrently in a file's recent saves."""
    changes = []
    for save in list_file_saves(space.refresh_view(), path)[-RECENT_SAVES:]:
        with suppress(UnreadableTextError):  # Such a save has no effect yet.
            base = read_blob_text(space, save.base)
            saved = read_blob_text(space, save.text)
            changes.append(SavedChange(save.replica, base, saved))
    return find_line_conflicts(text, changes)


def list_changed_lines(space: LocalSpace, save: StoredSave) -> tuple[list[str], list[str]]:
    """Return the lines that `save` added and those that it removed, or none if it is unreadable."""
    try:
        base = read_blob_text(space, save.base) or ""
        saved = read_blob_text(space, save.text) or ""
    except UnreadableTextError:
        return [], []
    old = Counter(base.splitlines())
    new = Counter(saved.splitlines())
    return [*(new - old).elements()], [*(old - new).elements()]


def read_version(
    space: LocalSpace, path: str, history: Sequence[StoredSave], prefix: str
) -> tuple[str, Text]:
    """Return the save in `history` whose id starts with `prefix`, and the file's text after it."""
    ids = [item.id for item in history]
    hint = f"See `waggle files log {sanitize_line(path)}`."
    prefix = normalize_id_prefix(prefix)
    matches = [item for item in ids if item.startswith(prefix)]
    save_id = require_unique_match(prefix, matches, "save", hint)
    return save_id, replay_saves(space, history[: ids.index(save_id) + 1])
