"""A snapshot of the user's loose git objects, which hides newer candidates from an agent."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile

from waggle.base.git.locate import Repository
from waggle.isolation.worktree import agent_home, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

SNAPSHOT_DIR = "objects"


def share_objects(repository: Repository, tree: Worktree, *, include_new: bool) -> list[str]:
    """Point a run that has no mounts at the user's objects, and return the directories it reads.

    Unless `include_new` is set, this leaves out the loose objects of other candidates.
    """
    own, *alternates = run_dirs.list_object_dirs(repository)
    object_dirs, packs = [own], os.path.join(own, "pack")
    if not include_new:
        packed = os.path.join(tree.run_dir, "packed-objects")
        object_dirs = [snapshot_loose_objects(own, os.path.dirname(tree.run_dir)), packed]
        os.makedirs(packed, exist_ok=True)
        with contextlib.suppress(FileExistsError):  # an earlier program of this run needed it too
            os.symlink(packs, os.path.join(packed, "pack"))
    object_dirs += alternates
    # An agent may have replaced any part of this path with a symlink, which must not be followed.
    path, lines = ".git/objects/info/alternates", "".join(f"{item}\n" for item in object_dirs)
    if agent_home.read_small_file(tree.tree, path) not in {None, os.fsencode(lines)}:
        agent_home.replace_file(tree.tree, path, os.fsencode(lines), 0o644)
    return [*object_dirs, packs]


def snapshot_loose_objects(path: str, race_dir: str) -> str:
    """Return a directory of the loose objects that existed when the race's first agent started."""
    snapshot_dir = os.path.join(race_dir, SNAPSHOT_DIR)
    if not os.path.exists(snapshot_dir):
        temp_dir = tempfile.mkdtemp(prefix="objects-", dir=race_dir)
        os.mkdir(os.path.join(temp_dir, "pack"))
        for name in os.listdir(path):
            if len(name) == len("ff"):
                # The user's git may have just packed some or all of them.
                with contextlib.suppress(shutil.Error, FileNotFoundError):
                    target = os.path.join(temp_dir, name)
                    shutil.copytree(
                        os.path.join(path, name), target, copy_function=_hardlink_or_copy
                    )
        try:
            os.rename(temp_dir, snapshot_dir)
        except OSError:  # another run created it first
            run_dirs.remove_run_dir(temp_dir)
    return snapshot_dir


def _hardlink_or_copy(source: str, target: str) -> None:
    """Hard-link an immutable file, or copy it if `target` is on another file system."""
    try:
        os.link(source, target)
    except OSError:
        shutil.copyfile(source, target)
