"""The files of the view: one for each space and version, and the removal of old ones.

A process keeps the file of its version for as long as it runs, whatever is installed meanwhile.
Versions up to 0.28.0 share one file, `SPACE.db`, and take every `*.db` for the view of a space.
"""

from __future__ import annotations

import os
from contextlib import suppress
from hashlib import blake2b

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.sqlite import delete_unused_database

_SUFFIX = ".sqlite"
_FORMER_SUFFIX = ".db"
PREVIOUS_VIEW_KEPT_S = 7 * 24 * 3600
"""How long the previous view is kept, so that two versions that take turns need no rebuilds."""


def get_view_path(store_dir: str, space: str, version: str) -> str:
    digest = blake2b(version.encode(), digest_size=8).hexdigest()
    return os.path.join(local_files.VIEWS.get_path(store_dir), f"{space}.{digest}{_SUFFIX}")


def list_views_by_space(store_dir: str) -> dict[str, list[str]]:
    """Return the paths of the views of all versions, by space."""
    directory = local_files.VIEWS.get_path(store_dir)
    views: dict[str, list[str]] = {}
    with suppress(FileNotFoundError):  # no space has been opened yet
        for name in sorted(os.listdir(directory)):
            if name.endswith((_SUFFIX, _FORMER_SUFFIX)):
                space = name.partition(".")[0]
                views.setdefault(space, []).append(os.path.join(directory, name))
    return views


def remove_old_views(store_dir: str, space: str, current_path: str) -> None:
    """Remove the other views of `space` that no process has open, except a recent previous one."""
    try:
        modified_s = {
            path: os.stat(path).st_mtime for path in list_views_by_space(store_dir).get(space, ())
        }
    except OSError:
        return  # such as when another process is removing them
    current_s = modified_s.pop(current_path, 0.0)
    old_paths = sorted(modified_s, key=lambda path: modified_s[path])
    if old_paths and current_s - modified_s[old_paths[-1]] < PREVIOUS_VIEW_KEPT_S:
        old_paths.pop()
    for path in old_paths:
        with suppress(WaggleError):  # it is in use, or read-only; the next command tries again
            delete_unused_database(path)
