"""Describes the tasks that are effects, from what the devices that offer them have reported."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_epoch_ms, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state import effect_tasks
from waggle.core.state.effects import RecordedReport, TaskEffectState, iter_unexpired_requests
from waggle.core.state.tasks import Task, find_task


class EffectTask(Model, frozen=True, kw_only=True):
    """An open task that is assigned to an effect."""

    task: str
    title: str
    offer: str
    """The name of the effect."""
    key: str
    """Its key in the ledger."""
    state: TaskEffectState
    why: str
    """What it waits for, and the command that helps."""
    request: str | None
    """The request to pass to `effects approve`."""
    device: str
    """The device that reported this."""
    since: str
    """When it did. A device reports only while it runs `work` or `up`."""


def list_effect_tasks(space: LocalSpace) -> tuple[EffectTask, ...]:
    """Return the open tasks that an offering device has seen, without contacting the ledger."""
    db = space.refresh_view()
    reports = effect_tasks.list_current_reports(space.read_snapshot())
    rows = []
    for report in {report.body.task: report for report in reports}.values():
        task = find_task(db, report.body.task)
        state, why = _apply_later_decision(space, report)
        why = _explain_later_progress(space, task, report) or why
        row = EffectTask(
            task=task.id,
            title=task.body.title,
            offer=report.body.offer,
            key=effect_tasks.build_effect_key(task),
            state=state,
            why=why,
            request=report.body.request,
            device=report.replica,
            since=format_epoch_ms(timestamp_to_millis(report.at)),
        )
        rows.append(row)
    return tuple(sorted(rows, key=lambda row: row.state == "waiting"))


def _explain_later_progress(space: LocalSpace, task: Task, report: RecordedReport) -> str:
    """Return what `task` waits for now, if one of its dependencies has advanced since `report`."""
    if report.body.state != "waiting" or not task.body.depends:
        return ""
    from waggle.workqueue.effects.later_progress import explain_wait_after  # slow to load

    return explain_wait_after(space, task, report)


def _apply_later_decision(space: LocalSpace, report: RecordedReport) -> tuple[TaskEffectState, str]:
    """Return the state and reason in `report`, unless its request was decided or has expired."""
    body = report.body
    if body.state not in {"needs approval", "refused"} or not (body.request and body.commit):
        return body.state, body.reason
    # These are slow to load, and `status` rarely needs them.
    from waggle.core.ledger.requests import is_approved
    from waggle.workqueue.effects.rule import CommitRequest, explain_missing_approval

    runner = f"`waggle work` or `waggle up` on device {shorten_id(report.replica)}"
    unexpired = iter_unexpired_requests(space.refresh_view(), space.runtime.now_ms())
    if body.request not in {request.id for request in unexpired}:
        return "waiting", f"its request has expired; {runner} renews it"
    approved = is_approved(space, body.request)
    if approved:
        return "waiting", f"it is approved, and waits for {runner}"
    request = CommitRequest(id=body.request, commit=body.commit, is_approved=approved)
    decision = explain_missing_approval(request)
    return decision.state, decision.reason


def format_effect_tasks(rows: Iterable[EffectTask]) -> Iterator[str]:
    """Yield each of `rows` with its whole reason."""
    for row in rows:
        title = sanitize_line(row.title, 40)
        yield f"effect   task {shorten_id(row.task)} {title} ({sanitize_line(row.offer)})"
        yield f"  {row.state}: {sanitize_line(row.why, len(row.why))}"
        yield f"  reported by device {shorten_id(row.device)} at {row.since}"
