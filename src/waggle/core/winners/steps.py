"""Steps are the questions that `decide` asks. Devices that work apart each add their own task."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from waggle.base.utils.text import shorten_id
from waggle.core.state import task_lists
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes import candidates
from waggle.core.votes.question_records import list_counted_answers
from waggle.core.winners.chosen_answers import AnswerReader

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace


def list_step_tasks(space: LocalSpace, step: str) -> list[Task]:
    """Return the tasks that trusted devices have added for `step`, oldest first."""
    view = space.read_snapshot()
    tasks = task_lists.list_tasks_of_step(view.db, step)
    return [task for task in tasks if view.trusts(task.by)]


def find_standing_task(reader: AnswerReader, tasks: Sequence[Task]) -> Task:
    """Return the one of a step's `tasks` that every device continues from.

    That is the one that a person has approved last, else the one that was decided first, and else
    the oldest.
    """
    if len(tasks) == 1:
        return tasks[0]

    def sort_key(task: Task) -> tuple[int, bool, int]:
        decision = reader.read_decision(task)
        return -decision.approved_ms, decision.chosen is None, decision.chosen_at

    return min(tasks, key=sort_key)


def describe_step_conflict(reader: AnswerReader, tasks: Sequence[Task]) -> str:
    """Return how devices have answered a step's `tasks` differently, or "" if they have not."""
    if len(tasks) < 2:
        return ""
    standing = reader.read_decision(find_standing_task(reader, tasks))
    if standing.chosen is None or standing.approved_ms:
        return ""
    for task in tasks:
        other = reader.read_decision(task).chosen
        if other and other.result != standing.chosen.result:
            name = shorten_id(standing.chosen.id)
            return (
                f"conflicting choices: devices decided this step apart, and `decide` now returns "
                f"answer {name}, which was chosen first, instead of {shorten_id(other.id)}. Check "
                f"what was done with that one. `waggle approve {name}` confirms the first"
            )
    return ""


def find_step_conflicts(space: LocalSpace) -> dict[str, str]:
    """Return each step that devices have answered differently: its standing task, and how."""
    repeated = task_lists.list_repeated_steps(space.refresh_view())
    if not repeated:
        return {}
    reader = AnswerReader(space)
    conflicts = {}
    for step in repeated:
        tasks = list_step_tasks(space, step)
        if conflict := describe_step_conflict(reader, tasks):
            conflicts[find_standing_task(reader, tasks).id] = conflict
    return conflicts


def find_counting_conflicts(space: LocalSpace) -> dict[str, str]:
    """Return `find_step_conflicts`, and the single tasks whose count has chosen differently."""
    conflicts = find_step_conflicts(space)
    db = space.refresh_view()
    contested = candidates.list_tasks_with_differing(db, list_counted_answers(db))
    reader = AnswerReader(space)
    for task in list_tasks_by_id(db, contested):
        if conflict := reader.read_decision(task).conflict:
            conflicts[task.id] = conflict
    return conflicts
