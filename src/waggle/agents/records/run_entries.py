"""The entry kinds that record agents' runs and their checkpoints. runs.py folds them."""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

from msgspec import Meta, Struct

from waggle.agents.records.budget_windows import ChargedBody
from waggle.core.events import EndStatus
from waggle.core.log.format.entry import Body, Count, ExitStatus, Id, Name, Oid, TextHash

BUDGET_PAUSE = "budget"
"""The `error_kind` of a run that a budget has paused, which says nothing about its agent."""


class RunPlan(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A planned attempt by one agent at a task, with the command line that runs it."""

    KIND: ClassVar[str] = "run.plan"
    TEXTS: ClassVar[tuple[str, ...]] = ("command",)
    REFS: ClassVar[tuple[str, ...]] = ("task", "on", "refits")
    task: Id
    """The task that the run works on."""
    slot: Annotated[int, Meta(ge=1, le=9999)]
    """The number of the run among this device's runs of the task."""
    name: Name
    """The agent's name in this run."""
    command: Annotated[str, Meta(min_length=1, max_length=4096)]
    """The agent's command line."""
    model: Name | None = None
    """The agent's model, if it is known."""
    vendor: Name | None = None
    """The vendor of that model, if it is known."""
    base: Oid | None = None
    """The commit that it starts from, if that is not the task's base."""
    on: Annotated[tuple[Id, ...], Meta(max_length=64)] | None = None
    """The candidates of this task's dependencies that the base contains. None in a race."""
    refits: Id | None = None
    """The candidate that it is to rebase, because it conflicts with the integration branch."""


class FinishedWork(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What an agent had submitted when its worker stopped, so that any worker can judge it."""

    checkpoint: Oid
    """The commit with the agent's work."""
    text_hash: TextHash
    """The hash of the task's text as the agent last saw it."""
    message: Annotated[str, Meta(max_length=4096)] | None = None
    """The commit message that the agent wrote."""
    flags: tuple[Annotated[str, Meta(max_length=1024)], ...] = ()
    """Warnings for the reviewer, which its candidate will carry."""
    report: str = ""
    """The agent's final message, without the marked parts."""
    follow_ups: tuple[str, ...] = ()
    """Further work that the agent suggests."""


class RunEnd(ChargedBody, frozen=True, kw_only=True, omit_defaults=True):
    """How a run ended."""

    KIND: ClassVar[str] = "run.end"
    TEXTS: ClassVar[tuple[str, ...]] = ("note",)
    REFS: ClassVar[tuple[str, ...]] = ("task", "candidate")
    task: Id
    """The task that the run works on."""
    slot: Annotated[int, Meta(ge=1, le=9999)]
    """The number of the run among this device's runs of the task."""
    status: EndStatus
    """`done`: with a candidate. `empty`: without changes. `crashed`: by a signal or an error.
    `timeout`: past its time limit. `limit` and `held`: with work that exceeds a limit or may
    contain a secret. `stopped`: by the operator. `paused`: its client could not continue, or a
    budget was used up.
    """
    exit: ExitStatus | None = None
    """The exit status of the agent's process, if there is one."""
    duration_ms: Count = 0
    """How long the agent ran, in milliseconds."""
    candidate: Id | None = None
    """The candidate that the run published, if any."""
    note: Annotated[str, Meta(max_length=2048)] = ""
    """An explanation of how it ended, for people."""
    until: Count | None = None
    """When a paused agent can resume, in milliseconds since the epoch, if its client says."""
    tokens: Count | None = None
    """How many tokens the whole run has used, if the client reports that."""
    cost_microusd: Count | None = None
    """The cost in millionths of a dollar, if the client reports it or its tokens have a price."""
    model: Name | None = None
    """The model that did the work, as the client names it."""
    session: Name | None = None
    """The client's own id for the conversation."""
    text_hash: TextHash | None = None
    """The hash of the task's text as its agent last saw it."""
    finished: FinishedWork | None = None
    """The work that the agent had submitted, if its worker stopped before testing it."""
    prompt_too_long: bool = False
    """Whether it failed because of the task's size, which says nothing about its agent."""
    error_kind: Annotated[str, Meta(max_length=64)] = ""
    """The kind of error, such as `limit`, that paused the agent or failed an endpoint's request."""
    task_at_fault: bool = False
    """Whether that error has come again for this task, although the endpoint serves others."""


class RunUsage(ChargedBody, frozen=True, kw_only=True, omit_defaults=True):
    """What a run has used so far, so that it counts even if the run is killed and never ends."""

    KIND: ClassVar[str] = "run.usage"
    REFS: ClassVar[tuple[str, ...]] = ("task",)
    task: Id
    """The task that the run works on."""
    slot: Annotated[int, Meta(ge=1, le=9999)]
    """The number of the run among this device's runs of the task."""
    tokens: Count | None = None
    """How many tokens the whole run has used, if the client reports that."""
    cost_microusd: Count | None = None
    """The cost in millionths of a dollar, if the client reports it or its tokens have a price."""
    unpriced_tokens: Count = 0
    """The tokens that the cost does not cover, because the client has not priced them."""
    share_microusd: Count = 0
    """How much more its share of the budget lets the run spend, in millionths of a dollar."""


class RunPhase(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A run has entered a phase, so that other devices can show it."""

    KIND: ClassVar[str] = "run.phase"
    REFS: ClassVar[tuple[str, ...]] = ("task",)
    task: Id
    """The task that the run works on."""
    slot: Annotated[int, Meta(ge=1, le=9999)]
    """The number of the run among this device's runs of the task."""
    phase: Literal["setup", "agent", "tests", "review", "over", "alive"]
    """What the run is doing now. `over` follows the tests of a race, which run after the run's end
    is recorded. `alive` is a race's heartbeat: the run is still in its last phase.
    """
    waits: bool = False
    """Whether its tests have yet to start. The view calls that phase `waiting`."""


class Checkpoint(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The n-th checkpoint of a run on a task, with its size and the agent's note."""

    KIND: ClassVar[str] = "checkpoint.save"
    TEXTS: ClassVar[tuple[str, ...]] = ("note",)
    REFS: ClassVar[tuple[str, ...]] = ("task",)
    task: Id
    """The task that the run works on."""
    run: Annotated[str, Meta(pattern="^[a-z0-9][a-z0-9._-]{0,63}\\Z")]
    """The piece of work within the task: a race's slot, or a name that the agent chose."""
    commit: Oid
    """The commit that holds the saved files."""
    n: Count
    """The number of the checkpoint within its run, counted from 1."""
    size: Count
    """The number of bytes that are new relative to the base."""
    note: Annotated[str, Meta(max_length=1024)] | None = None
    """The agent's note on its progress, for whoever resumes the task."""
