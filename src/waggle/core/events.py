"""Progress events of long-running commands.

Every interface imports this module, so it must not import the race machinery.
"""

from __future__ import annotations

from typing import Literal, TypeAlias

from waggle.base.utils.model import Model

EndStatus = Literal["done", "empty", "crashed", "timeout", "limit", "held", "stopped", "paused"]
"""How a run ended.

`done`: with a candidate. `empty`: without changes. `crashed`: by a signal or an error, without a
candidate. `timeout`: past its time limit. `limit` and `held`: with a candidate that exceeds a limit
or is quarantined as suspect. `stopped`: by the operator. `paused`: its client could not continue (a
usage limit or a login), and a resumed race restarts it.
"""
RunStatus = Literal[EndStatus, "unfinished"]
"""An end status, or `unfinished` for a run that has not ended."""
WorkPhase = Literal["setup", "agent", "waiting", "tests", "review"]
EventName: TypeAlias = Literal[
    "asking", "check", "checking", "checkpoint", "closed", "demo", "doing", "effect", "ended",
    "finals", "forge", "goal", "going_on", "gone", "heard", "here", "landed", "listening", "open",
    "notice", "output", "page", "planned", "planning", "policy", "queued", "rehearsal", "remote",
    "report_ignored", "reviewed", "reviewing", "routine", "serving", "set_up", "sign_in",
    "started", "stopped", "synced", "target", "tested", "testing", "tests", "took_over",
    "trouble", "unfinished", "unfit", "waiting", "warning",
]  # fmt: skip


class RowProgress(Model, frozen=True, kw_only=True):
    """How far the run of a table has come."""

    done: int
    """The rows that the run has nothing more to ask about, including the open ones."""
    total: int
    """The number of rows in the run."""
    open: int
    """How many rows have stayed open."""
    cost_microusd: int
    """What all runs of the table are known to have cost."""
    unpriced: int = 0
    """How many answers that cost leaves out, because their own is not known."""
    elapsed_ms: int
    """How long the run has taken so far, in milliseconds."""
    left_ms: int | None
    """An estimate, once the first row has ended."""


class Event(Model, frozen=True, kw_only=True, omit_defaults=True):
    """A progress event for an interface to display."""

    event: EventName
    """The name of the event, which decides which of the other fields are set."""
    task: str
    """The id of the task."""
    title: str | None = None
    """The task's title, if agents are working on several tasks."""
    slot: int | None = None
    """The number of the run among its device's runs of the task."""
    agent: str | None = None
    """The name of the agent."""
    candidate: str | None = None
    """The id of the candidate."""
    n: int | None = None
    """A number that depends on the event, such as that of a checkpoint."""
    size: int | None = None
    """A size in bytes, such as that of a checkpoint."""
    exit: int | None = None
    """The exit status of the process that has ended."""
    tests: int | None = None
    """The number of tests that ran, if the runner reports it. Self-reported while an agent runs."""
    fails: int | None = None
    """The number of tests that failed."""
    skipped: int | None = None
    """The number of tests that were skipped, if the runner reports it."""
    duration_ms: int | None = None
    """How long the agent or command ran, in milliseconds."""
    tokens: int | None = None
    """What the agent has used so far, if its client reports it."""
    cost_microusd: int | None = None
    """The cost in millionths of a dollar, or None if it was not reported."""
    status: EndStatus | None = None
    """How the run ended."""
    verdict: str | None = None
    """At the end of a worker's run: the kind of its candidate's verdict."""
    command: str | None = None
    """The command that the event is about."""
    message: str | None = None
    """A description of the event, for people."""
    question: str | None = None
    """The whole question, if the run ended because its agent asked one."""
    log: str | None = None
    """The path of the full output on this device."""
    url: str | None = None
    """Where `waggle try` serves the candidate, or the link with which a browser signs in."""
    wants_answer: bool = False
    """Whether the event belongs to a race on a question."""
    is_shared_only: bool = False
    """At the end of a run: whether its agent has edited shared files and nothing else."""
    is_answer: bool = False
    """Whether `question` holds an answer that the agent gave instead of a change."""
    rows: RowProgress | None = None
    """In the run of a table, its progress."""


PHASE_BY_EVENT: dict[EventName, WorkPhase] = {
    "planned": "setup",
    "started": "agent",
    "waiting": "waiting",
    "checking": "tests",
    "reviewing": "review",
}
"""The phase that each event of a run begins."""
_STATUS_LABELS = {
    "empty": "no changes",
    "held": "quarantined",
    "limit": "over limit",
    "timeout": "timed out",
}


def format_run_status(status: str, *, wants_answer: bool = False) -> str:
    """Return the words for a stored run status, since not all of them explain themselves."""
    if wants_answer and status == "empty":
        return status
    return _STATUS_LABELS.get(status, status)
