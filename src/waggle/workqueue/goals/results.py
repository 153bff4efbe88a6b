"""Reads the results of a goal's tasks, and finds the commits that have them."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, partial

from msgspec import Struct

from waggle.agents.records.agent_questions import find_accepted_reply
from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task, list_tasks_by_id
from waggle.core.votes import candidates
from waggle.core.winners.chosen_answers import AnswerReader, read_bare_answer
from waggle.core.winners.leaderboard import load_briefing
from waggle.isolation.worktree.commits import get_tree_id, open_common_git
from waggle.workqueue.goals.questions import TaskResult
from waggle.workqueue.integration.goal_chains import Goal
from waggle.workqueue.integration.goal_runs import find_run
from waggle.workqueue.integration.refs import find_latest_non_queue_commit
from waggle.workqueue.records.goals import BORROWED_MAX, GoalRun, list_checks
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.task_outcomes import OutcomeReader


def read_results(
    space: LocalSpace, goal: Goal, snapshot: Snapshot, reader: OutcomeReader
) -> list[TaskResult] | None:
    """Return how each task of `goal` has ended, or None while any is unfinished."""
    outcomes = {task: reader.read_outcome(task) for task in goal.tasks}
    if any(outcome.state == "unfinished" for outcome in outcomes.values()):
        return None
    load_status = cache(
        partial(status_cache.load_status, space.store_dir, snapshot.target.selector)
    )
    view = space.read_snapshot()
    answers = AnswerReader(space)
    results = []
    for task in list_tasks_by_id(view.db, goal.tasks):
        is_done, report = outcomes[task.id].state == "done", outcomes[task.id].clause
        candidate = check = ""
        chosen = answers.read_decision(task).chosen if is_done else None
        if chosen:
            candidate = chosen.id
            try:
                report = read_bare_answer(space, task, chosen)
            except WaggleError:  # it is a file that is still on its way
                return None
        elif is_done and not task.body.wants_answer:
            if task.id in snapshot.tasks:
                candidate = snapshot.tasks[task.id].candidate or ""
            elif (status := load_status()) and task.id in status.tasks:
                candidate = status.tasks[task.id].result or ""
            else:
                return None  # the next snapshot loads the task again
            briefing = load_briefing(space, candidate or None)
            report = briefing.report
            check = briefing.review.check if briefing.review else ""
        results.append(
            TaskResult(
                task=task.id,
                title=task.body.title,
                is_done=is_done,
                candidate=candidate,
                report=report,
                needed_no_change=is_done and find_accepted_reply(view, task.id) is not None,
                check=check,
            )
        )
    return results


class CheckedWork(Struct, frozen=True):
    """The commit on which a round is checked."""

    commit: str
    borrowed: tuple[str, ...] = ()
    """The tasks outside the goal whose changes it has, and the target lacks."""


def find_work_to_check(
    snapshot: Snapshot, results: Sequence[TaskResult], *, has_tests: bool
) -> CheckedWork | None:
    """Return the last commit of the branch that has passed, if it has all the `results`."""
    if snapshot.branch.blocked_reason:
        return None
    merged = [commit.candidate for commit in snapshot.branch.commits]
    length = len(merged)
    while has_tests and length and snapshot.trees[length] not in snapshot.queue.passing:
        length -= 1
    # A commit without a candidate reverts rejected changes.
    needed = {None, *(result.candidate for result in results)}
    if not needed.isdisjoint(merged[length:]):
        return None
    others = (item for item in merged[:length] if item and item not in needed)
    borrowed = tuple(snapshot.queue.candidates[item].task for item in others)
    return CheckedWork(snapshot.tips[length], borrowed[-BORROWED_MAX:])


def find_known_failure(
    space: LocalSpace, goal: Goal, results: Sequence[TaskResult], work: CheckedWork
) -> GoalRun | None:
    """Return the recorded failure of the test of `goal` on `work`, if a run would repeat it."""
    view = space.read_snapshot()
    if list_checks(view, goal.question):
        return None  # a person's edit asks for another check, for example after repairing a service
    for result in results:
        # An effect, or a task that a person has done, can change what is outside the repository.
        is_by_agent = bool(result.candidate) or result.needed_no_change
        if result.task in goal.rounds[-1].tasks and result.is_done and not is_by_agent:
            return None
    run = find_run(view, goal, get_tree_id(space.repository, work.commit))
    if run is None or run.passed or run.machine_sign:
        return None
    return run


def find_harness_commit(space: LocalSpace, goal: Goal, checked: str) -> str:
    """Return the commit that has the files of the test of `goal`, for a check of `checked`.

    It is the one that the person had when planning, or their own last one before the goal's first
    change if that is newer. What agents have changed since then was held for no such test.
    A person who sets the test later names the commit. Raise `behind` if that has not arrived.
    """
    repository = space.repository
    git = open_common_git(repository)
    if goal.test_base and git.find_commit(goal.test_base):
        return goal.test_base
    if goal.test_base:
        raise WaggleError(
            "behind",
            f"the goal's test was not run, because this clone lacks commit {goal.test_base[:12]}, "
            "which has the test's files",
            "On the device on which the test was set, push that commit to the branch that the "
            "goal is for.",
        )
    landable = candidates.list_landable(space.read_snapshot(), goal.tasks)
    first = min(landable, key=lambda candidate: candidate.at, default=None)
    start = first.base if first and git.find_commit(first.base) else checked
    by_person = find_latest_non_queue_commit(repository, start)
    planned = find_task(space.refresh_view(), goal.questions[0]).body.base
    if not (planned and git.find_commit(planned) and git.is_ancestor(planned, checked)):
        return by_person  # it was never pushed, so no worker has had its files
    return planned if git.is_ancestor(by_person, planned) else by_person
