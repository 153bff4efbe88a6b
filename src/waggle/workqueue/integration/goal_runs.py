"""What the recorded runs of a goal's test mean for the queue, and for effects."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.effect_tasks import list_current_reports
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import find_task, list_tasks_by_id, read_task_fields
from waggle.core.votes.candidates import list_landable
from waggle.workqueue.integration.goal_chains import (
    Goal,
    find_first_run,
    is_test_waived,
    list_goals,
    list_test_runs,
    read_person_decision,
)
from waggle.workqueue.integration.goal_outcomes import (
    filter_landed,
    is_met,
    list_awaited_goals,
    list_needed_work,
)
from waggle.workqueue.integration.model import GoalClaims
from waggle.workqueue.records.goals import (
    GOAL_FOLD,
    GoalRun,
    find_latest_report,
    list_checks,
    list_timed_checks,
)


def map_runs(view: ViewSnapshot, goal: Goal, failures_since_ms: int = 0) -> dict[str, GoalRun]:
    """Return the run of the test of `goal` that counts for each tree on which it has run.

    A failure on one device stands against a pass on another, as for the integration branch. But a
    check that has passed replaces the earlier failures on its tree, as it does for the goal.
    """
    runs = list_test_runs(view, goal, failures_since_ms)
    if passed := _find_passed_check(view, goal):
        tree, checked_ms = passed
        recent = list_test_runs(view, goal, max(failures_since_ms, checked_ms))
        runs = [(replica, run) for replica, run in runs if run.tree != tree]
        runs += [(replica, run) for replica, run in recent if run.tree == tree]
    latest = {(run.tree, replica): run for replica, run in runs if not run.problem}
    failures_last = sorted(latest.values(), key=lambda run: not run.passed)
    return {run.tree: run for run in failures_last}


def _find_passed_check(view: ViewSnapshot, goal: Goal) -> tuple[str, int] | None:
    """Return the tree and time of the last check of `goal`, if it has passed on every device."""
    timed = list_timed_checks(view, goal.question)
    if not timed:
        return None
    at, last = timed[-1]
    has_passed = all(check.passed for _, check in timed if check.basis == last.basis)
    if not (has_passed and last.tree):
        return None
    return last.tree, timestamp_to_millis(at)


def find_run(view: ViewSnapshot, goal: Goal, tree: str) -> GoalRun | None:
    """Return the run of the test of `goal` that counts for `tree`, if it has run there."""
    return map_runs(view, goal).get(tree)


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


def list_protected_goals(space: LocalSpace) -> list[Goal]:
    """Return the met goals whose tests the branch must pass until their changes have landed."""
    view = space.read_snapshot()
    tested = (goal for goal in list_open_goals(view) if goal.test)
    return [goal for goal in tested if _is_met_on_evidence(space, goal)]


def _is_met_on_evidence(space: LocalSpace, goal: Goal) -> bool:
    decision, _ = read_person_decision(space.read_snapshot(), goal)
    return not decision and is_met(space, goal)


def read_goal_claims(
    space: LocalSpace, tasks: Collection[str], failures_since_ms: int
) -> tuple[GoalClaims, ...]:
    """Return the claims of the goals that are open, or that have one of the loaded `tasks`."""
    view = space.read_snapshot()
    claims = []
    for goal in list_goals(view):
        is_open = bool(goal.test) and _is_open(view, goal)
        if not (is_open or (goal.test and any(task in tasks for task in goal.tasks))):
            continue
        first = find_first_run(view, goal)
        is_protected = is_open and _is_met_on_evidence(space, goal)
        runs = map_runs(view, goal, failures_since_ms) if is_protected else {}
        claims.append(
            GoalClaims(
                question=goal.question,
                tasks=frozenset(goal.tasks),
                is_open=is_open,
                frozen=(*first.frozen, *first.more_frozen) if first else (),
                failing=first.failing if first else (),
                work=goal.work,
                protect=goal.protect,
                is_met=is_protected,
                borrowed=frozenset(_list_borrowed_tasks(view, goal)),
                failures={tree: run.failure for tree, run in runs.items()},
            )
        )
    return tuple(claims)


def _is_open(view: ViewSnapshot, goal: Goal) -> bool:
    decision, _ = read_person_decision(view, goal)
    if decision == "dropped":
        return False
    report = find_latest_report(view, goal.question)
    was_met = report is not None and report.body.state == "met"
    if not (was_met or decision == "closed"):
        return True
    # Until then, the target and the first trees of the branch still fail the goal's test.
    return bool(list_unlanded_tasks(view, (*goal.tasks, *_list_borrowed_tasks(view, goal))))


def _list_borrowed_tasks(view: ViewSnapshot, goal: Goal) -> tuple[str, ...]:
    checks = list_checks(view, goal.question)
    return checks[-1].borrowed if checks else ()


def list_unlanded_tasks(view: ViewSnapshot, tasks: Sequence[str]) -> list[str]:
    """Return those of `tasks` that are done with a change that has not landed."""
    changes = {}
    landable = {candidate.id for candidate in list_landable(view, tasks)}
    for task in list_tasks_by_id(view.db, tasks):
        result = get_task_state_candidate(read_task_fields(view.db, task.id, "state"))
        if result in landable and task.visible and task.state == "done":
            changes[result] = task.id
    landed = filter_landed(view, list(changes))
    return [task for change, task in changes.items() if change not in landed]
