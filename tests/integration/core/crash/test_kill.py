"""No acknowledged entry is lost when the real program is killed with SIGKILL in any phase.

A writer kills itself at a given phase or is killed at a random time, either alone or together with
its git process. Acknowledgements are sent over a pipe, so another process records them.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest
from tests.support.crash.harness import (
    create_store,
    make_seeded_random,
    start_writer,
    verify_recovery,
)
from tests.support.crash.writer import AFTER_COMMIT, BEFORE_COMMIT, Job
from tests.support.soak import IS_SOAK

from waggle.core.log.storage.commit import CRASH_POINTS

KILLS, RANDOM_KILLS = (16, 30) if IS_SOAK else (2, 4)
"""The number of kills per phase and at random times. Every run uses new seeds to add coverage."""
ACKED = "entries acknowledged by writers that were killed"


@pytest.mark.parametrize("crash_point", [BEFORE_COMMIT, AFTER_COMMIT, *CRASH_POINTS])
def test_nothing_is_lost_when_killed_at_phase(
    crash_point: str, tmpfs_path: Path, request: pytest.FixtureRequest, tally: Counter[str]
) -> None:
    rng = make_seeded_random(request)
    directory = create_store(str(tmpfs_path))
    acked: list[dict[str, str]] = []
    for number in range(KILLS):
        job = Job(
            directory=directory,
            name=f"w{number}",
            entries=40,
            commit_every=rng.randint(2, 6),
            crash_point=crash_point,
            nth=rng.randint(1, 4),
        )
        with start_writer(job) as writer:
            status = writer.wait()
        assert writer.crashed, f"{crash_point} was not reached {job.nth} times: {writer.errors}"
        assert status == -9
        tally[f"SIGKILL: {crash_point}"] += 1
        tally[ACKED] += len(writer.acked)
        acked.append(writer.acked)
        verify_recovery(directory, acked, tally)


@pytest.mark.parametrize("group", [False, True], ids=["writer", "writer and git"])
def test_nothing_is_lost_when_killed_at_random_time(
    group: bool,  # noqa: FBT001 - parametrized
    tmpfs_path: Path,
    request: pytest.FixtureRequest,
    tally: Counter[str],
) -> None:
    rng = make_seeded_random(request)
    directory = create_store(str(tmpfs_path))
    acked: list[dict[str, str]] = []
    for number in range(RANDOM_KILLS):
        name = f"w{number}"
        job = Job(directory=directory, name=name, entries=100_000, commit_every=rng.randint(1, 5))
        with start_writer(job) as writer:
            writer.read_until(1)
            writer.read_for(rng.uniform(0, 0.1))
            writer.kill(group=group)
            assert writer.wait() == -9
        tally[f"SIGKILL: at a random time, {'with git' if group else 'alone'}"] += 1
        tally[ACKED] += len(writer.acked)
        acked.append(writer.acked)
        verify_recovery(directory, acked, tally)
