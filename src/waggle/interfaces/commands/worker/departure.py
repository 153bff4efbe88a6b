"""How a worker leaves: its last push, and the retirement and exit status of an invited worker."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from waggle.agents.records.runs import list_worker_runs
from waggle.base.errors import WaggleError
from waggle.core.state.retirement import retire_own_device
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.landing.background_sync import build_background_sync
from waggle.workqueue.scheduling.checkpoint_sync import describe_push_error
from waggle.workqueue.workers.background_sync import TIMEOUT_S
from waggle.workqueue.workers.shutdown import Shutdown
from waggle.workqueue.workers.worker import Worker
from waggle.workqueue.workers.worker_setup import WorkerSummary

EARLY_SEND_TIMEOUT_S = 7.0
"""How long a worker that ends before its main loop waits for each request to the remote."""
_KEEP_CLONE_HINT = (
    "Do not delete this clone. To resume, and to push what is missing, run the same command in it."
)


class Departure:
    """Ends a worker, however far it has come."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.remote_errors: dict[str, str] = {}
        """The last error of each remote, which all of the worker's syncs share."""
        self._shutdown: Shutdown | None = None
        self._is_log_sent = False

    async def run_supervised(self, worker: Worker, shutdown: Shutdown) -> WorkerSummary:
        """Run the main loop of `worker`. From here on, `shutdown` signs it off after an error."""
        self._shutdown = shutdown
        summary = await shutdown.supervise(worker, worker.run())
        if not self._is_invited_with_work():
            return summary
        # The end time can interrupt an agent. This does nothing if its checkpoint was pushed.
        if error := await asyncio.to_thread(worker.push_all_checkpoints):
            message = f"this worker has ended. {describe_push_error(error)}".removesuffix(".")
            raise WaggleError("not_pushed", message, _KEEP_CLONE_HINT)
        return replace(summary, is_pushed=self._is_log_sent)

    def sign_off(self, timeout_s: float = TIMEOUT_S) -> bool:
        """Retire this device if it is an invited worker, and return whether its log was sent."""
        with self._context.open_space() as space:
            if space.is_enrolled:
                retire_own_device(space, self._context.agent)
        sync = build_background_sync(self._context, self.remote_errors)
        self._is_log_sent = sync.send_own_log(timeout_s)
        return self._is_log_sent

    @contextmanager
    def handle_errors(self) -> Iterator[None]:
        """Retire an invited worker after any error, and raise `not_pushed` if it has unpushed work.

        A job script deletes the clone, and knows nothing about the worker but its exit status.
        """
        try:
            yield
        except BaseException as error:
            has_unpushed_work = False
            with suppress(WaggleError):  # the first error explains the failure
                if self._shutdown is None and self._context.space.is_enrolled:
                    self.sign_off(EARLY_SEND_TIMEOUT_S)
                handover = self._shutdown.handover if self._shutdown else None
                has_losses = bool(handover.describe_losses()) if handover else not self._is_log_sent
                has_unpushed_work = has_losses and self._is_invited_with_work()
            if has_unpushed_work:
                raise _build_not_pushed_error(error) from error
            raise

    def _is_invited_with_work(self) -> bool:
        """Return whether this is an invited worker that has run an agent, even before a restart."""
        space = self._context.space
        return space.is_enrolled and any(
            run.replica == space.replica for run in list_worker_runs(space.refresh_view())
        )


def _build_not_pushed_error(cause: BaseException) -> WaggleError:
    if isinstance(cause, WaggleError):
        message = cause.message
    elif isinstance(cause, Exception):
        message = f"this worker failed before it had pushed all of its work: {cause!r}"
    else:
        message = "this worker was stopped before it had pushed all of its work"
    return WaggleError("not_pushed", message, _KEEP_CLONE_HINT)
