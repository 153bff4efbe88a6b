"""Wake a worker when another process or device adds to the log."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack, suppress

from waggle.base.errors import WaggleError
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.journal.wakeup import WakeupListener, watch_store
from waggle.core.log.space import LocalSpace
from waggle.core.sync.rate_limit import Allowance
from waggle.workqueue.integration.worker_notes import WorkerNote

REFRESH_SHARE_MAX = 0.25
"""The share of its time that a worker spends on refreshing under a steady stream of entries."""
REFRESH_BURST_S = 2.0
"""How much time it spends on that before it slows down."""
NEWS_DELAY_S_MAX = 2.0


class NewsListener:
    """The worker's wake-up socket."""

    def __init__(self, space: LocalSpace, name: str, wakeup: asyncio.Event) -> None:
        """Store the dependencies. The worker `name` appends through `space`."""
        self.has_entries = asyncio.Event()
        self._space = space
        self._name = name
        self._wakeup = wakeup
        self._stack = ExitStack()
        self._listener: WakeupListener | None = None
        self._note: WorkerNote | None = None
        self._timer: asyncio.TimerHandle | None = None
        burst_s = REFRESH_BURST_S / REFRESH_SHARE_MAX
        self._refreshes = Allowance(burst_s=burst_s, debt_s_max=burst_s + NEWS_DELAY_S_MAX)

    def open(self) -> str:
        """Start listening, and return why that is not possible, or ""."""
        try:
            listener = self._stack.enter_context(watch_store(self._space.store_dir, self._name))
        except OSError as error:
            return str(error)
        except WaggleError as error:
            return error.message
        loop = asyncio.get_running_loop()
        loop.add_reader(listener.fileno(), self._handle_datagrams, listener)
        self._stack.callback(loop.remove_reader, listener.fileno())
        self._listener = listener
        # The worker knows which of its own entries call for another look at the queue.
        self._space.journal.own_watcher = self._name
        return ""

    def close(self) -> None:
        self._space.journal.own_watcher = ""
        self._listener = None
        self._stack.close()

    def publish_note(self, note: WorkerNote) -> None:
        """Tell the daemon and `status` what the worker follows and waits for."""
        if self._listener is not None and note != self._note:
            with suppress(WaggleError):  # the disk is full, which the next append reports
                self._listener.publish_note(note.encode())
                self._note = note

    def record_refresh(self, duration_s: float) -> None:
        """Count a refresh of the queue against the time that news may cost."""
        now_s = asyncio.get_running_loop().time()
        self._refreshes = self._refreshes.spend(now_s, duration_s / REFRESH_SHARE_MAX)

    async def wait_for_entries(self, timeout_s: float) -> bool:
        """Return True once there may be entries that are new since the last call, or else False."""
        has_entries = await wait_at_most(self.has_entries.wait(), timeout_s)
        self.has_entries.clear()
        return has_entries

    def _handle_datagrams(self, listener: WakeupListener) -> None:
        listener.drain()
        self.has_entries.set()
        if self._timer is None:
            loop = asyncio.get_running_loop()
            delay_s = self._refreshes.compute_wait_s(loop.time(), is_urgent=True)
            self._timer = loop.call_later(delay_s, self._wake_worker)

    def _wake_worker(self) -> None:
        self._timer = None
        self._wakeup.set()
