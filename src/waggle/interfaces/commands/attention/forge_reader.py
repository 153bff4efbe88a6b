"""Observes what the forge and its pull requests need from a person. It contacts no forge."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes import rulings
from waggle.interfaces.commands.states.forge_links import filter_web_url
from waggle.interfaces.commands.states.queue_state import read_queues
from waggle.workqueue.attention import forge_items
from waggle.workqueue.attention.forge_waits import ForgeWait, load_waits
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.landing.landing_refusals import is_still_refused, load_refused_landings


def read_forge_items(space: LocalSpace) -> tuple[AttentionItem, ...]:
    """Return the items about the forge of `space`, its pull requests and refused landings."""
    return (*_list_wait_items(space), *_iter_refusal_items(space))


def read_forge_waits(space: LocalSpace) -> list[ForgeWait]:
    """Return what keeps the work with the forge from going on, including passing faults."""
    waits, view = load_waits(space), space.read_snapshot()
    ended: set[str] = set()
    if view.has_entries("forge"):
        from waggle.workqueue.records.forge import list_pulls  # most projects have no forge

        pulls = list_pulls(view)
        waits += forge_items.list_stopped_pulls(pulls)
        ended.update(pull.body.task for pull in pulls if pull.body.state == "merged")
    if not waits:
        return []
    # The last round in this clone may be long ago, so the log has the last word.
    for task in list_tasks_by_id(view.db, {wait.task for wait in waits if wait.task}):
        if not task.visible or task.state == "dropped":
            ended.add(task.id)
    return [
        replace(wait, url=filter_web_url(wait.url) or "")
        for wait in waits
        if wait.task not in ended and not _was_decided_since(view.db, wait)
    ]


def _was_decided_since(db: sqlite3.Connection, wait: ForgeWait) -> bool:
    """Return whether a person has decided on the candidate of `wait` since a round saw it."""
    if wait.candidate is None:
        return False
    rejected_ms = rulings.get_rejection_times(db).get(wait.candidate, 0)
    approvals = rulings.list_for_task(db, wait.task) if wait.task else []
    approved_ms = [ruling.made for ruling in approvals if ruling.candidate == wait.candidate]
    return max([rejected_ms, *approved_ms]) >= wait.last_ms


def _list_wait_items(space: LocalSpace) -> list[AttentionItem]:
    lasting = [wait for wait in read_forge_waits(space) if forge_items.needs_person(wait)]
    waits = _select_configured(space, lasting)
    if not waits:
        return []
    tasks = list_tasks_by_id(space.refresh_view(), {wait.task for wait in waits if wait.task})
    titles = {task.id: task.body.title for task in tasks}
    return [forge_items.build_wait_item(wait, titles, space.replica) for wait in waits]


def _select_configured(space: LocalSpace, waits: Sequence[ForgeWait]) -> list[ForgeWait]:
    """Return those of `waits` whose target still has a forge, since no round ends the others."""
    targets = {onto for onto in {wait.onto for wait in waits} if _has_forge(space, onto)}
    return [wait for wait in waits if wait.onto in targets]


def _has_forge(space: LocalSpace, onto: str) -> bool:
    # These are slow to load, and usually nothing waits.
    from waggle.workqueue.integration.target import read_fetched_target, read_primary_target
    from waggle.workqueue.settings.policy import read_policy

    repository = space.repository
    try:
        target = read_fetched_target(repository, onto) if onto else read_primary_target(repository)
        return bool(target and read_policy(repository, target.commit).forge)
    except WaggleError:
        return True  # a mistake in the settings has not removed the forge


def _iter_refusal_items(space: LocalSpace) -> Iterator[AttentionItem]:
    refusals = {refusal.onto: refusal for refusal in load_refused_landings(space.store_dir)}
    if not refusals:
        return
    for selector, status in read_queues(space).statuses.items():
        refusal = refusals.get(status.onto)
        # A branch that cannot be landed at all has an item of its own.
        can_land = status.tips and not status.stuck
        if refusal and can_land and is_still_refused(refusal, status.results):
            yield forge_items.build_refusal_item(refusal, status, selector, space.replica)
