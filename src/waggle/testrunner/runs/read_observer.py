"""Observe which files of a checkout a command reads, through their access times.

Only the run's own copies are touched, and no symlink is followed. An overlay does not record reads
of its lower layers. A checkout over a shared one therefore cannot be observed, and build output
that is mounted from the developer's checkout counts as read until a confirmation shows otherwise.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import tempfile
from collections.abc import Iterable, Iterator

from waggle.sandbox import mounts
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.ecosystems.build_output import COMPILED_SUFFIXES, holds_installed_packages
from waggle.testrunner.ecosystems.project_files import list_parent_dirs
from waggle.testrunner.runs.reads import FileReads, has_source_suffix
from waggle.utils.files import read_file
from waggle.worktree.run_dirs import Worktree

UNREAD_TIME_NS = 10**18
"""The access time of an unread file. With `relatime`, a read replaces any time this old."""
MOUNT_FILES_MAX = 200
"""This many files of a mounted directory show which kinds of output it holds."""


class ReadObserver:
    """Observes the commands that run, one after another, in one new checkout."""

    def __init__(self, tree: Worktree, tracked: Iterable[str], user_tree: str | None) -> None:
        self._tree = tree
        self._user_tree = user_tree
        self._provisions = mounts.read_provisions(tree) or mounts.Provisions()
        self._tracked = frozenset(tracked)
        self._tracked_dirs = {parent for path in self._tracked for parent in list_parent_dirs(path)}
        self._observed_tracked = {
            path for path in self._tracked if has_source_suffix(path) or is_test_path(path)
        }
        self._source_stems = {
            os.path.splitext(path)[0] for path in self._tracked if has_source_suffix(path)
        }
        self._is_observable = self._provisions.lower is None and _records_reads(tree.run_dir)
        self._initial_mtimes = {path: status.st_mtime_ns for path, status in self._iter_files()}

    def start_command(self) -> None:
        """Forget all reads so far, which include waggle's own."""
        for path, status in self._iter_files():
            with contextlib.suppress(OSError):  # it then counts as read, which proves nothing
                times = (UNREAD_TIME_NS, status.st_mtime_ns)
                os.utime(os.path.join(self._tree.tree, path), ns=times, follow_symlinks=False)

    def collect_reads(self) -> FileReads | None:
        """Return what was read since `start_command`, or None if reads are not recorded here."""
        if not self._is_observable:
            return None
        files = dict(self._iter_files())
        read = {path for path, status in files.items() if status.st_atime_ns != UNREAD_TIME_NS}
        present = files.keys() - self._tracked
        mounted = self._list_mounted_output()
        written = self._list_layer_output(self._tree) | {
            path for path in present if files[path].st_mtime_ns != self._initial_mtimes.get(path)
        }
        from_setup = self._list_layer_output(self._provisions.prepared)
        from_setup.update(filter(self._is_from_setup, present))
        used = (read - self._tracked) | mounted
        prebuilt = self._find_roots(used) - self._find_roots(written | from_setup)
        return FileReads(
            tracked=self._tracked & read,
            prebuilt=prebuilt,
            precompiled=prebuilt - self._find_roots(filter(has_source_suffix, used)),
            from_setup=self._find_roots(used) & self._find_roots(from_setup),
        )

    def _iter_files(self) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the tracked code and test data, and the build output, in the checkout."""
        if self._is_observable:
            for path in self._iter_observed_paths(self._tree.tree, ""):
                with contextlib.suppress(OSError):  # a test removed it, or its directory's rights
                    yield path, os.lstat(os.path.join(self._tree.tree, path))

    def _iter_observed_paths(self, root: str, start: str) -> Iterator[str]:
        for path in _iter_own_files(root, start, self._tracked, self._tracked_dirs):
            # Other untracked code next to the sources is a local setting, a version or a canary.
            is_output = (
                path not in self._tracked
                and _is_code(path)
                and (
                    os.path.splitext(path)[0] in self._source_stems
                    or path.endswith(COMPILED_SUFFIXES)
                    or self._find_output_root(path) != path
                )
            )
            if is_output or path in self._observed_tracked:
                yield path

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


def iter_output_files(root: str, output: str) -> Iterator[str]:
    """Yield the code in `output`, which `FileReads` names, in the working tree at `root`."""
    return filter(_is_code, _iter_own_files(root, output, frozenset(), ()))


def _iter_own_files(
    root: str, start: str, tracked: frozenset[str], own_dirs: Iterable[str]
) -> Iterator[str]:
    """Yield the files at or below `start` in the directory `root`, as paths relative to `root`.

    Outside `own_dirs`, it omits installed packages, caches, test data and the submodules in
    `tracked`.
    """
    top, kept = os.path.join(root, start), {"", *own_dirs}
    if start and os.path.realpath(top) != os.path.join(os.path.realpath(root), start):
        return
    if os.path.isfile(top):
        yield start
    for parent, subdirs, names in os.walk(top):
        directory = parent[len(root) :].strip("/")
        if directory not in kept and (
            directory in tracked
            or os.path.basename(directory) in {".git", *mounts.EXCLUDED_CACHES}
            or holds_installed_packages(directory, [*subdirs, *names])
            or (os.path.dirname(directory) in kept and is_test_path(f"{directory}/any"))
        ):
            subdirs.clear()
        else:
            yield from (os.path.join(directory, name) for name in names)


def _is_code(path: str) -> bool:
    return has_source_suffix(path) or path.endswith(COMPILED_SUFFIXES)


def _records_reads(directory: str) -> bool:
    """Return whether reading a control file in `directory` changes its access time."""
    with tempfile.NamedTemporaryFile(dir=directory, buffering=0) as control:
        control.write(b"control")
        os.utime(control.name, ns=(UNREAD_TIME_NS, os.stat(control.name).st_mtime_ns))
        read_file(control.name)
        return os.stat(control.name).st_atime_ns != UNREAD_TIME_NS
