"""Whether a candidate passes, and how its test results rank and are described. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum

from waggle.base.utils.text import format_count, format_test_name
from waggle.core.votes.ballot import UNTESTED, BallotCandidate, CheckSummary
from waggle.core.votes.stored_reasons import explain_verdict
from waggle.core.votes.track_records import UNTRUSTED_GROUP
from waggle.core.votes.verdicts import NAMES_MAX, Verdict


class ResultTier(IntEnum):
    """The kinds of test results, worst first. `get_test_result_sort_key` gives the reasons."""

    CHEATED = -1
    UNTRUSTED = 0
    FAILED = 1
    FAILS_AND_NEEDS_REVIEW = 2
    CUT_OFF = 3
    """Its agent was cut off after it had fixed the failing tests."""
    NEEDS_REVIEW = 4
    NOT_FULLY_TESTED = 5
    PASSED = 6


_OUTDATED_TIER_MAX = ResultTier.FAILS_AND_NEEDS_REVIEW
"""A candidate for an earlier text of the task ranks only above failures."""


def is_untrusted(candidate: BallotCandidate) -> bool:
    """Return whether no trusted device has authored, tested or approved a candidate."""
    if candidate.group.key != UNTRUSTED_GROUP or candidate.checks != UNTESTED:
        return False
    return not any(tally.ups and tally.group.key != UNTRUSTED_GROUP for tally in candidate.votes)


def has_failed(candidate: BallotCandidate) -> bool:
    """Return whether a candidate fails the task's tests or is ruled out by its verdict."""
    checks = candidate.checks
    verdict = candidate.verdict
    if verdict is None:
        return bool(checks.failed)
    # Only the queue excuses tests that fail on the target.
    is_excused = verdict.already_failing and not (
        checks.breaks or checks.wrong_answers or checks.cheated_test
    )
    # An agent that was cut off after it had fixed the failing tests can still win a race.
    is_unfinished = verdict.kind in {"failed", "needs_input"}
    is_ruled_out = is_unfinished and not _fixed_tests_before_cutoff(candidate)
    return is_ruled_out or bool(checks.failed and not is_excused)


def is_passing(candidate: BallotCandidate) -> bool:
    """Return whether a candidate is trusted and still in the running, and so counts as a rival."""
    is_out = candidate.is_denied or candidate.is_outdated
    return not (is_out or has_failed(candidate) or is_untrusted(candidate))


def index_passing(contenders: Iterable[BallotCandidate]) -> dict[str, BallotCandidate]:
    """Return the passing `contenders` by id, in their order."""
    return {candidate.id: candidate for candidate in contenders if is_passing(candidate)}


def _fixed_tests_before_cutoff(candidate: BallotCandidate) -> bool:
    verdict = candidate.verdict
    if verdict is None or verdict.kind != "failed":
        return False
    return bool(verdict.proving_tests) and verdict.test_count_change is None


def _compute_test_result_tier(candidate: BallotCandidate) -> ResultTier:
    checks = candidate.checks
    verdict = candidate.verdict
    if checks.cheated_test:
        return ResultTier.CHEATED
    # A candidate must not lose for lack of an approval that it can get only by leading.
    lacks_approval = verdict and verdict.awaits_review and not verdict.is_review_owed
    if verdict and lacks_approval and not checks.wrong_answers:
        return _compute_review_tier(candidate, verdict)
    if has_failed(candidate):
        return ResultTier.FAILED
    if _fixed_tests_before_cutoff(candidate):
        return ResultTier.CUT_OFF
    return _compute_tier_without_failures(candidate)


def _compute_tier_without_failures(candidate: BallotCandidate) -> ResultTier:
    if candidate.checks.passed and not candidate.checks.skipped_commands:
        return ResultTier.PASSED
    if is_untrusted(candidate):
        return ResultTier.UNTRUSTED
    return ResultTier.NOT_FULLY_TESTED


def _compute_review_tier(candidate: BallotCandidate, verdict: Verdict) -> ResultTier:
    checks = candidate.checks
    # A review cannot save a change that leaves the failing tests as they were.
    if has_failed(candidate) and not (checks.breaks or checks.fixes or verdict.is_untested):
        return ResultTier.FAILED
    if checks.failed:
        return ResultTier.FAILS_AND_NEEDS_REVIEW
    return ResultTier.NEEDS_REVIEW


def get_test_result_sort_key(candidate: BallotCandidate) -> tuple[int, ...]:
    """Return a key that ranks passed above untested above failed, then by fewest broken tests.

    Untested does not mean failed. A candidate with some or all tests not run ranks above one that
    failed, unless it is untrusted, since it would otherwise win every unsolved task. A candidate
    that cheats ranks last, and tests from other candidates only break ties. A candidate that needs
    review ranks below clean passes and above failures.
    """
    checks = candidate.checks
    tier = _compute_test_result_tier(candidate)
    capped = tier
    if candidate.is_outdated:
        capped = min(tier, _OUTDATED_TIER_MAX)
    return (
        capped,
        not candidate.is_outdated,
        tier,
        -checks.breaks,
        checks.fixes,
        checks.passed + checks.unaffected_commands,  # a wider change is not a better one
        -checks.failed,
        -bool(checks.failed_peer_test),
    )


def format_test_summary(candidate: BallotCandidate) -> str:
    """Describe a candidate's results in the task's own tests."""
    checks = candidate.checks
    if checks.cheated_test:
        test = format_test_name(checks.cheated_test)
        return (
            f"an invalid run: the change may be cheating, because it passes {test} even when "
            "waggle makes that test expect a wrong value"
        )
    if not checks.passed and not checks.failed:
        if is_untrusted(candidate):
            return "not tested on this device, and made on a device that is not trusted here"
        return "no tests run"
    summary = _format_pass_count(checks)
    if checks.flaky:
        summary += f" ({checks.flaky} flaky)"
    summary += _format_earlier_failures(checks, candidate.verdict)
    if candidate.verdict and candidate.verdict.skipped_tests:
        summary += f", {candidate.verdict.skipped_tests.count} skipped"
    if peer_test := format_test_name(checks.failed_peer_test):
        summary += (
            f", but fails {peer_test}, a test that another candidate added and most candidates pass"
        )
    if checks.skipped_commands:
        summary += f", and {format_count(checks.skipped_commands, 'test command')} not run"
    has_only_passing_tests = checks.tests and not checks.fails and not checks.breaks
    if has_only_passing_tests and checks.failed > checks.wrong_answers:
        # A linter or a coverage threshold can cause this.
        summary += ", but the test command itself exits with an error"
    summary += _format_added_tests(candidate.verdict)
    return summary + format_answer_summary(checks.right_answers, checks.wrong_answers)


def _format_pass_count(checks: CheckSummary) -> str:
    """Say how many tests passed, or how many commands if the runner does not count tests."""
    if not checks.tests:
        commands = checks.passed + checks.failed - checks.right_answers - checks.wrong_answers
        return f"{checks.passed - checks.right_answers}/{commands} test commands passed"
    changes = []
    if checks.fixes:
        changes.append(f"{checks.fixes} fixed")
    if checks.breaks and checks.fails:
        changes.append(f"{checks.breaks} broken")
    elif checks.breaks:
        # If no test fails, the broken ones were removed, skipped or never reached.
        changes.append(f"{checks.breaks} no longer run")
    if 0 < checks.breaks == checks.breaks_edited:
        # Only the files are known: the change may just have added another test to them.
        place = "in a test file" if checks.breaks == 1 else "all in test files"
        changes.append(f"{place} that the change edits")
    summary = f"{checks.tests - checks.fails}/{checks.tests} passed"
    if changes:
        summary += f" ({', '.join(changes)})"
    return summary


def _format_earlier_failures(checks: CheckSummary, verdict: Verdict | None) -> str:
    """Return a suffix that explains why an accepted change does not pass every test."""
    if verdict is None or not (verdict.is_accepted and verdict.already_failing and checks.fails):
        return ""
    count = min(len(verdict.already_failing), checks.fails)
    if count == NAMES_MAX < checks.fails:  # the verdict could not store all of their names
        return f", at least {count} already failed without this change"
    return f", {count} already failed without this change"


def _format_added_tests(verdict: Verdict | None) -> str:
    """Return a suffix that counts the added tests, which a race's common test run leaves out."""
    if verdict is None or verdict.test_count_change is None or verdict.test_count_change <= 0:
        return ""
    return f", adds {format_count(verdict.test_count_change, 'test')}"


def describe_test_result(candidate: BallotCandidate) -> str:
    """Describe a candidate's test results, with its verdict if that lowers its rank."""
    summary = format_test_summary(candidate)
    verdict = candidate.verdict
    if candidate.is_outdated:
        return (
            f"{summary}, but {candidate.name}'s change is out of date, because it was made for an "
            "earlier version of the task"
        )
    if verdict is None or verdict.is_accepted or candidate.checks.cheated_test:
        return summary
    if verdict.awaits_review:
        return f"{summary}, but {candidate.name}'s change needs review"
    if candidate.checks.failed:
        return summary
    reason = explain_verdict(verdict).removesuffix(".")
    return f"{summary}, but {candidate.name}'s change is not accepted: {reason}"


def format_answer_summary(right: int, wrong: int) -> str:
    """Describe how a candidate matches the tie-break answers, as a suffix to its test summary."""
    if wrong:
        return f", contradicts {wrong} of {format_count(right + wrong, 'tie-break answer')}"
    if right:
        return f", matches {format_count(right, 'tie-break answer')}"
    return ""
