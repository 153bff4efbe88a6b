"""Laws of the turn-taking between workers that claim the same task or tree."""

from __future__ import annotations

from random import Random

import pytest

from waggle.workqueue.scheduling.contention import Bid, decide_turn

PATIENCE_MS = 1000


@pytest.mark.parametrize("count", [1, 2, 3, 12])
def test_exactly_one_claimant_goes_ahead_in_any_order_of_pushes_and_fetches(count: int) -> None:
    for seed in range(300):
        random = Random(seed)
        waiting = {f"device-{n}/worker-1": random.randrange(count) for n in range(count)}
        remote: dict[str, Bid] = {}
        unsent: dict[str, Bid | None] = {
            w: Bid(w, at, is_confirmed=False) for w, at in waiting.items()
        }
        winners = []
        while waiting:
            writer = random.choice(sorted({*waiting, *unsent}))
            if writer in unsent:
                remote.pop(writer, None)
                if bid := unsent.pop(writer):
                    remote[writer] = bid
            elif (turn := decide_turn(remote.values(), writer, 0, PATIENCE_MS)) != "wait":
                at = waiting.pop(writer)
                unsent[writer] = Bid(writer, at, is_confirmed=True) if turn == "go" else None
                winners += [writer] * (turn == "go")
        assert len(winners) == 1, seed


def test_dead_rival_delays_the_first_claimant_only_until_its_patience_ends() -> None:
    bids = [Bid("first", 1, is_confirmed=False), Bid("dead", 2, is_confirmed=False)]
    assert decide_turn(bids, "first", PATIENCE_MS - 1, PATIENCE_MS) == "wait"
    assert decide_turn(bids, "first", PATIENCE_MS, PATIENCE_MS) == "go"
