"""The part of `status` that says which agent each assigned task waits for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_tasks import list_current_reports
from waggle.core.state.task_lists import list_unstarted_assigned_tasks
from waggle.interfaces.commands.states.queue_state import read_queue_tasks

ASSIGNMENTS_SHOWN_MAX = 3
_STATES_THAT_NEED_A_PERSON = frozenset({"review", "needs_input", "failed", "stopped"})


class Assignment(Model, frozen=True, kw_only=True):
    """A task that waits for the agent that it is assigned to."""

    task: str
    """The id of the task."""
    title: str
    """The title of the task."""
    assignee: str
    """The agent that must work on it."""
    blockers: int
    """The number of its dependencies that must finish first."""
    budget_pause: str = ""
    """If a budget has paused its last run, which budget, and how to raise it."""


def list_assignments(space: LocalSpace, budget_pauses: Mapping[str, str]) -> tuple[Assignment, ...]:
    """Return the tasks that wait for their assignees, starting with those that are not blocked."""
    tasks = list_unstarted_assigned_tasks(space.refresh_view(), space.runtime.now_ms())
    if not tasks:
        return ()
    reported_elsewhere = {
        task
        for task, cached in read_queue_tasks(space).items()
        if cached.notice or cached.state in _STATES_THAT_NEED_A_PERSON
    }
    effect_reports = list_current_reports(space.read_snapshot())
    reported_elsewhere.update(report.body.task for report in effect_reports)
    return tuple(
        Assignment(
            task=task.id,
            title=task.body.title,
            assignee=task.body.assignee,
            blockers=task.blockers,
            budget_pause=budget_pauses.get(task.id, ""),
        )
        for task in sorted(tasks, key=lambda task: task.blockers > 0)
        if task.id not in reported_elsewhere and not task.body.step
    )


def format_assignments(assignments: Sequence[Assignment]) -> Iterator[str]:
    for assignment in assignments[:ASSIGNMENTS_SHOWN_MAX]:
        yield f"assigned task {shorten_id(assignment.task)} {sanitize_line(assignment.title, 60)}"
        name = sanitize_line(assignment.assignee, 40)
        if assignment.blockers:
            blockers = format_count(assignment.blockers, "task")
            yield f"  This task waits for {blockers} to finish, and then for {name} to start it."
        elif note := assignment.budget_pause:
            why = sanitize_line(note, len(note))
            yield f"  This task is assigned to {name}, and its last run was paused: {why}"
        else:
            yield f"  This task waits for an agent or effect named {name} to start it."
    if len(assignments) > ASSIGNMENTS_SHOWN_MAX:
        omitted = format_count(len(assignments) - ASSIGNMENTS_SHOWN_MAX, "more assigned task")
        yield f"… and {omitted}. To list all tasks, run `waggle task list`."
