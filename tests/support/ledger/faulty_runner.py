"""An effect's runner that is killed or suspended at random. Its job's last argument is COUNTER."""

from __future__ import annotations

import os
import random
import signal
import time

from waggle.core.ledger.base import Ledger
from waggle.core.ledger.command import CommandJob, serve_job
from waggle.core.log.space import LocalSpace
from waggle.interfaces.cli.effect_runner import open_job_space

SIGNAL_EVENTS = {signal.SIGKILL: "runners killed", signal.SIGSTOP: "runners stopped"}
FAULT_WITHIN_S, STOPPED_S = 0.8, 0.5


def record_event(event: str, counter: str) -> None:
    """Record a fault that was injected into a process."""
    with open(f"{counter}.events", "a") as file:
        file.write(f"{event}\n")


def schedule_fault(rng: random.Random, counter: str) -> None:
    """Arrange for this process to be killed or suspended shortly, or neither, at random."""
    fault_signal, runner = rng.choice((*SIGNAL_EVENTS, None)), os.getpid()
    if fault_signal is None or os.fork():
        return
    try:
        os.closerange(3, 256)  # the caller relies on the runner's end of the pipe being closed
        time.sleep(rng.uniform(0, FAULT_WITHIN_S))
        if os.getppid() == runner:  # otherwise the runner has exited
            os.kill(runner, fault_signal)
            record_event(SIGNAL_EVENTS[fault_signal], counter)
            if fault_signal == signal.SIGSTOP:
                time.sleep(STOPPED_S)
                os.kill(runner, signal.SIGCONT)
    finally:
        os._exit(0)


def open_space_with_fault(job: CommandJob) -> tuple[LocalSpace, Ledger]:
    """Schedule a fault, then open the space as the real runner does."""
    schedule_fault(random.Random(os.getpid()), job.argv[-1])
    return open_job_space(job)


if __name__ == "__main__":
    serve_job(open_space_with_fault)
