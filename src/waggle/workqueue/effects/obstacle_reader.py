"""Reads what this device's log says about the obstacle of an effect's task."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile

from waggle.agents.records.steering import find_last_steering_time
from waggle.base.actions import Reason
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_tasks import build_effect_key, is_effect_writer
from waggle.core.state.effects import EffectReport, RecordedReport, list_reports
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.core.votes import rulings
from waggle.workqueue.effects.obstacles import HeldEffect, list_remedies
from waggle.workqueue.effects.rule import Dependency
from waggle.workqueue.records.goals import list_edits


def read_reason(space: LocalSpace, task: Task, cause: str, obstacle: str, other: str) -> Reason:
    """Return `cause` with the remedies for the `obstacle` of `task`, which may concern `other`."""
    if not obstacle:
        return Reason(cause)
    known = list_tasks_by_id(space.refresh_view(), [other])
    effect = HeldEffect(
        task=task.id,
        offer=task.body.assignee,
        key=build_effect_key(task),
        other=other,
        depends=known[0].body.depends if known else None,
    )
    return Reason(cause, list_remedies(obstacle, effect))


def read_unmet_titles(space: LocalSpace, dependencies: Iterable[Dependency]) -> dict[str, str]:
    """Return the titles of the `dependencies` that are not met, by task."""
    unmet = {dependency.task for dependency in dependencies if dependency.state != "met"}
    return {task.id: task.body.title for task in list_tasks_by_id(space.refresh_view(), unmet)}


def find_last_request_report(space: LocalSpace, standing: RecordedReport) -> RecordedReport | None:
    """Return the last report in which the device of `standing` waited for a decision."""
    for report in reversed(list_reports(space.refresh_view(), [standing.body.task])):
        is_about_request = report.body.state in {"needs approval", "refused"}
        if report.replica == standing.replica and is_about_request and report.body.request:
            return report
    return None


def read_last_edit_ms(space: LocalSpace, task: str, other: str) -> int:
    """Return the time of the last entry that could have removed a hold of `task`.

    It ignores trust, because the reporting device and its readers have to get the same value.
    """
    view = space.read_snapshot()
    timestamps = [find_last_steering_time(view.db, task)]
    for item in list_tasks_by_id(view.db, {task, other}):
        timestamps += [
            field.latest_head.at for field in read_task_fields(view.db, item.id).values()
        ]
    timestamps += [at for at, _ in list_edits(view)]
    times_ms = [timestamp_to_millis(max(timestamps))]
    times_ms += [ruling.made for ruling in rulings.list_for_task(view.db, other)]
    times_ms += rulings.get_rejection_times(view.db, [other]).values()
    return max(times_ms)


def is_hold_outdated(space: LocalSpace, report: EffectReport) -> bool:
    """Return whether the hold in `report` may have been removed since.

    If it was not, its device reports it again as soon as that has the same entries.
    """
    other = report.other or ""
    if report.obstacle in {"rival_copy", "done_copy"}:  # the view has no time for a removal
        copies = list_tasks_by_id(space.refresh_view(), [other])
        if copies and not copies[0].visible:
            return True
    return read_last_edit_ms(space, report.task, other) > report.edited_ms


def find_onset_ms(space: LocalSpace, standing: RecordedReport) -> int:
    """Return when the device of `standing` began to report what that says."""
    body = standing.body
    reports = [
        report
        for report in list_reports(space.refresh_view(), [body.task])
        # A person's resolution of a doubt ends it for every device.
        if report.replica == standing.replica or not is_effect_writer(report.by)
        if report.at <= standing.at
    ]
    if body.state in {"needs approval", "refused"}:
        first = next(report for report in reports if report.body.request == body.request)
        return timestamp_to_millis(first.at)

    def is_same(report: RecordedReport) -> bool:
        return (report.body.state, report.body.obstacle) == (body.state, body.obstacle)

    def is_same_or_retry(report: RecordedReport) -> bool:
        return is_same(report) or report.body.state == "running"

    streak = list(takewhile(is_same_or_retry, reversed(reports)))
    # A doubt is listed as soon as its attempt ends, which may be long before it is reported.
    if body.state != "in doubt":
        streak = list(filter(is_same, streak))
    return timestamp_to_millis(min((report.at for report in streak), default=standing.at))
