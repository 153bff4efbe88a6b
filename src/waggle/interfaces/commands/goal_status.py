"""How each goal stands, for `status`, `work` and the web UI."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal

from msgspec.structs import replace

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, sanitize_line, shorten_id, shorten_prose
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id
from waggle.workqueue.goals.reports import is_outdated
from waggle.workqueue.integration.goal_chains import (
    TITLE_PREFIX,
    Goal,
    list_goals,
    read_person_decision,
)
from waggle.workqueue.records.goals import (
    GoalLimit,
    find_latest_report,
    list_checks,
)

MET_SHOWN_MS = 7 * 24 * 3600 * 1000
"""How long a goal is shown after it was met."""
ROWS_MAX = 3
TITLE_CHARS_MAX = 50
LINE_CHARS_MAX = 300


class GoalStatus(Model, frozen=True, kw_only=True):
    """How far a goal has come."""

    task: str
    """The question of its latest round, through which a person edits, pauses or drops it."""
    title: str
    state: Literal["working", "met", "stopped", "paused"]
    round: int
    rounds_max: int
    tasks: int
    """The number of tasks in all its rounds."""
    done: int
    test: str | None = None
    limit: GoalLimit = ""
    """What has stopped it."""
    reason: str = ""
    missing: tuple[str, ...] = ()
    """What it lacks, in an agent's words or as the titles of tasks. These are untrusted."""
    commit: str | None = None
    """The commit on which it was checked."""


def list_goal_statuses(space: LocalSpace) -> tuple[GoalStatus, ...]:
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
        title=question.body.title.removeprefix(TITLE_PREFIX),
        state="working",
        round=len(goal.rounds),
        rounds_max=goal.rounds_max,
        tasks=len(tasks),
        done=sum(task.state == "done" for task in tasks),
        test=goal.test,
    )
    if decision == "paused":
        return replace(status, task=decided_on, state="paused")
    if latest is None or latest.body.state == "working" or is_outdated(space, goal, latest):
        return replace(status, reason=_explain_progress(space, question, status))
    report = latest.body
    return replace(
        status,
        state=report.state,
        limit=report.limit,
        reason=report.reason,
        missing=report.missing,
        commit=report.commit,
    )


def _explain_progress(space: LocalSpace, question: Task, status: GoalStatus) -> str:
    if status.done < status.tasks and not list_checks(space.read_snapshot(), question.id):
        return ""
    if question.state == "open" and list_checks(space.read_snapshot(), question.id):
        return "its question waits for an answer"
    return "`waggle work` on a trusted device checks it"


def format_goals(goals: Sequence[GoalStatus]) -> Iterator[str]:
    for goal in goals[:ROWS_MAX]:
        title = shorten_prose(goal.title, TITLE_CHARS_MAX)
        yield f"goal     {describe_stage(goal)}: {title} ({describe_task_count(goal)})"
        if goal.state == "met":
            continue
        if goal.reason:
            yield f"  {sanitize_line(goal.reason, LINE_CHARS_MAX)}"
        for part in goal.missing[:ROWS_MAX]:
            yield f"  missing: {sanitize_line(part, LINE_CHARS_MAX)}"
        if len(goal.missing) > ROWS_MAX:
            yield f"  … {len(goal.missing) - ROWS_MAX} more: `waggle status --json`"
        yield f"  {describe_next_step(goal)}"
    if len(goals) > ROWS_MAX:
        yield f"… {len(goals) - ROWS_MAX} more goals: `waggle status --json`"


def describe_stage(goal: GoalStatus) -> str:
    """Return a phrase such as `met in round 2 of 3`."""
    return f"{goal.state} in round {goal.round} of {goal.rounds_max}"


def describe_task_count(goal: GoalStatus) -> str:
    """Return how many tasks `goal` has, and how many are done unless all are."""
    count = format_count(goal.tasks, "task")
    return count if goal.done == goal.tasks else f"{goal.done} of {count} done"


def describe_next_step(goal: GoalStatus) -> str:
    """Return what a person can do about `goal`, which is not met."""
    name = shorten_id(goal.task)
    drop = f"`waggle task edit {name} --state dropped`"
    if goal.state == "paused":
        return f"`waggle remark {name} TEXT` continues it, and {drop} ends it"
    if goal.state == "working":
        return f"`waggle stop {name}` pauses it, and {drop} ends it"
    if goal.limit == "budget":
        return f"`waggle work` continues it once the budget allows, and {drop} ends it"
    return f"`waggle task edit {name} --prompt TEXT` has it checked again, and {drop} ends it"
