"""Reserves a worker's tasks in the ledger, if there is one."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypedDict

from waggle.base.errors import WaggleError
from waggle.core.ledger import factory, task_locks
from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import read_write_ids
from waggle.workqueue.integration.model import LEASE_S


class ReservationCallbacks(TypedDict, total=False):
    """The fields of `WorkerContext` that need a ledger."""

    reserve: Callable[[str], bool]
    unreserve: Callable[[str], None]


def build_reservation_callbacks(
    space: LocalSpace, open_space: Callable[[], LocalSpace], name: str
) -> ReservationCallbacks:
    """Return callbacks that reserve tasks in the ledger, or none if there is no ledger.

    With claims alone, two devices can start the same task at the same moment. The callbacks run
    in other threads, so they get their own space from `open_space`.
    """
    writer = f"{space.replica}/{name}"
    try:
        factory.open_ledger(space).get("task")
    except WaggleError:
        return {}

    def reserve(task: str) -> bool:
        with open_space() as own_space:
            try:
                write_ids = read_write_ids(own_space.refresh_view(), task)
                reserver = task_locks.TaskReserver(own_space, writer)
                return reserver.reserve(task, LEASE_S, write_ids)[0]
            except WaggleError:
                return True  # the ledger is unreachable, so rely on claims

    def unreserve(task: str) -> None:
        with open_space() as own_space:
            task_locks.release_task(own_space, task, writer)

    return {"reserve": reserve, "unreserve": unreserve}
