"""Only the rounds of `init --draft` that make no progress count."""

from __future__ import annotations

import pytest

from waggle.interfaces.diagnostics import draft_rounds
from waggle.interfaces.diagnostics.findings import make_error
from waggle.interfaces.diagnostics.trial_history import TrialRecord
from waggle.testrunner.discovery.ci_coverage import ProjectCheck
from waggle.testrunner.discovery.ci_workflows import CiStep

OPEN_STEP = ProjectCheck(keys=("ci.yml",), step=CiStep(), fingerprint="")


def make_round(outcome):
    """Return a round that failed with an error for each letter, or passed with N open steps."""
    if isinstance(outcome, int):
        return draft_rounds.DraftRound(draft="", unrun=(OPEN_STEP,) * outcome)
    findings = (make_error("settings", "it failed", "Fix it."),)
    trial = TrialRecord(failures=frozenset(outcome))
    return draft_rounds.DraftRound(draft="", findings=findings, trial=trial)


@pytest.mark.parametrize(
    "outcomes",
    [
        [0],
        ["", "", ""],
        ["a", "a", "a"],
        ["a", "ab", "abc"],
        ["a", "b", "a", "b"],
        ["abc", "bc", "c", "d", 2, 1, 0],
        [2, 2, 3],
        list("abcdefgh"),
    ],
)
def test_rounds_end_exactly_after(outcomes):
    rounds = list(map(make_round, outcomes))
    wanted = [draft_rounds.wants_another_round(rounds[:end]) for end in range(len(rounds) + 1)]
    assert wanted == [True] * len(rounds) + [False]


def test_passing_draft_with_the_fewest_open_checks_is_used():
    rounds = list(map(make_round, [2, 1, 3, "a"]))
    assert draft_rounds.find_best_round(rounds) is rounds[1]
