"""The shortcuts for spaces with many logs give the same results as the simple path."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.conftest import World
from tests.support.fast_tier import mark_slow_seeds
from tests.support.properties.admission_scenarios import generate_scenario, make_courier
from tests.support.properties.folded_views import SEEDS, open_folded_view
from tests.support.properties.log_delivery import LogCourier
from tests.support.properties.worlds import (
    EntryGenerator,
    GeneratedWorld,
    shuffle_into_batches,
    worlds,
)

from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage import segments
from waggle.core.log.view import trust, updater
from waggle.core.log.view.trusted_ranges import read_trusted_ranges
from waggle.core.state import tasks
from waggle.core.state.task_entries import FIELDS, TaskAdd, TaskEdit
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.votes import Vote
from waggle.core.winners import leaderboard


@contextmanager
def use_simple_path() -> Iterator[None]:
    """Check every signature and fold each segment alone."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(segments, "SIGNING_KEYS_MAX", 0)
        patch.setattr(updater, "FOLD_BATCH_ENTRIES", 1)
        yield


def describe_space(space: LocalSpace) -> tuple[object, ...]:
    """Return everything that the view holds, after checking what is derived from it."""
    db = space.refresh_view()
    heads = space.view.get_accepted_heads()
    unaccepted = {
        replica: count
        for replica, ends in space.updater.get_log_ends().items()
        if (count := ends[0][1] - (heads[replica].seq if replica in heads else 0)) > 0
    }
    assert trust.count_unaccepted_entries(db) == unaccepted
    with space.view.transaction():  # which bypasses the cache
        trusted = read_trusted_ranges(db, space.replica)
    assert read_trusted_ranges(db, space.replica) == trusted
    return space.compute_digest(), trust.load_scans(db), space.updater.forked


@pytest.mark.parametrize("seed", mark_slow_seeds(16, fast=2))
def test_the_view_equals_that_of_the_simple_path_after_every_step(
    seed: int, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    scenario, random = generate_scenario(seed), Random(seed)
    world.clock.now = scenario.now_ms
    fast, simple = (make_courier(world, name, scenario) for name in ("fast", "simple"))
    monkeypatch.setattr(updater, "FOLD_BATCH_ENTRIES", random.choice((5, 2048)))
    other_process = world.open_memory_space(fast.space.repository)
    for _ in range(20):
        for _ in range(random.randrange(1, 4)):
            log, count = random.choice(scenario.logs), random.randrange(1, 6)
            fast.deliver(log, count)
            with use_simple_path():
                simple.deliver(log, count)
        world.clock.now += random.choice((0, 0, 0, DRIFT_MS_MAX))
        with use_simple_path():
            expected = describe_space(simple.space)
        assert describe_space(random.choice((fast.space, fast.space, other_process))) == expected


@pytest.mark.parametrize("seed", mark_slow_seeds(12, fast=2))
def test_the_leader_is_the_winner_of_the_full_ranking(
    seed: int, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    random = Random(seed)
    generator = EntryGenerator(random, decisions=1)
    generator.kinds += (TaskAdd, Candidate, Candidate, Vote, Check, Ruling, Rejection) * 8
    for _ in range(80):
        generator.step()
    world.clock.now = generator.now_ms
    courier = LogCourier(world, "store")
    for log in generator.logs:
        courier.deliver(log, len(log.ids))
    for task in tasks.list_visible_tasks(courier.space.refresh_view()):
        on_branch = generator.candidate(task.id)
        monkeypatch.setattr(leaderboard, "find_representative", lambda *_, item=on_branch: item)
        full = leaderboard.rank_candidates(courier.space, task.id)
        winner, ranked = leaderboard.find_leader(courier.space, task.id)
        assert (winner and winner.id) == (full.winner and full.winner.id)
        assert {item.id for item in ranked} == {place.candidate.id for place in full.places}


@pytest.mark.slow
@given(worlds(TaskAdd, TaskEdit, TaskEdit, TaskEdit), SEEDS, st.integers(0, 3))
def test_edits_read_in_bulk_are_those_of_each_task(
    world: GeneratedWorld, seed: int, invited_count: int
) -> None:
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for log in world.logs[:invited_count]:
            view.db.execute("INSERT INTO enrollment VALUES(?, '', 0)", (log.replica,))
        known = {task.id for task in tasks.list_visible_tasks(view.db)}
        bulk = tasks.read_latest_edits(view.db, FIELDS)
        assert {key: edit for key, edit in bulk.items() if key[0] in known} == {
            (task, name): register.latest_head
            for task in known
            for name, register in tasks.read_task_fields(view.db, task).items()
            if register.latest_head.id != task
        }
