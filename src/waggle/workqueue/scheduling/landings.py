"""Bring the log's record of a target's landings up to date with what the target contains."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.grouping import group_pairs
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.votes.candidate_entries import split_candidates
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.workqueue.integration.history import History
from waggle.workqueue.integration.landing_states import Landing, assess_landing
from waggle.workqueue.integration.model import QueueState
from waggle.workqueue.integration.squashes import SquashFinder
from waggle.workqueue.integration.target import Target
from waggle.workqueue.records.branch import (
    RECORDING_AGENT,
    LandingRecord,
    ResultLanded,
    read_landing_records,
)
from waggle.workqueue.records.targets import Targets
from waggle.workqueue.scheduling import status_cache

Records = Mapping[str, list[LandingRecord]]
"""The records in force, by candidate."""


class TargetLandings(Struct, frozen=True, kw_only=True):
    """How the queue's candidates relate to one target."""

    by_candidate: dict[str, Landing]
    targets: dict[str, str]
    """The target of each task that has one, given where it has landed."""
    searched: tuple[str, ...]
    """The candidates whose change no commit of the target introduces."""
    unreadable: set[str]
    """The candidates for which that is unknown."""
    unrecorded: list[ResultLanded]


def load_landing_records(space: LocalSpace, queue: QueueState) -> Records:
    """Return the trusted records of landings. A merged pull request is one without a device."""
    view = space.read_snapshot()
    merges = [
        LandingRecord(make_timestamp(item.merged_at), "", item.id, "landed", item.merged_as)
        for item in queue.candidates.values()
        if item.merged_as is not None
    ]
    return read_landing_records(view, merges, queue.candidates)


def record_earlier_landings(space: LocalSpace) -> None:
    """Record once what an earlier version last saw on its target, which may be rewritten by now."""
    status = status_cache.load_status(space.store_dir)
    if status is None or status.searched is not None:
        return
    done = (task.result for task in status.tasks.values() if task.state == "done")
    landed = sorted({*filter(None, done)} - {*status.results})
    # Otherwise some of them only repeat another change, and the cache does not say which.
    if len(landed) <= status.landed:
        for batch in split_candidates(landed):
            body = ResultLanded(candidates=batch, commit=status.base, onto=status.onto)
            space.append(Draft(body=body), RECORDING_AGENT)
    status_cache.save_status(space.store_dir, replace(status, searched=()))


def observe_landings(
    space: LocalSpace,
    merge_cache: MergeCache,
    queue: QueueState,
    records: Records,
    targets: Targets,
    target: Target,
    history: History,
    previous: status_cache.CachedStatus | None,
) -> TargetLandings:
    """Compare the `records` with the `history` of `target`, by commit, trailer and patch."""
    landings, landed_on = _assess_records(queue, records, targets, target, history)
    since = _list_wanted_patches(previous, queue, target, landings, targets.by_task)
    finder = SquashFinder(space.repository, merge_cache, queue, history)
    squashes = finder.find_squashes(target.commit, since)
    for item, commit in squashes.items():
        landings[item] = Landing("present", None, history.positions[commit])

    by_task = dict(targets.by_task)
    unrecorded = []
    for item, landing in landings.items():
        task, known = queue.candidates[item].task, landing.record
        is_for_target = (by_task.get(task) or target.name) == target.name
        if landing.state == "present" and is_for_target and not _is_recorded(known, target):
            commit = known.commit if known else squashes.get(item, target.commit)
            unrecorded.append((commit, item))
            landed_on.setdefault(task, set()).add(target.name)
    for task, names in landed_on.items():
        if by_task.get(task) not in names:  # a landing is final, even if the task was moved
            by_task[task] = target.name if target.name in names else min(names)
    return TargetLandings(
        by_candidate=landings,
        targets=by_task,
        searched=tuple(sorted(since.keys() - squashes.keys() - finder.unreadable)),
        unreadable=finder.unreadable,
        unrecorded=[
            ResultLanded(candidates=batch, commit=commit, onto=target.name, local=not target.remote)
            for commit, items in group_pairs(unrecorded).items()
            for batch in split_candidates(items)
        ],
    )


def _assess_records(
    queue: QueueState, records: Records, targets: Targets, target: Target, history: History
) -> tuple[dict[str, Landing], dict[str, set[str]]]:
    """Return the landings on `target` by candidate, and the branches in each task's `records`."""
    landings: dict[str, Landing] = {}
    landed_on: dict[str, set[str]] = {}
    for candidate in queue.candidates.values():
        relevant = []
        for record in records.get(candidate.id, ()):
            onto = targets.follow_renames(record.onto, record.at)
            if onto:
                landed_on.setdefault(candidate.task, set()).add(onto)
            # A forge does not always say which commit merged a pull request.
            commit = record.commit or target.commit
            # An invited worker's report of a merge approves nothing, and counts only if it is true.
            is_unproven = not record.replica and candidate.is_merged_by_invited
            if commit in history.positions or (onto in {target.name, ""} and not is_unproven):
                relevant.append(replace(record, onto=onto, commit=commit))
        if landing := assess_landing(candidate.id, relevant, history):
            landings[candidate.id] = landing
    return landings, landed_on


def _is_recorded(record: LandingRecord | None, target: Target) -> bool:
    """Return whether `record` is about `target`, and not only about a local branch of its name."""
    if record is None or record.onto != target.name:
        return False
    return target.remote is None or not record.is_local


def _list_wanted_patches(
    previous: status_cache.CachedStatus | None,
    queue: QueueState,
    target: Target,
    landings: Mapping[str, Landing],
    assigned: Mapping[str, str],
) -> dict[str, str]:
    """Return the candidates to look for by their patch, each with the commit to start after."""
    searched = dict.fromkeys(previous.searched or (), previous.base) if previous else {}
    offered = frozenset(previous.results if previous else ())
    present = {item for item, landing in landings.items() if landing.state == "present"}
    finished = {
        item.task for item in map(queue.candidates.__getitem__, present) if not item.rejected
    }
    wanted = {}
    for item in queue.candidates.values():
        if item.id in present or item.task in finished or item.task not in queue.tasks:
            continue
        # A person's own commit must not be reverted because it equals a rejected candidate.
        is_expected = item.id in landings and not item.rejected
        may_have_landed = item.is_acceptable or is_expected or item.id in offered
        is_for_target = (assigned.get(item.task) or target.name) == target.name
        if may_have_landed and is_for_target:
            wanted[item.id] = searched.get(item.id, item.base)
    return wanted
