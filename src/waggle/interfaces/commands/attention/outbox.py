"""Sends the notifications that are due, and records in the log that they were sent.

The record follows the delivery. A worker that is killed between the two repeats a notification,
which is better than losing it.
"""

from __future__ import annotations

import sqlite3
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.process import start_daemon_thread
from waggle.base.utils.repeats import limit_repeats
from waggle.base.utils.sqlite import hold_lock
from waggle.core.events import Event
from waggle.core.ledger.effect_doubts import list_doubts, reread_ledger
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.web_url import read_public_url
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.interfaces.commands.attention.reader import Attention, read_attention
from waggle.interfaces.commands.context import Context
from waggle.workqueue.attention import notifications
from waggle.workqueue.attention.facts import AttentionFacts
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.attention.notifications import NoticeHistory
from waggle.workqueue.attention.sightings import Sighting, add_listed, mark_missing
from waggle.workqueue.monitoring.goal_news import iter_met_goals
from waggle.workqueue.monitoring.notifier import NOTIFY_TIMEOUT_S, Notification
from waggle.workqueue.records.notices import NoticeSent, read_notice_times

SENDER_SUBJECT = "sender"
"""Under this subject a device says, once a day, that it sends notifications."""
SENDER_AGE_MS_MAX = 2 * notifications.REMINDER_MS
CPU_SHARE_MAX = 0.05
"""How much of a busy worker's time may go into reading the list."""
IDLE_LOOK_S = 25.0
"""How often the list is read without news, since a failure or the time can add an item too."""
IDLE_CPU_SHARE_MAX = 0.005
"""How much of an idle worker's time may go into that."""
_AUTHOR = Agent(name=f"{WORKER_NAME_PREFIX}notices")
_LOCK = "notices"


class _Pending(Struct, frozen=True):
    subject: str
    notification: Notification
    due_ms: int


class Outbox:
    """The notifications of one worker."""

    def __init__(self, deliver: Callable[[Notification], bool]) -> None:
        """Store `deliver`, which returns whether it has succeeded."""
        self.own_tasks: set[str] = set()
        """The tasks on which this worker's agents have worked."""
        self._deliver = deliver
        self._histories: dict[str, NoticeHistory] = {}
        self._checked_doubts: set[str] = set()

    def send_due(self, context: Context, *, is_exiting: bool = False) -> int | None:
        """Send what is due, and return when more will be, unless only a change can cause that."""
        space = context.space
        self._confirm_doubts(space)
        # Another worker in this clone must not send the same meanwhile.
        with hold_lock(space.store_dir, _LOCK, wait_ms=int(NOTIFY_TIMEOUT_S * 1000)):
            with space.hold_snapshot():
                attention = read_attention(context)
                pending = self._list_pending(space, attention, is_exiting=is_exiting)
            now_ms = context.runtime.now_ms()
            due = _select_due(pending, now_ms)
            for batch in self._group_into_batches(due):
                self._send_batch(space, batch)
            _announce_sender(space)
        if due:
            return now_ms  # the next look finds the times of reminders and retries
        return min((item.due_ms for item in pending), default=None)

    def _confirm_doubts(self, space: LocalSpace) -> None:
        """Ask the ledger about new doubts, since someone may have resolved them there."""
        runs = {doubt.run for doubt in list_doubts(space)}
        if not runs <= self._checked_doubts:
            self._checked_doubts |= runs
            reread_ledger(space)

    def _list_pending(
        self, space: LocalSpace, attention: Attention, *, is_exiting: bool
    ) -> list[_Pending]:
        public_url, senders = read_public_url(space.store_dir), _list_senders(space)
        items = _map_items_by_subject(space, attention.items)
        # Items that share a notice come and go, and their rule says when that notice is news.
        watched = {subject for subject, item in items.items() if not item.notice_id}
        sightings = self._update_sightings(space, watched, attention.facts)
        histories, pending = {}, []
        for subject, item in items.items():
            sighting = sightings.get(subject, Sighting())
            history = histories[subject] = self._read_history(space, subject, sighting)
            turn = notifications.count_devices_before(space.replica, item.device, senders)
            due_ms = notifications.compute_due_ms(item, history, turn, is_exiting=is_exiting)
            if due_ms is not None:
                is_reminder = notifications.is_known(item, history)
                message = notifications.build_notification(
                    item, public_url, is_reminder=is_reminder
                )
                pending.append(_Pending(subject, message, due_ms))
        for goal in () if space.is_enrolled else iter_met_goals(space, public_url):
            history = histories[goal.subject] = self._read_history(space, goal.subject, Sighting())
            turn = notifications.count_devices_before(space.replica, goal.device, senders)
            due_ms = notifications.compute_news_due_ms(goal.at_ms, history, turn)
            if due_ms is not None:
                pending.append(_Pending(goal.subject, goal.notification, due_ms))
        # What was sent is kept, in case the log lacks it and its item returns.
        sent = {subject: item for subject, item in self._histories.items() if item.sent_ms}
        self._histories = sent | histories
        return pending

    def _update_sightings(
        self, space: LocalSpace, listed: Collection[str], facts: AttentionFacts
    ) -> Mapping[str, Sighting]:
        """Record for this and later workers which subjects are `listed`, and which are gone."""
        saved = local_files.SIGHTINGS.load(space.store_dir, dict[str, Sighting], space.name) or {}
        sightings = add_listed(saved, listed, facts.now_ms)
        # An exiting worker has withdrawn its plans, but their obstacles are still there.
        if facts.plans or not facts.has_worker:
            read_sent_ms = partial(self._read_sent_ms, space)
            sightings = mark_missing(sightings, listed, facts.now_ms, read_sent_ms)
        if sightings != saved:
            local_files.SIGHTINGS.save(space.store_dir, sightings, space.name)
        return sightings

    def _read_sent_ms(self, space: LocalSpace, subject: str) -> int:
        """Return when any device last notified about `subject`, or 0."""
        own_ms = self._histories[subject].sent_ms if subject in self._histories else 0
        return max([own_ms, *read_notice_times(space.read_snapshot(), subject).values()])

    def _read_history(self, space: LocalSpace, subject: str, sighting: Sighting) -> NoticeHistory:
        new = NoticeHistory(seen_ms=space.runtime.now_ms())
        history = self._histories.get(subject, new)
        sent_ms = self._read_sent_ms(space, subject)
        if sent_ms <= sighting.outdated_ms:  # it has arisen again since
            sent_ms = 0
            if history.sent_ms:
                history = new
        return replace(history, sent_ms=sent_ms, listed_ms=sighting.listed_ms or history.seen_ms)

    def _group_into_batches(self, due: Sequence[_Pending]) -> list[list[_Pending]]:
        separate = [[item] for item in due if self._is_sent_separately(item.notification)]
        others = [item for item in due if not self._is_sent_separately(item.notification)]
        if len(others) > notifications.SEPARATE_MAX:
            return [*separate, others]
        return [[item] for item in due]

    def _is_sent_separately(self, notification: Notification) -> bool:
        """Return whether programs can rely on an event of its own for `notification`."""
        if notification.is_reminder:
            return False
        if notification.event in {"question", "review"}:
            return notification.task in self.own_tasks
        return notification.event in {"goal", "routine"}

    def _send_batch(self, space: LocalSpace, batch: Sequence[_Pending]) -> None:
        notification = batch[0].notification
        if len(batch) > 1:
            parts = [item.notification for item in batch]
            notification = notifications.build_summary(parts, read_public_url(space.store_dir))
        is_delivered = self._deliver(notification)
        now_ms = space.runtime.now_ms()
        for item in batch:
            history = self._histories[item.subject]
            if is_delivered:
                history = replace(history, sent_ms=now_ms, failures=0)
            else:
                history = replace(history, failures=history.failures + 1, failed_ms=now_ms)
            self._histories[item.subject] = history
        if is_delivered:
            _record_subjects(space, [item.subject for item in batch])


def _select_due(pending: Sequence[_Pending], now_ms: int) -> list[_Pending]:
    """Return what is due. Those that are about to be due go along, to make one message of them."""
    if all(item.due_ms > now_ms for item in pending):
        return []
    horizon_ms = now_ms + notifications.SETTLE_MS // 2
    return [item for item in pending if item.due_ms <= horizon_ms]


def _map_items_by_subject(
    space: LocalSpace, items: Sequence[AttentionItem]
) -> dict[str, AttentionItem]:
    """Return the first of `items` for each notice that this device may send."""
    by_subject: dict[str, AttentionItem] = {}
    for item in items:
        # An invited worker cannot record what it sends, so it keeps to its own work.
        if not space.is_enrolled or item.device == space.replica:
            by_subject.setdefault(notifications.build_notice_subject(item), item)
    return by_subject


def _list_senders(space: LocalSpace) -> list[str]:
    since_ms = space.runtime.now_ms() - SENDER_AGE_MS_MAX
    times = read_notice_times(space.read_snapshot(), SENDER_SUBJECT)
    return [device for device, at_ms in times.items() if at_ms > since_ms]


def _announce_sender(space: LocalSpace) -> None:
    announced_ms = read_notice_times(space.read_snapshot(), SENDER_SUBJECT).get(space.replica, 0)
    if space.runtime.now_ms() >= announced_ms + notifications.REMINDER_MS:
        _record_subjects(space, [SENDER_SUBJECT])


def _record_subjects(space: LocalSpace, subjects: Sequence[str]) -> None:
    if not space.is_enrolled:
        space.append_all([Draft(body=NoticeSent(subject=item)) for item in subjects], _AUTHOR)


class OutboxThread:
    """Runs an outbox beside a worker, which it never blocks and never fails."""

    def __init__(self, context: Context, outbox: Outbox) -> None:
        self._context = context
        self._outbox = outbox
        self._has_news = threading.Event()
        self._is_ending = threading.Event()
        self._sends_last = False
        self._warn = limit_repeats(partial(context.emit, "warning"), context.runtime.now_ms)
        self._thread = start_daemon_thread(self._run)

    def wrap_listener(self, listen: Callable[[Event], None]) -> Callable[[Event], None]:
        """Return `listen`, wrapped to remember the tasks on which the worker's agents have run."""

        def record_and_forward(event: Event) -> None:
            if event.event == "ended":
                self._outbox.own_tasks.add(event.task)
            listen(event)

        return record_and_forward

    def check(self) -> None:
        """Have the list read again soon."""
        self._has_news.set()

    def finish(self) -> None:
        """Send what is left, and wait for that as long as one run of the command may take."""
        self._sends_last = True
        self.stop()
        self._thread.join(NOTIFY_TIMEOUT_S)

    def stop(self) -> None:
        """Have the thread end. The next worker sends whatever this one has not."""
        self._is_ending.set()
        self._has_news.set()

    def _run(self) -> None:
        outer = self._context
        # A space belongs to one thread.
        context = Context(
            cwd=outer.cwd, environ=outer.environ, runtime=outer.runtime, space=outer.space_name
        )
        with closing(context):
            wait_s = None
            while True:
                self._has_news.wait(wait_s)
                self._has_news.clear()
                if self._is_ending.is_set():
                    break
                started_s = time.thread_time()
                due_ms = self._send_due(context, is_exiting=False)
                used_s = time.thread_time() - started_s
                self._is_ending.wait(used_s / CPU_SHARE_MAX)
                wait_s = max(IDLE_LOOK_S, used_s / IDLE_CPU_SHARE_MAX) - used_s / CPU_SHARE_MAX
                if due_ms is not None:
                    wait_s = min(wait_s, (due_ms - outer.runtime.now_ms()) / 1000)
            if self._sends_last:
                self._send_due(context, is_exiting=True)

    def _send_due(self, context: Context, *, is_exiting: bool) -> int | None:
        try:
            return self._outbox.send_due(context, is_exiting=is_exiting)
        except (WaggleError, OSError, sqlite3.Error) as error:
            reason = error.message if isinstance(error, WaggleError) else str(error)
        except Exception as error:  # noqa: BLE001 - a bug must not end notifications in silence
            reason = f"waggle failed with {type(error).__name__}: {error}"
        self._warn(
            "Notifications are delayed, and the worker will try to send them again. The error "
            f"was: {reason}"
        )
        return context.runtime.now_ms() + notifications.RETRY_DELAYS_MS[0]


@contextmanager
def run_outbox(context: Context, deliver: Callable[[Notification], bool]) -> Iterator[OutboxThread]:
    """Yield a thread that passes the due notifications to `deliver`, and end it afterwards."""
    thread = OutboxThread(context, Outbox(deliver))
    try:
        yield thread
    finally:
        thread.stop()
