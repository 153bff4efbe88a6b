"""A stopped worker hands over its tasks even if one of its calls never returns."""

from __future__ import annotations

import asyncio
import threading

import pytest

from waggle.base.errors import WaggleError
from waggle.workqueue.workers.shutdown import Shutdown


class StuckWorker:
    """A worker that is stopped during a call that cannot be interrupted, like a forge request."""

    def __init__(self, *, is_online: bool) -> None:
        self.is_online = is_online
        self.steps: list[str] = []
        self.response = threading.Event()

    async def run(self, supervisor: asyncio.Task[None]) -> None:
        loop = asyncio.get_running_loop()

        def request() -> None:
            loop.call_soon_threadsafe(supervisor.cancel)
            self.response.wait()

        await asyncio.to_thread(request)

    def has_unsaved_work(self) -> bool:
        return False

    def release_own_claims(self) -> None:
        self.steps.append("release")

    def release_reservations(self) -> None:
        pass

    def release_companion_lease(self) -> None:
        self.steps.append("lease")

    def push_all_checkpoints(self) -> str | None:
        self.steps.append("checkpoints")
        return "too large"

    def send_log(self) -> bool:
        self.steps.append("log")
        return self.is_online


@pytest.mark.parametrize(("is_online", "last_steps"), [(True, ["log", "lease"]), (False, ["log"])])
def test_call_that_never_returns_is_abandoned_and_the_handover_keeps_its_order(
    *, is_online: bool, last_steps: list[str]
) -> None:
    worker = StuckWorker(is_online=is_online)

    async def supervise() -> None:
        supervisor = asyncio.current_task()
        assert supervisor is not None
        shutdown = Shutdown(worker.send_log, worker.steps.append, has_remote=True)
        await shutdown.supervise(worker, worker.run(supervisor))

    try:
        with pytest.raises(WaggleError, match=r"checkpoints\) was not all pushed.*too large"):
            asyncio.run(supervise())
    finally:
        worker.response.set()
    assert worker.steps == ["release", "checkpoints", *last_steps]
