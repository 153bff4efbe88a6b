"""The known rows order the agents, and do not flatter the estimate."""

import pytest

from waggle.agents.tables.panel import find_agent_name, iter_turns, name_agents
from waggle.agents.tables.track_record import (
    KnownOutcome,
    compute_wilson_interval,
    estimate_accuracy,
    find_leader,
    replay_known_rows,
    replay_vote,
    select_agents,
)
from waggle.core.votes.answer_rule import Terms


def count(**rows):
    """Return patterns in which `ab=3` means three rows with only the agents a and b right."""
    return {frozenset(agents): number for agents, number in rows.items()}


def test_agents_are_asked_best_first_and_equal_ones_in_the_given_order():
    assert select_agents("abc", count(abc=50, c=2), 2) == ["c", "a", "b"]
    assert select_agents("abc", {}, 2) == ["a", "b", "c"]


def test_only_a_clearly_worse_agent_is_left_out():
    assert select_agents("abc", count(abc=90, ab=4), 2) == ["a", "b", "c"]
    assert select_agents("abc", count(abc=90, ab=5), 2) == ["a", "b"]
    assert select_agents("abc", count(ab=25, c=20), 2) == ["a", "b", "c"]


def test_as_many_agents_stay_as_the_lead_needs():
    assert select_agents("abc", count(c=50, bc=1), 2) == ["c", "b"]


def test_a_tie_goes_to_the_better_agent_and_a_majority_beats_it():
    assert find_leader({"x": ["a"], "y": ["b"]}, "ba") == "y"
    assert find_leader({"x": ["a", "c"], "y": ["b"]}, "bac") == "x"


@pytest.mark.parametrize(
    ("given", "samples", "is_decided"),
    [("xxyy", 2, True), ("xyxx", 4, True), ("xyx", 2, False), ("x-x", 3, True), ("xyzz", 4, False)],
)
def test_a_replay_takes_the_samples_that_the_rule_would(given, samples, is_decided):
    recorded = {name: [digest.strip("-")] for name, digest in zip("abcd", given, strict=False)}
    vote = replay_vote(recorded, list(recorded), Terms(lead=2, attempts=len(given)))
    assert (vote.samples, vote.is_decided) == (samples, is_decided)


def test_a_known_row_has_no_vote_on_the_order_that_it_is_replayed_with():
    """Each agent is right on one row, which is then asked of the other agent."""
    outcomes = [KnownOutcome({"a": ["x"], "b": ["y"]}, frozenset(right)) for right in "xy"]
    estimate = estimate_accuracy(replay_known_rows(outcomes, "ab", 1, None))
    assert (estimate.right, estimate.decided) == (0, 2)


def test_the_interval_stays_within_its_bounds():
    assert compute_wilson_interval(81, 263) == pytest.approx((0.2553, 0.3662), abs=1e-4)
    assert compute_wilson_interval(0, 20) == pytest.approx((0, 0.1611), abs=1e-4)


def test_no_agent_gets_a_second_turn_unless_the_attempts_allow_it():
    assert list(iter_turns("bac", {"a": 1}, 3)) == ["b", "c"]
    assert list(iter_turns("ba", {"b": 1}, 4)) == ["a", "b", "a"]


def test_agents_with_one_name_are_told_apart():
    specs = ["openai:m --temperature 0", "openai:m", "x=sh a.sh", "x=sh b.sh"]
    named = name_agents([*specs, lambda _: 1, lambda _: 2])
    assert list(named) == ["openai:m", "openai-m-2", "x", "x-2", "lambda", "lambda-2"]
    assert (named["openai-m-2"], named["x-2"]) == ("openai-m-2=openai:m", "x-2=sh b.sh")
    authors = ["x.2", "openai:m#3", "gpt-4.1#0"]
    assert [find_agent_name(name, named) for name in authors] == ["x", "openai:m", "gpt-4.1"]
