"""Which draft of `init --draft` counts, and how long its agent may go on."""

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


def make_fallback(failing, open_count=0):
    """Return a round without an error, in which a test fails for each letter."""
    trial = TrialRecord(failures=frozenset(failing), unlisted_failures=tuple(failing))
    return draft_rounds.DraftRound(draft="", unrun=(OPEN_STEP,) * open_count, trial=trial)


@pytest.mark.parametrize("failing", [["a", ""], ["a", "a", "a"], ["abc", "ab", "a", "a", "a"]])
def test_rounds_go_on_while_a_test_fails(failing):
    rounds = list(map(make_fallback, failing))
    wanted = [draft_rounds.wants_another_round(rounds[:end]) for end in range(len(rounds) + 1)]
    assert wanted == [True] * len(rounds) + [False]


def test_draft_with_a_failing_test_is_only_a_fallback():
    rounds = [make_fallback("a"), make_fallback("ab"), make_round("c")]
    assert draft_rounds.find_best_round(rounds) is rounds[0]
    rounds.insert(1, make_round(2))
    assert draft_rounds.find_best_round(rounds) is rounds[1]


RAN = draft_rounds.DraftRound(draft='tests = ["a"]', content=b'tests = ["a"]')
REFUSED = draft_rounds.DraftRound(draft='network = ["*"]')
INVALID = draft_rounds.DraftRound(draft="tests = [")
EMPTY = draft_rounds.DraftRound(draft="")


@pytest.mark.parametrize(
    ("rounds", "expected"),
    [
        ([EMPTY], None),
        ([INVALID, EMPTY], INVALID),
        ([REFUSED, INVALID], REFUSED),
        ([INVALID, RAN, REFUSED, INVALID, EMPTY], RAN),
    ],
)
def test_agent_continues_from_the_last_draft_that_ran_or_else_parses(rounds, expected):
    assert draft_rounds.find_current_round(rounds) is expected
