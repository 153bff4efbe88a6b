"""The words for how a goal has ended, and for how its test has done."""

from __future__ import annotations

from waggle.base.utils.text import end_sentence, format_truncated_list, join_sentences, shorten_id
from waggle.core.votes.skipped_tests import describe_skipped_tests
from waggle.workqueue.integration.goal_failures import explain_goal_failure
from waggle.workqueue.records.goals import GoalReport, GoalRun


def describe_end(report: GoalReport, number: int, rounds_max: int) -> str:
    """Return how a goal has ended in the round `number`, and what it still lacks."""
    end = f"The goal was met in round {number} of {rounds_max}."
    if report.state != "met":
        end = f"The goal is not met, and work on it stopped in round {number} of {rounds_max}."
    sentences = [end, report.reason]
    if report.missing:
        sentences.append(f"Still missing: {'; '.join(report.missing)}")
    return join_sentences(*sentences)


def format_skips(run: GoalRun | None) -> str:
    """Return the skipped tests of `run`, if any, as a prompt has them after the claim of a pass."""
    if run is None or run.skipped_tests is None:
        return ""
    return f"; {describe_skipped_tests(run.skipped_tests)}"


def _describe_ignored_edits(run: GoalRun) -> str:
    """Return that the passing `run` used older files than its commit has, or "" if it did not."""
    if not run.uncounted:
        return ""
    names = format_truncated_list(run.uncounted, 3)
    command = f"waggle task edit {shorten_id(run.question)} --goal-test CMD"
    return (
        f"The test ran with an older version of {names}, because it ignores edits made after the "
        f"goal was set. To make it use the new version, run `{command}`."
    )


def describe_run(run: GoalRun) -> str:
    """Return the outcome of one `run` of a goal's test, in whole sentences."""
    if run.problem:
        return end_sentence(f"The goal's test cannot start: {run.problem}")
    skips = describe_skipped_tests(run.skipped_tests) if run.skipped_tests else ""
    if run.passed and run.is_first:
        return join_sentences(
            "The goal's test already passes before any work, so it cannot show that the work was "
            "done.",
            skips,
            "Choose a test that fails until the goal is met.",
        )
    if run.passed:
        return join_sentences("The goal's test passed.", skips, _describe_ignored_edits(run))
    if run.machine_sign and run.is_first:
        return join_sentences(
            "The goal's test may fail because of this machine rather than the code: "
            f"{run.machine_sign}",
            "waggle therefore does not ignore its failures while agents work on the goal, and "
            "they can block changes. Provide what the test needs on this machine.",
        )
    if run.is_first:
        return join_sentences(
            explain_goal_failure(run.failure), "A failure is expected before the work on the goal."
        )
    return explain_goal_failure(run.failure)
