"""The notification that a goal is met. It needs nobody, so no list of items has it."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import quote_title, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.workqueue.goals.reports import describe_end
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import list_goals, read_person_decision
from waggle.workqueue.integration.goal_outcomes import is_outdated
from waggle.workqueue.monitoring.notifier import MESSAGE_CHARS_MAX, Notification
from waggle.workqueue.records.goals import find_latest_report

GOAL_NEWS_MS = 24 * 3600 * 1000
"""A worker that starts with `--notify` does not report the goals that were met before this."""


class MetGoal(Struct, frozen=True, kw_only=True):
    """The news that a goal is met."""

    subject: str
    """What the log records once a device has sent `notification`."""
    notification: Notification
    device: str
    """The device that found it to be met."""
    at_ms: int


def iter_met_goals(space: LocalSpace, public_url: str | None) -> Iterator[MetGoal]:
    """Yield the news of each goal that was met recently, with a link below `public_url`."""
    view, now_ms = space.read_snapshot(), space.runtime.now_ms()
    for goal in list_goals(view):
        latest = find_latest_report(view, goal.question)
        if latest is None or now_ms - timestamp_to_millis(latest.at) > GOAL_NEWS_MS:
            continue
        report = latest.body
        if report.state != "met" or read_person_decision(view, goal)[0]:
            continue
        if is_outdated(space, goal, latest):
            continue
        title = read_goal_text(space, goal).heading
        end = describe_end(report, len(goal.rounds), goal.rounds_max)
        notification = Notification(
            event="goal",
            message=sanitize_line(f"Goal {quote_title(title)}: {end}", MESSAGE_CHARS_MAX),
            task=goal.question,
            title=title,
            text=end,
            state=report.state,
            url=f"{public_url}/task/{goal.question}" if public_url else None,
        )
        yield MetGoal(
            subject=f"goal {goal.question} {report.state} {report.limit} {report.chosen}",
            notification=notification,
            device=latest.replica,
            at_ms=timestamp_to_millis(latest.at),
        )
