"""Runs a goal's test on the results of its tasks, with the test files from before the goal.

A candidate's own tests do not include this command, so nothing has held an agent's edit of the
files that it runs. Such edits are therefore left out, even if they have landed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from waggle.base.errors import WaggleError
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_test_names, format_truncated_list, sanitize_line
from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.changes.mixed_trees import TreeMixer
from waggle.testrunner.suites.suite_run import SuiteRun, explain_invalid_run
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree
from waggle.testrunner.verdicts.gate import find_fooled_tests

NAMES_SHOWN_MAX = 5


async def run_goal_test(runner: SuiteRunner, base: str, commit: str) -> str:
    """Return why the test of `runner` does not pass on `commit`, or "" if it passes.

    `base` has its files. Raise `environment` if the test could not be run.
    """
    environ = runner.environments.base_env.environ
    mixer = TreeMixer(runner.space.repository, runner.commands, WorkPaths(), environ)
    mixed = await asyncio.to_thread(mixer.build_mixed_commit, harness=base, work=commit)
    runner.forget_result(mixed)  # a person who edits the goal asks for another run
    tested = await runner.test_commit(mixed, "goal")
    if tested.suite.setup_error:
        raise WaggleError(
            "environment",
            f"the goal's test was not run, because {tested.suite.setup_error}",
            tested.suite.setup_advice or "Correct the setup, and run `waggle work` again.",
        )
    failure = explain_failure(tested.suite)
    if not failure:
        return await _explain_empty_pass(runner, base, mixed, tested.suite)
    if not (tested.suite.failing_cases or tested.suite.flaky):
        failure += _quote_last_line(tested)
    # Without this, nobody could tell why it passes in their own checkout.
    if mixed != commit and not explain_failure((await runner.test_commit(commit, "goal")).suite):
        ignored = (await asyncio.to_thread(mixer.summarize_change, base, commit)).harness
        names = format_truncated_list(ignored, 3)
        failure += f"; it passes only with the changes to {names}, which do not count"
    return failure


def explain_failure(run: SuiteRun) -> str:
    """Return why `run` is not a pass, or "". Nothing is excused, whatever the target fails."""
    if any(result.timed_out for result in run.commands.values()):
        return "it ran out of time"
    if not run.commands or not (run.is_complete or run.failing_cases):
        return "it did not run to its end"
    if run.flaky:
        return f"it failed before it passed: {_format_names(run.flaky)}"
    status = next((result.exit for result in run.commands.values() if result.exit), 0)
    if status and not run.failing_cases:
        return f"it exited with {status}"
    if run.failing:
        return f"failing: {_format_names(run.failing_cases or run.failing)}"
    return "" if run.passing else "all its tests were skipped"


def _format_names(names: Iterable[str]) -> str:
    return format_test_names(sorted(names), NAMES_SHOWN_MAX)


def _quote_last_line(tested: TestedTree) -> str:
    """Return the end of the output of a run that names no failing test, if it has any."""
    output = "".join(read_last_lines(test_run.log) for test_run in tested.test_runs[:1])
    last_line = sanitize_line(output.strip().rpartition("\n")[2])
    return f" ({last_line})" if last_line else ""


async def _explain_empty_pass(runner: SuiteRunner, base: str, mixed: str, run: SuiteRun) -> str:
    """Return why the passing `run` of the commit `mixed` proves nothing, or "" if it does."""
    if mixed == base:
        return ""
    baseline = (await runner.test_commit(base, "base")).suite
    # Without that run, nothing shows whether the changes have skipped or fooled a test.
    if baseline.setup_error:
        raise WaggleError(
            "environment",
            f"the goal's test could not be compared with commit {base[:12]}, because "
            f"{baseline.setup_error}",
            "Run `waggle work` again. If that commit can no longer be set up, ask a person to "
            "check the result and close the goal.",
        )
    if evasion := explain_evasion(baseline, run):
        return evasion
    fooled = await find_fooled_tests(runner, base, mixed)
    if fooled is None:
        return "the check for code that fools it did not finish"
    if fooled:
        return f"the code fools it, because wrong expected values pass too: {_format_names(fooled)}"
    return ""


def explain_evasion(baseline: SuiteRun, run: SuiteRun) -> str:
    """Return how `run` has avoided tests that ran in `baseline`, or "" if it has not."""
    avoided = (baseline.failing_cases - run.passing) | (baseline.passing & run.not_run)
    if avoided:
        return f"no longer run: {_format_names(avoided)}"
    return explain_invalid_run(baseline, run)
