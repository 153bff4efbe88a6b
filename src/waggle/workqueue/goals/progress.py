"""Reads how far each goal has come, from the log alone."""

from __future__ import annotations

from msgspec.structs import replace

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.reports import describe_run
from waggle.workqueue.goals.rule import CANNOT_START
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import (
    Goal,
    find_first_run,
    list_goals,
    read_person_decision,
)
from waggle.workqueue.integration.goal_outcomes import is_outdated
from waggle.workqueue.integration.goal_runs import find_checked_run
from waggle.workqueue.records.goals import (
    find_first_run_time,
    find_latest_report,
    list_checks,
)

MET_SHOWN_MS = 7 * 24 * 3600 * 1000
"""How long a goal is shown after it was met."""


def read_statuses(space: LocalSpace) -> tuple[GoalStatus, ...]:
    """Return the unfinished goals, then those that were met recently, each newest first."""
    statuses = (_read_status(space, goal) for goal in reversed(list_goals(space.read_snapshot())))
    return tuple(sorted(filter(None, statuses), key=lambda status: status.state == "met"))


def _read_status(space: LocalSpace, goal: Goal) -> GoalStatus | None:
    view = space.read_snapshot()
    latest = find_latest_report(view, goal.question)
    is_old = latest and space.runtime.now_ms() - timestamp_to_millis(latest.at) > MET_SHOWN_MS
    if latest and latest.body.state == "met" and is_old:
        return None
    decision, decided_on = read_person_decision(view, goal)
    if decision in {"dropped", "closed"}:
        return None
    question = find_task(view.db, goal.question)
    tasks = list_tasks_by_id(view.db, goal.tasks)
    status = GoalStatus(
        task=question.id,
        title=read_goal_text(space, goal).heading,
        state="working",
        round=len(goal.rounds),
        rounds_max=goal.rounds_max,
        tasks=len(tasks),
        done=sum(task.visible and task.state == "done" for task in tasks),
        test=goal.test,
    )
    if decision == "paused":
        return replace(status, task=decided_on, state="paused")
    first_run = find_first_run(view, goal)
    if first_run and first_run.problem:
        started_at = find_first_run_time(view, first_run)
        return replace(
            status,
            state="stopped",
            limit="no_follow_up",
            cause=CANNOT_START,
            reason=describe_run(first_run),
            output=first_run.output,
            stopped_ms=timestamp_to_millis(started_at),
        )
    if latest is None or latest.body.state == "working" or is_outdated(space, goal, latest):
        return replace(status, reason=_explain_progress(space, question, status))
    report = latest.body
    run = find_checked_run(view, goal, goal.question) if report.state == "stopped" else None
    return replace(
        status,
        state=report.state,
        limit=report.limit,
        reason=report.reason,
        missing=report.missing,
        commit=report.commit,
        cause=report.cause,
        uncounted=report.uncounted,
        output=run.output if run else "",
        stopped_ms=timestamp_to_millis(latest.at) if report.state == "stopped" else 0,
    )


def _explain_progress(space: LocalSpace, question: Task, status: GoalStatus) -> str:
    if status.done < status.tasks and not list_checks(space.read_snapshot(), question.id):
        return ""
    if question.state == "open" and list_checks(space.read_snapshot(), question.id):
        return (
            "This round's tasks have ended. waggle has asked whether the goal is met, and is "
            "waiting for an answer to be chosen."
        )
    return (
        "waggle has yet to check whether the goal is met. That happens while `waggle work` is "
        "running on a trusted device."
    )
