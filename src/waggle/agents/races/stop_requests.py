"""Requests from other processes to a running race, as files next to its transcripts.

The race polls for these files. If it ends without seeing one, the task's next race removes the file
before it starts anything.
"""

from __future__ import annotations

import contextlib
import glob
import os
import re
from typing import Literal

from waggle.space import LocalSpace
from waggle.utils.files import write_private_file

POLL_INTERVAL_S = 0.2
"""How often a race checks for requests."""
ALL_RUNS = 0
"""The slot that means the whole race. Runs are numbered from 1."""
RequestAction = Literal["stop", "begin"]
"""Stop a run or the whole race, or start a run that was planned after the race began."""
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
