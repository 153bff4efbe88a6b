"""Reruns that tell flaky tests from failing ones."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from random import Random

import pytest
from msgspec.structs import replace

from waggle.testrunner.changes.checkout import TreeEntry
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.runs.results import TestResults, build_results
from waggle.testrunner.suites.flaky import (
    FULL_RERUNS_MAX,
    SELECTED_RERUNS_MAX,
    Expectation,
    confirm_failures,
)
from waggle.testrunner.suites.intended_failures import IntendedFailures, list_edited_tests
from waggle.testrunner.suites.suite_run import CommandResult

KNOWN = Expectation(known_flaky={"a"})


def make_run(tests: str, status: int | None = None) -> CommandResult:
    """Build a run from a string such as `+a -b`: passed and failed tests."""
    results = build_results(
        [(word[1:], "passed" if word[0] == "+" else "failed") for word in tests.split()],
        canaries_ok=True,
    )
    return CommandResult(exit=int(results.fails > 0) if status is None else status, results=results)


def confirm(
    first: CommandResult, reruns: Iterable[CommandResult], expectation: Expectation | None = None
) -> tuple[CommandResult, list[str]]:
    """Return the confirmed result, and what each rerun was asked to run."""
    remaining, requests = iter(reruns), []

    async def rerun(names: tuple[str, ...]) -> CommandResult:
        requests.append(" ".join(names) or "all")
        return next(remaining)

    return asyncio.run(confirm_failures(first, rerun, expectation or Expectation())), requests


def test_a_test_that_never_passes_fails() -> None:
    first = make_run("-a +b")
    assert confirm(first, [make_run("-a")] * 9) == (first, ["a"] * SELECTED_RERUNS_MAX)


def test_a_test_that_passes_alone_must_also_pass_with_the_others() -> None:
    first = make_run("-a +b")
    result, requests = confirm(first, [make_run("+a"), first, make_run("+a +b")])
    assert (result.exit, result.flaky, requests) == (0, ("a",), ["a", "all", "all"])
    assert confirm(first, [make_run("+a"), first, first])[0] == replace(first, passed_alone=("a",))


def test_a_known_flaky_test_needs_no_full_run() -> None:
    result, requests = confirm(make_run("-a +b"), [make_run("-a"), make_run("+a")], KNOWN)
    assert (result.exit, result.flaky, requests) == (0, ("a",), ["a", "a"])


def test_an_expected_failure_is_not_rerun() -> None:
    assert confirm(make_run("-a +b"), [], Expectation(failures={"a"}))[1] == []


INTENDED = Expectation(
    known_flaky={"flaky"},
    intended=IntendedFailures(
        edited_tests={"edited"}, existing_tests={"old", "file.edited"}, missing_names={"half"}
    ),
)


@pytest.mark.parametrize(
    ("test", "message", "reruns"),
    [
        ("new", "AssertionError: half is wrong", 1),
        ("new", "AttributeError: 'NoneType' object has no attribute 'read'", 1),
        ("new", "AttributeError: module 'cart' has no attribute 'half'", 0),
        ("file.edited", "", 1),
        ("old", "", SELECTED_RERUNS_MAX),
        ("flaky", "", SELECTED_RERUNS_MAX),
    ],
)
def test_only_an_intended_failure_gets_fewer_reruns(test: str, message: str, reruns: int) -> None:
    first = make_run(f"-{test} +b")
    first = replace(first, results=replace(first.results, messages={test: message}))
    assert confirm(first, [make_run(f"-{test}")] * 9, INTENDED) == (first, [test] * reruns)


def test_an_intended_failure_in_a_summary_gets_one_full_rerun() -> None:
    first = CommandResult(exit=1, results=TestResults(tests=3, fails=1, failing=("new",)))
    assert confirm(first, [first] * 9, INTENDED) == (first, ["all"])


def test_a_test_is_not_edited_by_a_change_beside_it() -> None:
    def make_tree(**bodies: str) -> FileTree:
        text = "\n\n".join(f"def test_{name}():\n    {body}\n" for name, body in bodies.items())
        return FileTree(
            {"test_cart.py": TreeEntry("100644", text)}, lambda _: {text: text.encode()}
        )

    before, after = make_tree(a="f()", b="g()"), make_tree(a="f()\n    h()", b="g()", c="h()")
    assert list_edited_tests(before, after) == {"test_a"}


def test_a_flaky_test_does_not_hide_a_later_step_that_fails() -> None:
    """As in `pytest && mypy`, where mypy runs only once the tests pass."""
    reruns = [make_run("+a", 1), *[make_run("+a +b", 1)] * FULL_RERUNS_MAX]
    assert confirm(make_run("-a +b"), reruns, KNOWN)[0].exit == 1


def test_tests_behind_a_flaky_one_still_run_if_the_runner_stops_at_a_failure() -> None:
    reruns = [make_run("+a"), make_run("+a +b -c"), *[make_run("-c")] * SELECTED_RERUNS_MAX]
    result, _ = confirm(make_run("-a"), reruns, Expectation(known_flaky={"a"}, test_count=3))
    assert (result.exit, result.results.failing, result.flaky) == (1, ("c",), ("a",))


def test_a_runner_that_cannot_select_tests_is_rerun_only_twice() -> None:
    first = make_run("-a +b")
    assert len(confirm(first, [first] * 9)[1]) == FULL_RERUNS_MAX
    assert confirm(first, [make_run("+a +b")])[0].flaky == ("a",)


def test_a_summary_is_combined_by_the_names_of_its_failures() -> None:
    def make_summary(*failing: str) -> CommandResult:
        results = TestResults(tests=3, fails=len(failing), failing=failing)
        return CommandResult(exit=int(bool(failing)), results=results)

    result, _ = confirm(make_summary("a", "b"), [make_summary("b")] * FULL_RERUNS_MAX)
    assert (result.exit, result.results.failing, result.flaky) == (1, ("b",), ("a",))


def test_a_command_that_names_no_test_gets_one_more_run() -> None:
    failed = CommandResult(exit=1)
    assert confirm(failed, [failed]) == (failed, ["all"])
    assert confirm(failed, [CommandResult(exit=0)])[0] == CommandResult(exit=0, has_flaky_exit=True)
    assert confirm(CommandResult(exit=124, timed_out=True), [])[1] == []


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("fails_alone", [True, False])
def test_no_flake_hides_a_test_that_fails_in_every_full_run(
    seed: int, *, fails_alone: bool
) -> None:
    random = Random(seed)

    async def run(names: tuple[str, ...]) -> CommandResult:
        def fails(name: str) -> bool:
            return (fails_alone or not names) if name == "x" else random.random() < 0.3

        return make_run(" ".join("+-"[fails(name)] + name for name in names or "abcdx"))

    async def check() -> None:
        for _ in range(100):
            result = await confirm_failures(await run(()), run, KNOWN)
            assert result.exit
            assert "x" in result.results.failing

    asyncio.run(check())


def make_cut_run(tests: str) -> CommandResult:
    run = make_run(tests, status=1)
    return replace(run, results=replace(run.results, incomplete="it stopped"))


def test_flaky_test_that_ended_the_run_needs_a_rerun_that_finishes() -> None:
    first = make_cut_run("+b -a")
    alone = make_run("+a +b")  # as many tests as the first run had, but not all
    result, requests = confirm(first, [alone, make_run("+a +b +c")], KNOWN)
    assert (result.exit, result.results.incomplete, requests) == (0, "", ["a", "all"])
    assert result.results.tests == 3
    for unfinished in make_cut_run("+a +b"), make_run("", status=1):
        result, _ = confirm(first, [alone, unfinished, unfinished], KNOWN)
        assert (result.exit, result.results.incomplete) == (1, "it stopped")


def test_excused_failure_does_not_explain_a_missing_end() -> None:
    excused = Expectation(failures={"a"})
    first = make_cut_run("-a")
    assert confirm(first, [first], excused) == (first, ["all"])
    result, _ = confirm(first, [make_run("-a +b")], excused)
    assert (result.has_flaky_exit, result.results.incomplete) == (True, "")


@pytest.mark.parametrize(
    ("failing", "known_flaky", "reruns"), [("-a", (), 3), ("-a -b", (), 2), ("-a -b", ("c",), 5)]
)
def test_a_change_fails_sooner_while_no_test_has_been_flaky(
    failing: str, known_flaky: tuple[str, ...], reruns: int
) -> None:
    expectation = Expectation(known_flaky=frozenset(known_flaky), judges_change=True)
    result, requests = confirm(make_run(f"{failing} +c"), [make_run(failing)] * 9, expectation)
    assert (result.exit, len(requests)) == (1, reruns)
