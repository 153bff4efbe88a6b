"""Finds the writes whose intent waggle could not know, for `files`, `status` and `prime`."""

from __future__ import annotations

import os
import sqlite3
from contextlib import closing
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.utils.text import (
    format_timestamp,
    shorten_id,
)
from waggle.core.files.doubts import FileDoubts, KeptLines, RemovedLines
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.shared_files.scan import may_share_files

if TYPE_CHECKING:
    from waggle.core.files.known_versions import VersionStore
    from waggle.core.files.removals import Removal

LINES_LISTED_MAX = 20


def find_doubts_or_warn(context: Context) -> FileDoubts:
    """Return the doubts for a command that is about something else. Errors become warnings."""
    if not may_share_files(context):
        return FileDoubts()
    from waggle.core.files.known_versions import VersionStore

    try:
        with closing(VersionStore(context.space.store_dir)) as store:
            return find_doubts(context, store)
    except (WaggleError, OSError, sqlite3.Error) as error:
        context.emit(
            "warning",
            "waggle could not check whether lines were removed from shared files by accident. To "
            f"check again, run `waggle files`. The error was: {error}",
        )
        return FileDoubts()


def find_doubts(context: Context, store: VersionStore) -> FileDoubts:
    """Return the doubts about all files that this device shares."""
    from waggle.core.files.disk import find_shared_root
    from waggle.core.files.history import number_kept_lines
    from waggle.core.files.known_versions import REPORT_WINDOW_S
    from waggle.core.files.removals import find_removals
    from waggle.core.state.file_saves import list_saved_paths

    since_s = context.runtime.now_ms() / 1000 - REPORT_WINDOW_S
    shared_paths = store.list_shared_paths()
    removals: list[tuple[str, Removal]] = []
    for path in list_saved_paths(context.space.refresh_view()):
        if find_shared_root(path, shared_paths):
            removals += [
                (path, item) for item in find_removals(context.space, store, path, since_s)
            ]
    removals.sort(key=lambda row: row[1].save.at, reverse=True)
    return FileDoubts(
        removed=tuple(_describe_removal(context, path, removal) for path, removal in removals),
        kept=tuple(
            KeptLines(path=path, lines=numbers)
            for path, numbers in number_kept_lines(store, since_s).items()
            if find_shared_root(path, shared_paths)
        ),
    )


def _describe_removal(context: Context, path: str, removal: Removal) -> RemovedLines:
    save = removal.save
    lines = removal.lines
    argument = format_path_argument(context, path)
    return RemovedLines(
        path=path,
        save=save.id,
        at=format_timestamp(save.at),
        device=save.replica,
        reason=removal.reason,
        count=len(lines),
        lines=tuple(lines[:LINES_LISTED_MAX]),
        restore=f"waggle files restore {argument} --removed-by {shorten_id(save.id)}",
    )


def format_path_argument(context: Context, path: str) -> str:
    """Return the shared file `path` as an argument for a command in the caller's directory."""
    import shlex

    relative = get_relative_path(context, path)
    if relative.startswith("-"):
        relative = f"./{relative}"
    return shlex.quote(relative)


def get_relative_path(context: Context, path: str) -> str:
    """Return the path of the shared file `path` from the caller's directory."""
    root = os.path.realpath(context.repository.work_tree or "")
    return os.path.relpath(os.path.join(root, path), os.path.realpath(context.cwd))
