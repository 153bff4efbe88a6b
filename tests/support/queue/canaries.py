"""A scheduler's signal, as a worker that runs in the test's own process sees it."""

from __future__ import annotations

from contextlib import suppress

import psutil

from waggle.workqueue.workers.finished_runs import CANARY_ARGV


def terminate_canaries() -> None:
    """End the idle processes by which a worker notices that its children were signaled too."""
    for child in psutil.Process().children():
        with suppress(psutil.NoSuchProcess):
            if tuple(child.cmdline()) == CANARY_ARGV:
                child.terminate()
