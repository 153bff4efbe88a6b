"""Devices with waggle's real reader, version store, synchronizer and merge, on real files.

The repositories share one object directory, so an entry's texts arrive together with it.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from typing import Self
from unittest.mock import patch

from bench.file_traces.device import Device, SimulatedClock
from bench.file_traces.simulated_log import SimulatedLogSpace
from bench.file_traces.traces import Trace
from waggle.base.git.locate import Repository, find_repository
from waggle.core.files.disk import read_text_file
from waggle.core.files.known_versions import REPORT_WINDOW_S
from waggle.core.files.removals import find_removals
from waggle.core.files.synchronizer import FileSynchronizer
from waggle.core.files.watcher import open_synchronizer
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, Runtime
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.file_modes import FileMode

FILE = "MEMORY.md"


class WaggleDevice(Device):
    """A clone that shares one file."""

    def __init__(
        self, space: SimulatedLogSpace, synchronizer: FileSynchronizer, clock: SimulatedClock
    ) -> None:
        self._space = space
        self._synchronizer = synchronizer
        self._clock = clock
        self._path = Path(synchronizer.files.root, FILE)
        synchronizer.store.add_shared_path(FILE)

    def turn_on_stamp(self) -> None:
        """Append the entry that `share` appends for a new share."""
        draft = Draft(body=FileMode(path=FILE, stamp=True, is_default=True))
        self._space.append_all([draft], Agent(name="bench"))

    def peek(self) -> str:
        """Return the file's text without changing its access time."""
        return read_text_file(str(self._path)) or ""

    def read(self) -> str:
        """Return the file's text and set its access time, which the daemon uses as evidence."""
        os.utime(self._path, ns=(self._get_time_ns(), self._path.stat().st_mtime_ns))
        return self.peek()

    def write(self, text: str, *, by_rename: bool) -> None:
        """Write the file, and give it the simulated time."""
        target = self._path
        if by_rename:
            target = self._path.with_suffix(".tmp")
        accessed_ns = self._get_time_ns()
        if target.exists():
            accessed_ns = target.stat().st_atime_ns
        target.write_text(text, "utf-8")
        os.utime(target, ns=(accessed_ns, self._get_time_ns()))
        target.replace(self._path)

    def _get_time_ns(self) -> int:
        return int(self._clock.get_time_s() * 1e9)

    def scan(self) -> None:
        """Let the reader look at the file."""
        self._synchronizer.reader.scan_for_changes([FILE])

    def synchronize(self) -> None:
        """Run one pass of the synchronizer."""
        self._synchronizer.sync_files(self._clock.get_time_s())

    def pull(self, other: Self) -> None:
        """Receive the new entries of `other`."""
        self._space.pull(other._space)

    def list_reported_lines(self) -> Sequence[str]:
        """Return the removed lines that `waggle files` would name now."""
        since_s = self._clock.get_time_s() - REPORT_WINDOW_S
        removals = find_removals(self._space, self._synchronizer.store, FILE, since_s)
        return [line for removal in removals for line in removal.lines]


@contextmanager
def open_waggle_devices(
    directory: Path, clock: SimulatedClock, text: str, trace: Trace, *, stamp: bool
) -> Iterator[list[WaggleDevice]]:
    """Yield the devices of `trace`. The first has `text` in its file, and the others no file."""
    runtime = Runtime(now_ms=clock.get_time_ms, entropy=Random(trace.seed).randbytes)
    devices = []
    with ExitStack() as stack:
        # No simulated writer keeps a file open, so rereading replaced files would only cost time.
        stack.enter_context(patch(f"{FileSynchronizer.__module__}.REPLACED_FILE_RETENTION_S", -1))
        for number in range(trace.team.devices):
            repository = _create_repository(directory / str(number), directory / "objects")
            initialize_store(repository, runtime)
            space = stack.enter_context(SimulatedLogSpace(repository, runtime, number))
            synchronizer = stack.enter_context(
                open_synchronizer(space, long_running=trace.workload.has_daemon)
            )
            devices.append(WaggleDevice(space, synchronizer, clock))
        devices[0].write(text, by_rename=False)
        if stamp:
            devices[0].turn_on_stamp()
        yield devices


def _create_repository(path: Path, objects_dir: Path) -> Repository:
    subprocess.run(("git", "init", "--quiet", "--template=", str(path)), check=True)
    objects_dir.mkdir(exist_ok=True)
    own_objects_dir = path / ".git" / "objects"
    shutil.rmtree(own_objects_dir)
    own_objects_dir.symlink_to(objects_dir)
    return find_repository(str(path), {})
