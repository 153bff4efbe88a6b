"""Observes where people's decisions have crossed: a yes that a no blocks, and a no that came late.

Both happen only between devices, and both people must learn of it, because each believes that their
own decision applies.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.decision_log import may_have_crossed
from waggle.core.log.view.last_word import Decisions, RecordedDecision
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import effects, removals
from waggle.core.state.decision_text import describe_blocked_yes
from waggle.core.state.effects import RecordedRequest
from waggle.core.state.pauses import PAUSE_SUBJECT, read_pause_decisions
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes import rulings
from waggle.core.votes.changes import list_changes
from waggle.core.winners import objections
from waggle.workqueue.attention.decision_items import build_late_item
from waggle.workqueue.attention.facts import BlockedYes, LandedFate, LateNo
from waggle.workqueue.attention.items import build_item_id
from waggle.workqueue.records.branch import filter_landed_or_landing, read_landing_records
from waggle.workqueue.scheduling.status_cache import CachedStatus, list_statuses

Places = Sequence[tuple[str, int]]
"""The device and the timestamp of each entry that records a landing or the start of an effect."""


def read_blocked_yeses(space: LocalSpace) -> dict[str, BlockedYes]:
    """Return the blocked yes on each candidate, request and task, and on the pause, by its id."""
    if not may_have_crossed(space.refresh_view()):
        return {}
    blocked = {}
    for subject, thing, decisions in _iter_open_decisions(space):
        if pair := decisions.find_blocked_yes():
            yes, no = pair
            text = describe_blocked_yes(yes, no, thing, space.replica)
            blocked[subject] = BlockedYes(build_item_id(yes.id, no.id), text)
    return blocked


def list_late_noes(space: LocalSpace, statuses: Collection[CachedStatus]) -> list[LateNo]:
    """Return each no that did not keep a change from landing or an effect from running.

    It is listed until a person who knows of that decides on the change or the effect again. The
    `statuses` of the merge queues show what has become of a change.
    """
    view = space.read_snapshot()
    if not may_have_crossed(view.db):
        return []
    withdrawn = removals.list_withdrawn_tasks(view.db)
    return [
        *_iter_late_noes_to_changes(space, withdrawn, statuses),
        *_iter_late_noes_to_effects(space, withdrawn),
    ]


def describe_crossed_decisions(space: LocalSpace) -> dict[str, str]:
    """Return a text on each blocked yes and each late no, by a lasting id."""
    texts = {blocked.id: blocked.text for blocked in read_blocked_yeses(space).values()}
    late = list_late_noes(space, list_statuses(space.store_dir))
    items = (build_late_item(late_no, space.replica) for late_no in late)
    return texts | {item.id: item.cause for item in items}


def _iter_open_decisions(space: LocalSpace) -> Iterator[tuple[str, str, Decisions]]:
    """Yield the id, the name and the decisions of each thing whose yes may be blocked."""
    view = space.read_snapshot()
    yield PAUSE_SUBJECT, "the work", read_pause_decisions(view.db)
    for task, decisions in _read_stops(view).items():
        yield task, f"task {shorten_id(task)}", decisions
    kept = removals.list_kept_tasks(view.db)
    for task in kept:
        yield task, f"task {shorten_id(task)}", removals.read_removal_decisions(view, task)
    changes = list_changes(view, kept | rulings.list_tasks_decided_both_ways(view.db))
    landed = filter_landed_or_landing(view, [change.id for change in changes])
    finished = {change.task for change in changes if change.id in landed}
    for task in {change.task for change in changes} - finished:
        for change, decisions in objections.read_change_decisions(space, task).items():
            yield change, f"change {shorten_id(change)}", decisions
    for refused in effects.list_refused_requests(view.db):
        if not effects.list_acting_starts(view, refused.body.effect):
            decisions = _read_request_decisions(space, refused)
            for request in effects.iter_requests_for_key(view.db, refused.body.effect):
                yield request.id, "the effect", decisions


def _read_stops(view: ViewSnapshot) -> dict[str, Decisions]:
    if not view.has_entries("steering"):
        return {}
    from waggle.agents.records import steering  # slow to load

    tasks = steering.list_ever_stopped_tasks(view.db)
    return {task: steering.read_stop_decisions(view, task) for task in tasks}


def _read_request_decisions(space: LocalSpace, request: RecordedRequest) -> Decisions:
    from waggle.core.ledger.requests import read_request_decisions  # slow to load

    return read_request_decisions(space, request.id)


def _find_late_no(
    standing: Sequence[RecordedDecision], later: Sequence[RecordedDecision], places: Places
) -> RecordedDecision | None:
    """Return one of the `standing` noes, unless it or a `later` decision knew of the `places`."""
    for decision in (*standing, *later):
        if any(decision.had_entry(replica, at) for replica, at in places):
            return None
    # An older version has not recorded what it knew, and its user was told all that was known.
    return next((no for no in reversed(standing) if no.saw is not None), None)


# --- changes -------------------------------------------------------------------------------------


def _iter_late_noes_to_changes(
    space: LocalSpace, withdrawn: set[str], statuses: Collection[CachedStatus]
) -> Iterator[LateNo]:
    view = space.read_snapshot()
    suspects = objections.list_contested_changes(view) + list_changes(view, withdrawn)
    task_by_change = {suspect.id: suspect.task for suspect in suspects}
    for change, records in read_landing_records(view, candidates=task_by_change).items():
        if not any(record.step == "landed" for record in records):
            continue
        for task in list_tasks_by_id(view.db, [task_by_change[change]]):
            by_change = objections.read_change_decisions(space, task.id, compares_lines=False)
            standing = by_change[change].list_standing()
            if task.id in withdrawn:
                standing += removals.read_removal_decisions(view, task.id).list_standing()
            past = rulings.list_past_decisions(view.db, [task.id])
            later = [item.record for item in past if item.candidate == change]
            places = [(record.replica, record.at) for record in records]
            if no := _find_late_no(standing, later, places):
                fate = _find_fate(statuses, task.id, change)
                yield LateNo(no=no, title=task.body.title, task=task.id, change=change, fate=fate)


def _find_fate(statuses: Collection[CachedStatus], task: str, change: str) -> LandedFate:
    for status in statuses:
        if change in status.reverting:
            return "reverting"
        cached = status.tasks.get(task)
        if cached is not None and (not cached.landed or cached.result not in {change, None}):
            return "gone"
    return "stays"


# --- effects -------------------------------------------------------------------------------------


def _iter_late_noes_to_effects(space: LocalSpace, withdrawn: set[str]) -> Iterator[LateNo]:
    view = space.read_snapshot()
    stops = _read_stops(view)
    requests = effects.list_refused_requests(view.db)
    for report in effects.list_reports(view.db, {*withdrawn, *stops}):
        if report.body.starts and report.body.request and view.may_decide(report.replica):
            requests += effects.list_requests_by_prefix(view.db, report.body.request)
    for key, same_effect in group_by(requests, lambda request: request.body.effect).items():
        places = effects.list_acting_starts(view, key)
        if not places:
            continue
        request = same_effect[-1]
        decisions = _read_request_decisions(space, request)
        standing = decisions.list_standing()
        task = _find_effect_task(view, key)
        if task is not None:
            standing += _list_noes_to_task(view, task, stops)
        if no := _find_late_no(standing, decisions.yeses, places):
            title = task.body.title if task else key
            yield LateNo(no=no, title=title, task=task.id if task else None, request=request.id)


def _find_effect_task(view: ViewSnapshot, key: str) -> Task | None:
    """Return the task for which the effect `key` was started, unless it was asked for directly."""
    requests = [request.id for request in effects.iter_requests_for_key(view.db, key)]
    tasks = effects.list_tasks_started_by(view.db, requests)
    return next(iter(list_tasks_by_id(view.db, tasks)), None)


def _list_noes_to_task(
    view: ViewSnapshot, task: Task, stops: Mapping[str, Decisions]
) -> list[RecordedDecision]:
    removed = removals.read_removal_decisions(view, task.id).list_standing()
    return [*removed, *stops.get(task.id, Decisions()).list_standing()]
