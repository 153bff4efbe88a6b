"""What the recorded runs of a goal's test mean for the queue, and for effects."""

from __future__ import annotations

from collections.abc import Collection

from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.effect_tasks import list_current_reports
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import find_task, list_tasks_by_id, read_task_fields
from waggle.workqueue.integration.goal_chains import (
    Goal,
    find_first_run,
    is_test_waived,
    list_goals,
    list_test_runs,
    read_person_decision,
)
from waggle.workqueue.integration.goal_outcomes import list_awaited_goals, list_needed_work
from waggle.workqueue.records.branch import read_landing_records
from waggle.workqueue.records.goals import GOAL_FOLD, GoalRun, find_latest_report, list_checks


def find_run(view: ViewSnapshot, goal: Goal, tree: str) -> GoalRun | None:
    """Return the run of the test of `goal` that counts for `tree`, if it has run there.

    A failure on one device stands against a pass on another, as for the integration branch.
    """
    runs = list_test_runs(view, goal)
    latest = {replica: run for replica, run in runs if run.tree == tree and not run.problem}
    return min(latest.values(), key=lambda run: run.passed, default=None)


def find_checked_run(view: ViewSnapshot, goal: Goal, question: str) -> GoalRun | None:
    """Return the run behind the last check of the round that ends in `question`, if recorded."""
    checks = list_checks(view, question)
    tree = checks[-1].tree if checks else None
    return find_run(view, goal, tree) if tree else None


def list_guarding_goals(view: ViewSnapshot, task: str, needed: Collection[str]) -> list[Goal]:
    """Return the goals whose tests a commit must pass for the effect of `task`, given `needed`."""
    awaited = list_awaited_goals(view.db, list_goals(view), task, needed)
    return [goal for goal in awaited if goal.test and not is_test_waived(view, goal)]


def list_guarded_commits(space: LocalSpace) -> dict[Goal, list[str]]:
    """Return the goals whose tests guard a pending effect, with the commits in its requests."""
    view = space.read_snapshot()
    if not view.has_entries(GOAL_FOLD.name):
        return {}
    guarded: dict[Goal, list[str]] = {}
    for report in list_current_reports(view):
        needed = list_needed_work(space, [find_task(view.db, report.body.task)])
        for goal in list_guarding_goals(view, report.body.task, needed):
            guarded.setdefault(goal, []).extend(filter(None, [report.body.commit]))
    return guarded


def list_open_goals(view: ViewSnapshot) -> list[Goal]:
    """Return the goals whose work has not all reached the target, unless a person ended them."""
    return [goal for goal in list_goals(view) if _is_open(view, goal)]


def list_expected_failures(space: LocalSpace) -> tuple[str, ...]:
    """Return the tests and test files that failed before the work on a goal that is open."""
    view = space.read_snapshot()
    runs = (find_first_run(view, goal) for goal in list_open_goals(view))
    # A test that fails through the machine fails with any change, so it must go on holding them.
    sound = [run for run in runs if run and not (run.problem or run.machine_sign)]
    return tuple(sorted({name for run in sound for name in run.failing}))


def _is_open(view: ViewSnapshot, goal: Goal) -> bool:
    decision, _ = read_person_decision(view, goal)
    if decision == "dropped":
        return False
    report = find_latest_report(view, goal.question)
    is_met = report is not None and report.body.state == "met"
    if not (is_met or decision == "closed"):
        return True
    # Until then, the target and the first trees of the branch still fail the goal's test.
    return not _have_changes_landed(view, goal)


def _have_changes_landed(view: ViewSnapshot, goal: Goal) -> bool:
    changes = []
    for task in list_tasks_by_id(view.db, goal.tasks):
        result = get_task_state_candidate(read_task_fields(view.db, task.id, "state"))
        if result and task.visible and task.state == "done" and not task.body.wants_answer:
            changes.append(result)
    records = read_landing_records(view, candidates=changes)
    return all(any(item.step == "landed" for item in records.get(change, ())) for change in changes)
