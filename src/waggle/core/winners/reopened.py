"""The decisions that a change of trust undoes, found by reading them before and after it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from waggle.base.utils.model import Model
from waggle.core.state.task_lists import list_tasks
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes import candidates, rulings
from waggle.core.winners.chosen_answers import AnswerReader

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace


class ReopenedTask(Model, frozen=True, kw_only=True):
    """A task that was decided, and is now open, gone, or decided otherwise."""

    task: str
    title: str


Outcomes = Mapping[str, tuple[str, str]]
"""For each decided task, its title and the digest of its answer, or "" for a change."""


def read_outcomes(space: LocalSpace) -> Outcomes:
    """Return the questions that have a chosen answer, and the other tasks that are done."""
    outcomes = {}
    with space.hold_snapshot():
        reader = AnswerReader(space)
        for task in list_tasks(space.refresh_view(), -1):
            digest = reader.read_digest(task).digest if task.body.wants_answer else ""
            if digest or (task.state == "done" and not task.body.wants_answer):
                outcomes[task.id] = (task.body.title, digest)
    return outcomes


def list_reopened_tasks(space: LocalSpace, before: Outcomes) -> tuple[ReopenedTask, ...]:
    """Return the tasks whose outcomes differ from those read `before`."""
    if not before:
        return ()
    after = read_outcomes(space)
    return tuple(
        ReopenedTask(task=task, title=title)
        for task, (title, digest) in before.items()
        if task not in after or after[task][1] != digest
    )


Rejections = Mapping[str, ReopenedTask]
"""The task of each rejected candidate."""


def read_rejections(space: LocalSpace) -> Rejections:
    """Return the rejections that have an effect, since their candidates and tasks count here."""
    view = space.read_snapshot()
    rejections = {}
    for candidate in rulings.get_rejection_times(view.db):
        for task in list_tasks_by_id(view.db, candidates.list_tasks_of(view.db, [candidate])):
            if not task.body.step or view.trusts(task.by, task.at):
                rejections[candidate] = ReopenedTask(task=task.id, title=task.body.title)
    return rejections


def list_lapsed_rejections(space: LocalSpace, before: Rejections) -> tuple[ReopenedTask, ...]:
    """Return the tasks with a rejection among those read `before` that has no effect any more."""
    after = read_rejections(space)
    lapsed = {item.task: item for candidate, item in before.items() if candidate not in after}
    return tuple(lapsed.values())
