"""Reserves a worker's tasks in the ledger, if there is one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TypedDict

from waggle.base.errors import WaggleError
from waggle.core.ledger import factory, task_locks
from waggle.core.ledger.git_backend import GitLedger
from waggle.core.log.space import LocalSpace
from waggle.core.state.fields import read_write_ids
from waggle.workqueue.integration.model import LEASE_S
from waggle.workqueue.workers.worker_setup import WorkerContext

REFUSAL_PAUSE_S = 2.0
"""How long a task that another device has reserved is left alone. Its claim is on its way."""


class Reserver:
    """A worker's reservations. Its loop waits for the ledger only briefly."""

    def __init__(self, context: WorkerContext, wakeup: asyncio.Event) -> None:
        """Store the dependencies. `wakeup` is set when a task may be worth another try."""
        self._context = context
        self._wakeup = wakeup
        self._reserved: set[str] = set()
        self._refused: set[str] = set()
        self._late: tuple[str, asyncio.Task[bool]] | None = None
        """The last task whose claim stopped waiting for the ledger, and that call."""
        self._late_releases: set[asyncio.Task[None]] = set()

    def was_just_refused(self, task: str) -> bool:
        return task in self._refused

    async def reserve(self, task: str, wait_s: float) -> bool:
        """Reserve `task`, and return False if another device has it.

        After `wait_s` without an answer, rely on the claim alone, as if the ledger were offline.
        """
        if self._late and not self._late[1].done():
            return True
        self._reserved.add(task)  # first, because the call may outlive a cancellation
        call = asyncio.create_task(asyncio.to_thread(self._context.reserve, task))
        await asyncio.wait([call], timeout=wait_s)
        if not call.done():
            self._late = task, call
            return True
        if not call.result():
            self._refused.add(task)
            asyncio.get_running_loop().call_later(REFUSAL_PAUSE_S, self._forget_refusal, task)
        return call.result()

    async def release(self, task: str) -> None:
        """Release `task`, even if this coroutine is canceled."""
        if self._late and self._late[0] == task and not self._late[1].done():
            release = asyncio.create_task(self._release_after(task, self._late[1]))
            self._late_releases.add(release)  # the event loop keeps only a weak reference
            release.add_done_callback(self._late_releases.discard)
            return
        await asyncio.shield(asyncio.to_thread(self._context.unreserve, task))
        self._reserved.discard(task)

    async def _release_after(self, task: str, call: asyncio.Task[bool]) -> None:
        await asyncio.wait([call])  # it may yet succeed
        await self.release(task)

    def release_all(self) -> None:
        """Release the reservations that stopped attempts have left."""
        for task in sorted(self._reserved):
            self._context.unreserve(task)

    def _forget_refusal(self, task: str) -> None:
        self._refused.discard(task)
        self._wakeup.set()


class ReservationCallbacks(TypedDict, total=False):
    """The fields of `WorkerContext` that need a ledger."""

    reserve: Callable[[str], bool]
    unreserve: Callable[[str], None]
    knows_ledger: Callable[[], bool]
    look_for_ledger: Callable[[], None]


def build_reservation_callbacks(
    space: LocalSpace, open_space: Callable[[], LocalSpace], name: str
) -> ReservationCallbacks:
    """Return callbacks that reserve tasks in the ledger, or none if there is no ledger.

    With claims alone, two devices can start the same task at the same moment. Those that wait
    run in other threads, so they get their own space from `open_space`.
    """
    writer = f"{space.replica}/{name}"
    try:
        factory.open_ledger(space, may_search=False).get("task")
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

    def look_for_ledger() -> None:
        with open_space() as own_space, suppress(WaggleError):  # most remotes have none
            factory.open_ledger(own_space).fetch_value("task")

    return {
        "reserve": reserve,
        "unreserve": unreserve,
        "knows_ledger": partial(_knows_ledger, space),
        "look_for_ledger": look_for_ledger,
    }


def _knows_ledger(space: LocalSpace) -> bool:
    """Return whether there is a ledger, as far as this device has seen."""
    try:
        ledger = factory.open_ledger(space, may_search=False)
    except WaggleError:  # its address is unclear, so nothing can be reserved there
        return False
    # A ledger in this repository is created by its first write, which clones of it may rely on.
    if not isinstance(ledger, GitLedger) or not factory.is_shared(ledger):
        return True
    return ledger.get_verified_tip() is not None
