"""Whether a task is done, has stopped, or is unfinished, for the goals and routines that wait."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

from msgspec import Struct

from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.ledger.requests import is_approved
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_tasks import read_standing_reports
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.scheduling.snapshot import Snapshot


class TaskOutcome(Struct, frozen=True):
    """How a task stands. One that has `stopped` does nothing more unless a person acts."""

    state: Literal["done", "stopped", "unfinished"]
    reason: str = ""
    clause: str = ""
    """Why it has stopped, in the words that are quoted to the agent that checks its goal."""
    is_failure: bool = False
    """Whether something has gone wrong. An effect that is tried again stays unfinished."""


_UNFINISHED = TaskOutcome("unfinished")
_OUTCOME_BY_STATE = {
    "done": TaskOutcome("done"),
    "dropped": TaskOutcome("stopped", "The task was dropped.", "it was dropped"),
    "stopped": TaskOutcome("stopped", "A person stopped the task.", "a person stopped it"),
}


class OutcomeReader:
    """Reads the outcomes of tasks from one snapshot."""

    def __init__(self, space: LocalSpace, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        reports = read_standing_reports(space.read_snapshot())
        self._effects = {task: report.body for task, report in reports.items()}
        self._refused = list_refused_tasks(space)

    def read_outcome(self, task: str) -> TaskOutcome:
        """Return the outcome of `task`. One that the snapshot does not know is unfinished."""
        own = self._read_own_outcome(task)
        if own.state != "unfinished":
            return own
        for blocker in list_blockers(self._snapshot.tasks, task):
            if self._read_own_outcome(blocker).state == "stopped":
                name = shorten_id(blocker)
                reason = f"The task depends on task {name}, which has stopped."
                return TaskOutcome("stopped", reason, f"it needs task {name}, which stopped")
        return own

    def _read_own_outcome(self, task: str) -> TaskOutcome:
        scheduled = self._snapshot.tasks.get(task)
        if scheduled is None:
            return _OUTCOME_BY_STATE.get(self._snapshot.settled.get(task, ""), _UNFINISHED)
        if scheduled.state == "failed":
            clause = f"it failed: {scheduled.failure_clause}"
            return TaskOutcome("stopped", scheduled.reason, clause, is_failure=True)
        if scheduled.state in _OUTCOME_BY_STATE:
            return _OUTCOME_BY_STATE[scheduled.state]
        if task in self._refused:
            reason = "A person denied the task's effect, so it will not run."
            return TaskOutcome("stopped", reason, "its effect was refused")
        report = self._effects.get(task)
        if report is not None and report.state in {"failed", "in doubt"}:
            summary = f"The effect “{report.offer}” failed."
            if report.state == "in doubt":
                summary = (
                    f"The effect “{report.offer}” is in doubt: waggle cannot tell whether it ran."
                )
            reason = join_sentences(summary, report.reason)
            return TaskOutcome("unfinished", reason, is_failure=True)
        return _UNFINISHED


def list_refused_tasks(space: LocalSpace) -> set[str]:
    """Return the open tasks whose effect is refused, even if no offering device has noticed."""
    return {
        task
        for task, report in read_standing_reports(space.read_snapshot()).items()
        if report.body.state in {"needs approval", "refused"}
        and is_approved(space, report.body.request or "") is False
    }


def list_blockers(tasks: Mapping[str, ScheduledTask], task: str) -> list[str]:
    """Return the tasks that `task` waits for, directly or not, nearest first."""
    found = [task]
    for waiting in found:  # the list grows, and has each task once even if they form a cycle
        if waiting in tasks:
            found += [other for other in tasks[waiting].waits_for if other not in found]
    return found[1:]
