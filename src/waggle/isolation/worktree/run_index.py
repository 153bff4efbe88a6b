"""The index of a run's own repository, if its files start with earlier work."""

from __future__ import annotations

import os
from collections.abc import Sequence

from waggle.base.git.fsck import GITLINK, find_missing_blobs
from waggle.base.git.libgit2 import Objects
from waggle.base.git.locate import Repository
from waggle.base.git.scratch import UnmergedEntry
from waggle.base.git.subprocess_git import Git


def write_index(
    repository: Repository,
    git: Git,
    git_dir: str,
    change: tuple[str, str],
    unmerged: Sequence[UnmergedEntry] | None,
) -> None:
    """Adjust the index in the new repository `git_dir`, which has the result of `change`.

    If `unmerged` is None, the change becomes unstaged. Otherwise it stays staged, with these
    conflicts, as in git's own rebase. There `git checkout --theirs .` keeps all of the change.
    """
    base, content = change
    in_run_index = {"GIT_INDEX_FILE": os.path.join(git_dir, "index")}
    if unmerged is None:
        git.run("read-tree", base, env=in_run_index)
        return
    # If two files were renamed to one, a side can be a merge that was never stored.
    blobs = {entry.oid for entry in unmerged if entry.mode != GITLINK}
    missing = find_missing_blobs(Objects(repository.common_dir), blobs)
    _copy_objects(git, git_dir, [content, f"^{base}", *(blobs - missing)])
    # Git takes a path's stages only after its merged entry was removed.
    rows = [f"0 {entry.oid} 0\t{entry.path}\0" for entry in unmerged]
    stored = [entry for entry in unmerged if entry.oid not in missing]
    rows += [f"{entry.mode} {entry.oid} {entry.stage}\t{entry.path}\0" for entry in stored]
    data = "".join(rows).encode(errors="surrogateescape")
    git.run("update-index", "-z", "--index-info", data=data, env=in_run_index)


def _copy_objects(git: Git, git_dir: str, revisions: Sequence[str]) -> None:
    """Copy the objects of `revisions` into `git_dir`, since a sandbox hides recent objects."""
    request = "".join(f"{revision}\n" for revision in revisions).encode()
    pack = git.run("pack-objects", "--revs", "--stdout", "--quiet", data=request)
    in_run_objects = {"GIT_OBJECT_DIRECTORY": os.path.join(git_dir, "objects")}
    git.run("unpack-objects", "-q", data=pack, env=in_run_objects)
