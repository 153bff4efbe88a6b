"""Laws across replicas: the logs produce the same view in whatever order they arrive."""

from __future__ import annotations

from random import Random

import pytest
from tests.conftest import Forger, World
from tests.support.fast_tier import mark_slow_seeds
from tests.support.properties.log_delivery import OPERATORS, LogCourier
from tests.support.properties.reference_ranking import Recount
from tests.support.properties.worlds import AGENTS, START_MS, EntryGenerator, Log, generate_world
from tests.support.snapshots import trusting

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.core.log.journal import config
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.ballot import read_ballot
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.projection import RANKING_FOLD
from waggle.core.votes.votes import Vote


@pytest.mark.parametrize("seed", mark_slow_seeds(4, fast=2))
def test_any_arrival_order_gives_the_same_view(seed: int, world: World) -> None:
    generated = generate_world(Random(seed), 60)
    world.clock.advance_ms(60_000)
    spaces = []
    for n in range(2):
        courier = LogCourier(world, f"store{n}")
        courier.deliver_all(generated.logs, Random(seed * 10 + n))
        spaces.append(courier.space)
    first, second = spaces
    assert first.compute_digest() == second.compute_digest()
    assert {replica: head.seq for replica, head in first.compute_digest()[1].items()} == {
        log.replica: len(log.ids) for log in generated.logs if log.ids
    }
    recount = Recount(generated.entries, generated.valid_rulings)
    assert (
        first.refresh_view().execute(RANKING_FOLD.digest_queries_by_table["vote"]).fetchall()
        == recount.vote_rows()
    )
    before = first.compute_digest()
    first.rebuild_view()
    assert first.compute_digest() == before
    for (task,) in first.refresh_view().execute("SELECT DISTINCT task FROM candidate").fetchall():
        assert read_ballot(trusting(first.refresh_view(), ()), task) == read_ballot(
            trusting(second.refresh_view(), ()), task
        )


def _make_twice_copied_logs() -> tuple[Log, Log, Log, str]:
    """Return a log and two copies that re-appended its entries, each voting on its own copy."""
    generator = EntryGenerator(Random(0))
    original, left, right = generator.logs
    task = generator.write(original, AGENTS[0], TaskAdd(title="t"))
    proposed = Candidate(task=task, result="ab" * 16)
    candidate = generator.write(original, AGENTS[0], proposed)
    for log, by in ((left, AGENTS[2]), (right, AGENTS[3])):
        generator.now_ms += 1
        generator.write(log, AGENTS[0], TaskAdd(title="t"), was=task)
        copy = generator.write(log, AGENTS[0], proposed, was=candidate)
        generator.write(log, by, Vote(candidate=copy, score=100))
    return original, left, right, candidate


@pytest.mark.parametrize("seed", mark_slow_seeds(4, fast=2))
def test_a_store_copied_twice_is_one_candidate_and_two_voters(seed: int, world: World) -> None:
    original, left, right, candidate = _make_twice_copied_logs()
    digests = []
    for n, logs in enumerate(((left, right), (right, left))):
        courier = LogCourier(world, f"store{n}")
        for log in logs:
            courier.deliver_all((log,), Random(seed * 10 + n))
            courier.space.updater.update_view()
        digests.append(courier.space.compute_digest())
        rows = courier.space.refresh_view().execute("SELECT id FROM candidate").fetchall()
        assert rows == [(candidate,)]
        assert courier.space.refresh_view().execute("SELECT sum(ups) FROM tally").fetchone() == (2,)
        courier.deliver_all((original,), Random(seed))
        digests.append(courier.space.compute_digest())
    assert digests[0] == digests[2]
    assert digests[1] == digests[3]
    assert digests[0] != digests[1]


def test_entries_from_the_future_are_admitted_once_their_time_comes(world: World) -> None:
    generator = EntryGenerator(Random(0), replicas=2)
    ahead, honest = generator.logs
    task = generator.write(honest, AGENTS[0], TaskAdd(title="t"))
    candidate = generator.write(honest, AGENTS[0], Candidate(task=task, result="ab" * 16))
    generator.write(ahead, AGENTS[1], Vote(candidate=candidate, score=100))
    generator.now_ms += DRIFT_MS_MAX + 1000
    generator.write(ahead, AGENTS[2], Vote(candidate=candidate, score=100))
    world.clock.now = START_MS
    early, late = (LogCourier(world, name) for name in ("early", "late"))
    early.deliver_all((ahead, honest), Random(1))
    assert early.space.refresh_view().execute("SELECT sum(ups) FROM tally").fetchone() == (1,)
    world.clock.advance_ms(1001)
    late.deliver_all((honest, ahead), Random(2))
    assert early.space.compute_digest() == late.space.compute_digest()
    assert early.space.refresh_view().execute("SELECT sum(ups) FROM tally").fetchone() == (2,)


@pytest.mark.parametrize("first", [0, 1])
def test_forked_log_is_admitted_up_to_the_fork(first: int, world: World) -> None:
    generator = EntryGenerator(Random(0), replicas=1)
    (log,) = generator.logs
    task = generator.write(log, AGENTS[0], TaskAdd(title="t"))
    candidate = generator.write(log, AGENTS[0], Candidate(task=task, result="ab" * 16))
    courier = LogCourier(world, "store")
    courier.deliver(log, 2)
    courier.space.updater.update_view()
    common = courier.space.compute_digest()[2]
    forger = Forger(courier.space.objects, b"\1" * 32)
    tip = courier.space.objects.refs.get(forger.ref)
    assert tip is not None
    frames = []
    for score in (100, 0):
        line = forger.make_line(Vote(candidate=candidate, score=score), at=log.at + 1)
        frames.append(forger.write_segment([line], first=3, before=log.ids[-1], parents=(tip,)))
    for oid in (frames[first], frames[1 - first]):
        forger.set_ref(oid)
        courier.space.discover_logs()
        courier.space.updater.update_view()
    _, vector, digest = courier.space.compute_digest()
    assert digest == common
    assert vector[log.replica].seq == 2


@pytest.mark.slow
def test_opening_the_view_with_other_operators_does_not_corrupt_it(world: World) -> None:
    generated = generate_world(Random(3), 400)
    world.clock.advance_ms(60_000)
    courier = LogCourier(world, "store")
    courier.deliver_all(generated.logs, Random(3))
    before = courier.space.compute_digest()
    config.save_config(courier.space.store_dir, config.Config(operators=OPERATORS[:1]))
    other = world.open_memory_space(courier.space.repository)
    fewer = other.compute_digest()
    assert fewer[2] != before[2]
    assert courier.space.compute_digest() == before
    assert other.compute_digest() == fewer


@pytest.mark.slow
def test_failed_batch_leaves_vector_and_tables_unchanged(world: World) -> None:
    generated = generate_world(Random(4), 400)
    world.clock.advance_ms(60_000)
    courier, fresh = (LogCourier(world, name) for name in ("broken", "whole"))
    courier.deliver_all(generated.logs[:1], Random(4))
    before = courier.space.compute_digest()
    for log in generated.logs[1:]:
        courier.deliver(log, 1000)
    db = courier.space.view.db
    db.execute("PRAGMA max_page_count = 1")  # simulates a full disk
    with pytest.raises(WaggleError) as caught:
        courier.space.updater.update_view()
    assert caught.value.code == "environment"
    db.execute("PRAGMA max_page_count = 1000000")
    assert (courier.space.view.get_accepted_heads(), courier.space.view.compute_digest()) == before[
        1:
    ]
    fresh.deliver_all(generated.logs, Random(5))
    assert courier.space.compute_digest() == fresh.space.compute_digest()
