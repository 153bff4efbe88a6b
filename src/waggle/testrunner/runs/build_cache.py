"""Pass the baseline's compiled dependencies on to later test runs.

Each run gets a copy, and only the baseline's run is saved, so nothing that a candidate writes
reaches another run.

DIR/PATH/    the files for PATH, which is relative to a run's directory and percent-encoded
"""

from __future__ import annotations

import contextlib
import glob
import os
import threading
from urllib.parse import quote, unquote

from msgspec import Struct

from waggle.sandbox import host_tools, mounts
from waggle.sandbox.base import Sandbox
from waggle.sandbox.cloning import copy_path, translate_copy_errors
from waggle.testrunner.ecosystems.packages import compiled
from waggle.utils.files import write_private_file
from waggle.worktree.run_dirs import Worktree, is_path_free, remove_run_dir

_LOCK = threading.Lock()
"""Keeps a cache from being replaced while it is copied. A directory belongs to one process."""


class BuildCache(Struct, frozen=True):
    """The compiled dependencies in `directory`."""

    directory: str
    is_writable: bool = False
    """Whether the runs that use it test the baseline, and therefore replace its contents."""

    def restore_into(self, tree: Worktree) -> None:
        """Copy the cache into the new run `tree`, except where that has build output already."""
        mounted = (mounts.read_provisions(tree) or mounts.Provisions()).mounts
        with _LOCK:
            for name in os.listdir(self.directory) if os.path.isdir(self.directory) else ():
                target = os.path.join(tree.run_dir, unquote(name))
                path = os.path.relpath(target, tree.tree)
                is_provided = host_tools.is_within(target, [tree.tree]) and (
                    host_tools.is_within(path, mounted)
                    or not all(is_path_free(layer, path) for layer in mounts.list_tree_layers(tree))
                )
                if not is_provided and is_path_free(tree.run_dir, unquote(name)):
                    copy_path(os.path.join(self.directory, name), target)

    def save_from(self, sandbox: Sandbox, tree: Worktree) -> None:
        """Move what the finished run `tree` has compiled into the cache, if that is writable."""
        if not self.is_writable:
            return
        new, old = f"{self.directory}.new", f"{self.directory}.old"
        with _LOCK, translate_copy_errors(tree.run_dir, self.directory):
            remove_run_dir(new)  # left by a crash
            for root, path in _list_reusable_paths(sandbox, tree):
                name = quote(os.path.relpath(root, tree.run_dir), safe="")
                target = os.path.join(new, name) + path.removeprefix(root)
                os.makedirs(os.path.dirname(target), exist_ok=True)
                os.rename(path, target)
                if path == root:  # a test must run again, even if its inputs look the same
                    expiry = os.path.join(target, compiled.EXPIRY_FILE)
                    write_private_file(expiry, compiled.EXPIRE_ALL_RESULTS)
            if os.path.isdir(new):
                remove_run_dir(old)
                with contextlib.suppress(FileNotFoundError):  # this is the first baseline
                    os.rename(self.directory, old)
                os.rename(new, self.directory)
                remove_run_dir(old)


def _list_reusable_paths(sandbox: Sandbox, tree: Worktree) -> list[tuple[str, str]]:
    """Return the paths to save, each after the cache or output directory that it belongs to."""
    paths = [
        (root, root)
        for name in compiled.COMPILER_CACHES
        for root in mounts.iter_own_cache_dirs(tree, name, sandbox.home, sandbox.environ)
        if os.path.isdir(root) and os.listdir(root)
    ]
    paths += [
        (root, path)
        for pattern in compiled.OUTPUT_DIR_GLOBS
        for root in glob.glob(f"{glob.escape(tree.tree)}/{pattern}")
        for path in compiled.iter_compiled_dependencies(root)
    ]
    real_dir = os.path.realpath(tree.run_dir)
    return [  # through a symlink, a path could lead to the user's files
        (root, path)
        for root, path in dict.fromkeys(paths)
        if os.path.realpath(path) == real_dir + path.removeprefix(tree.run_dir)
    ]
