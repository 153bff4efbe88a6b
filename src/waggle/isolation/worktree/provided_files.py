"""The files that waggle has put into a run. No candidate has them, whatever git ignores by then.

A directory is recorded as a whole, because it can be huge. Its files are told apart from the
agent's own only if the agent makes git see them.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import shutil
from collections.abc import Collection, Iterable

from msgspec import Struct

from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import iter_parent_dirs, read_file, translate_write_errors

_LIST_FILE = "provided"


class FileOrigin(Struct, frozen=True, kw_only=True):
    """Where and when a run got a path."""

    checkout: str
    """The user's checkout, or "" if the agent can add nothing of its own below the path."""
    time_ns: int


def keep_out_of_candidates(run_dir: str, paths: Iterable[str], checkout: str = "") -> None:
    """Never capture the untracked `paths` of a run.

    If they were copied from `checkout`, the agent can still add new files to their directories.
    """
    list_path = os.path.join(run_dir, _LIST_FILE)
    with translate_write_errors(list_path), open(list_path, "ab") as file:
        os.utime(list_path)  # only the disk's own clock compares with the times of files
        time_ns = os.stat(list_path).st_mtime_ns
        file.writelines(os.fsencode(f"{path}\0{checkout}\0{time_ns}\0") for path in paths)


def copy_list(run_dir: str, other_dir: str) -> None:
    """Keep the same paths out of a capture that uses `other_dir`."""
    with contextlib.suppress(FileNotFoundError):  # the run was given nothing
        shutil.copyfile(os.path.join(run_dir, _LIST_FILE), os.path.join(other_dir, _LIST_FILE))


def read_origins(run_dir: str) -> dict[str, FileOrigin]:
    """Return the paths that the run in `run_dir` was given."""
    try:
        fields = os.fsdecode(read_file(os.path.join(run_dir, _LIST_FILE))).split("\0")[:-1]
    except FileNotFoundError:
        return {}
    rows = itertools.batched(fields, 3, strict=False)  # a killed process may have cut one short
    return {
        row[0]: FileOrigin(checkout=row[1], time_ns=int(row[2])) for row in rows if len(row) == 3
    }


def find_exposed(git: Git, origins: dict[str, FileOrigin], changed: Collection[bytes]) -> set[str]:
    """Return paths that cover the provided files among the `changed` ones, and no other file."""
    paths = {os.fsdecode(path).rstrip("/") for path in changed}
    tops = {path: top for path in paths if (top := _find_top(path, origins))}
    if not tops:
        return set()
    tracked = set(map(os.fsdecode, git.run("ls-files", "-z").split(b"\0")))
    provided = {
        path
        for path, top in tops.items()
        if path not in tracked and (path == top or _came_from(origins[top], git, path))
    }
    # A whole directory is named if possible, since a command line cannot hold all of node_modules.
    with_work = {name for path in (paths | tracked) - provided for name in iter_parent_dirs(path)}
    return {_widen(path, tops[path], with_work) for path in provided}


def _widen(path: str, top: str, dirs_with_work: Collection[str]) -> str:
    while path != top and os.path.dirname(path) not in dirs_with_work:
        path = os.path.dirname(path)
    return path


def _find_top(path: str, origins: Collection[str]) -> str | None:
    return next((name for name in (path, *iter_parent_dirs(path)) if name in origins), None)


def _came_from(origin: FileOrigin, git: Git, path: str) -> bool:
    if not origin.checkout or os.path.lexists(os.path.join(origin.checkout, path)):
        return True
    try:  # the user may have deleted the original since
        return os.lstat(os.path.join(git.work_tree or "", path)).st_ctime_ns <= origin.time_ns
    except OSError:  # it has just vanished, so there is nothing to capture
        return True
