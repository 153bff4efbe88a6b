"""Observes where people's decisions have crossed: a yes that a no blocks, and a no that came late.

Both happen only between devices, and both people must learn of it, because each believes that their
own decision applies.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec import Struct

from waggle.base.actions import UserAction
from waggle.base.utils.text import quote_title, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.decision_log import may_have_crossed
from waggle.core.log.view.last_word import Decisions, RecordedDecision
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import effects, removals
from waggle.core.state.decision_text import add_reason, describe_blocked_yes
from waggle.core.state.ignored_decisions import summarize_ignored_decisions
from waggle.core.state.pauses import PAUSE_SUBJECT, read_pause_decisions
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes import rulings
from waggle.core.votes.changes import list_changes
from waggle.core.winners import objections
from waggle.workqueue.attention.decision_items import (
    build_late_item,
    list_change_choices,
    list_request_choices,
    list_task_choices,
)
from waggle.workqueue.attention.facts import AttentionFacts, BlockedYes, LandedFate, LateNo
from waggle.workqueue.attention.items import build_item_id
from waggle.workqueue.records.branch import filter_landed_or_landing, read_landing_records
from waggle.workqueue.scheduling.status_cache import CachedStatus, list_statuses

Places = Sequence[tuple[str, int]]
"""The device and the timestamp of each entry that records a landing or the start of an effect."""


class _Matter(Struct, frozen=True):
    """Something that people have decided on."""

    subject: str
    thing: str
    """What a sentence calls it."""
    decisions: Decisions
    task: str = ""
    key: str = ""
    """For an effect, its key."""
    actions: tuple[UserAction, ...] = ()


class _DeniedEffect(Struct, frozen=True):
    """An effect that a person has said no to at some time."""

    key: str
    request: str
    task: str
    """It is empty if the effect was asked for directly."""
    decisions: Decisions
    starts: Places


def read_blocked_yeses(space: LocalSpace) -> dict[str, BlockedYes]:
    """Return the blocked yes on each candidate, request and task, and on the pause, by its id."""
    if not may_have_crossed(space.refresh_view()):
        return {}
    blocked = {}
    for matter in _iter_open_matters(space):
        if pair := matter.decisions.find_blocked_yes():
            yes, no = pair
            blocked[matter.subject] = BlockedYes(
                id=build_item_id(yes.id, no.id),
                text=describe_blocked_yes(yes, no, matter.thing, space.replica),
                title=_read_title(space.read_snapshot(), matter),
                yes=yes,
                no=no,
                task=matter.task,
                actions=matter.actions,
            )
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
    """Return a text on each blocked yes and each late no that names its task, by a lasting id."""
    texts = {
        item.id: (item.title, add_reason(item.text, item.no))
        for item in read_blocked_yeses(space).values()
    }
    for late_no in list_late_noes(space, list_statuses(space.store_dir)):
        item = build_late_item(late_no, space.replica)
        texts[item.id] = (item.title, item.cause)
    return {
        name: f"This sync has brought news about {_name_subject(title)}. {text}"
        for name, (title, text) in texts.items()
    }


def read_denials(
    space: LocalSpace, requests: Sequence[effects.RecordedRequest]
) -> dict[str, RecordedDecision]:
    """Return the last standing denial of the effect of each of `requests`, by request."""
    if not requests:
        return {}
    from waggle.core.ledger.requests import read_request_decisions  # slow to load

    return {
        request.id: denial
        for request in requests
        for denial in read_request_decisions(space, request.id).list_standing()
    }


def read_ignored_decisions(space: LocalSpace, facts: AttentionFacts) -> dict[str, str]:
    """Return what colleagues who are not operators have decided on what waits for an approval."""
    if not may_have_crossed(space.refresh_view()):
        return {}
    subjects = [task.task for queue in facts.queues for task in queue.for_you]
    subjects += [request.id for request in facts.requests]
    subjects += [effect.request for effect in facts.effects if effect.request]
    summaries = {subject: summarize_ignored_decisions(space, subject) for subject in subjects}
    return {subject: summary for subject, summary in summaries.items() if summary}


def _name_subject(title: str) -> str:
    return quote_title(title) if title else "the pause"


def _iter_open_matters(space: LocalSpace) -> Iterator[_Matter]:
    """Yield each thing whose yes may be blocked."""
    view = space.read_snapshot()
    yield _Matter(PAUSE_SUBJECT, "the work", read_pause_decisions(view.db))
    stops = _read_stops(view)
    for task, decisions in stops.items():
        yield _Matter(task, "the task", decisions, task=task)
    kept = removals.list_kept_tasks(view.db)
    for task in kept:
        decisions = removals.read_removal_decisions(view, task)
        yield _Matter(task, "the task", decisions, task=task, actions=list_task_choices(task))
    withdrawn = removals.list_withdrawn_tasks(view.db)
    decided = rulings.list_tasks_decided_both_ways(view.db)
    decided |= rulings.filter_tasks_with_rulings(view.db, withdrawn)
    changes = list_changes(view, kept | decided)
    landed = filter_landed_or_landing(view, [change.id for change in changes])
    finished = {change.task for change in changes if change.id in landed}
    for task in {change.task for change in changes} - finished:
        for change, decisions in _read_change_decisions(space, task, withdrawn).items():
            choices = list_change_choices(change, task, is_withdrawn=task in withdrawn - kept)
            yield _Matter(
                change, f"change {shorten_id(change)}", decisions, task=task, actions=choices
            )
    for effect in _iter_denied_effects(space, withdrawn, stops):
        for request in effects.iter_requests_for_key(view.db, effect.key):
            if not effect.starts and request.until_ms > space.runtime.now_ms():
                is_withdrawn = effect.task in withdrawn - kept
                choices = list_request_choices(request.id, effect.task, is_withdrawn=is_withdrawn)
                yield _Matter(
                    request.id, "the effect", effect.decisions, effect.task, effect.key, choices
                )


def _read_title(view: ViewSnapshot, matter: _Matter) -> str:
    for task in list_tasks_by_id(view.db, [matter.task]):
        return task.body.title
    return matter.key


def _read_change_decisions(
    space: LocalSpace, task: str, withdrawn: Collection[str], *, compares_lines: bool = True
) -> dict[str, Decisions]:
    """Return the decisions on each change for `task`, also if that task is no longer wanted."""
    by_change = objections.read_change_decisions(space, task, compares_lines=compares_lines)
    if task not in withdrawn:
        return by_change
    removed = removals.read_removal_decisions(space.read_snapshot(), task).list_standing()
    return {
        change: Decisions([*decisions.noes, *removed], decisions.yeses)
        for change, decisions in by_change.items()
    }


def _read_stops(view: ViewSnapshot) -> dict[str, Decisions]:
    if not view.has_entries("steering"):
        return {}
    from waggle.agents.records import steering  # slow to load

    tasks = steering.list_ever_stopped_tasks(view.db)
    return {task: steering.read_stop_decisions(view, task) for task in tasks}


def _find_late_no(
    decisions: Decisions, places: Places, related: Sequence[RecordedDecision] = ()
) -> RecordedDecision | None:
    """Return a standing no, unless a decision, even a `related` one, knew of one of `places`."""
    for decision in (*decisions.noes, *decisions.yeses, *related):
        if any(decision.had_entry(replica, at) for replica, at in places):
            return None
    standing = decisions.list_standing()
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
            by_change = _read_change_decisions(space, task.id, withdrawn, compares_lines=False)
            places = [(record.replica, record.at) for record in records]
            on_task = [item.record for item in rulings.list_past_decisions(view.db, [task.id])]
            if no := _find_late_no(by_change[change], places, on_task):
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
    for effect in _iter_denied_effects(space, withdrawn, _read_stops(view)):
        if effect.starts and (no := _find_late_no(effect.decisions, effect.starts)):
            titles = [task.body.title for task in list_tasks_by_id(view.db, [effect.task])]
            title = titles[0] if titles else effect.key
            yield LateNo(no=no, title=title, task=effect.task or None, request=effect.request)


def _iter_denied_effects(
    space: LocalSpace, withdrawn: Collection[str], stops: Mapping[str, Decisions]
) -> Iterator[_DeniedEffect]:
    """Yield each effect that was ever refused, or whose task is `withdrawn` or has `stops`."""
    view = space.read_snapshot()
    requests = effects.list_refused_requests(view.db)
    reported = {
        report.body.request for report in effects.list_reports(view.db, {*withdrawn, *stops})
    }
    for request_id in sorted(filter(None, reported)):
        requests += effects.list_requests_by_prefix(view.db, request_id)
    if not requests:
        return
    from waggle.core.ledger.requests import read_request_decisions  # slow to load

    by_key = {request.body.effect: request for request in requests}
    tasks = effects.read_tasks_by_effect(view, by_key)
    for key, request in by_key.items():
        decisions = read_request_decisions(space, request.id)
        task = tasks.get(key, "")
        noes = [*decisions.noes, *stops.get(task, Decisions()).list_standing()]
        if task in withdrawn:
            noes += removals.read_removal_decisions(view, task).list_standing()
        starts = effects.list_acting_starts(view, key)
        yield _DeniedEffect(key, request.id, task, Decisions(noes, decisions.yeses), starts)
