"""How far the effects of periods have come, as the log shows it on every device."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct

from waggle.base.utils.grouping import group_by
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.effect_tasks import build_effect_key, find_standing_failure
from waggle.core.state.effects import (
    LoggedAttempt,
    RecordedReport,
    list_logged_attempts,
    list_reports,
    read_resolution_times,
)
from waggle.core.state.tasks import Task

_INCONCLUSIVE_STATES = frozenset({"running", "on hold", "withdrawn"})
"""The states that do not show whether an earlier failure is over."""


class EffectProgress(Struct, frozen=True, kw_only=True):
    """What has become of the effect of one task."""

    has_started: bool
    """Whether it has, or may have, done something. An exit status of 75 says that it has not."""
    is_running: bool
    has_happened: bool
    has_failed: bool
    """Whether it is in doubt, has failed or could not start, even if it is being tried again."""
    resolved_ms: int
    """When someone settled the doubt about its last attempt, or 0."""
    last_attempt_ms: int


def read_effect_progress(view: ViewSnapshot, tasks: Iterable[Task]) -> dict[str, EffectProgress]:
    """Return the progress of those `tasks` that a device offers as an effect, by id."""
    assigned = {task.id: task for task in tasks if task.body.assignee}
    if not assigned:
        return {}
    reports = (item for item in list_reports(view.db, assigned) if view.may_decide(item.replica))
    progress = {}
    for task, own in group_by(reports, lambda report: report.body.task).items():
        logged = list_logged_attempts(view.db, build_effect_key(assigned[task]))
        attempts = [attempt for attempt in logged if view.trusts(attempt.runner)]
        resolutions = read_resolution_times(view.db, attempts[-1].run) if attempts else {}
        times = (at_ms for replica, at_ms in resolutions.items() if view.may_decide(replica))
        progress[task] = summarize_effect(own, attempts, resolved_ms=max(times, default=0))
    return progress


def summarize_effect(
    reports: Sequence[RecordedReport], attempts: Sequence[LoggedAttempt], *, resolved_ms: int
) -> EffectProgress:
    """Return the progress of an effect from all devices' `reports` and `attempts`, in order."""
    states = [report.body.state for report in reports]
    outcomes = [attempt.outcome.state if attempt.outcome else "running" for attempt in attempts]
    # A device reports that it starts an effect before the attempt is in its log, and may be killed
    # before it reports how that ended.
    reported = next((state for state in reversed(states) if state != "withdrawn"), "waiting")
    conclusive = [report for report in reports if report.body.state not in _INCONCLUSIVE_STATES]
    has_happened = reported == "done" or "done" in outcomes
    has_failed = (
        find_standing_failure(conclusive) is not None
        or "open" in outcomes
        or "in doubt" in outcomes
    )
    return EffectProgress(
        has_started=reported in {"running", "in doubt", "done"} or bool(set(outcomes) - {"open"}),
        is_running=states[-1] == "running",
        has_happened=has_happened,
        has_failed=has_failed and not has_happened,
        resolved_ms=resolved_ms,
        last_attempt_ms=attempts[-1].at_ms if attempts else 0,
    )
