"""Admission on real git: the same entries are admitted in whatever order they arrive.

Logs fork, have future timestamps and carry the operators' trust decisions about each other: trust,
distrust, trust again and admission. Stores receive them in any order, split into arbitrary
segments, and read in between.
"""

from __future__ import annotations

import os
from collections import Counter
from random import Random

import pytest
from tests.conftest import World
from tests.support.fast_tier import mark_slow_seeds
from tests.support.properties.admission_scenarios import Scenario, generate_scenario, make_courier
from tests.support.properties.reference_ranking import Recount, list_admitted_ids
from tests.support.properties.worlds import SPACE, decode_entries

from waggle.base.utils.clock import DRIFT_MS_MAX, timestamp_to_millis
from waggle.core.log.format.chain import make_initial_head, parse_lines_until_invalid
from waggle.core.log.space import LocalSpace
from waggle.core.votes.projection import RANKING_FOLD

SEEDS = 400 if os.environ.get("WAGGLE_TESTS") == "soak" else 12


def compute_expected_lines(scenario: Scenario, now_ms: int) -> dict[str, list[bytes]]:
    """Return the admitted lines of each replica, computed entry by entry."""
    lines = {}
    for replica in {log.replica for log in scenario.logs}:
        logs = [log for log in scenario.logs if log.replica == replica]
        links = [
            parse_lines_until_invalid(make_initial_head(SPACE, replica), log.lines)[0]
            for log in logs
        ]
        ids = list_admitted_ids(
            [[(link.id, link.envelope.at) for link in item] for item in links],
            [item for item in scenario.decisions if item.replica == replica],
            now_ms + DRIFT_MS_MAX,
            listed=scenario.trusted in {None, replica},
        )
        complete = next(log for log in logs if log.ids[: len(ids)] == ids)
        if ids:
            lines[replica] = complete.lines[: len(ids)]
    return lines


def count_admitted(space: LocalSpace) -> dict[str, int]:
    return {replica: head.seq for replica, head in space.compute_digest()[1].items()}


@pytest.mark.parametrize("seed", mark_slow_seeds(SEEDS, fast=2))
def test_same_entries_are_admitted_in_any_arrival_order(seed: int, world: World) -> None:
    scenario, random = generate_scenario(seed), Random(-seed - 1)
    later_ms = scenario.now_ms + random.choice((0, DRIFT_MS_MAX, DRIFT_MS_MAX * 3))
    digests = []
    for n in range(3):
        world.clock.now = random.choice((scenario.now_ms, later_ms))
        item = make_courier(world, f"store{n}", scenario)
        item.deliver_all(random.sample(scenario.logs, len(scenario.logs)), random)
        world.clock.now = later_ms
        lines = compute_expected_lines(scenario, later_ms)
        assert count_admitted(item.space) == {replica: len(some) for replica, some in lines.items()}
        digests.append(item.space.compute_digest())
        item.space.rebuild_view()
        digests.append(item.space.compute_digest())
    assert len({str(digest) for digest in digests}) == 1
    entries = [entry for replica, some in lines.items() for entry in decode_entries(replica, some)]
    votes = Recount(entries, scenario.rulings).vote_rows()
    assert (
        item.space.refresh_view().execute(RANKING_FOLD.digest_queries_by_table["vote"]).fetchall()
        == votes
    )


def test_scenarios_cover_every_reason_for_not_admitting_entries() -> None:
    seen: Counter[str] = Counter()
    for seed in range(SEEDS):
        scenario = generate_scenario(seed)
        replicas = [log.replica for log in scenario.logs]
        seen["forked"] += len(set(replicas)) < len(replicas)
        seen["listed"] += scenario.trusted is not None
        seen["future"] += any(
            timestamp_to_millis(log.at) > scenario.now_ms + DRIFT_MS_MAX for log in scenario.logs
        )
        seen.update({item.KIND for item in scenario.decisions})
        lines = compute_expected_lines(scenario, scenario.now_ms)
        seen["held back"] += any(
            len(lines.get(log.replica, ())) < len(log.ids) for log in scenario.logs
        )
        seen["counts"] += sum(map(len, lines.values())) > 10
    assert len(seen) == 9
    assert min(seen.values()) >= SEEDS // 5, seen
