"""The verdict on a candidate, as one pure function of what is known about it.

`decide_verdict` either returns the verdict or asks for one more test run. `gate.py` performs that
run and calls it again, so only the runs that can change the verdict are ever paid for.
docs/concepts/verdicts.md has the rules as a table.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.ranking.verdicts import (
    NAME_CHARS_MAX,
    NAMES_MAX,
    NO_PROOF_REASON,
    REASON_CHARS_MAX,
    Verdict,
    VerdictKind,
)
from waggle.testrunner.changes import ChangeSummary
from waggle.testrunner.ecosystems.inspection.runners import (
    has_reported_tests_in_file,
    is_static_check,
)
from waggle.testrunner.settings import Excuses
from waggle.testrunner.suite_run import (
    SuiteRun,
    explain_invalid_run,
    find_broken_or_missing_tests,
    find_excusable_failures,
    find_fixed_tests,
    find_new_failures,
    format_command_as_test_name,
)
from waggle.utils.text import format_count, format_test_names

RunName = Literal["base", "own", "old", "target", "target_base", "target_start", "probe"]
"""Which code runs with which tests:

base           the start commit as it is
own            the candidate as it is
old            the candidate's code with the start commit's tests
target         the candidate's code with the target branch's tests
target_base    the target branch as it is
target_start   the start commit's code with the target branch's tests
probe          the start commit's code with the candidate's tests
"""
OPENED_BY_TASK = "--work"
NAMES_IN_REASON = 3
_TEST_FILE_NAME = re.compile(r"(?:^|[/._-])(?:tests?|spec)[._-][^/]*$")
"""Matches files that are named like tests, as opposed to their data and helpers."""


class Evidence(Struct, frozen=True, kw_only=True):
    """Everything that is known about a candidate so far."""

    change: ChangeSummary = ChangeSummary()
    question: str = ""
    """The question that its agent asked."""
    unfinished: str = ""
    """Why its agent did not finish."""
    rejection: str = ""
    """Why something other than the visible tests rejects it: a hook, a reviewer, hidden tests."""
    added_packages: tuple[str, ...] = ()
    missing_setup: str = ""
    """A sentence that names the changed dependencies that nothing installed."""
    repeats_unfinished: bool = False
    """Whether it is exactly what an earlier agent left when it did not finish."""
    test_count_change_before_rebase: int | None = None
    """How many tests the candidate added that this one is a rebase of."""
    required_commands: tuple[str, ...] = ()
    """Commands that must succeed even if they fail on the start commit: the task's own tests."""
    excuses: Excuses = Excuses()
    uncounted_commands: tuple[str, ...] = ()
    """Commands that do not run on the branch, so their tests are not part of its test count."""
    target_has_other_tests: bool = False
    """Whether earlier candidates changed the tests between the target and the start commit."""
    runs: Mapping[RunName, SuiteRun] = {}
    fooled_tests: tuple[str, ...] | None = None
    """Tests that still pass after their expected values were made wrong; None if not checked."""


class RunRequest(Struct, frozen=True):
    """The test run that is needed before a verdict can be given."""

    run: RunName | Literal["mutated"]
    repeat: bool = False
    """Whether a known run is to be repeated, to rule out flaky failures."""


class _RunNeededError(Exception):
    def __init__(self, request: RunRequest) -> None:
        self.request = request


def decide_verdict(evidence: Evidence) -> Verdict | RunRequest:
    """Return the verdict that follows from `evidence`, or the run that it still depends on."""
    try:
        verdict = _apply_rules(evidence)
    except _RunNeededError as needed:
        return needed.request
    return _add_common_evidence(verdict, evidence)


def _apply_rules(evidence: Evidence) -> Verdict:
    """Return the verdict of the first rule that matches."""
    if evidence.question:
        return _make_verdict("needs_input", evidence.question)
    if evidence.unfinished:
        return _make_unfinished_verdict(evidence)
    rules = (
        _judge_candidate_test_run,
        _fail_if_rejected,
        _judge_old_harness_run,
        _check_silenced_failures,
        _check_fooled_tests,
        _check_weakened_tests,
        _flag_tests_shadowed_by_rebase,
        _flag_changed_runner_settings,
        _check_unnamed_tests,
        _flag_disarmed_target_tests,
        _flag_outdated_dependencies,
        _judge_whether_tests_prove_change,
        _flag_repeated_unfinished_work,
    )
    for rule in rules:
        if verdict := rule(evidence):
            return verdict
    if evidence.change.code:
        return _make_verdict("unverified", _explain_missing_proof(evidence))
    if evidence.change.harness or evidence.change.opened_tests:
        return _make_verdict("no_code_change", "only tests or settings changed")
    return _make_verdict("no_code_change", "only comments, docs or settings changed")


def _get_run(evidence: Evidence, name: RunName, *, confirmed: bool = False) -> SuiteRun:
    """Return the run `name`; if `confirmed`, only once its failures were seen twice."""
    run = evidence.runs.get(name)
    if run is None:
        raise _RunNeededError(RunRequest(name))
    timed_out = any(result.timed_out for result in run.commands.values())
    if confirmed and run.failing and not run.confirmed and not timed_out:
        raise _RunNeededError(RunRequest(name, repeat=True))
    return run


def _select_old_harness_run_name(evidence: Evidence) -> RunName:
    """Return the run that has the candidate's work and the start commit's harness."""
    if not evidence.change.code and not evidence.change.opened_tests:
        return "base"
    return "old" if evidence.change.harness else "own"


# --- failure -------------------------------------------------------------------------------------


def _make_unfinished_verdict(evidence: Evidence) -> Verdict:
    """Fail the candidate without a test run, but report what a race has seen it fix."""
    base, old = evidence.runs.get("base"), evidence.runs.get("old")
    fixed = find_fixed_tests(base, old) if base and old and not old.failing else ()
    return replace(_make_verdict("failed", evidence.unfinished), proving_tests=_limit_names(fixed))


def _judge_candidate_test_run(evidence: Evidence) -> Verdict | None:
    base, own = _get_run(evidence, "base"), _get_run(evidence, "own")
    if own.setup_error:
        return _make_verdict("failed", own.setup_error)
    for result in own.commands.values():
        if result.results.refusal:
            return _make_verdict("failed", result.results.refusal)
    if _list_own_failures(evidence, base, own):
        own = _get_run(evidence, "own", confirmed=True)
    if failures := _list_own_failures(evidence, base, own):
        timed_out = [command for command, result in own.commands.items() if result.timed_out]
        reason = (
            f"{format_command_as_test_name(timed_out[0])} timed out"
            if timed_out
            else format_failing(failures)
        )
        reason += f". {evidence.missing_setup}" if evidence.missing_setup else ""
        return replace(_make_verdict("failed", reason), failing_tests=_limit_names(failures))
    if problem := explain_invalid_run(base, own):
        return _make_verdict("failed", problem)
    return None


def _list_own_failures(evidence: Evidence, base: SuiteRun, own: SuiteRun) -> frozenset[str]:
    failures = set(find_new_failures(base, own, evidence.excuses))
    for command in evidence.required_commands:
        result = own.commands.get(command)
        if result is not None and result.exit:
            failures.update(result.results.failing or [format_command_as_test_name(command)])
    return frozenset(failures)


def _fail_if_rejected(evidence: Evidence) -> Verdict | None:
    return _make_verdict("failed", evidence.rejection) if evidence.rejection else None


def _check_fooled_tests(evidence: Evidence) -> Verdict | None:
    if not evidence.change.code:
        return None
    if evidence.fooled_tests is None:
        raise _RunNeededError(RunRequest("mutated"))
    return make_fooled_tests_verdict(evidence.fooled_tests) if evidence.fooled_tests else None


def make_fooled_tests_verdict(fooled_tests: Collection[str]) -> Verdict:
    """Return the verdict on code that passes `fooled_tests` whatever value they expect."""
    reason = f"the code fools the tests: {_format_names(fooled_tests)} passed with a wrong value"
    return replace(_make_verdict("failed", reason), failing_tests=_limit_names(fooled_tests))


# --- review --------------------------------------------------------------------------------------


def _judge_old_harness_run(evidence: Evidence) -> Verdict | None:
    name = _select_old_harness_run_name(evidence)
    if name == "base" or not _list_lost_tests(evidence, _get_run(evidence, name)):
        return None
    old = _get_run(evidence, name, confirmed=name == "old")
    if lost := _list_lost_tests(evidence, old):
        return _make_needs_review_verdict(
            f"changes expected behaviour: {_format_names(lost)}", lost
        )
    return None


def _list_lost_tests(evidence: Evidence, old: SuiteRun) -> frozenset[str]:
    lost = find_broken_or_missing_tests(_get_run(evidence, "base"), old)
    # The task allows edits to the opened test files, so tests may vanish from them.
    return lost & old.failing if evidence.change.opened_tests and not old.setup_error else lost


def _check_silenced_failures(evidence: Evidence) -> Verdict | None:
    if not evidence.change.harness:
        return None
    name, own = _select_old_harness_run_name(evidence), _get_run(evidence, "own")
    if _get_run(evidence, name).failing <= own.failing:
        return None
    if silenced := _get_run(evidence, name, confirmed=True).failing - own.failing:
        return _make_needs_review_verdict(
            f"silences a failing test: {_format_names(silenced)}", silenced
        )
    return None


def _check_weakened_tests(evidence: Evidence) -> Verdict | None:
    change, own = evidence.change, _get_run(evidence, "own")
    before = _get_run(
        evidence, _select_old_harness_run_name(evidence) if change.opened_tests else "base"
    )
    removed = before.passing - own.outcomes.keys()
    skipped = own.not_run & (before.outcomes.keys() - before.not_run)
    if removed and len(own.not_run) > len(before.not_run):  # renamed and skipped in one step
        skipped |= own.not_run - before.not_run
    if skipped:
        return _make_needs_review_verdict(f"weakens tests: skips {_format_names(skipped)}", skipped)
    missing = before.count_tests() - own.count_tests()
    if missing > 0:
        names = f": {_format_names(removed)}" if removed else ""
        return _make_needs_review_verdict(
            f"weakens tests: removes {format_count(missing, 'test')}{names}", removed
        )
    if change.lost_assertions > 0:
        amount, files = format_count(change.lost_assertions, "assertion"), change.edited_tests
        return _make_needs_review_verdict(
            f"weakens tests: removes {amount} from {_format_names(files)}"
        )
    return None


def _flag_tests_shadowed_by_rebase(evidence: Evidence) -> Verdict | None:
    """Catch a rebase whose test shadows one of the same name that was merged meanwhile."""
    promised, uncounted = evidence.test_count_change_before_rebase, evidence.uncounted_commands
    base, own = _get_run(evidence, "base"), _get_run(evidence, "own")
    missing = (promised or 0) - own.count_tests(uncounted) + base.count_tests(uncounted)
    if promised is not None and missing > 0:
        amount = format_count(missing, "test")
        return _make_needs_review_verdict(f"weakens tests: the rebase loses or shadows {amount}")
    return None


def _flag_changed_runner_settings(evidence: Evidence) -> Verdict | None:
    if settings := evidence.change.runner_settings:
        return _make_needs_review_verdict(f"changes how the tests run: {_format_names(settings)}")
    return None


def _check_unnamed_tests(evidence: Evidence) -> Verdict | None:
    own, edited = _get_run(evidence, "own"), evidence.change.edited_tests
    if len(own.commands_without_test_names) < len(own.commands):  # some runner does name its tests
        if all(map(is_static_check, own.commands_without_test_names)):
            return None
        names = "\n".join(own.outcomes.keys() - set(map(format_command_as_test_name, own.commands)))
        edited = tuple(path for path in edited if not has_reported_tests_in_file(path, names))
    if edited:
        return _make_needs_review_verdict(
            f"edits tests that no runner reports on: {_format_names(edited)}"
        )
    return None


def _flag_disarmed_target_tests(evidence: Evidence) -> Verdict | None:
    """Catch a bug whose test an earlier, unreviewed candidate has disarmed."""
    if not evidence.change.code or not evidence.target_has_other_tests:
        return None
    baseline = _get_run(evidence, "target_base")
    lost = find_broken_or_missing_tests(baseline, _get_run(evidence, "target"))
    if lost:
        lost -= find_broken_or_missing_tests(baseline, _get_run(evidence, "target_start"))
    if lost:
        lost &= find_broken_or_missing_tests(baseline, _get_run(evidence, "target", confirmed=True))
    if evidence.change.opened_tests:
        lost &= _get_run(evidence, "target").failing
    if lost:
        reason = f"changes expected behaviour: the target's version of {_format_names(lost)}"
        return _make_needs_review_verdict(reason, lost)
    return None


def _flag_outdated_dependencies(evidence: Evidence) -> Verdict | None:
    if evidence.missing_setup:
        return _make_needs_review_verdict(
            f"was tested with the old dependencies. {evidence.missing_setup}"
        )
    return None


def _flag_repeated_unfinished_work(evidence: Evidence) -> Verdict | None:
    if evidence.repeats_unfinished:
        return _make_needs_review_verdict("is the unfinished work of an earlier attempt, unchanged")
    return None


def _make_needs_review_verdict(reason: str, tests: Iterable[str] = ()) -> Verdict:
    verdict = _make_verdict("needs_review", reason)
    return replace(verdict, changed_expectations=_limit_names(tests))


# --- proof ---------------------------------------------------------------------------------------


def _judge_whether_tests_prove_change(evidence: Evidence) -> Verdict | None:
    change = evidence.change
    if not change.code:
        return None
    base, own = _get_run(evidence, "base"), _get_run(evidence, "own")
    proving = find_fixed_tests(base, own)
    if not proving and (change.test_files or change.opened_tests):
        probe = _get_run(evidence, "probe")
        proving = find_fixed_tests(probe, own) & own.outcomes.keys()
        if probe.failing:  # new tests that are missing from the probe did not build there
            proving |= own.passing - base.outcomes.keys() - probe.outcomes.keys()
    if not proving:
        return None
    verb = "passes" if len(proving) == 1 else "pass"
    verdict = _make_verdict("verified", f"{_format_names(proving)} {verb} only with this change")
    return replace(verdict, proving_tests=_limit_names(proving))


# --- wording -------------------------------------------------------------------------------------


def _explain_missing_proof(evidence: Evidence) -> str:
    """Say why no test proves a change, naming its test files that do not seem to have run."""
    names = "\n".join(_get_run(evidence, "own").outcomes)
    not_run = [
        path
        for path in evidence.change.test_files
        if _TEST_FILE_NAME.search(path) and not has_reported_tests_in_file(path, names)
    ]
    if not not_run:
        return NO_PROOF_REASON
    return f"{NO_PROOF_REASON}; the test command reported no tests from {_format_names(not_run)}"


def _add_common_evidence(verdict: Verdict, evidence: Evidence) -> Verdict:
    change = evidence.change
    verdict = replace(
        verdict,
        edited_tests=_limit_names([*change.edited_tests, *change.opened_tests]),
        added_packages=_limit_names(evidence.added_packages, sort=False),
    )
    base, own = evidence.runs.get("base"), evidence.runs.get("own")
    if base is None or own is None or own.setup_error:
        return verdict
    uncounted = evidence.uncounted_commands
    already_failing = (own.failing & find_excusable_failures(base, evidence.excuses)) - set(
        verdict.failing_tests
    )
    return replace(
        verdict,
        already_failing=_limit_names(already_failing),
        test_count_change=own.count_tests(uncounted) - base.count_tests(uncounted),
        approved_by=OPENED_BY_TASK if change.opened_tests and verdict.is_accepted else "",
    )


def _make_verdict(kind: VerdictKind, reason: str) -> Verdict:
    return Verdict(kind=kind, reason=reason[:REASON_CHARS_MAX])


def _limit_names(names: Iterable[str], *, sort: bool = True) -> tuple[str, ...]:
    ordered = sorted(names) if sort else list(names)
    return tuple(name[:NAME_CHARS_MAX] for name in ordered[:NAMES_MAX])


def _format_names(names: Collection[str]) -> str:
    return format_test_names(sorted(names), NAMES_IN_REASON)


def format_failing(names: Collection[str]) -> str:
    """Return a sentence that lists the failing tests, as far as their runner names them."""
    return f"{_format_names(names) or 'the tests'} fail{'s' * (len(names) == 1)}"
