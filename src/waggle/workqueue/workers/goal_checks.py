"""Runs the tests of goals for a worker, one at a time: before their work, and on later trees."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.events import EventName
from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree.commits import get_tree_id, open_common_git
from waggle.workqueue.goals.branch_runs import (
    build_tester,
    describe_waiver,
    run_goal_test,
    run_met_goal_test,
)
from waggle.workqueue.goals.pursuer import DueCheck, GoalPursuer
from waggle.workqueue.goals.reports import describe_run
from waggle.workqueue.goals.results import (
    CheckedWork,
    find_harness_commit,
    find_known_failure,
    find_work_to_check,
)
from waggle.workqueue.integration.goal_chains import (
    Goal,
    find_first_run,
    find_goal,
    list_test_runs,
)
from waggle.workqueue.integration.goal_outcomes import is_met
from waggle.workqueue.integration.goal_runs import find_run, list_guarded_commits
from waggle.workqueue.records.goals import GoalRun
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.branch_gate import BranchTester
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.worker_setup import WorkerContext, WorkerOptions

RETRY_DELAY_MS = 3_600_000
"""A test that could not run on this device is tried again after this long."""
GIVEN_UP_MS = 24 * 3_600_000
"""A goal that this worker has left is taken up again this often, because the cause may be gone."""


class ChecksHost(Protocol):
    """The worker, whose configuration changes with the target's policy."""

    context: WorkerContext
    options: WorkerOptions
    branch_tester: BranchTester
    wakeup: asyncio.Event

    @property
    def conditions(self) -> StartConditions:
        """The current limits on starting agents."""


class _DueRun(Struct, frozen=True):
    """A run of a goal's test that the log lacks."""

    goal: Goal
    subject: str
    start: Callable[[], Coroutine[None, None, None]]
    is_first: bool = False

    @property
    def key(self) -> object:
        """What two requests for the same run share."""
        return self.goal.question, self.goal.test_terms, self.subject, self.is_first


class GoalChecker:
    """Advances the goals, and runs their tests."""

    def __init__(
        self,
        worker: ChecksHost,
        space: LocalSpace,
        announce_writes: Callable[[], contextlib.AbstractContextManager[None]],
    ) -> None:
        """Store the dependencies. The worker sends what is appended within `announce_writes`."""
        self._worker = worker
        self._space = space
        self._announce_writes = announce_writes
        self._notify = partial(worker.context.notify, "goal")
        self._pursuer = GoalPursuer(space, self._notify, worker.options.labels)
        self._taken_up_ms = worker.context.now_ms()
        self._job: asyncio.Task[None] | None = None
        self._retry_ms: dict[object, int] = {}
        """When each run that gave no result may be repeated."""
        self._errors: dict[object, str] = {}
        self._unchecked: dict[str, str] = {}
        """The errors of the runs that are still due, by the goal's question."""

    @property
    def is_idle(self) -> bool:
        """Whether no test is running, or has a result that the worker has not acted on."""
        return self._job is None

    @property
    def is_testing(self) -> bool:
        """Whether a goal's test is running."""
        return self._job is not None and not self._job.done()

    def collect_finished_run(self) -> bool:
        """Return whether a run has just ended, and raise its error."""
        if self._job is None or not self._job.done():
            return False
        job, self._job = self._job, None
        job.result()
        return True

    def list_failures(self) -> list[str]:
        """Return the goals that this worker could not advance."""
        given_up = self._pursuer.given_up.items()
        return [
            *(f"Goal {shorten_id(task)}: {why}" for task, why in given_up),
            *self._unchecked.values(),
        ]

    def describe_problems(self) -> dict[str, str]:
        """Return why this worker cannot advance some goals, by their questions."""
        return {**self._pursuer.given_up, **self._unchecked}

    async def stop(self) -> None:
        """Cancel a running test. The next worker repeats it."""
        if self._job is not None:
            self._job.cancel()
            with contextlib.suppress(asyncio.CancelledError):  # the cancellation was requested
                await self._job
            self._job = None

    def advance(self, snapshot: Snapshot) -> None:
        """Do what the log allows for each goal, and start the first run that is due."""
        now_ms = self._worker.context.now_ms()
        if now_ms - self._taken_up_ms >= GIVEN_UP_MS:
            self._taken_up_ms = now_ms
            self._pursuer.given_up.clear()
        checks = self._pursuer.advance(snapshot, self._worker.conditions.is_over_budget)
        due = [
            *self._iter_first_runs(snapshot),
            *self._iter_runs_for_branch(snapshot),
            *self._iter_checks(checks, snapshot),
            *self._iter_runs_for_effects(snapshot),
        ]
        self._retry_ms = {key: at_ms for key, at_ms in self._retry_ms.items() if at_ms > now_ms}
        self._errors = {key: text for key, text in self._errors.items() if key in self._retry_ms}
        failed = (run for run in due if run.key in self._errors)
        self._unchecked = {run.goal.question: self._errors[run.key] for run in failed}
        for run in due:
            if self._job is None and run.key not in self._retry_ms:
                self._retry_ms[run.key] = now_ms + RETRY_DELAY_MS
                self._job = asyncio.create_task(self._run(run))
                self._job.add_done_callback(lambda _job: self._worker.wakeup.set())

    # --- which runs are due ----------------------------------------------------------------------

    def _iter_first_runs(self, snapshot: Snapshot) -> Iterator[_DueRun]:
        """Yield a run for each unmet goal whose test has not run soundly on this device."""
        view = self._space.read_snapshot()
        for goal in self._pursuer.unmet:
            if not goal.test or not self._has_test_files(goal):
                continue
            base = find_harness_commit(self._space, goal, snapshot.target.commit)
            tree = get_tree_id(self._space.repository, base)
            first = find_first_run(view, goal)
            has_run_here = any(
                run.tree == tree and not (run.problem or run.machine_sign)
                for run in self._list_own_first_runs(goal)
            )
            if not (first and first.tree == tree and has_run_here):
                yield _DueRun(goal, tree, partial(self._run_before_work, goal, base), is_first=True)

    def _iter_checks(self, checks: list[DueCheck], snapshot: Snapshot) -> Iterator[_DueRun]:
        has_tests = bool(self._worker.options.tests)
        for check in checks:
            work = find_work_to_check(snapshot, check.results, has_tests=has_tests)
            if work is None:
                continue
            if check.goal.test:
                yield _DueRun(check.goal, check.basis, partial(self._check_round, check, work))
            else:
                self._pursuer.record_check(check, work, None)

    def _iter_runs_for_branch(self, snapshot: Snapshot) -> Iterator[_DueRun]:
        """Yield a run for each tree that only the tests of met goals keep from passing."""
        view = self._space.read_snapshot()
        for branch in (snapshot, snapshot.for_unattended_landing(), snapshot.for_review_branch()):
            queue = branch.queue
            for commit, tree in zip(reversed(branch.tips), reversed(branch.trees), strict=True):
                if tree in queue.passing:
                    break  # nothing needs a result for a shorter prefix
                if not queue.awaits_only_goal_tests(tree):
                    continue
                for question in queue.due_goals[tree]:
                    goal = find_goal(view, question)
                    if goal and self._pursuer.is_responsible(goal, snapshot):
                        yield _DueRun(goal, tree, partial(self._run_on_later_work, goal, commit))

    def _iter_runs_for_effects(self, snapshot: Snapshot) -> Iterator[_DueRun]:
        """Yield a run for each commit on which an effect that needs a goal is about to run."""
        view, repository = self._space.read_snapshot(), self._space.repository
        pending = {snapshot.queue.candidates[item].task for item in snapshot.branch.candidates}
        for goal, requested in list_guarded_commits(self._space).items():
            if not self._pursuer.is_responsible(goal, snapshot) or not is_met(self._space, goal):
                continue
            commits = list(filter(open_common_git(repository).find_commit, requested))
            if pending.isdisjoint(goal.tasks):
                commits.append(snapshot.target.commit)
            # A person may land the branch when no worker is running any more.
            if snapshot.branch.commits and snapshot.has_passing_tip:
                commits.append(snapshot.tip)
            for commit in dict.fromkeys(commits):
                tree = get_tree_id(repository, commit)
                if find_run(view, goal, tree) is None:
                    yield _DueRun(goal, tree, partial(self._run_on_later_work, goal, commit))

    def _list_own_first_runs(self, goal: Goal) -> list[GoalRun]:
        runs = list_test_runs(self._space.read_snapshot(), goal)
        return [run for replica, run in runs if replica == self._space.replica and run.is_first]

    def _has_test_files(self, goal: Goal) -> bool:
        git = open_common_git(self._space.repository)
        return goal.test_base is None or bool(git.find_commit(goal.test_base))

    # --- running ---------------------------------------------------------------------------------

    async def _run(self, due: _DueRun) -> None:
        try:
            await due.start()
        except WaggleError as error:
            problem = (
                f"waggle could not check the goal {shorten_id(due.goal.question)}: "
                f"{error.message}. {error.next_step} If the worker is still running in an hour, "
                "it will try again by itself."
            )
            self._errors[due.key] = problem
            self._worker.context.notify("warning", problem, "")
            return
        # A first run stays due if it cannot start, or while devices see different targets.
        if not due.is_first:
            self._retry_ms.pop(due.key, None)

    async def _run_before_work(self, goal: Goal, base: str) -> None:
        run = await build_tester(self._worker.branch_tester.tests, goal, base).run_before_work()
        run = replace(run, question=goal.first_question)
        obstacle = run.problem or run.machine_sign
        first = find_first_run(self._space.read_snapshot(), goal)
        # A test with an obstacle is tried every hour, which must not fill the log.
        is_news = first is None or first.tree != run.tree or bool(first.problem and not run.problem)
        if is_news or not obstacle:
            self._record_run(goal, run)
        event: EventName = "warning" if obstacle else "goal"
        message = describe_run(run)
        self._worker.context.notify(event, message, goal.question)

    async def _check_round(self, check: DueCheck, work: CheckedWork) -> None:
        run = find_known_failure(self._space, check.goal, check.results, work)
        is_recorded = run is not None
        if run is None:
            self._notify(
                f"running the goal's test on commit {work.commit[:12]}", check.goal.question
            )
            run = await run_goal_test(self._worker.branch_tester.tests, check.goal, work.commit)
        with self._announce_writes():
            self._pursuer.record_check(check, work, run, is_recorded=is_recorded)

    async def _run_on_later_work(self, goal: Goal, commit: str) -> None:
        self._notify(f"running the goal's test on commit {commit[:12]}", goal.question)
        run = await run_met_goal_test(self._worker.branch_tester.tests, goal, commit)
        self._record_run(goal, run)
        message = join_sentences(
            f"waggle ran the test of this met goal again, on commit {commit[:12]}.",
            describe_run(run),
        )
        if not run.passed:
            message = join_sentences(message, describe_waiver(goal.question))
        event: EventName = "warning" if run.passed and run.uncounted else "goal"
        self._worker.context.notify(event, message, goal.question)

    def _record_run(self, goal: Goal, run: GoalRun) -> None:
        with self._announce_writes():
            self._pursuer.record_run(goal, run)
