"""A failed review goes to another agent, then waits, and in the end is left to a person."""

from __future__ import annotations

import random

import pytest

from waggle.agents.records.query_costs import FailedReview
from waggle.base.utils.clock import make_timestamp
from waggle.workqueue.scheduling.review_turns import ReviewTurn, find_review_turn
from waggle.workqueue.scheduling.usage_limits import AgentBackoff


def fail(agent, at_ms, until_ms=0):
    at = make_timestamp(at_ms)
    return FailedReview(
        task="t", commit="c", replica="a", command=agent, reason="", at=at, until_ms=until_ms
    )


def find_turn(agents, failures, now_ms, backoffs=None, started_ms=0, *, has_end_time=False):
    return find_review_turn(
        agents,
        failures,
        backoffs or {},
        now_ms=now_ms,
        started_ms=started_ms,
        has_end_time=has_end_time,
    )


def list_turns(agents, **options):
    """Return the turns of `agents` if each of them fails immediately."""
    turns, failures, now_ms = [], [], 0
    while turn := find_turn(agents, failures, now_ms, **options):
        now_ms = turn.due_ms
        turns.append((turn.agent, now_ms // 1000))
        failures.append(fail(turn.agent, now_ms))
    return turns


def test_other_agent_is_asked_before_any_wait():
    expected = [("a", 0), ("b", 0), ("a", 5), ("b", 5), ("a", 25), ("b", 25)]
    assert list_turns(["a", "b"]) == expected


def test_worker_with_an_end_time_waits_longer_but_not_without_bound():
    seconds = [due for _, due in list_turns(["a"], has_end_time=True)]
    assert seconds == [0, 5, 25, 325, 925, 2125, 4525, 8125]


def test_limit_with_a_known_end_uses_up_no_try():
    failures = [fail("a", number, until_ms=60_000) for number in range(10)]
    backoffs = {"a": AgentBackoff(60_000, "")}
    assert find_turn(["a"], failures, 10, backoffs) == ReviewTurn("a", 60_000)
    assert find_turn(["a", "b"], failures, 10, backoffs) == ReviewTurn("b", 10)


def test_new_worker_tries_a_held_review_once():
    failures = [fail("a", number) for number in range(3)]
    assert find_turn(["a"], failures, 10) is None
    assert find_turn(["a"], failures, 10, started_ms=10) == ReviewTurn("a", 10)
    assert find_turn(["a"], [*failures, fail("a", 11)], 12, started_ms=10) is None


@pytest.mark.parametrize("seed", range(20))
def test_no_agent_is_asked_during_its_backoff_and_none_waits_in_vain(seed):
    rng = random.Random(seed)
    agents = ["a", "b", "c"]
    backoffs = {agent: AgentBackoff(rng.randrange(200), "") for agent in rng.sample(agents, 2)}
    backoffs.setdefault(rng.choice(agents), AgentBackoff(rng.randrange(200), ""))
    ready_ms = {
        agent: max(100, backoffs.get(agent, AgentBackoff(0, "")).until_ms) for agent in agents
    }
    turn = find_turn(agents, [], 100, backoffs)
    assert turn.due_ms == ready_ms[turn.agent] == min(ready_ms.values())
