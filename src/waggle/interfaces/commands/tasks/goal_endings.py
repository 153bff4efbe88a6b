"""What an edit of a task does if it ends a goal. It loads little in a project without one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.core.log.format.entry import Body
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import build_state_edit
from waggle.interfaces.commands.context import Context

if TYPE_CHECKING:
    from waggle.workqueue.integration.goal_chains import Goal


def find_goal_of_question(context: Context, task: str) -> Goal | None:
    """Return the goal whose question `task` is, if it is one."""
    view = context.space.read_snapshot()
    if not view.has_entries("goals"):
        return None
    from waggle.workqueue.integration.goal_chains import find_goal  # slow to load

    return find_goal(view, task)


def build_goal_closing(context: Context, edit: TaskEdit) -> tuple[Body, ...]:
    """Return the entries that have to follow `edit` if that closes a goal. Raise `not_allowed`."""
    is_closing = edit.state == "done" and edit.result is None
    goal = find_goal_of_question(context, edit.task) if is_closing else None
    if goal is None:
        return ()
    from waggle.interfaces.commands.tasks import goal_edits  # slow to load

    closing = goal_edits.build_closing(context, goal)
    if edit.task == goal.question:
        return (closing,)
    # Whatever depends on the goal also needs the question of its last round.
    return build_state_edit(context.space.refresh_view(), goal.question, "done"), closing


def warn_about_ended_goal(context: Context, task: str) -> None:
    """Say what remains of the goal whose question `task` is, if it is one."""
    if goal := find_goal_of_question(context, task):
        from waggle.interfaces.commands.tasks import goal_edits  # slow to load

        goal_edits.warn_about_remaining_work(context, goal)


def read_goal_title(context: Context, task: str) -> str:
    """Return the title of the goal whose question `task` is, or "" if it is none."""
    goal = find_goal_of_question(context, task)
    if goal is None:
        return ""
    from waggle.workqueue.goals.text import read_goal_text

    return read_goal_text(context.space, goal).heading
