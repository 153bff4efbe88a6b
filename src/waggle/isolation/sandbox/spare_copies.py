"""Passing a large copy on from a finished test run, because checking it is cheaper than copying.

A spare is not trusted. An entry is kept only if neither it nor its original has changed since it
was copied, which their ctimes show, and everything else is removed or copied again.
"""

from __future__ import annotations

import contextlib
import os
import stat
import tempfile
import threading

import psutil
from msgspec import Struct

from waggle.base.utils.debug import log_debug
from waggle.isolation.sandbox import cloning
from waggle.isolation.sandbox.file_trees import StatsByPath, get_version, list_tree
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.isolation.worktree.run_dirs import remove_run_dir

SPARES_MAX = 8
"""The number of copies that may wait for their next run."""
_START_TIME_ERROR_S = 5.0


class _Copy(Struct, frozen=True, kw_only=True):
    """A copy of `source`, and what is needed to find out what has changed since."""

    source: str
    path: str
    versions: dict[str, tuple[tuple[int, ...], tuple[int, ...]]]
    """For each file, the versions of its original and of its copy."""
    made_ns: int
    """When copying finished, in Unix nanoseconds."""


class SpareCopies:
    """Makes copies, and keeps returned ones in a scratch directory."""

    def __init__(self, scratch: ScratchDir) -> None:
        self._scratch = scratch
        self._lent: dict[str, _Copy] = {}
        self._spares: list[tuple[_Copy, str]] = []
        self._lock = threading.Lock()

    def copy_path(self, source: str, target: str, listing: StatsByPath) -> None:
        """Copy `source` to `target`, such that `reclaim_copies` can pass the copy on."""
        with cloning.translate_copy_errors(source, target):
            intact: StatsByPath = {}
            if spare := self._take_spare(source, target):
                intact = _restore_copy(spare, target, listing)
            else:
                cloning.copy_path(source, target, listing)
            record = _record_copy(source, target, listing, intact)
        with self._lock:
            self._lent = {path: copy for path, copy in self._lent.items() if os.path.exists(path)}
            self._lent[target] = record

    def reclaim_copies(self, run_dir: str) -> None:
        """Take the reusable copies out of a run whose programs have all ended."""
        with self._lock:
            for target in [path for path in self._lent if path.startswith(f"{run_dir}/")]:
                copy = self._lent.pop(target)
                # Through a symlink that the run left, the path could lead to the user's files.
                if os.path.realpath(target) == copy.path and not _is_held_open(copy):
                    with contextlib.suppress(OSError):  # the next run then makes a new copy
                        self._spares.append((copy, self._scratch.take(target)))
            surplus, self._spares = self._spares[:-SPARES_MAX], self._spares[-SPARES_MAX:]
        for _, path in surplus:
            self._scratch.release(path)

    def _take_spare(self, source: str, target: str) -> _Copy | None:
        """Move a spare copy of `source` to `target` and return it, if there is one."""
        with self._lock:
            spare = next((spare for spare in self._spares if spare[0].source == source), None)
            if spare is None:
                return None
            self._spares.remove(spare)
        copy, path = spare
        try:
            os.makedirs(os.path.dirname(target), exist_ok=True)
            os.rename(path, target)
        except OSError:  # the user has emptied the cache, or the run is on another file system
            return None
        finally:
            self._scratch.release(path)
        return copy


def _restore_copy(copy: _Copy, target: str, listing: StatsByPath) -> StatsByPath:
    """Make `copy`, now at `target`, equal to the source in `listing`. Return its intact files."""
    intact: StatsByPath = {}
    kept_dirs: set[str] = set()
    for entry, status in list_tree(target).items():
        if entry and entry.rpartition("/")[0] not in kept_dirs:
            continue  # it was removed with its parent
        original = listing.get(entry)
        if original is None:
            remove_run_dir(target + entry)
        elif _is_open_directory(status) and stat.S_ISDIR(original.st_mode):
            kept_dirs.add(entry)
        elif copy.versions.get(entry) == (get_version(original), get_version(status)):
            intact[entry] = status
        else:
            remove_run_dir(target + entry)
    missing = {entry: status for entry, status in listing.items() if entry not in intact}
    cloning.copy_entries(copy.source, target, missing)
    restored_count = len(missing) - len(kept_dirs)
    log_debug("copies", f"reused a copy of {copy.source}: restored {restored_count} entries")
    return intact


def _is_open_directory(status: os.stat_result) -> bool:
    """Return whether `status` is that of a directory whose entries can be listed and replaced."""
    return stat.S_ISDIR(status.st_mode) and status.st_mode & stat.S_IRWXU == stat.S_IRWXU


def _record_copy(source: str, target: str, listing: StatsByPath, intact: StatsByPath) -> _Copy:
    """Return the record of a finished copy. `intact` has the status of some of its files."""
    now_ns = _read_file_system_time_ns(os.path.dirname(target))
    versions = {}
    for entry, original in listing.items():
        if not stat.S_ISDIR(original.st_mode):
            with contextlib.suppress(FileNotFoundError):  # it could not be read
                status = intact.get(entry) or os.lstat(target + entry)
                # Another change within the same tick of the clock would leave the same ctime.
                if status.st_ctime_ns < now_ns:
                    versions[entry] = get_version(original), get_version(status)
    return _Copy(source=source, path=os.path.realpath(target), versions=versions, made_ns=now_ns)


def _read_file_system_time_ns(directory: str) -> int:
    with tempfile.TemporaryFile(dir=directory) as marker:
        return os.fstat(marker.fileno()).st_ctime_ns


def _is_held_open(copy: _Copy) -> bool:
    """Return whether a process that outlived the run could still write to a file of `copy`."""
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error, OSError):  # it has exited, or is another user's
            if process.create_time() >= copy.made_ns / 1e9 - _START_TIME_ERROR_S and any(
                file.path.startswith(f"{copy.path}/") for file in process.open_files()
            ):
                return True
    return False
