"""The check after every command for accepted edits to shared files. It loads little."""

from __future__ import annotations

import sqlite3

from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.view import import_attribute, list_used_folds
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context

_KEEP_EDITS = "interfaces.commands.shared_files.candidate_edits:keep_accepted_edits"
"""Loaded by name like a command, because its package declares commands."""


def keep_edits_if_shared(context: Context, started_ms: int) -> None:
    """Apply the edits of what has been accepted, for a caller that began at `started_ms`."""
    if may_keep_edits(context, context.space):
        import_attribute(_KEEP_EDITS)(context, started_ms)


def may_keep_edits(context: Context, space: LocalSpace) -> bool:
    """Return whether files are shared in `space`, and the caller may save them."""
    is_sandboxed = context.in_race or context.is_authenticated
    if is_sandboxed or space.name != DEFAULT_SPACE or space.in_memory:
        return False
    try:
        has_saves = "files" in list_used_folds(space.view.db)
    except sqlite3.Error:  # the command has closed the view, or reports its damage
        return False
    is_sharing = has_saves or local_files.FILE_VERSIONS.exists(space.store_dir)
    return is_sharing and not space.is_enrolled
