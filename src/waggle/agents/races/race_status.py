"""Which races on this device are running, were interrupted, or have work left."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Iterator

from waggle.agents.records.runs import Run, list_planned_tasks, list_runs
from waggle.base.errors import BusyError, WaggleError
from waggle.base.utils.sqlite import hold_lock
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, is_removed_by, list_tasks_by_id
from waggle.core.votes import candidates, checks
from waggle.core.votes.checks import MUTATED_TESTS, PEER_TESTS
from waggle.core.votes.verdicts import read_verdicts

IN_PROGRESS_MARKER = "under-way"
"""A file that exists until a race completes, so that a killed race can be found and resumed."""
PROBE_WAIT_MS = 500
"""How long to wait for a race's lock, which other commands take briefly to see if it is held."""


@contextlib.contextmanager
def lock_race(space: LocalSpace, task: str, wait_ms: int = PROBE_WAIT_MS) -> Iterator[None]:
    """Hold the lock of a task's race. Raise `busy` if another process holds it."""
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(space.store_dir, f"race-{task[:16]}", wait_ms))
        except BusyError as error:
            raise WaggleError(
                "busy",
                "this race is already running in another terminal or process",
                "Its agents are still running, and nothing was started or stopped. Wait for it "
                f"to finish; `waggle show {shorten_id(task)}` shows its progress.",
            ) from error
        yield


def is_race_running(space: LocalSpace, task: str) -> bool:
    """Return whether any process on this device is running the race for `task`."""
    if not os.path.exists(space.get_run_path(task, IN_PROGRESS_MARKER)):
        return False
    try:
        with lock_race(space, task, wait_ms=0):
            return False
    except BusyError:  # the race holds its lock
        return True


def was_race_interrupted(space: LocalSpace, task: str) -> bool:
    """Return whether a race on this device stopped before it completed and is not running."""
    return os.path.exists(space.get_run_path(task, IN_PROGRESS_MARKER)) and not is_race_running(
        space, task
    )


def list_running_races(space: LocalSpace) -> list[Task]:
    """Return the tasks whose races are running on this device."""
    db = space.refresh_view()
    return [
        task
        for task in list_tasks_by_id(db, list_planned_tasks(db, space.replica))
        if is_race_running(space, task.id)
    ]


def select_runs(space: LocalSpace, task: Task, slots: Collection[int]) -> list[Run]:
    """Return this replica's runs of `task` in `slots`, or all of them if `slots` is empty."""
    runs = list_runs(space.refresh_view(), task.id, space.replica)
    return [run for run in runs if not slots or run.slot in slots]


def list_untested_candidates(
    space: LocalSpace, task: Task, run: Run, hidden_count: int = 0
) -> list[tuple[str, str]]:
    """Return the (candidate, commit) pairs of `run` that lack one of the race's checks.

    `hidden_count` is the number of checks in addition to the task's own tests.
    """
    from waggle.testrunner.suites.recording import (
        CHECKER,  # imported lazily: `status` needs this module
    )

    db, checker = space.refresh_view(), f"{space.replica}/{CHECKER.name}"

    def count_checks(candidate: str) -> int:
        environments = checks.list_environments(db, candidate, checker)
        verdict = read_verdicts(space.read_snapshot().own, [candidate]).get(candidate)
        skipped = len(verdict.skipped_commands) if verdict else 0
        return skipped + sum(entry not in {MUTATED_TESTS, PEER_TESTS} for entry in environments)

    own_candidates = candidates.list_author_commits(db, task.id, f"{space.replica}/{run.name}")
    return [
        entry
        for entry in own_candidates
        if count_checks(entry[0]) < len(set(task.body.tests)) + hidden_count
    ]


def list_unfinished_races(space: LocalSpace) -> list[Task]:
    """Return this replica's races that have an unfinished run or missing check, newest first.

    Removed tasks are left out.
    """
    db, replica = space.refresh_view(), space.replica
    raced = [
        raced_task
        for raced_task in list_tasks_by_id(db, list_planned_tasks(db, replica))
        if not is_removed_by(db, raced_task, [replica])
    ]
    raced.sort(key=lambda raced_task: (-raced_task.at, raced_task.id))
    return [
        task
        for task in raced
        if os.path.exists(space.get_run_path(task.id, IN_PROGRESS_MARKER))
        or any(
            run.is_resumable_by_race or list_untested_candidates(space, task, run)
            for run in list_runs(db, task.id, replica)
        )
    ]
