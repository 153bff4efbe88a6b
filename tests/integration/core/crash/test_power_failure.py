"""A power failure loses unsynced data but never an acknowledged entry.

A writer runs on an ext4 image. At a random time it and its git processes are stopped and the image
is copied without unmounting, which discards the page cache and the in-memory journal of the inner
file system. The copy is mounted elsewhere and must contain every acknowledged entry. Data in the
device's own write cache survives in this simulation.

A control test disables every fsync and must lose entries, which shows that the test can fail.
"""

from __future__ import annotations

import os
import random
import signal
import subprocess
import time
from collections import Counter
from pathlib import Path

import psutil
import pytest
from tests.support.crash.disks import MIB, copy_idle_image, make_image, mount_image
from tests.support.crash.harness import (
    Writer,
    create_store,
    get_own_ref,
    make_seeded_random,
    open_space,
    read_log_from_git,
    start_writer,
    verify_recovery,
)
from tests.support.crash.writer import Job
from tests.support.soak import IS_SOAK

from waggle.base.errors import WaggleError

RUNS = 8 if IS_SOAK else 1
CUTS = 7
"""Power failures per run. Every run uses a new seed to add coverage."""
CONTROL_CUTS = 6
IMAGE_BYTES = 64 * MIB
_TIMEOUT_S = 60


def suspend_writer(writer: Writer) -> None:
    """Suspend the writer and its git processes, and wait until none is in a system call."""
    deadline = time.monotonic() + _TIMEOUT_S
    os.killpg(writer.pid, signal.SIGSTOP)
    retry_at = time.monotonic() + 0.5
    while not _is_tree_stopped(psutil.Process(writer.pid)):
        assert time.monotonic() < deadline, "the writer does not stop"
        if time.monotonic() > retry_at:
            # A child stopped between vfork and exec keeps its parent from stopping. Let it run
            # briefly; if it were stopped again immediately, it would never make progress.
            os.killpg(writer.pid, signal.SIGCONT)
            writer.read_for(0.02)
            os.killpg(writer.pid, signal.SIGSTOP)
            retry_at = time.monotonic() + 0.5
    writer.read(0)


def _is_tree_stopped(parent: psutil.Process) -> bool:
    family = [parent, *parent.children(recursive=True)]
    try:
        states = {process.status() for process in family}
    except psutil.NoSuchProcess:
        return False  # a git process just exited; check again
    return states <= {psutil.STATUS_STOPPED, psutil.STATUS_ZOMBIE}


def simulate_power_failure(writer: Writer, disk: str, destination: str) -> dict[str, str]:
    """Snapshot the disk and return the entries acknowledged so far. The writer then resumes."""
    suspend_writer(writer)
    copy_idle_image(disk, destination)
    acked = dict(writer.acked)
    os.killpg(writer.pid, signal.SIGCONT)
    return acked


def prepare_job(mount_point: Path, rng: random.Random, *, unsynced: bool) -> Job:
    """Create a synced store on the image and return a long-running job that writes to it."""
    directory = create_store(str(mount_point / "repository"))
    subprocess.run(["sync", "--file-system", directory], check=True)
    return Job(
        directory=directory,
        name="writer",
        entries=1_000_000,
        commit_every=rng.randint(2, 12),
        unsynced=unsynced,
    )


@pytest.mark.parametrize("run", range(RUNS))
def test_power_failure_loses_no_acknowledged_entry(
    run: int, tmp_path: Path, request: pytest.FixtureRequest, tally: Counter[str]
) -> None:
    rng = make_seeded_random(request)
    disk = make_image(str(tmp_path / f"disk{run}"), IMAGE_BYTES)
    cuts: list[tuple[str, dict[str, str]]] = []
    with mount_image(disk, str(tmp_path / "running")) as mount_point:
        job = prepare_job(Path(mount_point), rng, unsynced=False)
        with start_writer(job) as writer:
            writer.read_until(1)
            for number in range(CUTS):
                writer.read_for(rng.uniform(0, 0.15))
                copy = str(tmp_path / f"cut{number}")
                cuts.append((copy, simulate_power_failure(writer, disk, copy)))
    for copy, acked in cuts:
        with mount_image(copy, f"{copy}.mounted") as mount_point:
            verify_recovery(f"{mount_point}/repository", [acked], tally)
        os.remove(copy)
        tally["power cuts"] += 1
        tally["entries acknowledged before a power cut"] += len(acked)


def read_surviving_ids(directory: str) -> set[str]:
    """Return the ids that survive a power failure without fsync, or none if unreadable."""
    try:
        with open_space(directory) as space:
            space.commit_journal()
        ref = get_own_ref(directory)
        return {entry for entry, _ in read_log_from_git(directory, ref)} if ref else set()
    except WaggleError, AssertionError, ValueError:
        return set()  # an unreadable store also counts as data loss


def test_power_failure_without_fsync_loses_entries(
    tmp_path: Path, request: pytest.FixtureRequest, tally: Counter[str]
) -> None:
    rng = make_seeded_random(request)
    disk = make_image(str(tmp_path / "disk"), IMAGE_BYTES)
    losing = 0
    with mount_image(disk, str(tmp_path / "running")) as mount_point:
        job = prepare_job(Path(mount_point), rng, unsynced=True)
        with start_writer(job) as writer:
            for number in range(CONTROL_CUTS):
                writer.read_until(len(writer.acked) + 20)
                copy = str(tmp_path / f"cut{number}")
                acked = simulate_power_failure(writer, disk, copy)
                with mount_image(copy, f"{copy}.mounted") as copy_mount:
                    surviving = read_surviving_ids(f"{copy_mount}/repository")
                losing += not surviving.issuperset(acked.values())
                tally["control: entries lost with syncing off"] += len(
                    set(acked.values()) - surviving
                )
    tally["control: power cuts with syncing off"] += CONTROL_CUTS
    tally["control: power cuts that lost acknowledged entries"] += losing
    # Any process may call sync(2) just before a snapshot, so not every one must lose data.
    assert losing > CONTROL_CUTS // 2, f"{losing} of {CONTROL_CUTS} cuts without syncs lost any"
