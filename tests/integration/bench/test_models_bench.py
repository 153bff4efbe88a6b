"""A real model's recorded replies, served by a fake Ollama. No test needs a model."""

from __future__ import annotations

import asyncio

import pytest
from bench.models.arms import LARGE, SMALL
from bench.models.records import RECORDS_FILE, ChainRecord, StepRecord, read_records
from bench.models.replay import VotedStep, find_differences, list_voted_steps
from bench.models.scores import compute_sign_test, format_scores
from bench.models.workload import build_chain
from bench.pages import get_page, read_results


def classify_step(step: VotedStep) -> tuple[str, bool, int, int]:
    """Return the arm, whether `step` stayed open, and its numbers of replies and of answers."""
    replies = step.record.replies
    return step.arm, step.record.chosen is None, len(replies), len(set(replies))


def test_decide_chooses_what_the_plain_loop_chooses() -> None:
    # The benchmark compares every step. Here one step stands for each class.
    voted = list_voted_steps(read_records(RECORDS_FILE))
    steps = list({classify_step(step): step for step in voted}.values())
    assert any(step.record.chosen is None for step in steps)
    assert any(step.record.chosen and len(step.record.replies) > 2 for step in steps)
    assert asyncio.run(find_differences(steps)) == []


@pytest.mark.parametrize(
    "record",
    [
        StepRecord(42, [None, None, "42", "42"]),
        StepRecord(42, ["many", "many", "42", " 42\n"]),
        StepRecord(None, [None] * 7),
    ],
)
def test_malformed_replies_count_for_neither(record: StepRecord) -> None:
    assert asyncio.run(find_differences([VotedStep("lead", 0, 0, record)])) == []


@pytest.mark.parametrize(
    "record",
    [
        StepRecord(41, ["41", "42", "42", "42"]),
        StepRecord(42, ["42", "42", "42"]),
        StepRecord(None, ["41", "42"]),
    ],
    ids=["wrong choice", "needless sample", "gave up too soon"],
)
def test_comparison_reports_a_difference(record: StepRecord) -> None:
    (difference,) = asyncio.run(find_differences([VotedStep("lead", 0, 0, record)]))
    assert "recorded" in difference


def test_page_shows_the_scores_of_the_records() -> None:
    assert format_scores(read_records(RECORDS_FILE)) in read_results(get_page("models"))


def test_open_step_is_not_right_even_if_its_leader_is() -> None:
    right = [StepRecord(step.total, [str(step.total)]) for step in build_chain(0)]
    wrong = StepRecord(0, ["0"])
    undecided = StepRecord(None, [*right[3].replies, "0"])
    greedy = ChainRecord("greedy", 0, 10, {SMALL.name: 1000}, [wrong, wrong, *right[2:]])
    tokens = {SMALL.name: 1000, LARGE.name: 1000}
    mix = ChainRecord("mix", 0, 25, tokens, [*right[:3], undecided, *right[4:]], "1.2.3")
    row = format_scores([greedy, mix]).splitlines()[-1]
    assert row.endswith("| 9/10 | 1 (1) | 3.0 | 0/1 | 2.5 | 200 | 5.7 | 2 | 1 | 1 | 1.2.3 |")


def test_chain_that_the_baseline_lacks_is_not_compared() -> None:
    chains = read_records(RECORDS_FILE)
    chains.remove(next(chain for chain in chains if chain.arm == "greedy"))
    with pytest.raises(ValueError, match="on which greedy was not measured"):
        format_scores(chains)


@pytest.mark.parametrize(
    ("fixed", "broken", "expected"), [(0, 0, 1), (5, 0, 1 / 16), (1, 7, 9 / 128)]
)
def test_sign_test(fixed: int, broken: int, expected: float) -> None:
    assert compute_sign_test(fixed, broken) == expected
