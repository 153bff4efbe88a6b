"""Describes the tasks that are effects, from what the devices that offer them have reported."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import (
    format_epoch_ms,
    join_sentences,
    sanitize_line,
    shorten_id,
)
from waggle.core.ledger.effect_doubts import list_doubts
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state import effect_tasks
from waggle.core.state.effect_shapes import CoveredAnswer, EffectTask
from waggle.core.state.effects import RecordedReport, TaskEffectState, iter_unexpired_requests
from waggle.core.state.tasks import Task, find_task
from waggle.core.task_actions import build_drop_action
from waggle.interfaces.commands.local_time import format_time
from waggle.interfaces.commands.states.effect_answers import format_covered_answers, read_coverage
from waggle.interfaces.registry import is_package_present


class _Standing(Struct, frozen=True):
    state: Literal[TaskEffectState, "unknown"]
    why: str
    answers: tuple[CoveredAnswer, ...] = ()
    warning: str = ""
    reason: Reason = Reason("")
    """What `why` consists of, if the effect waits for a person."""
    arose_ms: int = 0

    @property
    def cause(self) -> str:
        """`why` without the actions."""
        if self.reason.cause or self.reason.actions:
            return self.reason.cause
        return self.why


def list_effect_tasks(space: LocalSpace) -> tuple[EffectTask, ...]:
    """Return the open tasks that an offering device has seen, without contacting the ledger."""
    db = space.refresh_view()
    rows = []
    for last_report in effect_tasks.read_standing_reports(space.read_snapshot()).values():
        task = find_task(db, last_report.body.task)
        report = _find_denial(space, task, last_report) or last_report
        report = _apply_observed_kill(space, task, report)
        standing = _read_standing(space, task, report)
        row = EffectTask(
            task=task.id,
            title=task.body.title,
            offer=report.body.offer,
            key=effect_tasks.build_effect_key(task),
            state=standing.state,
            why=standing.why,
            request=report.body.request,
            device=report.replica,
            since=format_epoch_ms(timestamp_to_millis(report.at)),
            answers=standing.answers,
            warning=standing.warning,
            since_ms=timestamp_to_millis(report.at),
            needs=_list_needed_tasks(space, task) if standing.state == "waiting" else (),
            cause=standing.cause,
            actions=standing.reason.actions,
            obstacle=report.body.obstacle if standing.reason.actions else "",
            arose_ms=standing.arose_ms,
            is_approved=standing.state == "failed" and _is_approved(space, report),
        )
        rows.append(row)
    return tuple(sorted(rows, key=lambda row: row.state == "waiting"))


def _apply_observed_kill(space: LocalSpace, task: Task, report: RecordedReport) -> RecordedReport:
    """Return `report`, or the doubt that a worker will report if the effect was killed here."""
    if report.body.state != "running":
        return report
    key = effect_tasks.build_effect_key(task)
    if not any(doubt.key == key and doubt.is_killed for doubt in list_doubts(space)):
        return report
    cause = (
        "This effect was killed while running, so waggle cannot tell whether it happened. Check "
        "whether it happened before you let it run again."
    )
    body = replace(report.body, state="in doubt", reason=cause, cause=cause, obstacle="doubt")
    return replace(report, body=body)


def _is_approved(space: LocalSpace, report: RecordedReport) -> bool:
    from waggle.core.ledger.requests import is_approved  # slow to load

    return bool(report.body.request and is_approved(space, report.body.request))


def _list_needed_tasks(space: LocalSpace, task: Task) -> tuple[str, ...]:
    return tuple(sorted(effect_tasks.list_all_dependencies(space.refresh_view(), [task])))


def _find_denial(space: LocalSpace, task: Task, report: RecordedReport) -> RecordedReport | None:
    """Return the report on a denied request that the failure in `report` would hide, if any."""
    if report.body.state != "failed" or not is_package_present("workqueue"):
        return None
    from waggle.workqueue.effects.obstacle_reader import find_last_request_report  # slow to load

    earlier = find_last_request_report(space, report)
    if earlier is None or _apply_later_decision(space, task, earlier).state != "refused":
        return None
    return earlier


def _read_wait(space: LocalSpace, task: Task, report: RecordedReport) -> _Standing:
    """Return what `task` waits for now. A dependency may have advanced since `report`."""
    from waggle.workqueue.effects.later_progress import explain_wait_after  # slow to load

    reason = explain_wait_after(space, task, report)
    if reason is None:
        return _Standing("waiting", report.body.reason)
    # It is no item until its device reports a hold, so only `why` has the actions.
    return _Standing("waiting", format_reason(reason), reason=Reason(reason.cause))


def _read_standing(space: LocalSpace, task: Task, report: RecordedReport) -> _Standing:
    """Return what `report` says, as far as that still holds, and what a person can do about it."""
    body = report.body
    if not is_package_present("workqueue"):
        return _quote_report(report)
    if body.state in {"needs approval", "refused"} and body.request:
        standing = _apply_later_decision(space, task, report)
    elif body.state in {"needs approval", "refused", "on hold", "failed", "in doubt"}:
        standing = _read_obstacle(space, task, report)
    elif body.state == "waiting" and task.body.depends:
        return _read_wait(space, task, report)
    else:
        return _Standing(body.state, body.reason)
    from waggle.workqueue.effects.obstacle_reader import find_onset_ms  # slow to load

    return replace(standing, arose_ms=max(standing.arose_ms, find_onset_ms(space, report)))


def _quote_report(report: RecordedReport) -> _Standing:
    """Return what `report` says, or `unknown` if a decision or an edit may have overtaken it."""
    body = report.body
    if body.state not in {"needs approval", "refused", "on hold"}:
        return _Standing(body.state, body.reason)
    why = (
        f"This effect was last reported as “{body.state}”. This installation lacks "
        "waggle.workqueue, so it can neither check that nor approve the effect. Use a device with "
        "a complete installation."
    )
    return _Standing("unknown", why)


def _read_obstacle(space: LocalSpace, task: Task, report: RecordedReport) -> _Standing:
    """Return the obstacle in `report` with its remedies, unless it may have been removed."""
    from waggle.workqueue.effects import obstacle_reader, obstacles  # slow to load

    body = report.body
    reason = obstacle_reader.read_reason(space, task, body.cause, body.obstacle, body.other or "")
    if not reason.actions:  # such as that of an older or a newer version
        key, device = effect_tasks.build_effect_key(task), format_device(report.replica)
        actions = obstacles.list_generic_remedies(body.state, task.id, key, device)
        return _Standing(body.state, body.reason, reason=Reason(body.reason, actions))
    if body.state == "on hold" and obstacle_reader.is_hold_outdated(space, body):
        why = (
            "This effect was on hold, but a later edit may have solved the problem. It is waiting "
            f"for {_name_runner(report)} to check it again."
        )
        return _Standing("waiting", why)
    return _Standing(body.state, format_reason(reason), reason=reason)


def _name_runner(report: RecordedReport) -> str:
    return f"`waggle work` or `waggle up` on device {format_device(report.replica)}"


def _apply_later_decision(space: LocalSpace, task: Task, report: RecordedReport) -> _Standing:
    """Return that the request in `report` waits, unless it was decided, expired or is outdated."""
    # These are slow to load, and `status` rarely needs them.
    from waggle.core.ledger.requests import (
        get_last_decision_ms,
        is_approved,
        is_approved_unread,
        name_denier,
    )
    from waggle.workqueue.effects import rule
    from waggle.workqueue.effects.doubtful_replies import (
        explain_warnings,
        has_lapsed_approval,
        has_refused_request,
        list_doubtful_replies,
    )

    body = report.body
    runner = _name_runner(report)
    unexpired = iter_unexpired_requests(space.refresh_view(), space.runtime.now_ms())
    recorded = next((request for request in unexpired if request.id == body.request), None)
    if recorded is None:
        why = (
            f"The request to approve this effect has expired. It is waiting for {runner} to make a "
            "new one."
        )
        return _Standing("waiting", why)
    request = rule.CommitRequest(
        id=recorded.id,
        commit=body.commit or "".join(recorded.body.values[:1]).removeprefix("commit="),
        answers=recorded.body.candidates,
        is_approved=is_approved(space, recorded.id),
        is_approved_unread=is_approved_unread(space, recorded),
        denier=name_denier(space, recorded.id),
        follows_refusal=has_refused_request(space, recorded.body.effect),
        follows_approval=has_lapsed_approval(space, recorded),
    )
    coverage = read_coverage(space, recorded, report)
    if coverage.is_outdated:
        why = f"This effect cannot be approved yet, because {coverage.problem}."
        return _Standing("waiting", join_sentences(why, coverage.next_step))
    if request.is_approved and not request.is_approved_unread:
        why = f"This effect is approved, and is waiting for {runner} to start it."
        return _Standing("waiting", why, coverage.answers)
    decided_ms = get_last_decision_ms(space, recorded.id)
    if coverage.problem:
        reason = _explain_missing_text(task, coverage.problem)
        state: TaskEffectState = "on hold"
        if request.is_approved is False:
            state = "refused"
            reason = replace(
                reason, cause=join_sentences(rule.describe_denial(request), reason.cause)
            )
        return _Standing(state, format_reason(reason), reason=reason, arose_ms=decided_ms)
    warning = explain_warnings(space, task, list_doubtful_replies(space, task, coverage.answers))
    reason = rule.explain_missing_approval(task.id, request, warning)
    if request.is_approved is False and body.state != "refused" and report.replica != space.replica:
        doubt = (
            f"However, device {format_device(report.replica)} has not confirmed that yet, and can "
            "start the effect on another approval until it has synced this denial."
        )
        reason = replace(reason, cause=join_sentences(reason.cause, doubt))
    why = rule.format_effect_reason(reason)
    state = request.unapproved_state
    return _Standing(state, why, coverage.answers, warning.cause, reason, decided_ms)


def _explain_missing_text(task: Task, problem: str) -> Reason:
    send = UserAction(label="First sync the device that wrote the answer")
    fetch = UserAction(label="Sync here", command="sync", outcome="fetch the text after that")
    actions = (send, fetch, build_drop_action(task.id))
    return Reason(f"This effect cannot be approved here, because {problem}.", actions)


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
        yield (
            f"  Device {format_device(row.device)} reported this at {format_time(row.since_ms)}."
        )
