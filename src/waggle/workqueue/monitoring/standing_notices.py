"""The notifications about goals and routines, each of which a fleet sends once."""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import blake2b
from itertools import takewhile

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.tasks import find_task
from waggle.workqueue.goals.reports import describe_end
from waggle.workqueue.integration.goal_chains import TITLE_PREFIX, list_goals, read_person_decision
from waggle.workqueue.integration.goal_outcomes import is_outdated
from waggle.workqueue.monitoring.notifier import MESSAGE_CHARS_MAX, Notification
from waggle.workqueue.records.goals import find_latest_report
from waggle.workqueue.records.notices import was_notice_sent
from waggle.workqueue.routines import history
from waggle.workqueue.routines.schedules import Schedule, Schedules, describe_problem

GOAL_NEWS_MS = 24 * 3600 * 1000
"""A worker that starts with `--notify` does not report the goals that ended before this."""


def list_unsent_notices(space: LocalSpace, schedules: Schedules) -> dict[str, Notification]:
    """Return the notifications that no worker has sent yet, by their subjects."""
    view = space.read_snapshot()
    notices = dict(_iter_goal_notices(space))
    for name, problem in schedules.problems.items():
        message = describe_problem(name, problem)
        digest = blake2b(message.encode(), digest_size=16).hexdigest()
        notices[f"schedule {digest}"] = _build_routine_notice(name, message)
    for schedule in schedules.valid.values():
        notices.update(_iter_routine_notices(view, schedule))
    return {
        subject: item for subject, item in notices.items() if not was_notice_sent(view, subject)
    }


def _iter_goal_notices(space: LocalSpace) -> Iterator[tuple[str, Notification]]:
    view, now_ms = space.read_snapshot(), space.runtime.now_ms()
    for goal in list_goals(view):
        latest = find_latest_report(view, goal.question)
        if latest is None or now_ms - timestamp_to_millis(latest.at) > GOAL_NEWS_MS:
            continue
        report = latest.body
        if report.state == "working" or read_person_decision(view, goal)[0]:
            continue
        if is_outdated(space, goal, latest):
            continue
        title = find_task(view.db, goal.question).body.title.removeprefix(TITLE_PREFIX)
        end = describe_end(report, len(goal.rounds), goal.rounds_max)
        notification = Notification(
            event="goal",
            message=sanitize_line(f"{title}: goal {end}", MESSAGE_CHARS_MAX),
            task=goal.question,
            title=title,
            text=end,
            state=report.state,
            limit=report.limit or None,
        )
        yield f"goal {goal.question} {report.state} {report.limit} {report.chosen}", notification


def _iter_routine_notices(
    view: ViewSnapshot, schedule: Schedule
) -> Iterator[tuple[str, Notification]]:
    """Yield what is wrong with the routine, under one subject until it next succeeds."""
    name, timing = schedule.name, schedule.timing
    recent = history.list_recent_periods(view, name)
    since_success = list(takewhile(lambda period: period.state != "done", recent))
    failed = [period for period in since_success if period.state == "failed"]
    is_held_up = any(period.list_open_tasks() for period in recent)
    if failed:
        time = timing.format_time(failed[0].start_ms)
        message = f"routine {name}: {time} has failed: {failed[0].failure}"
    elif is_held_up and recent[0].state == "skipped":
        time = timing.format_time(recent[0].start_ms)
        message = f"routine {name}: skipped {time}, because an earlier period is unfinished"
    else:
        return
    last_done = history.find_last_done_period(view, name)
    subject = f"routine {name} {last_done.start_ms if last_done else 0}"
    yield subject, _build_routine_notice(name, message)


def _build_routine_notice(name: str, message: str) -> Notification:
    return Notification(
        event="routine",
        message=sanitize_line(message, MESSAGE_CHARS_MAX),
        title=sanitize_line(name),
        state="failed",
    )
