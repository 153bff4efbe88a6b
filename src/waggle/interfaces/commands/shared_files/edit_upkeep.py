"""The check after every command for whether candidate_edits.py may have work. It loads little."""

from __future__ import annotations

import os
import sqlite3

from waggle.core.log.space import LocalSpace
from waggle.core.log.view.view import list_used_folds
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context
from waggle.interfaces.commands.shared_files.scan import DATABASE_FILE


def may_keep_edits(context: Context, space: LocalSpace) -> bool:
    """Return whether files are shared in `space`, and the caller may save them."""
    is_sandboxed = context.in_race or context.is_authenticated
    if is_sandboxed or space.name != DEFAULT_SPACE or space.in_memory:
        return False
    try:
        has_saves = "files" in list_used_folds(space.view.db)
    except sqlite3.Error:  # the command has closed the view, or reports its damage
        return False
    is_sharing = has_saves or os.path.exists(os.path.join(space.store_dir, DATABASE_FILE))
    return is_sharing and not space.is_enrolled
