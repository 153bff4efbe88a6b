"""Count the coordination failures in the log of a space."""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Sequence

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.parsing import decode_json
from waggle.core.ledger import effects, factory
from waggle.core.log.format.entry import Entry
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import FENCE_NAMES, TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.effects import EffectEnd
from waggle.core.state.facts import FACTS
from waggle.core.state.fields import count_concurrent_edits
from waggle.core.votes import rulings
from waggle.core.votes.candidates import Candidate
from waggle.workqueue.records import branch

_KINDS = {event.KIND: event for event in (TaskClaim, TaskRenew, TaskRelease, Candidate, EffectEnd)}


def count_failures(space: LocalSpace) -> tuple[tuple[int, int], ...]:
    """Return how often each kind of failure occurred, and how often it could have.

    The kinds are conflicting edits, double claims, lost dependencies and effects in doubt.
    """
    db = space.refresh_view()
    events = _read_events(space)
    return (
        _sum_counts(count_concurrent_edits(db), FACTS.count_concurrent_writes(db)),
        count_double_and_total_claims(events),
        _count_candidates_with_dropped_dependencies(space, db, events),
        _count_effects_in_doubt(space, events),
    )


def _read_events(space: LocalSpace) -> list[Entry]:
    """Return the accepted entries of the relevant kinds from all logs, in time order."""
    accepted = space.get_accepted_entries()
    events = [
        Entry(
            id=link.id,
            replica=replica,
            seq=link.seq,
            at=link.envelope.at,
            by=link.envelope.by,
            body=decode_json(link.line, kind),
        )
        for replica in space.updater.get_log_ends()
        for link in accepted.iter_links(replica)
        if (kind := _KINDS.get(link.envelope.kind)) is not None
    ]
    events.sort(key=lambda event: (event.at, event.replica, event.id))
    return events


def _sum_counts(*parts: tuple[int, int]) -> tuple[int, int]:
    return sum(part[0] for part in parts), sum(part[1] for part in parts)


def count_double_and_total_claims(events: Iterable[Entry]) -> tuple[int, int]:
    """Return the number of claims on tasks that another device held, and of all claims.

    Two agents on one device never hold the same task, because the second yields immediately.
    """
    claims_by_task: dict[str, dict[str, tuple[str, str, int]]] = defaultdict(dict)
    task_by_claim: dict[str, str] = {}
    double_claims = claims = 0
    for event in events:
        if event.by.name in FENCE_NAMES:  # it only keeps older versions away
            continue
        body, now_ms = event.body, timestamp_to_millis(event.at)
        if isinstance(body, TaskClaim):
            active = claims_by_task[body.task]
            for replaced in body.over:
                active.pop(replaced, None)
            double_claims += any(
                replica != event.replica and ends_ms > now_ms
                for replica, _, ends_ms in active.values()
            )
            active[event.id] = (event.replica, event.by.name, now_ms + body.lease_s * 1000)
            task_by_claim[event.id] = body.task
            claims += 1
        elif isinstance(body, TaskRenew | TaskRelease):
            claim_ids = (body.claim,) if isinstance(body, TaskRenew) else body.claims
            for claim in claim_ids:
                active = claims_by_task[task_by_claim.get(claim, "")]
                if active.get(claim, ("", ""))[:2] != (event.replica, event.by.name):
                    continue  # Only a claim's holder can renew or release it.
                del active[claim]
                if isinstance(body, TaskRenew):
                    active[claim] = (event.replica, event.by.name, now_ms + body.lease_s * 1000)
    return double_claims, claims


def _count_candidates_with_dropped_dependencies(
    space: LocalSpace, db: sqlite3.Connection, events: Sequence[Entry]
) -> tuple[int, int]:
    """Return how many candidates lost a dependency, and how many have dependencies."""
    candidates = [item.body for item in events if isinstance(item.body, Candidate)]
    dropped = {
        *rulings.get_rejection_times(db),
        *branch.read_breaking_candidates(space.read_snapshot()),
    }
    dropped |= {item.supersedes for item in candidates if item.supersedes}
    dependency_lists = [item.on for item in candidates if item.on]
    orphaned = sum(not dropped.isdisjoint(dependencies) for dependencies in dependency_lists)
    return orphaned, len(dependency_lists)


def _count_effects_in_doubt(space: LocalSpace, events: Iterable[Entry]) -> tuple[int, int]:
    """Return the number of effects whose outcome was ever unknown, and of all effects."""
    ended = [item.body for item in events if isinstance(item.body, EffectEnd)]
    all_effects, in_doubt = (
        {item.effect for item in ended},
        {item.effect for item in ended if item.state == "in doubt"},
    )
    try:
        ledger = factory.open_ledger(space, may_search=False)
        ledger_values = ledger.get_cached_values(effects.PREFIX)
    except WaggleError:  # There is no ledger.
        ledger_values = {}
    for key, value in ledger_values.items():
        name, effect = key.removeprefix(effects.PREFIX), effects.decode_optional_effect(value)
        all_effects.add(name)
        if effect is not None and effect.state == "in doubt":
            in_doubt.add(name)
    return len(in_doubt), len(all_effects)
