"""Reruns that tell a test that a change made intermittent from one that was flaky all along."""

from __future__ import annotations

import asyncio
from collections.abc import Set as AbstractSet
from itertools import cycle

import pytest

from waggle.testrunner.runs.results import TestResults, build_results
from waggle.testrunner.suites import intermittent
from waggle.testrunner.suites.flaky import read_rerun
from waggle.testrunner.suites.intermittent import RARE_FAILURE_RERUNS, RERUNS, RerunOutcomes
from waggle.testrunner.suites.suite_run import CommandResult

SLOW_MS = intermittent.RERUNS_MS_MAX // 2


class Tree:
    """Repeats a pattern for each test, in which `+` passes, `-` fails and `?` has no outcome."""

    def __init__(self, duration_ms: int = 0, **patterns: str) -> None:
        self.patterns = {name: cycle(pattern) for name, pattern in patterns.items()}
        self.duration_ms = duration_ms
        self.runs = 0

    async def __call__(self, names: AbstractSet[str]) -> RerunOutcomes:
        self.runs += 1
        signs = {name: next(self.patterns[name]) for name in names}
        return RerunOutcomes(
            passed={name for name in names if signs[name] == "+"},
            failed={name for name in names if signs[name] == "-"},
            duration_ms=self.duration_ms,
        )


def is_held(changed: Tree, unchanged: Tree, failed_again: str = "", known: str = "") -> bool:
    suspects = asyncio.run(intermittent.list_suspects(changed, {"a"}, {*failed_again}, {*known}))
    return bool(asyncio.run(intermittent.drop_flaky_suspects(unchanged, suspects)))


@pytest.mark.parametrize(
    ("with_change", "without", "held", "runs"),
    [
        ("+", "+", False, (RERUNS, 0)),
        ("-+", "+", True, (5, RERUNS)),
        ("+++++++++-", "+", True, (RERUNS, RARE_FAILURE_RERUNS)),
        ("-+", "++-", False, (5, 3)),
        ("-+", "?", True, (5, 3)),  # a new test
        ("-+", "-", True, (5, RERUNS)),  # a fix that works at times
        ("?", "+", True, (3, RARE_FAILURE_RERUNS)),  # no outcome is no pass
    ],
)
def test_a_change_waits_unless_reruns_clear_it(with_change, without, held, runs) -> None:
    changed, unchanged = Tree(a=with_change), Tree(a=without)
    assert is_held(changed, unchanged) == held
    assert (changed.runs, unchanged.runs) == runs


def test_an_earlier_second_failure_counts() -> None:
    assert is_held(Tree(a="+"), Tree(a="+"), failed_again="a")


@pytest.mark.parametrize(("known", "runs"), [("a", 0), ("b", intermittent.FLAKY_SUITE_RERUNS)])
def test_known_flaky_tests_speak_for_the_change(known: str, runs: int) -> None:
    unchanged = Tree(a="+")
    assert is_held(Tree(a="+++++++++-"), unchanged, known=known) == bool(runs)
    assert unchanged.runs == runs


def test_reruns_that_run_out_of_time_clear_nothing() -> None:
    changed, unchanged = Tree(SLOW_MS, a="+"), Tree(SLOW_MS, a="+")
    assert is_held(changed, unchanged)
    assert (changed.runs, unchanged.runs) == (2, 2)


def test_each_test_is_traced_to_the_change_with_which_it_starts_to_fail() -> None:
    trees = [Tree(a="+", b="?"), Tree(a="++-", b="?"), Tree(a="++-", b="+"), Tree(a="-", b="+-")]
    found = intermittent.find_culprits(trees, {"a": RERUNS, "b": RERUNS})
    assert asyncio.run(found) == {1: {"a"}, 3: {"b"}}


def test_every_change_that_time_did_not_rule_out_waits() -> None:
    trees = [Tree(SLOW_MS, a="+"), Tree(a="+"), Tree(SLOW_MS, a="+"), Tree(a="+")]
    assert asyncio.run(intermittent.find_culprits(trees, {"a": RERUNS})).keys() == {2, 3}


NAMED = CommandResult(exit=0, results=build_results([("a", "passed")], canaries_ok=True))
SUMMARY = CommandResult(exit=0, results=TestResults(tests=3))


def summarize(tests: int, failing: str) -> CommandResult:
    return CommandResult(exit=1, results=TestResults(tests=tests, fails=1, failing=(failing,)))


@pytest.mark.parametrize(
    ("earlier", "rerun", "name", "outcome"),
    [
        (NAMED, NAMED, "a", "passed"),
        (NAMED, CommandResult(exit=0), "a", ""),
        (NAMED, CommandResult(exit=124, timed_out=True), "a", ""),
        (SUMMARY, summarize(3, "a"), "a", "failed"),
        (SUMMARY, summarize(3, "b"), "a", "passed"),
        (SUMMARY, summarize(1, "b"), "a", ""),
        (SUMMARY, CommandResult(exit=1), "a", ""),
        (CommandResult(exit=0), CommandResult(exit=0), "`make`", "passed"),
        (CommandResult(exit=0), CommandResult(exit=1), "`make`", "failed"),
        (CommandResult(exit=0), CommandResult(exit=137, interruption="was killed"), "`make`", ""),
    ],
)
def test_only_an_observed_outcome_counts(earlier, rerun, name, outcome) -> None:
    outcomes = read_rerun(rerun, earlier, {name}, "`make`")
    assert (name in outcomes.passed, name in outcomes.failed) == (
        outcome == "passed",
        outcome == "failed",
    )
