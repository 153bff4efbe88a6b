"""A snapshot of the user's loose git objects, which hides newer candidates from an agent."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile

import msgspec

from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.isolation.worktree import agent_home, run_dirs
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.isolation.worktree.run_refs import CANDIDATES_BRANCH

SNAPSHOT_DIR = "objects"
"""The snapshot that the authors of one task share. It is next to their run directories."""
_OWN_SNAPSHOT_DIR = "own-objects"
"""The snapshot of any other run. It is in the run's directory, and is removed with that."""
_TIPS_FILE = "tips.json"
"""The file in a shared snapshot that lists the commits whose history is known to be complete."""


def share_objects(repository: Repository, tree: Worktree, *, include_new: bool) -> list[str]:
    """Point a run that has no mounts at the user's objects, and return the directories it reads.

    Unless `include_new` is set, this leaves out the loose objects of other candidates.
    """
    own, *alternates = run_dirs.list_object_dirs(repository)
    object_dirs, packs = [own], os.path.join(own, "pack")
    if not include_new:
        packed = os.path.join(tree.run_dir, "packed-objects")
        object_dirs = [provide_snapshot(repository, tree), packed]
        os.makedirs(packed, exist_ok=True)
        with contextlib.suppress(FileExistsError):  # an earlier program of this run needed it too
            os.symlink(packs, os.path.join(packed, "pack"))
    object_dirs += alternates
    # An agent may have replaced any part of this path with a symlink, which must not be followed.
    path, lines = ".git/objects/info/alternates", "".join(f"{item}\n" for item in object_dirs)
    if agent_home.read_small_file(tree.tree, path) not in {None, os.fsencode(lines)}:
        agent_home.replace_file(tree.tree, path, os.fsencode(lines), 0o644)
    return [*object_dirs, packs]


def provide_snapshot(repository: Repository, tree: Worktree) -> str:
    """Return a directory with the loose objects that the run in `tree` may read.

    An author gets those that existed when the task's first author started, so that a late starter
    cannot read an earlier one's candidate. Of the newer ones, it gets only the history of its base
    and of the user's branches and tags, without which its git would fail.
    """
    objects_dir = run_dirs.list_object_dirs(repository)[0]
    if tree.is_plain:
        own_dir = os.path.join(tree.run_dir, _OWN_SNAPSHOT_DIR)
        snapshot_loose_objects(objects_dir, own_dir)
        return own_dir
    shared_dir = os.path.join(os.path.dirname(tree.run_dir), SNAPSHOT_DIR)
    tips_path = os.path.join(shared_dir, _TIPS_FILE)
    tips = _list_tips(repository, tree)
    if not snapshot_loose_objects(objects_dir, shared_dir):
        complete = set(read_cache_file(tips_path, list[str]) or ())
        for oid in _list_objects_between(repository, complete, tips):
            _add_loose_object(objects_dir, shared_dir, oid)
    write_cache_file(tips_path, msgspec.json.encode(sorted(tips)))
    return shared_dir


def _list_tips(repository: Repository, tree: Worktree) -> set[str]:
    """Return the base of `tree`, and what the user's branches and tags point at."""
    refs = open_common_git(repository).list_refs("refs/heads", "refs/remotes", "refs/tags")
    tips = {oid for ref, oid in refs.items() if not CANDIDATES_BRANCH.match(ref)}
    return {*tips, tree.base} - {""}


def _list_objects_between(repository: Repository, old: set[str], new: set[str]) -> list[str]:
    """Return the objects that the `new` tips lead to and the `old` ones do not."""
    if new <= old:
        return []
    revisions = [*(new - old), *(f"^{oid}" for oid in old)]
    # An old tip may have been pruned, and a partial clone lacks objects that must not be fetched.
    args = ("--objects", "--no-object-names", "--ignore-missing", "--missing=allow-any", "--stdin")
    data = "".join(f"{revision}\n" for revision in revisions).encode()
    return open_common_git(repository).run("rev-list", *args, data=data).decode().split()


def _add_loose_object(objects_dir: str, snapshot_dir: str, oid: str) -> None:
    source = os.path.join(objects_dir, oid[:2], oid[2:])
    target = os.path.join(snapshot_dir, oid[:2], oid[2:])
    if os.path.exists(source) and not os.path.exists(target):
        os.makedirs(os.path.dirname(target), exist_ok=True)
        # Git has just packed it, or another run has just added it.
        with contextlib.suppress(FileNotFoundError, shutil.SameFileError):
            _hardlink_or_copy(source, target)


def snapshot_loose_objects(path: str, snapshot_dir: str) -> bool:
    """Fill `snapshot_dir` with the loose objects in `path`. Return False if it already exists."""
    if os.path.exists(snapshot_dir):
        return False
    temp_dir = tempfile.mkdtemp(prefix="objects-", dir=os.path.dirname(snapshot_dir))
    os.mkdir(os.path.join(temp_dir, "pack"))
    for name in os.listdir(path):
        if len(name) == len("ff"):
            # The user's git may have just packed some or all of them.
            with contextlib.suppress(shutil.Error, FileNotFoundError):
                target = os.path.join(temp_dir, name)
                shutil.copytree(os.path.join(path, name), target, copy_function=_hardlink_or_copy)
    try:
        os.rename(temp_dir, snapshot_dir)
    except OSError:  # another run created it first
        run_dirs.remove_run_dir(temp_dir)
        return False
    return True


def _hardlink_or_copy(source: str, target: str) -> None:
    """Hard-link an immutable file, or copy it if `target` is on another file system."""
    try:
        os.link(source, target)
    except OSError:
        shutil.copyfile(source, target)
