"""Runs goals and routines in a worker's loop, which is the only scheduler that they have."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Protocol

from waggle.workqueue.routines.keeper import RoutineKeeper
from waggle.workqueue.routines.schedules import Schedules, describe_problem
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.goal_checks import ChecksHost, GoalChecker
from waggle.workqueue.workers.task_runner import AttemptContext
from waggle.workqueue.workers.transfers import SyncBarrier, Transfers


class SourcesHost(ChecksHost, Protocol):
    """The worker, whose configuration changes with the target's policy."""

    attempts: AttemptContext
    transfers: Transfers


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
        self._goals = GoalChecker(worker, space, self._announce_writes)
        self._barrier = SyncBarrier(worker.transfers)
        self._followed: Snapshot | None = None
        """The last snapshot that was followed. Only the clock can bring news for it."""
        self._awaits_sync = False

    @property
    def is_idle(self) -> bool:
        """Whether no goal or routine is about to add anything."""
        return self._goals.is_idle and not self._awaits_sync

    @property
    def is_testing(self) -> bool:
        """Whether a goal's test is running."""
        return self._goals.is_testing

    def is_branch_held(self, snapshot: Snapshot) -> bool:
        """Return whether the branch waits for the test of a met goal that cannot run here."""
        if snapshot.has_passing_tip and snapshot.for_review_branch().has_passing_tip:
            return False
        waits = any(map(snapshot.queue.awaits_only_goal_tests, snapshot.review_trees))
        return waits and (self._space.is_enrolled or bool(self._goals.list_failures()))

    def follow_queue(self, snapshot: Snapshot) -> None:
        """Do what `snapshot` and the clock call for, and raise the error of a finished check."""
        if self._goals.collect_finished_run():
            self._followed = None
        with self._announce_writes():
            self._awaits_sync = self._advance_routines(snapshot)
            if self._followed is not snapshot:
                self._followed = snapshot
                self._keeper.tidy_up(snapshot.target)
                self._keeper.record_failures(snapshot.target, snapshot)
                if self._worker.options.has_policy:
                    self._goals.advance(snapshot)

    def clamp_to_next_period(self, snapshot: Snapshot, pause_s: float) -> float:
        """Shorten a pause so that it ends when a routine's period is due."""
        due_ms = self._keeper.find_next_due_ms(snapshot.target)
        if due_ms is None:
            return pause_s
        return min(pause_s, (due_ms + 1 - self._worker.context.now_ms()) / 1000)

    def list_failures(self, snapshot: Snapshot) -> list[str]:
        """Return the goals that this worker could not advance, and the invalid schedules."""
        return [*self._goals.list_failures(), *self.describe_routine_problems(snapshot).values()]

    def describe_goal_problems(self) -> dict[str, str]:
        """Return why this worker cannot advance some goals, by their questions."""
        return self._goals.describe_problems()

    def describe_routine_problems(self, snapshot: Snapshot) -> dict[str, str]:
        """Return why some routines do not run, by name. Only a worker finds out some reasons."""
        schedules = self._keeper.load_schedules(snapshot.target) or Schedules()
        return {name: describe_problem(name, why) for name, why in schedules.problems.items()}

    async def stop(self) -> None:
        """Cancel a running check. The next worker repeats it."""
        await self._goals.stop()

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
