"""The one state of a task that people are shown, and the rule that decides it. Pure.

The log stores `open`, `done` or `dropped`, the queue schedules by states of its own, and a ranking
has a status. Programs read those. Every view prints the stage, which sums them up.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Literal, get_args

from msgspec import Struct

TaskStage = Literal[
    "waiting", "ready", "claimed", "running", "unjudged", "held",
    "has a winner", "tied", "disputed", "decided", "contested",
    "in review", "needs input", "needs approval", "on hold", "stopped",
    "failed", "refused", "in doubt", "conflict",
    "accepted", "landed", "answered", "done", "dropped", "removed",
]  # fmt: skip
"""Each value is the text that is printed. They are in the order of a task's life."""
STAGES: tuple[TaskStage, ...] = get_args(TaskStage)
IN_PROGRESS_STAGES: tuple[TaskStage, ...] = (
    "running", "claimed", "unjudged", "ready", "waiting", "held", "stopped",
)  # fmt: skip
FINISHED_STAGES: tuple[TaskStage, ...] = ("accepted", "landed", "answered", "done")
ENDED_STAGES = frozenset({*FINISHED_STAGES, "conflict", "dropped", "removed"})
"""The stages in which no work is left on a task, and nothing waits for it."""
_PROBLEM_STAGES = frozenset({"failed", "refused", "in doubt", "conflict", "contested"})
_QUIET_STAGES = frozenset({"waiting", "ready", "unjudged", "held", "dropped", "removed"})


class QueueFacts(Struct, frozen=True, kw_only=True):
    """What the queue says about a task."""

    state: str = ""
    """Empty if no queue has the task, or if its state there `is_unknown`."""
    is_unknown: bool = False
    """Whether this device lacks something that the queue needs. The task is then `waiting`."""
    has_candidate: bool = False
    has_notice: bool = False
    """Whether a person must act before the task starts or lands."""
    would_land: bool = False
    has_landed: bool = False


class StageFacts(Struct, frozen=True, kw_only=True):
    """What this device has observed about a task."""

    stored: Literal["open", "done", "dropped", "removed"] = "open"
    queue: QueueFacts = QueueFacts()
    effect: TaskStage | None = None
    """What the device that offers the task's effect has reported."""
    candidates: TaskStage | None = None
    """What the log says about the task's candidates or answers, if anything."""
    is_running: bool = False
    """Whether a race or an agent was seen working on it. A claim does not show that."""
    is_claimed: bool = False
    is_blocked: bool = False
    is_interrupted: bool = False
    """Whether its race on this device ended early."""
    is_unjudged: bool = False
    has_race_question: bool = False

    @property
    def is_finished(self) -> bool:
        """Whether the queue says that the task is done, or else the log."""
        return (self.queue.state or self.stored) == "done"


_STAGE_BY_QUEUE_STATE: dict[str, TaskStage] = {
    "review": "in review",
    "needs_input": "needs input",
}


def decide_stage(facts: StageFacts) -> TaskStage:
    """Return the stage of the task that `facts` describe."""
    if facts.stored == "removed":
        return "removed"
    if facts.stored == "dropped":
        return "dropped"
    if facts.is_finished:
        return _decide_finished_stage(facts)
    if facts.effect:
        return facts.effect
    if facts.is_running:
        return "running"
    return _find_awaited_decision(facts) or _decide_idle_stage(facts)


def _decide_finished_stage(facts: StageFacts) -> TaskStage:
    if facts.queue.has_notice:
        return "conflict"
    # Of all that marks a task as done, only the record of a landing needs no files to be true.
    if facts.queue.is_unknown and facts.candidates != "landed":
        return "waiting"
    if facts.candidates in {"landed", "answered"}:
        return facts.candidates
    if facts.queue.would_land:
        return "accepted"
    if facts.queue.has_landed:
        return "landed"
    return "done"


def _find_awaited_decision(facts: StageFacts) -> TaskStage | None:
    """Return the stage of a task that has got as far as it can without a person, if it has."""
    queue = facts.queue
    if queue.state in _STAGE_BY_QUEUE_STATE:
        return _STAGE_BY_QUEUE_STATE[queue.state]
    if queue.has_notice:
        return "on hold"
    if queue.state == "waiting" and queue.has_candidate:
        return "held"
    if facts.has_race_question:
        return "needs input"
    if facts.is_interrupted:
        return "stopped"
    # A race keeps its claim until its winner is taken, so this comes before the claim.
    return None if facts.candidates == "failed" else facts.candidates


def _decide_idle_stage(facts: StageFacts) -> TaskStage:  # noqa: PLR0911 - one return for each rule
    queue_state = facts.queue.state
    if facts.is_claimed:
        return "claimed"
    if facts.queue.is_unknown:
        return "waiting"
    if queue_state == "failed":
        return "failed"
    if queue_state == "stopped":
        return "stopped"
    if facts.is_blocked or queue_state == "waiting":
        return "waiting"
    if facts.is_unjudged:
        return "unjudged"
    # Once the queue has taken over a failed race, it will try again.
    if facts.candidates == "failed" and queue_state != "ready":
        return "failed"
    return "ready"


def get_stage_tone(stage: TaskStage) -> Literal["done", "lost", "running", "warn", ""]:
    """Return how to highlight `stage`: finished, a problem, active, up to a person, or not."""
    if stage in FINISHED_STAGES:
        return "done"
    if stage in _PROBLEM_STAGES:
        return "lost"
    if stage in {"running", "claimed"}:
        return "running"
    return "" if stage in _QUIET_STAGES else "warn"


def count_stages(stages: Iterable[TaskStage]) -> dict[str, int]:
    """Return how often each of `stages` occurs, in the order of `STAGES`."""
    counts = Counter(stages)
    return {stage: counts[stage] for stage in STAGES if counts[stage]}


def append_stage(heading: str, stage: TaskStage | None) -> str:
    """Return a task's `heading` followed by its `stage`, if that is known."""
    return f"{heading}  [{stage}]" if stage else heading
