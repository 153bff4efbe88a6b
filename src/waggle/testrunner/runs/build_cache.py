"""Pass the baseline's compiled dependencies on to later test runs.

Each run gets a copy, and only the baseline's run is saved, so nothing that a candidate writes
reaches another run. The build tool judges local crates by modification times and never looks at
vendored ones again, so this module decides which crates are current. A path dependency is compiled
again if any file other than its source differs, if its build script names no input, or if it has
tests and there are several test commands.

DIR/PATH/    the files for PATH, which is relative to a run's directory and percent-encoded
DIR/index    what they were built from
"""

from __future__ import annotations

import contextlib
import glob
import os
import stat
import threading
from collections.abc import Collection, Iterator
from urllib.parse import quote

import msgspec
from msgspec import Struct

from waggle.base.utils.files import (
    iter_parent_dirs,
    list_dir_if_present,
    read_cache_file,
    read_file,
    write_file,
    write_private_file,
)
from waggle.isolation.sandbox import host_tools, mounts
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.cloning import copy_path, translate_copy_errors
from waggle.isolation.sandbox.file_trees import list_tree
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.run_dirs import Worktree, is_path_free, remove_run_dir
from waggle.testrunner.ecosystems.packages import compiled

_LOCK = threading.Lock()
"""Keeps a cache from being replaced while it is copied. A directory belongs to one process."""
_INDEX_FILE = "index"
_START_FILE = "build-start"
"""In a run's directory, a file that is as new as any source, and older than what the run writes."""


class _SavedOutput(Struct, frozen=True, kw_only=True):
    """A compiler's cache, or the files of one crate."""

    root: str
    """The cache or output directory, relative to a run's directory."""
    crate: compiled.CompiledCrate | None = None
    origin: tuple[str, int, int] | None = None
    """The result of `_Sources.describe_origin` for the crate."""


class _BuildIndex(Struct, frozen=True):
    commit: str
    outputs: list[_SavedOutput]


class _Sources:
    """Finds the files of a run by the paths at which its commands see them."""

    def __init__(self, sandbox: Sandbox, tree: Worktree) -> None:
        self.root = sandbox.to_sandbox_path(tree, tree.tree)
        self._tree = tree
        self._prepared = (mounts.read_provisions(tree) or mounts.Provisions()).prepared
        self._user_tree = sandbox.repository.work_tree or os.devnull
        self._layers = [
            layer
            for run in filter(None, (tree, self._prepared))
            for layer in (mounts.get_overlay_upper_dir(run, "tree"), *mounts.list_tree_layers(run))
        ]

    def to_tree_path(self, path: str) -> str:
        """Return `path` relative to the tree, or unchanged if it is outside."""
        return path.removeprefix(f"{self.root}/")

    def _list_copies(self, path: str) -> list[str]:
        layers = map(os.path.realpath, (*self._layers, self._user_tree))
        copies = dict.fromkeys(os.path.join(layer, self.to_tree_path(path)) for layer in layers)
        return list(filter(os.path.lexists, copies))

    def read_text(self, path: str) -> str:
        for copy in filter(os.path.isfile, self._list_copies(path)):
            return read_file(copy).decode(errors="replace")
        return ""

    def is_settled(self, path: str) -> bool:
        """Return whether `path` exists, has no symlinks, and was not written during the run."""
        started_ns = os.stat(os.path.join(self._tree.run_dir, _START_FILE)).st_mtime_ns
        copies = [] if host_tools.is_within(self.root, [path]) else self._list_copies(path)
        if not copies or any(os.path.realpath(copy) != copy for copy in copies):
            return False
        stats = (status for copy in copies for status in list_tree(copy).values())
        if any(stat.S_ISLNK(item.st_mode) or item.st_mtime_ns > started_ns for item in stats):
            return False
        return (
            self._read_user_change_ns([path]) < os.stat(self._tree.initial_index_path).st_ctime_ns
        )

    def describe_origin(self, inputs: Collection[str]) -> tuple[str, int, int]:
        """Return what determines `inputs` besides the commit.

        That is the tree's path, which can be compiled in, the setup, and the user's own files.
        """
        setup_ns = mounts.get_provisioned_time_ns(self._prepared) if self._prepared else 0
        return self.root, setup_ns, self._read_user_change_ns(inputs)

    def _read_user_change_ns(self, inputs: Collection[str]) -> int:
        paths = (os.path.join(self._user_tree, self.to_tree_path(path)) for path in inputs)
        stats = (status for path in paths for status in list_tree(path).values())
        return max((status.st_ctime_ns for status in stats), default=0)


class BuildCache(Struct, frozen=True):
    """The compiled dependencies in `directory`."""

    directory: str
    is_writable: bool = False
    """Whether the runs that use it test the baseline, and therefore replace its contents."""

    def restore_into(self, sandbox: Sandbox, tree: Worktree, overwritten: Collection[str]) -> None:
        """Copy what is current into the new run `tree`, except where that has build output.

        `overwritten` names the files that differ from its commit.
        """
        start_file = os.path.join(tree.run_dir, _START_FILE)
        if os.path.exists(start_file):
            return  # an earlier command of this run got the files
        write_file(start_file, b"")
        times_ns = (os.stat(start_file).st_mtime_ns,) * 2
        with _LOCK:
            index = read_cache_file(os.path.join(self.directory, _INDEX_FILE), _BuildIndex)
            if index is None:
                return
            roots = {output.root for output in index.outputs}
            free_roots = {root for root in roots if _is_root_free(tree, root)}
            for output in self._iter_current(index, sandbox, tree, overwritten):
                if output.root not in free_roots:
                    continue
                for in_run, in_cache in _pair_paths(output, tree.run_dir, self.directory):
                    copy_path(in_cache, in_run)
                    if output.crate:  # or the new checkout would look like a change
                        for entry in list_tree(in_run):
                            os.utime(in_run + entry, ns=times_ns, follow_symlinks=False)

    def _iter_current(
        self, index: _BuildIndex, sandbox: Sandbox, tree: Worktree, overwritten: Collection[str]
    ) -> Iterator[_SavedOutput]:
        """Yield the outputs whose inputs are the same in `tree`.

        The build tool itself rebuilds those that depend on a crate that is left out.
        """
        changeable = []
        for output in index.outputs:
            if output.crate and output.crate.inputs:
                changeable.append((output, output.crate))
            else:
                yield output
        if not changeable:
            return
        options = ("-r", "--name-only", "-z", "--ignore-submodules=none")
        status, names = open_common_git(sandbox.repository).run_with_status(
            "diff-tree", *options, index.commit, tree.base, "--", ok_statuses=(0, 128)
        )
        if status:  # git has pruned the baseline's commit
            return
        changed = {*os.fsdecode(names).split("\0")[:-1], *overwritten}
        affected = changed.union(*map(iter_parent_dirs, changed))
        # A macro can read data without declaring it, and what a baseline reads is evidence.
        has_other_data = not all(path.endswith(compiled.SOURCE_SUFFIX) for path in changed)
        sources = _Sources(sandbox, tree)
        for output, crate in changeable:
            if crate.is_local and (has_other_data or self.is_writable):
                continue
            paths = map(sources.to_tree_path, crate.inputs)
            if any(path in affected or host_tools.is_within(path, changed) for path in paths):
                continue
            if output.origin == sources.describe_origin(crate.inputs):
                yield output

    def save_from(self, sandbox: Sandbox, tree: Worktree) -> None:
        """Move what the finished run `tree` has compiled into the cache, if that is writable."""
        if not self.is_writable:
            return
        new, old = f"{self.directory}.new", f"{self.directory}.old"
        with _LOCK, translate_copy_errors(tree.run_dir, self.directory):
            remove_run_dir(new)  # left by a crash
            outputs = [item for item in _iter_outputs(sandbox, tree) if _is_in_run(item, tree)]
            for output in outputs:
                for in_run, in_cache in _pair_paths(output, tree.run_dir, new):
                    os.makedirs(os.path.dirname(in_cache), exist_ok=True)
                    os.rename(in_run, in_cache)
                    if not output.crate:  # a test must run again, even if its inputs look the same
                        expiry = os.path.join(in_cache, compiled.EXPIRY_FILE)
                        write_private_file(expiry, compiled.EXPIRE_ALL_RESULTS)
            if outputs:
                index = msgspec.json.encode(_BuildIndex(tree.base, outputs))
                write_file(os.path.join(new, _INDEX_FILE), index)
                remove_run_dir(old)
                with contextlib.suppress(FileNotFoundError):  # this is the first baseline
                    os.rename(self.directory, old)
                os.rename(new, self.directory)
                remove_run_dir(old)


def _pair_paths(output: _SavedOutput, run_dir: str, cache_dir: str) -> list[tuple[str, str]]:
    """Return where each part of `output` is in a run, and where it is in a cache."""
    in_run = os.path.join(run_dir, output.root)
    in_cache = os.path.join(cache_dir, quote(output.root, safe=""))
    if output.crate is None:
        return [(in_run, in_cache)]
    return [(f"{in_run}/{path}", f"{in_cache}/{path}") for path in output.crate.outputs]


def _is_root_free(tree: Worktree, root: str) -> bool:
    """Return whether the run `tree` has nothing at `root`, not even through a mount."""
    target = os.path.join(tree.run_dir, root)
    path = os.path.relpath(target, tree.tree)
    is_provided = host_tools.is_within(target, [tree.tree]) and (
        host_tools.is_within(path, (mounts.read_provisions(tree) or mounts.Provisions()).mounts)
        or not all(is_path_free(layer, path) for layer in mounts.list_tree_layers(tree))
    )
    return not is_provided and is_path_free(tree.run_dir, root)


def _is_in_run(output: _SavedOutput, tree: Worktree) -> bool:
    """Return whether no path of `output` has a symlink, which could lead to the user's files."""
    pairs = _pair_paths(output, os.path.realpath(tree.run_dir), "")
    return all(os.path.realpath(path) == path for path, _ in pairs)


def _iter_outputs(sandbox: Sandbox, tree: Worktree) -> Iterator[_SavedOutput]:
    """Yield what the finished run `tree` has compiled from known inputs."""
    caches = {
        root
        for name in compiled.COMPILER_CACHES
        for root in mounts.iter_own_cache_dirs(tree, name, sandbox.home, sandbox.environ)
    }
    for root in filter(list_dir_if_present, caches):
        yield _SavedOutput(root=os.path.relpath(root, tree.run_dir))
    sources = _Sources(sandbox, tree)
    for pattern in compiled.OUTPUT_DIR_GLOBS:
        for root in glob.glob(f"{glob.escape(tree.tree)}/{pattern}"):
            seen_as = sources.root + root.removeprefix(tree.tree)
            for crate in compiled.iter_compiled_crates(root, seen_as, sources.read_text):
                if all(map(sources.is_settled, crate.inputs)):
                    yield _SavedOutput(
                        root=os.path.relpath(root, tree.run_dir),
                        crate=crate,
                        origin=sources.describe_origin(crate.inputs),
                    )
