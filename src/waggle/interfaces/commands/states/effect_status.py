"""Describes the tasks that are effects, from what the devices that offer them have reported."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import format_epoch_ms, sanitize_line, shorten_id
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state import effect_tasks
from waggle.core.state.effect_shapes import CoveredAnswer, EffectTask
from waggle.core.state.effects import RecordedReport, TaskEffectState, iter_unexpired_requests
from waggle.core.state.tasks import Task, find_task
from waggle.interfaces.commands.states.effect_answers import format_covered_answers, read_coverage


class _Standing(Struct, frozen=True):
    state: TaskEffectState
    why: str
    answers: tuple[CoveredAnswer, ...] = ()
    warning: str = ""


def list_effect_tasks(space: LocalSpace) -> tuple[EffectTask, ...]:
    """Return the open tasks that an offering device has seen, without contacting the ledger."""
    db = space.refresh_view()
    rows = []
    for report in effect_tasks.read_standing_reports(space.read_snapshot()).values():
        task = find_task(db, report.body.task)
        standing = _apply_later_decision(space, task, report)
        row = EffectTask(
            task=task.id,
            title=task.body.title,
            offer=report.body.offer,
            key=effect_tasks.build_effect_key(task),
            state=standing.state,
            why=_explain_later_progress(space, task, report) or standing.why,
            request=report.body.request,
            device=report.replica,
            since=format_epoch_ms(timestamp_to_millis(report.at)),
            answers=standing.answers,
            warning=standing.warning,
            since_ms=timestamp_to_millis(report.at),
            needs=_list_needed_tasks(space, task) if standing.state == "waiting" else (),
        )
        rows.append(row)
    return tuple(sorted(rows, key=lambda row: row.state == "waiting"))


def _list_needed_tasks(space: LocalSpace, task: Task) -> tuple[str, ...]:
    return tuple(sorted(effect_tasks.list_all_dependencies(space.refresh_view(), [task])))


def _explain_later_progress(space: LocalSpace, task: Task, report: RecordedReport) -> str:
    """Return what `task` waits for now, if one of its dependencies has advanced since `report`."""
    if report.body.state != "waiting" or not task.body.depends:
        return ""
    from waggle.workqueue.effects.later_progress import explain_wait_after  # slow to load

    return explain_wait_after(space, task, report)


def _apply_later_decision(space: LocalSpace, task: Task, report: RecordedReport) -> _Standing:
    """Return what `report` says, unless its request was decided, has expired or is outdated."""
    body = report.body
    if body.state not in {"needs approval", "refused"} or not body.request:
        return _Standing(body.state, body.reason)
    # These are slow to load, and `status` rarely needs them.
    from waggle.core.ledger.requests import is_approved, is_approved_unread
    from waggle.workqueue.effects.doubtful_replies import describe_warnings, list_doubtful_replies
    from waggle.workqueue.effects.rule import CommitRequest, explain_missing_approval

    runner = f"`waggle work` or `waggle up` on device {format_device(report.replica)}"
    unexpired = iter_unexpired_requests(space.refresh_view(), space.runtime.now_ms())
    recorded = next((request for request in unexpired if request.id == body.request), None)
    if recorded is None:
        return _Standing("waiting", f"its request has expired; {runner} renews it")
    request = CommitRequest(
        id=recorded.id,
        commit=body.commit or "".join(recorded.body.values[:1]).removeprefix("commit="),
        answers=recorded.body.candidates,
        is_approved=is_approved(space, recorded.id),
        is_approved_unread=is_approved_unread(space, recorded),
    )
    coverage = read_coverage(space, recorded, report)
    if coverage.is_outdated:
        return _Standing("waiting", f"{coverage.problem}. {coverage.next_step}")
    if request.is_approved and not request.is_approved_unread:
        return _Standing("waiting", f"it is approved, and waits for {runner}", coverage.answers)
    if coverage.problem:
        why = f"it cannot be approved here, because {coverage.problem}. {coverage.next_step}"
        return _Standing("refused" if request.is_approved is False else "on hold", why)
    warning = describe_warnings(space, task, list_doubtful_replies(space, task, coverage.answers))
    decision = explain_missing_approval(request, warning)
    return _Standing(decision.state, decision.reason, coverage.answers, warning)


def format_effect_tasks(rows: Iterable[EffectTask], *, is_brief: bool = True) -> Iterator[str]:
    """Yield each of `rows` with its whole reason, and its answers' starts if `is_brief`."""
    for row in rows:
        title = sanitize_line(row.title, 40)
        yield f"effect   task {shorten_id(row.task)} {title} ({sanitize_line(row.offer)})"
        yield from format_covered_answers(row.answers, is_brief=is_brief)
        state: str = row.state
        if row.request and shorten_id(row.request) in row.why:
            state += f" (request {shorten_id(row.request)})"
        yield f"  {state}: {sanitize_line(row.why, len(row.why))}"
        yield f"  reported by device {format_device(row.device)} at {row.since}"
