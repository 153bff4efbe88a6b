"""Connects a running worker to its metrics and notifications."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from waggle.base.errors import WaggleError
from waggle.base.utils.text import sanitize_line
from waggle.core.events import Event
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.workqueue.monitoring.metrics import WorkerMetrics
from waggle.workqueue.monitoring.notifier import (
    MESSAGE_CHARS_MAX,
    NOTIFY_TIMEOUT_S,
    Notification,
    Notifier,
)
from waggle.workqueue.monitoring.standing_notices import list_unsent_notices
from waggle.workqueue.records.notices import NoticeSent
from waggle.workqueue.routines.schedules import Schedules
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.background_sync import SyncOutcome

_NOTIFIER = Agent(name=f"{WORKER_NAME_PREFIX}notices")
INTERRUPTED_NOTIFY_WAIT_S = 2.0
"""How long a stopped worker waits for its notifications, since it will soon be killed."""


class WorkerMonitor:
    """Follows a worker's events and snapshots.

    A worker reports only the questions and reviews of its own agents, so that a fleet sends each
    notification once. Their text comes from the log, which has been scanned for secrets.
    """

    def __init__(self, metrics: WorkerMetrics, notifier: Notifier | None) -> None:
        self._metrics = metrics
        self._notifier = notifier
        self._snapshot: Snapshot | None = None
        self._asking_tasks: set[str] = set()
        self._candidates: set[str] = set()
        """This worker's candidates that have not been reported as needing a review."""

    def wrap_listener(self, listen: Callable[[Event], None]) -> Callable[[Event], None]:
        """Return `listen`, wrapped to count events and remember the runs that may need a person."""

        def record_and_forward(event: Event) -> None:
            self._metrics.record_event(event)
            if event.event == "ended" and event.question:
                self._asking_tasks.add(event.task)
            if event.event == "ended" and event.candidate:
                self._candidates.add(event.candidate)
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
        """Update the metrics from `snapshot`, and report what has begun to wait for a person."""
        self._snapshot = snapshot
        self._metrics.record_refresh(snapshot.list_states().values(), running)
        for item in snapshot.tasks.values() if self._notifier else ():
            task, title = item.task, snapshot.queue.tasks[item.task].title
            if item.state == "needs_input" and task in self._asking_tasks:
                self._asking_tasks.remove(task)
                message = f"{title}: the agent asks: {item.reason}"
                self._send("question", message, task=task, title=title, text=item.reason)
            elif item.round and item.round.hold and self._candidates & {*item.round.results}:
                self._candidates.difference_update(item.round.results)
                message = f"{title}: needs review: {item.round.hold}"
                candidate = item.round.results[0]
                self._send(
                    "review",
                    message,
                    task=task,
                    title=title,
                    candidate=candidate,
                    text=item.round.hold,
                )
            elif task in snapshot.queue.uncompared:
                continue  # the comparison may leave nothing to review
            elif item.state == "review" and item.candidate in self._candidates:
                self._candidates.remove(item.candidate)
                message = f"{title}: needs review: {item.reason}"
                details = {"task": task, "title": title, "candidate": item.candidate}
                self._send("review", message, text=item.reason, **details)

    def send_notices(self, space: LocalSpace, schedules: Schedules) -> None:
        """Report on goals and routines, unless the log shows that another worker has."""
        if self._notifier is None or space.is_enrolled:
            return
        for subject, notification in list_unsent_notices(space, schedules).items():
            self._notifier.send(notification)
            space.append(Draft(body=NoticeSent(subject=subject)), _NOTIFIER)

    def report_end(self, status: int, error: WaggleError | None = None) -> None:
        """Report that the worker exits with `status`, because of `error` if there is one."""
        states = self._snapshot.list_states().values() if self._snapshot else ()
        counts = dict(sorted(Counter(states).items()))
        summary = ", ".join(f"{count} {state.replace('_', ' ')}" for state, count in counts.items())
        message = error.message if error else f"the worker finished: {summary or 'no tasks'}"
        self._send("finished", message, exit=status, error=error and error.code, tasks=counts)

    def _send(self, event: str, message: str, **fields: object) -> None:
        if self._notifier is not None:
            line = sanitize_line(message, MESSAGE_CHARS_MAX)
            self._notifier.send(Notification(event=event, message=line, **fields))  # type: ignore[arg-type]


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
        message = f"the worker failed with {type(cause).__name__}"
        return WaggleError("internal", message, "See the worker's output.")
    return WaggleError("interrupted", "the worker was stopped", "Run the same command to resume.")
