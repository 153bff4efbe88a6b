"""Requests from other processes to a running race, as files next to its transcripts.

The race polls for these files. If it ends without seeing one, the task's next race removes the file
before it starts anything.
"""

from __future__ import annotations

import asyncio
import contextlib
import glob
import itertools
import os
import re
from collections.abc import AsyncIterator, Callable
from typing import Literal

from waggle.agents.races.event_log import record_race_state
from waggle.agents.races.race_status import IN_PROGRESS_MARKER, lock_race
from waggle.base.utils.files import write_private_file
from waggle.base.utils.signals import get_termination_signals, schedule_on_signal
from waggle.core.log.space import LocalSpace

POLL_INTERVAL_S = 0.2
"""How often a race checks for requests."""
HEARTBEAT_POLLS = 1500
"""After how many checks, about five minutes, a race records that it is still running."""
ALL_RUNS = 0
"""The slot that means the whole race. Runs are numbered from 1."""
RequestAction = Literal["stop", "begin"]
"""Stop the whole race, or start a run that was planned after the race began."""
_REQUEST_PREFIX = "asked-"


def write_request_file(
    space: LocalSpace, task: str, action: RequestAction, slot: int = ALL_RUNS
) -> str:
    """Send a request to a race, and return the path of its file, which is removed on receipt."""
    request_path = space.get_run_path(task, f"{_REQUEST_PREFIX}{action}-{slot}")
    write_private_file(request_path, "")
    return request_path


def pop_pending_requests(space: LocalSpace, task: str) -> list[tuple[str, int]]:
    """Remove and return a race's pending requests, each as its action and slot."""
    requests = []
    for request_path in sorted(
        glob.glob(glob.escape(space.get_run_path(task, _REQUEST_PREFIX)) + "*")
    ):
        match = re.fullmatch(
            r"(stop|begin)-([0-9]+)", os.path.basename(request_path).removeprefix(_REQUEST_PREFIX)
        )
        if match is not None:  # otherwise it is still being written
            with contextlib.suppress(FileNotFoundError):  # it has just been taken
                os.remove(request_path)
                requests.append((match[1], int(match[2])))
    return requests


@contextlib.asynccontextmanager
async def hold_race(
    space: LocalSpace, task: str, on_poll: Callable[[list[int]], None] = lambda _: None
) -> AsyncIterator[None]:
    """Lock the race of `task`, mark it as in progress and serve its requests. Raise `busy`.

    `waggle stop`, a termination signal and a closed terminal cancel the caller like Ctrl-C.
    `on_poll` regularly receives the slots of any runs to begin. The caller removes the marker.
    """
    caller = asyncio.current_task()
    assert caller is not None  # noqa: S101 - this runs inside an event loop

    async def serve_requests() -> None:
        for poll in itertools.count(1):
            await asyncio.sleep(POLL_INTERVAL_S)
            if poll % HEARTBEAT_POLLS == 0:
                record_race_state(space, task, "alive")
            requests = pop_pending_requests(space, task)
            if ("stop", ALL_RUNS) in requests:
                caller.cancel()
            on_poll([slot for action, slot in requests if action == "begin"])

    with schedule_on_signal(get_termination_signals(), caller.cancel), lock_race(space, task):
        await asyncio.to_thread(
            write_private_file, space.get_run_path(task, IN_PROGRESS_MARKER), ""
        )
        pop_pending_requests(space, task)  # They were meant for an earlier race.
        server = asyncio.create_task(serve_requests())
        try:
            yield
        finally:
            server.cancel()
            record_race_state(space, task, "over")
            await asyncio.wait({server})
