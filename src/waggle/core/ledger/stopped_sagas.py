"""Sagas that have stopped before their end, and which of their steps are in force.

A program reports a saga's state in the log, and holds a lock while it is inside the saga. A saga
that this device has reported as running, and whose lock is free, has therefore lost its process.
"""

from __future__ import annotations

import os
from contextlib import suppress

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.ledger.local_attempts import get_effect_dir, is_lock_free
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.identity import resolve_agent_fields
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.effects import UNDO_SUFFIX, list_done_effects
from waggle.core.state.sagas import SagaReport, SagaState, find_last_report, list_unended_sagas


class StoppedSaga(Struct, frozen=True, kw_only=True):
    """A saga that has neither completed nor rolled back, and that no program is running."""

    name: str
    runner: str
    at_ms: int
    steps: tuple[str, ...]
    """The names of the steps that have happened, and were not undone."""


def get_saga_dir(space: LocalSpace, name: str) -> str:
    """Return the directory that holds the lock of the saga `name`."""
    # No effect's key has a line break, so no effect shares this lock.
    return get_effect_dir(space.store_dir, space.name, f"saga\n{name}")


def report_state(space: LocalSpace, name: str, state: SagaState) -> None:
    """Record that the saga `name` is in `state`, unless that is no news."""
    last = find_last_report(space.read_snapshot(), name)
    if last is None:
        is_news = state != "ended"
    elif state == "ended":
        is_news = last.state != "ended"
    elif state == "running":
        is_news = (last.state, last.replica) != (state, space.replica)
    else:
        # A run that has only replayed steps knows less than the one that has taken them.
        is_news = last.replica == space.replica and last.state not in {state, "ended"}
    if not is_news:
        return
    by = Agent(**resolve_agent_fields(os.environ))
    with suppress(WaggleError):  # a report must neither stop a step nor hide the step's own error
        space.append(Draft(body=SagaReport(saga=name, state=state)), by)


def list_stopped_sagas(space: LocalSpace) -> list[StoppedSaga]:
    """Return the sagas that have stopped with some step in force."""
    stopped = []
    for report in list_unended_sagas(space.read_snapshot()):
        is_running_here = report.state == "running" and report.replica == space.replica
        is_killed = is_running_here and is_lock_free(get_saga_dir(space, report.saga))
        if report.state != "stopped" and not is_killed:
            continue
        # The saga may have ended between the reading of its report and the look at its lock.
        if find_last_report(space.read_snapshot(), report.saga) != report:
            continue
        if steps := _list_steps_in_force(space, report.saga):
            at_ms = timestamp_to_millis(report.at)
            saga = StoppedSaga(name=report.saga, runner=report.replica, at_ms=at_ms, steps=steps)
            stopped.append(saga)
    return stopped


def _list_steps_in_force(space: LocalSpace, saga: str) -> tuple[str, ...]:
    done = list_done_effects(space.read_snapshot(), saga)
    steps = (key for key in done if not key.endswith(UNDO_SUFFIX))
    return tuple(key.removeprefix(f"{saga}/") for key in steps if key + UNDO_SUFFIX not in done)
