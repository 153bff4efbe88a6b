"""Runs goals and routines in a worker's loop, which is the only scheduler that they have."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from functools import partial
from typing import Protocol

from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.workqueue.goals.goal_test import run_goal_test
from waggle.workqueue.goals.pursuer import DueCheck, GoalPursuer
from waggle.workqueue.goals.results import find_commit_to_check, find_harness_commit
from waggle.workqueue.routines.keeper import RoutineKeeper
from waggle.workqueue.routines.schedules import Schedules, describe_problem
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.branch_gate import BranchTester
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.task_runner import AttemptContext
from waggle.workqueue.workers.transfers import SyncBarrier, Transfers
from waggle.workqueue.workers.worker_setup import WorkerContext, WorkerOptions


class SourcesHost(Protocol):
    """The worker, whose configuration changes with the target's policy."""

    context: WorkerContext
    options: WorkerOptions
    attempts: AttemptContext
    branch_tester: BranchTester
    transfers: Transfers
    wakeup: asyncio.Event

    @property
    def conditions(self) -> StartConditions:
        """The current limits on starting agents."""


class TaskSources:
    """Adds the rounds of goals and the periods of routines to a worker's queue."""

    def __init__(self, worker: SourcesHost) -> None:
        self._worker = worker
        self._space = space = worker.attempts.space
        notify = worker.context.notify
        self._keeper = RoutineKeeper(
            space,
            lambda message: notify("routine", message, ""),
            lambda message: notify("warning", message, ""),
            is_staggered=worker.options.until_ms is not None,
        )
        self._pursuer = GoalPursuer(space, partial(notify, "goal"), worker.options.labels)
        self._barrier = SyncBarrier(worker.transfers)
        self._check_job: asyncio.Task[None] | None = None
        self._check_errors: dict[str, str] = {}
        """Why this worker could not check a goal, by the basis of that check."""
        self._unchecked_goals: dict[str, str] = {}
        """Those of them that still apply, by the goal's question."""
        self._followed: Snapshot | None = None
        """The last snapshot that was followed. Only the clock can bring news for it."""
        self._awaits_sync = False

    @property
    def is_idle(self) -> bool:
        """Whether no goal or routine is about to add anything."""
        return not (self._awaits_sync or self._check_job)

    @property
    def is_testing(self) -> bool:
        """Whether a goal's test is running."""
        return self._check_job is not None and not self._check_job.done()

    def follow_queue(self, snapshot: Snapshot) -> None:
        """Do what `snapshot` and the clock call for, and raise the error of a finished check."""
        if self._check_job is not None and self._check_job.done():
            job, self._check_job, self._followed = self._check_job, None, None
            job.result()
        with self._announce_writes():
            self._awaits_sync = self._advance_routines(snapshot)
            if self._followed is not snapshot:
                self._followed = snapshot
                self._keeper.tidy_up(snapshot.target)
                self._keeper.record_failures(snapshot.target, snapshot)
                self._advance_goals(snapshot)

    def clamp_to_next_period(self, snapshot: Snapshot, pause_s: float) -> float:
        """Shorten a pause so that it ends when a routine's period is due."""
        due_ms = self._keeper.find_next_due_ms(snapshot.target)
        if due_ms is None:
            return pause_s
        return min(pause_s, (due_ms + 1 - self._worker.context.now_ms()) / 1000)

    def list_failures(self, snapshot: Snapshot) -> list[str]:
        """Return the goals that this worker could not advance, and the invalid schedules."""
        return [
            *(f"goal {shorten_id(task)}: {why}" for task, why in self._pursuer.given_up.items()),
            *self._check_errors.values(),
            *self.describe_routine_problems(snapshot).values(),
        ]

    def describe_goal_problems(self) -> dict[str, str]:
        """Return why this worker cannot advance some goals, by their questions."""
        return {**self._pursuer.given_up, **self._unchecked_goals}

    def describe_routine_problems(self, snapshot: Snapshot) -> dict[str, str]:
        """Return why some routines do not run, by name. Only a worker finds out some reasons."""
        schedules = self._keeper.load_schedules(snapshot.target) or Schedules()
        return {name: describe_problem(name, why) for name, why in schedules.problems.items()}

    async def stop(self) -> None:
        """Cancel a running check. The next worker repeats it."""
        if self._check_job is not None:
            self._check_job.cancel()
            with contextlib.suppress(asyncio.CancelledError):  # the cancellation was requested
                await self._check_job
            self._check_job = None

    @contextlib.contextmanager
    def _announce_writes(self) -> Iterator[None]:
        """Have the worker send and act on whatever the block appends."""
        written = self._space.last_written
        yield
        if self._space.last_written is not written:
            self._worker.transfers.logs.send_soon()
            self._worker.wakeup.set()

    def _advance_routines(self, snapshot: Snapshot) -> bool:
        """Add the periods that are due, and return whether that waits for a sync."""
        due = self._keeper.summarize_due_work(snapshot.target)
        if due is None:
            return False
        # Another device may have added the period, or a person may have changed the schedule.
        is_synced = self._barrier.try_to_pass(due)
        if not (is_synced or self._worker.transfers.is_stalled):
            return True
        self._keeper.advance(snapshot.target, lambda _tasks: snapshot, is_fetched=is_synced)
        return False

    def _advance_goals(self, snapshot: Snapshot) -> None:
        worker = self._worker
        self._unchecked_goals = {}
        for due in self._pursuer.advance(snapshot, worker.conditions.is_over_budget):
            if error := self._check_errors.get(due.basis):
                self._unchecked_goals[due.goal.question] = error
            has_tests = bool(worker.options.tests)
            commit = find_commit_to_check(snapshot, due.results, has_tests=has_tests)
            if commit is None or due.basis in self._check_errors:
                continue
            if not due.goal.test:
                self._pursuer.record_check(due, commit, "")
            elif self._check_job is None:
                self._check_job = asyncio.create_task(self._check_goal(due, due.goal.test, commit))
                self._check_job.add_done_callback(lambda _job: worker.wakeup.set())

    async def _check_goal(self, due: DueCheck, test: str, commit: str) -> None:
        notify, question = self._worker.context.notify, due.goal.question
        notify("goal", f"running its test on commit {commit[:12]}", question)
        runner = self._worker.branch_tester.tests.build_runner((test,))
        try:
            base = find_harness_commit(self._space, due.goal, commit)
            failure = await run_goal_test(runner, base, commit)
        except WaggleError as error:
            problem = f"goal {shorten_id(question)}: {error.message}. {error.next_step}"
            self._check_errors[due.basis] = problem
            notify("warning", problem, "")
            return
        with self._announce_writes():
            self._pursuer.record_check(due, commit, failure)
