"""Connects a running worker to its metrics and notifications."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences, sanitize_line
from waggle.core.events import Event
from waggle.workqueue.monitoring.metrics import WorkerMetrics
from waggle.workqueue.monitoring.notifier import (
    MESSAGE_CHARS_MAX,
    NOTIFY_TIMEOUT_S,
    Notification,
    Notifier,
)
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.background_sync import SyncOutcome

INTERRUPTED_NOTIFY_WAIT_S = 2.0
"""How long a stopped worker waits for its notifications, since it will soon be killed."""


class WorkerMonitor:
    """Follows a worker's events and snapshots."""

    def __init__(self, metrics: WorkerMetrics, notifier: Notifier | None) -> None:
        self.check_attention: Callable[[], None] = lambda: None
        self.finish_notifications: Callable[[], None] = lambda: None
        """These two are for `WorkerContext`. The interface that has the list of items sets them."""
        self._metrics = metrics
        self._notifier = notifier
        self._snapshot: Snapshot | None = None

    def wrap_listener(self, listen: Callable[[Event], None]) -> Callable[[Event], None]:
        """Return `listen`, wrapped to count events."""

        def record_and_forward(event: Event) -> None:
            self._metrics.record_event(event)
            listen(event)

        return record_and_forward

    def wrap_sync(self, sync: Callable[[], SyncOutcome]) -> Callable[[], SyncOutcome]:
        """Return `sync`, wrapped so that the pause it asks for does not fail the health check."""

        def sync_and_record_pause() -> SyncOutcome:
            outcome = sync()
            self._metrics.record_pause(outcome.delay_s)
            return outcome

        return sync_and_record_pause

    def observe(self, snapshot: Snapshot, running: int) -> None:
        """Update the metrics from `snapshot`."""
        self._snapshot = snapshot
        self._metrics.record_refresh(snapshot.list_states().values(), running)

    def report_end(self, status: int, error: WaggleError | None = None) -> None:
        """Report that the worker exits with `status`, because of `error` if there is one."""
        states = self._snapshot.list_states().values() if self._snapshot else ()
        counts = dict(sorted(Counter(states).items()))
        summary = ", ".join(f"{count} {state.replace('_', ' ')}" for state, count in counts.items())
        message = f"The worker has finished. Tasks in the queue: {summary or 'none'}."
        if error:
            message = join_sentences(
                f"The worker has exited early: {error.message}", error.next_step
            )
        notification = Notification(
            event="finished",
            message=sanitize_line(message, MESSAGE_CHARS_MAX),
            exit=status,
            error=error.code if error else None,
            tasks=counts,
        )
        if self._notifier is not None:
            self._notifier.send(notification)


@contextmanager
def monitor_worker(
    metrics: WorkerMetrics,
    notifier: Notifier | None,
    address: str | None,
    on_listening: Callable[[str], None],
) -> Iterator[WorkerMonitor]:
    """Yield a monitor, report any error to `notifier`, and close that afterwards.

    With an `address`, serve `metrics` there and pass a message with the URL to `on_listening`.
    """
    monitor = WorkerMonitor(metrics, notifier)
    wait_s = NOTIFY_TIMEOUT_S
    try:
        with ExitStack() as stack:
            if address is not None:
                from waggle.workqueue.monitoring.metrics_server import serve_metrics

                url = stack.enter_context(serve_metrics(address, metrics))
                on_listening(f"serving /healthz and /metrics at {url}")
            yield monitor
    except BaseException as cause:
        error = _convert_error(cause)
        monitor.report_end(error.kind.status, error)
        if error.code == "interrupted":
            wait_s = INTERRUPTED_NOTIFY_WAIT_S
        raise
    finally:
        if notifier is not None:
            notifier.close(wait_s)


def _convert_error(cause: BaseException) -> WaggleError:
    if isinstance(cause, WaggleError):
        return cause
    if isinstance(cause, Exception):
        message = f"an unexpected error occurred ({type(cause).__name__})"
        return WaggleError("internal", message, "See the worker's output for details.")
    return WaggleError(
        "interrupted",
        "it was stopped by Ctrl-C or a signal",
        "To resume its work, start the worker again with the same command.",
    )
