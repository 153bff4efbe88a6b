"""What happens in long work, for whoever shows it: every face loads this, and so no race."""

from __future__ import annotations

from typing import Literal, TypeAlias

from waggle.base.shape import Shape
from waggle.state.runs import Ended

EventName: TypeAlias = Literal[
    "asking", "check", "checking", "checkpoint", "closed", "demo", "doing", "effect", "ended",
    "finals", "going_on", "gone", "heard", "here", "landed", "open", "output", "page", "planned",
    "planning", "policy", "rehearsal", "remote", "report_ignored", "set_up", "started", "stopped",
    "synced", "target", "tested", "testing", "tests", "took_over", "trouble", "unfinished", "unfit",
    "warning",
]  # fmt: skip


class Event(Shape, frozen=True, kw_only=True, omit_defaults=True):
    """Something that happened in a race, for whoever shows it."""

    event: EventName
    task: str
    title: str | None = None
    """The task's, where agents work on several."""
    slot: int | None = None
    agent: str | None = None
    candidate: str | None = None
    n: int | None = None
    size: int | None = None
    exit: int | None = None
    tests: int | None = None
    """How many single tests ran, where the runner tells; while an agent works, by its account."""
    fails: int | None = None
    duration_ms: int | None = None
    status: Ended | None = None
    verdict: str | None = None
    """At the end of a worker's run: the kind of its candidate's verdict."""
    command: str | None = None
    message: str | None = None
    question: str | None = None
    """The whole question, if the run ended because its agent asked one."""
    log: str | None = None
    """Where the whole output lies on this device."""
