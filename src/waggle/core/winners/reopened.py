"""The decisions that a change of trust undoes, found by reading them before and after it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from waggle.base.utils.model import Model
from waggle.core.state.task_lists import list_tasks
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
