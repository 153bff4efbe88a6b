"""Running a race from synchronous code, until it completes or the user stops it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Collection, Coroutine
from typing import Any

from waggle.agents.races.race import Race
from waggle.agents.races.race_status import select_runs
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.events import Event
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task

DEFAULT_JOBS_MAX = 8
"""The most runs that execute concurrently unless the user asks for more."""

RunAsync = Callable[[Coroutine[Any, Any, list[str]]], list[str]]
"""Runs a coroutine on a new event loop, like `asyncio.run`."""


def get_race_dir(worktrees_dir: str, space: LocalSpace, task: Task) -> str:
    """Return the directory that holds the worktrees of a race's runs."""
    return os.path.join(worktrees_dir, space.replica[:12], task.id[:16])


def choose_job_count(space: LocalSpace, task: Task, slots: Collection[int]) -> int:
    """Return how many of the runs in `slots` execute concurrently by default."""
    runs = max(len(select_runs(space, task, slots)), task.body.lead)
    return min(runs, DEFAULT_JOBS_MAX) or 1


def execute_race(race: Race, run_async: RunAsync) -> list[str]:
    """Announce and execute the runs of `race`, and return what changed in the user's repository.

    Raise `interrupted` if the race is stopped. The agents' work is saved first.
    """
    task = race.task
    try:
        for run in select_runs(race.space, task, race.only_slots):
            race.on_event(
                Event(
                    event="planned", task=task.id, slot=run.slot, agent=run.name, status=run.status
                )
            )
        return run_async(race.run())
    except (KeyboardInterrupt, asyncio.CancelledError) as error:
        race.space.commit_journal()
        raise WaggleError(
            "interrupted",
            f"the race for task {shorten_id(task.id)} was stopped; the agents' work was saved",
            f"Resume it with `waggle race --resume --task {shorten_id(task.id)}`, or inspect it "
            f"with `waggle show {shorten_id(task.id)}`.",
        ) from error
