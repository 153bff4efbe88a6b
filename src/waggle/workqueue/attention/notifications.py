"""The notification about an item, and when it is due. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence

from msgspec import Struct

from waggle.base.actions import format_action
from waggle.base.utils.text import end_sentence, sanitize_line
from waggle.workqueue.attention.items import AttentionItem, format_full_title
from waggle.workqueue.monitoring.notifier import (
    MESSAGE_CHARS_MAX,
    PROJECT_CHARS_MAX,
    Notification,
    NotificationEvent,
)

SETTLE_MS = 2000
"""An item must last this long, so that those which arise together are sent together."""
REMINDER_MS = 24 * 3600 * 1000
TURN_MS = 120_000
"""How long a device waits for each one that goes before it to notify, and for the log to say so."""
TURNS_MAX = 3
RETRY_DELAYS_MS = (10_000, 60_000, 300_000, 1_800_000)
"""The delay after the first, second, third and each later failure of the command."""
SEPARATE_MAX = 3
"""More items than this are sent as one summary."""
_TITLE_CHARS_MAX = 120
_INSTRUCTION_CHARS_MAX = 300
_EVENTS_BY_KIND: dict[str, NotificationEvent] = {
    "question": "question",
    "review": "review",
    "answer": "review",
    "effect": "effect",
}


class NoticeHistory(Struct, frozen=True, kw_only=True):
    """What has become of the notifications about one item."""

    seen_ms: int
    """When this worker first saw the item."""
    sent_ms: int = 0
    """When any device last sent it since it arose, or 0."""
    listed_ms: int = 0
    """When any worker of this device first saw it."""
    failures: int = 0
    failed_ms: int = 0


def build_notice_subject(item: AttentionItem) -> str:
    """Return the subject under which the log records that `item` was sent since it arose.

    An id includes the time at which its item arose, so no two clocks are ever compared. An item
    without such a time arises again when it returns after it was gone (sightings.py).
    """
    return f"item {item.notice_id or item.id}"


def compute_due_ms(
    item: AttentionItem, history: NoticeHistory, turn: int, *, is_exiting: bool
) -> int | None:
    """Return when this device notifies about `item`, or None if that is settled.

    `turn` is the number of devices that go first.
    """
    if is_known(item, history):
        if not item.blocks:
            return None
        due_ms = (history.sent_ms or history.listed_ms) + REMINDER_MS
    elif is_exiting:
        # Short runs would never get their turn if each one started to wait anew.
        due_ms = min(history.seen_ms, item.since_ms or history.seen_ms)
    else:
        due_ms = history.seen_ms + SETTLE_MS
    return max(due_ms + turn * TURN_MS, _compute_retry_ms(history))


def is_known(item: AttentionItem, history: NoticeHistory) -> bool:
    """Return whether the person knows of `item`, so that only a reminder is sent."""
    return history.sent_ms > 0 or item.is_own_decision


def compute_news_due_ms(at_ms: int, history: NoticeHistory, turn: int) -> int | None:
    """Return when this device reports what happened at `at_ms`, or None if some device has."""
    if history.sent_ms:
        return None
    # Another device's clock may be ahead, and a short run must still get its turn.
    start_ms = min(at_ms, history.seen_ms)
    return max(start_ms + turn * TURN_MS, _compute_retry_ms(history))


def _compute_retry_ms(history: NoticeHistory) -> int:
    """Return the time before which a failed notification is not tried again, or 0."""
    if not history.failures:
        return 0
    return history.failed_ms + RETRY_DELAYS_MS[min(history.failures, len(RETRY_DELAYS_MS)) - 1]


def count_devices_before(replica: str, origin: str | None, senders: Collection[str]) -> int:
    """Return how many of the devices that are `senders` notify before `replica`.

    The device on which the item arose sees it first, and knows best whether it can go on alone.
    """
    order = sorted({*senders, replica}, key=lambda device: (device != origin, device))
    return min(order.index(replica), TURNS_MAX)


def build_notification(
    item: AttentionItem, public_url: str | None, *, is_reminder: bool = False
) -> Notification:
    """Return the notification about `item`. It never holds the text that an effect would get."""
    event = _choose_event(item)
    state = None
    if event == "goal":
        state = "stopped"
    elif event == "routine":
        state = "failed"
    return Notification(
        event=event,
        message=_build_message(item, is_reminder=is_reminder),
        task=item.task,
        title=item.routine if event == "routine" else item.title,
        candidate=item.candidate,
        text=_get_text(item),
        state=state,
        limit=(item.goal.limit or None) if item.goal else None,
        item=item.id,
        kind=item.kind,
        cause=item.cause,
        action=item.action,
        since_ms=item.since_ms,
        blocks=item.blocks,
        is_reminder=is_reminder,
        url=f"{public_url}/item/{item.id}" if public_url else None,
    )


def _choose_event(item: AttentionItem) -> NotificationEvent:
    if item.routine is not None:
        return "routine"
    if item.goal and item.goal.state == "stopped":
        return "goal"
    return _EVENTS_BY_KIND.get(item.kind, "attention")


def _get_text(item: AttentionItem) -> str:
    if item.kind == "answer":
        return item.summary
    return item.cause


def _build_message(item: AttentionItem, *, is_reminder: bool) -> str:
    """Return one line for a phone: what it is about, why, and what to do if no button does it."""
    heading = _build_heading(item)
    if is_reminder:
        heading = f"This still waits for you. {heading}"
    instruction = ""
    if item.actions and not item.actions[0].command:
        instruction = f" {sanitize_line(format_action(item.actions[0]), _INSTRUCTION_CHARS_MAX)}"
    room = MESSAGE_CHARS_MAX - PROJECT_CHARS_MAX - len(f"[] {heading}{instruction}")
    cause = end_sentence(item.cause) if instruction else item.cause
    return f"{heading}{sanitize_line(cause, room)}{instruction}"


def _build_heading(item: AttentionItem) -> str:
    title = sanitize_line(format_full_title(item), _TITLE_CHARS_MAX)
    if item.routine and item.task:
        return f"The routine “{item.routine}” has failed at its task “{title}”. "
    if item.routine:  # the cause names the routine
        return ""
    if item.task:  # its title does not say what has become of it
        return f"{item.label}: “{title}”. "
    return f"{title}: "


def build_summary(notifications: Sequence[Notification], public_url: str | None) -> Notification:
    """Return one notification that stands for all `notifications`, the most urgent first."""
    counts = Counter(notification.kind for notification in notifications)
    kinds = ", ".join(f"{kind}: {count}" for kind, count in counts.items())
    message = (
        f"{len(notifications)} things need you ({kinds}). The first one follows. "
        f"{notifications[0].message}"
    )
    return Notification(
        event="summary",
        message=sanitize_line(message, MESSAGE_CHARS_MAX),
        url=f"{public_url}/" if public_url else None,
        items=tuple(notifications),
    )
