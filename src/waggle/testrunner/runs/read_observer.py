"""Observe which files of a checkout a command reads, through their access times.

Only the run's own copies are touched, and no symlink is followed. An overlay does not record reads
of its lower layers. A checkout over a shared one therefore cannot be observed, and build output
that is mounted from the developer's checkout counts as read until a confirmation shows otherwise.
So does all build output on a file system without access times.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import tempfile
from collections.abc import Container, Iterable, Iterator

from waggle.base.utils.files import list_dir_if_present, read_file
from waggle.isolation.sandbox import mounts
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.isolation.worktree.run_refs import read_target_refs
from waggle.testrunner.ecosystems.build_output import COMPILED_SUFFIXES, may_load_without_read
from waggle.testrunner.ecosystems.project_files import collect_parent_dirs, list_parent_dirs
from waggle.testrunner.runs.ignored_code import (
    is_code,
    iter_output_files,
    iter_own_files,
    list_hidden_packages,
    may_be_generated,
)
from waggle.testrunner.runs.reads import FileReads, IgnoredFileUse, has_source_suffix

UNREAD_TIME_NS = 10**18
"""The access time of an unread file. With `relatime`, a read replaces any time this old."""
MOUNT_FILES_MAX = 200
"""This many files of a mounted directory show which kinds of output it holds."""
_CACHE_DIRS = frozenset({".git", ".cache", "_logs", "node-compile-cache", *mounts.EXCLUDED_CACHES})
_CACHE_LAYER_PREFIX = ".cache-"
"""How the name of a run's layer over a directory in the user's `.cache` starts."""
_CACHE_SUFFIXES = (".tsbuildinfo", ".eslintcache", ".log", "_update-notifier-last-checked")
"""Tools keep caches and logs under these names. Any other file that they leave may be a build."""


class ReadObserver:
    """Observes the commands that run, one after another, in one new checkout."""

    def __init__(self, tree: Worktree, tracked: Iterable[str], user_tree: str | None) -> None:
        self._tree = tree
        self._user_tree = user_tree
        self._provisions = mounts.read_provisions(tree) or mounts.Provisions()
        self._is_observable = self._provisions.lower is None
        self._tracked = frozenset(tracked if self._is_observable else ())
        self._tracked_dirs = collect_parent_dirs(self._tracked)
        self._target_refs = read_target_refs(tree.tree)
        self._records_reads = records_reads(tree.run_dir)
        untracked = self._iter_files(omitted=self._tracked)
        self._initial_mtimes = {path: status.st_mtime_ns for path, status in untracked}
        self._watched_ignored: frozenset[str] = frozenset()
        self._shared_files: set[tuple[str, int, int]] | None = None
        self._report_dir = ""

    @functools.cached_property
    def _source_stems(self) -> set[str]:
        return {os.path.splitext(path)[0] for path in self._tracked if has_source_suffix(path)}

    def start_command(self) -> None:
        """Forget all reads so far, which include waggle's own."""
        root = self._tree.tree
        for path, status in self._iter_files():
            with contextlib.suppress(OSError):  # it then counts as read, which proves nothing
                times = (UNREAD_TIME_NS, status.st_mtime_ns)
                os.utime(f"{root}/{path}", ns=times, follow_symlinks=False)

    def watch_for_build(self, report_dir: str | None) -> None:
        """Observe whether the next command leaves files outside `report_dir`; not if it is None."""
        self._report_dir = report_dir or ""
        self._shared_files = set(self._iter_shared_files()) if report_dir else None

    def _has_left_files(self) -> bool:
        before = self._shared_files
        return before is None or not all(file in before for file in self._iter_shared_files())

    def _iter_shared_files(self) -> Iterator[tuple[str, int, int]]:
        """Yield the path, time and size of each file that outlasts a command of this run."""
        tree = self._tree
        names = list_dir_if_present(tree.overlay_dir)
        kept = (name for name in names if not name.startswith(_CACHE_LAYER_PREFIX))
        layers = [mounts.get_overlay_upper_dir(tree, name) for name in kept]
        # The layer of the home directory is a link to it, which the first command creates.
        own_layers = itertools.filterfalse(os.path.islink, layers)
        roots = {tree.tree, tree.home, *tree.list_temp_dirs(), *own_layers}
        for root in roots:
            for parent, subdirs, files in os.walk(root):
                if os.path.basename(parent) in _CACHE_DIRS or parent == self._report_dir:
                    subdirs.clear()
                    continue
                for name in files:
                    if not name.endswith(_CACHE_SUFFIXES):
                        with contextlib.suppress(OSError):  # a test took the directory's rights
                            status = os.lstat(f"{parent}/{name}")
                            if status.st_size or not name.endswith(".lock"):  # it builds nothing
                                yield f"{parent}/{name}", status.st_mtime_ns, status.st_size

    def watch_ignored_files(self) -> None:
        """Forget the reads of the single files that were copied in, such as `.env`."""
        root = self._tree.tree
        watched = set()
        for path in self._provisions.copied if self._records_reads else ():
            with contextlib.suppress(OSError):  # an earlier command removed it
                if self._is_own_file(path):
                    times = (UNREAD_TIME_NS, os.lstat(f"{root}/{path}").st_mtime_ns)
                    os.utime(f"{root}/{path}", ns=times, follow_symlinks=False)
                    watched.add(path)
        self._watched_ignored = frozenset(watched)

    def collect_ignored_use(self) -> IgnoredFileUse:
        """Return which untracked paths were read since `watch_ignored_files`, or may have been."""
        provisions = self._provisions
        read, unread = set(), set()
        for path in filter(self._is_own_file, self._watched_ignored):
            if os.lstat(f"{self._tree.tree}/{path}").st_atime_ns == UNREAD_TIME_NS:
                unread.add(path)
            elif not self._is_from_setup(path):
                read.add(path)
        unobserved = {*provisions.copied, *provisions.mounts, *provisions.links} - read
        if provisions.prepared is None:
            unobserved -= unread
        return IgnoredFileUse(read=frozenset(read), unobserved=frozenset(unobserved))

    def _is_own_file(self, path: str) -> bool:
        """Return whether `path` is a regular file of the run, with no symlink on the way to it."""
        full_path = os.path.join(os.path.realpath(self._tree.tree), path)
        return os.path.realpath(full_path) == full_path and os.path.isfile(full_path)

    def collect_reads(self) -> FileReads | None:
        """Return what was read since `start_command`, or None in a layered checkout."""
        if not self._is_observable:
            return None
        files = dict(self._iter_files())
        unread = {path for path, status in files.items() if self._is_unread(path, status)}
        read = files.keys() - unread
        present = files.keys() - self._tracked - self._target_refs.keys()
        mounted = self._list_mounted_output()
        written = self._list_layer_output(self._tree) | {
            path for path in present if files[path].st_mtime_ns != self._initial_mtimes.get(path)
        }
        from_setup = self._list_layer_output(self._provisions.prepared)
        from_setup.update(filter(self._is_from_setup, present))
        rebuilt = self._find_roots(written | from_setup)
        used = set(filter(self._is_build_output, (read & present) | mounted))
        prebuilt = self._find_roots(used) - rebuilt
        precompiled = prebuilt - self._find_roots(filter(has_source_suffix, used))
        # A generator leaves the module of a deleted schema next to those that it rewrites.
        old_sources = filter(has_source_suffix, (read & present) - written - from_setup)
        return FileReads(
            tracked=self._tracked & read if self._records_reads else frozenset(),
            prebuilt=prebuilt,
            precompiled=precompiled,
            from_setup=self._find_roots(used) & self._find_roots(from_setup),
            generated=self._find_generated(
                self._find_roots(old_sources) | (prebuilt - precompiled)
            ),
            compared_with=frozenset(
                commit for path, commit in self._target_refs.items() if path not in unread
            ),
            is_assumed=not self._records_reads,
            may_have_built=self._has_left_files(),
        )

    def _is_unread(self, path: str, status: os.stat_result) -> bool:
        if not self._records_reads or status.st_atime_ns != UNREAD_TIME_NS:
            return False
        return path in self._tracked or not may_load_without_read(
            os.path.join(self._tree.tree, path)
        )

    def _find_generated(self, outputs: Iterable[str]) -> frozenset[str]:
        """Return what may be generated among `outputs` and among the user's installed packages."""
        root = self._user_tree or os.devnull
        hidden = list_hidden_packages(root, self._tracked)
        paths = (*outputs, *itertools.filterfalse(self._was_replaced_by_setup, hidden))
        return frozenset(path for path in paths if may_be_generated(root, path))

    def _was_replaced_by_setup(self, directory: str) -> bool:
        """Return whether the setup wrote code to the user's `directory`, or did without it."""
        prepared = self._provisions.prepared
        if prepared is None:
            return False
        if self._provisions.hides_user_version(directory):
            files = list(iter_output_files(prepared.tree, directory))
            return not files or any(map(self._is_from_setup, files))
        return any(iter_output_files(mounts.get_overlay_upper_dir(prepared, "tree"), directory))

    def _iter_files(self, omitted: Container[str] = ()) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the tracked files, the untracked code and the target's refs in the checkout."""
        if not self._is_observable:
            return
        root = self._tree.tree
        for path in (*self._iter_observed_paths(root, ""), *self._list_ref_files()):
            if path in omitted:
                continue
            try:
                status = os.lstat(f"{root}/{path}")
            except OSError:  # a test removed it, or its directory's rights
                continue
            yield path, status

    def _list_ref_files(self) -> list[str]:
        """Return the paths of the target's refs, except where a test has put a symlink."""
        root = self._tree.tree
        return [path for ref in self._target_refs for path in iter_own_files(root, ref)]

    def _iter_observed_paths(self, root: str, start: str) -> Iterator[str]:
        paths = iter_own_files(root, start, self._tracked, self._tracked_dirs)
        return (path for path in paths if path in self._tracked or is_code(path))

    def _is_build_output(self, path: str) -> bool:
        """Return whether the untracked code at `path` may stand in for the sources around it."""
        return (
            os.path.splitext(path)[0] in self._source_stems
            or path.endswith(COMPILED_SUFFIXES)
            or self._find_output_root(path) != path
        )

    def _list_mounted_output(self) -> set[str]:
        """Return the first files of the developer's build output in each mount."""
        return {
            path
            for mount in self._provisions.mounts
            if self._user_tree and not self._provisions.hides_user_version(mount)
            for path in itertools.islice(
                self._iter_observed_paths(self._user_tree, mount), MOUNT_FILES_MAX
            )
        }

    def _list_layer_output(self, run: Worktree | None) -> set[str]:
        """Return the first file of the build output that `run` wrote to each mount."""
        layer = mounts.get_overlay_upper_dir(run, "tree") if run else os.devnull
        paths = (
            next(self._iter_observed_paths(layer, mount), "") for mount in self._provisions.mounts
        )
        return set(filter(None, paths))

    def _find_roots(self, paths: Iterable[str]) -> frozenset[str]:
        return frozenset(map(self._find_output_root, paths))

    def _find_output_root(self, path: str) -> str:
        return min(list_parent_dirs(path) - self._tracked_dirs, key=len, default=path)

    def _is_from_setup(self, path: str) -> bool:
        """Return whether the setup wrote `path`. It runs again when one of its inputs changes."""
        prepared = self._provisions.prepared
        with contextlib.suppress(OSError):  # the setup did not have the file
            return prepared is not None and (
                os.lstat(os.path.join(prepared.tree, path)).st_ctime_ns
                > mounts.get_provisioned_time_ns(prepared)
            )
        return False


def records_reads(directory: str) -> bool:
    """Return whether reading a control file in `directory` changes its access time."""
    with tempfile.NamedTemporaryFile(dir=directory, buffering=0) as control:
        control.write(b"control")
        os.utime(control.name, ns=(UNREAD_TIME_NS, os.stat(control.name).st_mtime_ns))
        read_file(control.name)
        return os.stat(control.name).st_atime_ns != UNREAD_TIME_NS
