"""Stop a worker within a time limit, and hand its unfinished tasks over to other devices.

Schedulers send SIGKILL about 30 seconds after SIGTERM, and often delete the disk then. Every step
therefore has a deadline, which holds even if a remote or a forge never responds.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from concurrent import futures
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Protocol

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.transport import REMOTE_JOBS
from waggle.base.utils.signals import get_termination_signals, schedule_on_signal
from waggle.base.utils.text import join_sentences
from waggle.workqueue.scheduling.checkpoint_sync import describe_push_error

AGENTS_DEADLINE_S = 9.0
"""How long after a stop request the agents must have exited and saved their work."""
CHECKPOINTS_DEADLINE_S = 13.0
"""How long after a stop request the checkpoints must have been pushed."""
EXIT_DEADLINE_S = 17.0
"""How long after a stop request the log must have been pushed. The worker then exits."""


class Stoppable(Protocol):
    """A worker, as its shutdown sees it."""

    def has_unsaved_work(self) -> bool:
        """Return whether an agent's directory may hold work that no checkpoint has."""

    def release_own_claims(self) -> None:
        """Release the claims that the worker still holds."""

    def release_reservations(self) -> None:
        """Release its reservations in the ledger."""

    def release_companion_lease(self) -> None:
        """Release the lease of the forge round that the stop cut short, if there is one."""

    def push_all_checkpoints(self) -> str | None:
        """Push the checkpoints of its unfinished attempts, and return why that failed, or None."""


class Handover(Struct, frozen=True, kw_only=True):
    """What a stopped worker managed to pass on."""

    is_saved: bool
    """Whether its agents exited and saved their work in time."""
    checkpoint_error: str | None
    is_log_sent: bool

    def describe_losses(self) -> list[str]:
        """Return what other devices do not have, or nothing if they have everything."""
        losses = []
        if not self.is_saved:
            losses.append("The last few seconds of the agents' work may not be saved.")
        if self.checkpoint_error:
            losses.append(describe_push_error(self.checkpoint_error))
        if not self.is_log_sent:
            losses.append(
                "This device's log was not pushed, so other devices lack its latest results, and "
                "may wait up to 15 minutes before they take over its tasks."
            )
        return losses


def _build_stop_error(handover: Handover, *, has_remote: bool) -> WaggleError:
    if losses := handover.describe_losses():
        summary = "this worker was stopped before it had saved and pushed everything"
        return WaggleError(
            "interrupted",
            join_sentences(summary, *losses).removesuffix("."),
            "Do not delete this clone. To resume, and to push what is missing, run the same "
            "command in it.",
        )
    state = "saved and pushed, so other devices can take over its tasks" if has_remote else "saved"
    return WaggleError(
        "interrupted",
        f"this worker was stopped. Its agents' progress is {state}",
        "To resume, run the same command again.",
    )


class _AbandoningExecutor(ThreadPoolExecutor):
    """Runs each call in a daemon thread, so that a call that hangs cannot delay the exit.

    The event loop accepts only a `ThreadPoolExecutor`, whose own threads are always joined.
    """

    def __init__(self) -> None:
        super().__init__()
        self.abandons_calls = False
        """Whether `shutdown` returns without waiting for the running calls."""
        self.calls: list[Future[Any]] = []

    def submit[T, **P](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        future: Future[T] = Future()

        def call() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(fn(*args, **kwargs))
                except BaseException as error:  # noqa: BLE001 - raised by the future
                    future.set_exception(error)

        threading.Thread(target=call, daemon=True).start()
        self.calls = [*(earlier for earlier in self.calls if not earlier.done()), future]
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:  # noqa: FBT001, FBT002 - the signature is inherited
        super().shutdown(wait, cancel_futures=cancel_futures)
        if wait and not self.abandons_calls:
            futures.wait(self.calls)


class Shutdown:
    """Runs a worker until it ends or is told to stop. It takes over the event loop's executor."""

    def __init__(
        self, send_log: Callable[[], bool], warn: Callable[[str], None], *, has_remote: bool
    ) -> None:
        """Store the dependencies. `send_log` returns whether every remote has this device's log."""
        self._send_log = send_log
        self._warn = warn
        self._has_remote = has_remote
        self._executor = _AbandoningExecutor()
        self._requested = asyncio.Event()
        self._since = 0.0
        self.handover: Handover | None = None
        """What was passed on, if the worker was stopped or failed."""

    async def supervise[T](self, worker: Stoppable, run: Coroutine[object, object, T]) -> T:
        """Return the result of `run`, or hand over the tasks of `worker` and raise an error.

        A termination signal or a cancellation raises `interrupted`. Further signals are ignored.
        """
        asyncio.get_running_loop().set_default_executor(self._executor)
        job = asyncio.create_task(run)
        request = asyncio.create_task(self._requested.wait())
        with schedule_on_signal(get_termination_signals(), self._requested.set):
            try:
                await asyncio.wait((job, request), return_when=asyncio.FIRST_COMPLETED)
            except asyncio.CancelledError:  # Ctrl-C, or the Python API
                self._requested.set()
            request.cancel()
            if job.done() and not job.cancelled() and job.exception() is None:
                return job.result()
            # A signal to the whole process tree also kills git, whose error may arrive first.
            was_requested = self._requested.is_set() or job.cancelled()
            handover = self.handover = await self._hand_over(worker, job)
        if was_requested:
            raise _build_stop_error(handover, has_remote=self._has_remote)
        for loss in handover.describe_losses():
            self._warn(loss)
        return job.result()

    async def _hand_over[T](self, worker: Stoppable, job: asyncio.Task[T]) -> Handover:
        self._since = asyncio.get_running_loop().time()
        job.cancel()
        # A running sync would delay the exit, and could push a release before its checkpoint.
        with REMOTE_JOBS.suspend():
            await asyncio.wait([job], timeout=self._get_remaining_s(AGENTS_DEADLINE_S))
            is_saved = job.done() and not worker.has_unsaved_work()
            if job.done() and not job.cancelled():
                job.exception()  # `supervise` decides whether it is raised
            worker.release_own_claims()
            # Canceled calls end quickly now, except for a request to a forge.
            grace_s = min(1.0, self._get_remaining_s(AGENTS_DEADLINE_S))
            await asyncio.to_thread(futures.wait, self._executor.calls, grace_s)
        no_response: str | None = "The remote did not respond in time."
        pushing: asyncio.Task[str | None] = asyncio.create_task(
            self._call_until(CHECKPOINTS_DEADLINE_S, worker.push_all_checkpoints, no_response)
        )
        await self._call_until(CHECKPOINTS_DEADLINE_S, worker.release_reservations, None)
        checkpoint_error = await pushing
        is_log_sent = await self._call_until(EXIT_DEADLINE_S, self._send_log, default=False)
        if is_log_sent:  # otherwise the next holder could repeat what that round did
            await self._call_until(EXIT_DEADLINE_S, worker.release_companion_lease, None)
        self._executor.abandons_calls = True
        return Handover(
            is_saved=is_saved, checkpoint_error=checkpoint_error, is_log_sent=is_log_sent
        )

    async def _call_until[T](self, deadline_s: float, call: Callable[[], T], default: T) -> T:
        """Return the result of `call`, or `default` if it fails or misses the deadline."""
        future = asyncio.ensure_future(asyncio.to_thread(call))
        await asyncio.wait([future], timeout=self._get_remaining_s(deadline_s))
        if not future.done():
            with REMOTE_JOBS.suspend():
                await asyncio.wait([future], timeout=0.5)
            future.cancel()
            return default
        try:
            return future.result()
        except WaggleError as error:
            self._warn(f"{error.message}. {error.next_step}")
            return default

    def _get_remaining_s(self, deadline_s: float) -> float:
        return max(0.0, self._since + deadline_s - asyncio.get_running_loop().time())
