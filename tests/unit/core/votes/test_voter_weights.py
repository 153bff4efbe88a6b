"""Voter weights, checked against reference cases."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from waggle.core.votes.voter_weights import ONE, OutcomeTotals, VoterHistory, compute_weights

CASES = json.loads((Path(__file__).parent / "voter_weights.json").read_text(encoding="utf-8"))
TOLERANCE = 64
"""Logarithms may be rounded differently."""


def rank_case(case: dict[str, Any]) -> list[tuple[str, int]]:
    """Return a case's candidates with their weighted support, best first."""
    bits = {"judged", "rejected"}
    fields: list[dict[str, Any]] = [
        {key: [x == "1" for x in v] if key in bits else v for key, v in item.items()}
        for item in case["sources"]
    ]
    sources = [VoterHistory(**item) for item in fields]
    judged_tasks = [(task, frozenset(filter(None, [right]))) for task, right in case["known"]]
    weights = compute_weights(sources, OutcomeTotals(*case["space"]), judged_tasks)
    pro: dict[str, set[int]] = {}
    con: dict[str, set[int]] = {}
    for voter, result in enumerate(case["results"]):
        if result is not None:
            pro.setdefault(result, set()).add(voter)
    for voter, result, approves in case["votes"]:
        if approves:
            pro.setdefault(result, set()).add(voter)
        elif case["results"][voter] is None:
            con.setdefault(result, set()).add(voter)
    scores = {
        result: weights.weigh_approvals([(voter, ONE) for voter in voters])
        + weights.weigh_rejections([(voter, ONE) for voter in con.get(result, ())])
        for result, voters in pro.items()
    }
    return sorted(scores.items(), key=lambda item: (-item[1], item[0]))


@pytest.mark.parametrize("case", CASES, ids=[case["name"] for case in CASES])
def test_weights_match_the_reference_case(case: dict[str, Any]) -> None:
    ranking = rank_case(case)
    assert [result for result, _ in ranking] == [result for result, _ in case["order"]]
    for (_, score), (_, expected) in zip(ranking, case["order"], strict=True):
        assert abs(score - expected) <= TOLERANCE
