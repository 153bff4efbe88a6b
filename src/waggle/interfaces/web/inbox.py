"""The words of the inbox: its heading, one row for each item, and the line about the rest. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from waggle.base.utils.text import format_cost, format_count, truncate_at_word
from waggle.core.votes.briefing_text import format_line_counts
from waggle.core.votes.finding_text import list_choices
from waggle.workqueue.attention.inbox_rule import list_inbox_items, list_skipped_routines
from waggle.workqueue.attention.items import AttentionItem, format_full_title, sort_for_inbox
from waggle.workqueue.attention.next_actors import NextActor

LINE_CHARS_MAX = 200
_AGE_UNITS_MS = {"d": 24 * 3600_000, "h": 3600_000, "min": 60_000}


class InboxRow(Struct, frozen=True, kw_only=True):
    """An item as the inbox lists it."""

    item: AttentionItem
    title: str
    line: str
    age: str
    has_buttons: bool
    is_selectable: bool
    """Whether it can be approved together with others."""


def format_heading(count: int) -> str:
    """Return the heading of an inbox with `count` items."""
    if count == 0:
        return "Your inbox is empty"
    if count == 1:
        return "1 thing needs you"
    return f"{count} things need you"


def format_age(since_ms: int | None, now_ms: int) -> str:
    """Return the time since `since_ms` in its largest unit, or "" if that is not recorded."""
    if not since_ms:
        return ""
    for unit, unit_ms in _AGE_UNITS_MS.items():
        if now_ms - since_ms >= unit_ms:
            return f"{(now_ms - since_ms) // unit_ms} {unit}"
    return "now"


def format_time_ago(at_ms: int, now_ms: int) -> str:
    """Return when `at_ms` was, as in `3 h ago`."""
    if now_ms - at_ms < _AGE_UNITS_MS["min"]:
        return "just now"
    return f"{format_age(at_ms, now_ms)} ago"


def list_rows(items: Sequence[AttentionItem], now_ms: int) -> list[InboxRow]:
    """Return a row for each decision among `items`, problems first."""
    return [
        InboxRow(
            item=item,
            title=format_full_title(item),
            line=" · ".join(_iter_line_parts(item, items)),
            age=format_age(item.since_ms, now_ms),
            has_buttons=not _approves_unseen_effect(item),
            is_selectable=_is_plain_review(item),
        )
        for item in sort_for_inbox(list_inbox_items(items))
    ]


def describe_skips(item: AttentionItem, items: Sequence[AttentionItem]) -> list[str]:
    """Return a clause for each skipped routine among `items` that shares the row of `item`."""
    return [
        f"the routine “{routine.subject}” has skipped {format_count(routine.blocks, 'run')}"
        for routine in list_skipped_routines(item, items)
    ]


def _iter_line_parts(item: AttentionItem, items: Sequence[AttentionItem]) -> Iterator[str]:
    """Yield what a row says after its label and risk. Only an agent's words are shortened."""
    if item.blocks and item.task:
        yield f"blocks {format_count(item.blocks, 'task')}"
    yield from describe_skips(item, items)
    if item.kind == "review" and format_line_counts(item.briefing):
        yield format_line_counts(item.briefing).replace("-", "\N{MINUS SIGN}")
    review = item.briefing.review
    if review and review.check and not item.finding.needs_person:
        yield f"check: {truncate_at_word(review.check, LINE_CHARS_MAX)}"
    elif item.kind == "question":  # its cause is the agent's question
        yield truncate_at_word(item.cause, LINE_CHARS_MAX)
    else:
        yield item.cause


def _approves_unseen_effect(item: AttentionItem) -> bool:
    """Return whether a button would let an effect run whose text or changes only its page shows."""
    if item.effect is None:
        return False
    return any(action.command == "effects approve" for action in item.actions)


def _is_plain_review(item: AttentionItem) -> bool:
    # "Select all" must not take a side in a disagreement.
    return item.kind == "review" and not item.is_race and not list_choices(item.finding)


def describe_day(
    *, done: int, answers: int, goals_met: int, cost_microusd: int | None, unpriced: int
) -> str:
    """Return what was achieved lately, and what it cost, as one line."""
    parts = []
    if done:
        parts.append(f"{format_count(done, 'task')} done")
    if answers:
        parts.append(format_count(answers, "answer"))
    if goals_met:
        parts.append(f"{format_count(goals_met, 'goal')} met")
    if cost_microusd:
        parts.append(format_cost(cost_microusd, unpriced))
    return ", ".join(parts) or "No task was finished"


def describe_progress(actors: Sequence[NextActor]) -> str:
    """Return how many unfinished tasks there are besides those that wait for the person."""
    idle = sum(len(actor.tasks) for actor in actors if actor.who == "nobody")
    others = sum(len(actor.tasks) for actor in actors if actor.who not in {"nobody", "you"})
    parts = []
    if others:
        parts.append(f"{format_count(others, 'task')} under way or queued")
    if idle:
        parts.append(f"{format_count(idle, 'task')} that no running worker will start")
    return ", ".join(parts)
