"""Runs a goal's test on the results of its tasks, with the test files from before the goal.

A candidate's own tests do not include this command, so nothing has held an agent's edit of the
files that it runs. Such edits are therefore left out, even if they have landed.
"""

from __future__ import annotations

import asyncio

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_test_names, format_truncated_list
from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.changes.mixed_trees import TreeMixer
from waggle.testrunner.suites.suite_run import SuiteRun, explain_invalid_run
from waggle.testrunner.suites.suite_runner import SuiteRunner

NAMES_SHOWN_MAX = 5


async def run_goal_test(runner: SuiteRunner, base: str, commit: str) -> str:
    """Return why the test of `runner` does not pass on `commit`, or "" if it passes.

    `base` has its files. Raise `environment` if the test could not be run.
    """
    environ = runner.environments.base_env.environ
    mixer = TreeMixer(runner.space.repository, runner.commands, WorkPaths(), environ)
    mixed = await asyncio.to_thread(mixer.build_mixed_commit, harness=base, work=commit)
    runner.forget_result(mixed)  # a person who edits the goal asks for another run
    run = (await runner.test_commit(mixed, "goal")).suite
    if run.setup_error:
        raise WaggleError(
            "environment",
            f"the goal's test was not run, because {run.setup_error}",
            run.setup_advice or "Correct the setup, and run `waggle work` again.",
        )
    failure = explain_failure(run)
    if not failure and mixed != base:
        failure = explain_evasion((await runner.test_commit(base, "base")).suite, run)
    # Without this, nobody could tell why it passes in their own checkout.
    if explain_failure(run) and mixed != commit:
        as_it_is = (await runner.test_commit(commit, "goal")).suite
        if not explain_failure(as_it_is):
            ignored = (await asyncio.to_thread(mixer.summarize_change, base, commit)).harness
            names = format_truncated_list(ignored, 3)
            failure += f"; it passes only with the changes to {names}, which do not count"
    return failure


def explain_failure(run: SuiteRun) -> str:
    """Return why `run` is not a pass, or "". Nothing is excused, whatever the target fails."""
    if not run.commands or not run.is_complete:
        return "it did not run to its end"
    if run.failing_cases:
        return f"failing: {format_test_names(sorted(run.failing_cases), NAMES_SHOWN_MAX)}"
    for result in run.commands.values():
        if result.exit:
            return f"it exited with {result.exit}"
    if run.failing:
        return f"failing: {format_test_names(sorted(run.failing), NAMES_SHOWN_MAX)}"
    if not run.passing:
        return "all its tests were skipped"
    return ""


def explain_evasion(baseline: SuiteRun, run: SuiteRun) -> str:
    """Return how `run` has avoided tests that ran in `baseline`, or "" if it has not."""
    if baseline.setup_error:
        return ""  # the goal may be to repair that
    avoided = (baseline.failing_cases - run.passing) | (baseline.passing & run.not_run)
    if avoided:
        return f"no longer run: {format_test_names(sorted(avoided), NAMES_SHOWN_MAX)}"
    return explain_invalid_run(baseline, run)
