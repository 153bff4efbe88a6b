"""A process that appends and commits in a loop and crashes at a point chosen by the test.

Run it as `python writer.py JSON`. It prints one unbuffered line per event: `ack KEY ID` after an
append returns, `sealed FIRST LAST`, `error CODE`, and `strike` just before it kills itself.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Callable

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.git import subprocess_git
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import now_ms

BEFORE_COMMIT = "before the journal's commit"
AFTER_COMMIT = "after the journal's commit"


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """What to write and where to crash."""

    directory: str
    name: str
    entries: int
    commit_every: int = 0
    """Commit the journal after this many entries, or never if 0."""
    padding: int = 0
    """Size in bytes of each task's prompt."""
    crash_point: str = ""
    """A commit phase, BEFORE_COMMIT or AFTER_COMMIT."""
    nth: int = 1
    unsynced: bool = False
    """Disable every fsync, to show that the tests would notice data loss."""


def print_event(*fields: object) -> None:
    os.write(1, (" ".join(map(str, fields)) + "\n").encode())


def _make_crash_hook(job: Job) -> Callable[[str], None]:
    remaining = job.nth

    def crash_if_due(crash_point: str) -> None:
        nonlocal remaining
        if crash_point == job.crash_point:
            remaining -= 1
            if remaining == 0:
                print_event("strike")
                os.kill(os.getpid(), signal.SIGKILL)

    return crash_if_due


def _disable_fsync(space: LocalSpace) -> None:
    """Disable fsync by patching internals, since waggle has no such setting."""
    space.journal.db.execute("PRAGMA synchronous=OFF")
    config_args = subprocess_git._CONFIG_ARGS  # noqa: SLF001
    unsynced = tuple(
        argument.replace("core.fsync=all", "core.fsync=none") for argument in config_args
    )
    setattr(subprocess_git, "_CONFIG_ARGS", unsynced)  # noqa: B010 - mypy checks the tuple's length
    setattr(os, "fsync", lambda _handle: None)  # noqa: B010 - mypy checks the parameter name


def make_draft(job: Job, number: int, task: str | None) -> Draft:
    """Return entry `number`. Every fifth one is a candidate with a file."""
    key = f"{job.name}-{number}"
    if task is None or number % 5:
        body = TaskAdd(title=key, prompt="x" * job.padding)
        return Draft(body=body, key=key)
    files = {"answer.txt": key.encode() * 20}
    candidate = Candidate(task=task, files=tuple(files), result=f"{number:032x}", size=number)
    return Draft(body=candidate, key=key, content=files)


def run_job(space: LocalSpace, job: Job, on_crash_point: Callable[[str], None]) -> None:
    """Append and commit as `job` specifies."""
    task: str | None = None
    for number in range(job.entries):
        item = make_draft(job, number, task)
        written = space.append(item, Agent(name=job.name))
        on_crash_point(AFTER_COMMIT)
        print_event("ack", item.key, written.id)
        task = task or written.id
        if job.commit_every and (number + 1) % job.commit_every == 0:
            for segment in space.commit_journal():
                print_event("sealed", segment.first, segment.last)


def main() -> None:
    job = msgspec.json.decode(sys.argv[1], type=Job)
    on_crash_point = _make_crash_hook(job)
    runtime = Runtime(now_ms=now_ms, entropy=os.urandom, on_crash_point=on_crash_point)
    with LocalSpace(find_repository(job.directory, os.environ), "main", REGISTRY, runtime) as space:
        if job.unsynced:
            _disable_fsync(space)
        if job.crash_point == BEFORE_COMMIT:
            space.journal.db.set_trace_callback(
                lambda sql: on_crash_point(BEFORE_COMMIT) if sql == "COMMIT" else None
            )
        try:
            run_job(space, job, on_crash_point)
        except WaggleError as error:
            print_event("error", json.dumps(error.to_dict()))
            sys.exit(error.kind.status)


if __name__ == "__main__":
    main()
