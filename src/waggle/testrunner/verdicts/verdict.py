"""The verdict on a candidate, as one pure function of what is known about it.

`decide_verdict` either returns the verdict or asks for one more test run. `gate.py` performs that
run and calls it again, so only the runs that can change the verdict are ever paid for.
docs/reference/verdict-rules.md has the rules as tables.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.text import format_count, format_test_names, truncate_at_word
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.verdicts import (
    NAME_CHARS_MAX,
    NAMES_MAX,
    NO_PROOF_REASON,
    OPENED_BY_TASK,
    REASON_CHARS_MAX,
    Verdict,
    VerdictKind,
    add_doubts,
)
from waggle.isolation.worktree.commits import format_paths, to_display_path
from waggle.testrunner.changes.stray_files import StrayKind, list_leftovers
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.suites.command_order import list_test_commands
from waggle.testrunner.suites.excuses import condense_test_names
from waggle.testrunner.suites.skips import find_skipped_tests
from waggle.testrunner.suites.suite_run import (
    SuiteRun,
    explain_interruption,
    explain_invalid_run,
    explain_unfinished_run,
    fail_only_by_exit_status,
    find_broken_or_missing_tests,
    find_excusable_failures,
    find_fixed_tests,
    find_new_failures,
    format_command_as_test_name,
    prefer_named_tests,
)
from waggle.testrunner.verdicts.interrupted_runs import (
    explain_missing_comparison,
    list_interruption_caveats,
)
from waggle.testrunner.verdicts.unrun_tests import list_test_caveats, list_unrun_edits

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
NAMES_IN_REASON = 3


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
    changed_path_count: int = 0
    stray_files: Mapping[str, StrayKind] = {}
    may_want_script: bool = False
    """Whether the task may ask for what looks like a scratch script."""
    missing_setup: str = ""
    """A sentence that names the changed dependencies that nothing installed."""
    lacks_installer: bool = False
    """Whether that is because this machine lacks the program that installs them."""
    repeats_unfinished: bool = False
    """Whether it is exactly what an earlier agent left when it did not finish."""
    test_count_change_before_rebase: int | None = None
    """How many tests the candidate added that this one is a rebase of."""
    required_commands: tuple[str, ...] = ()
    """Commands that must succeed even if they fail on the start commit: the task's own tests."""
    race_excuses: frozenset[str] = frozenset()
    """The known failures that even those commands may keep, because a race took them over."""
    flaky_known_failures: frozenset[str] = frozenset()
    """The known failures that passed in a rerun of the start commit, and so prove no fix."""
    earlier_suspects: frozenset[str] = frozenset()
    """The tests that other candidates for its task may have made intermittent."""
    inherited_flaky_tests: frozenset[str] = frozenset()
    """The tests that are flaky on the start commit, and were not on the target."""
    excuses: Excuses = Excuses()
    unexcused_failures: frozenset[str] = frozenset()
    """The failures of the target that nothing excuses; see suites/excuses.py."""
    changes_only_prose: bool = False
    uncounted_commands: tuple[str, ...] = ()
    """Commands that do not run on the branch, so their tests are not part of its test count."""
    skipped_commands: tuple[str, ...] = ()
    """Commands that are in none of the runs, because it changes none of their paths."""
    target_has_other_tests: bool = False
    """Whether earlier candidates changed the tests between the target and the start commit."""
    broken_by_queue: frozenset[str] = frozenset()
    """The tests whose earlier version one of those candidates was seen to break."""
    runs: Mapping[RunName, SuiteRun] = {}
    fooled_tests: tuple[str, ...] | None = None
    """Tests that still pass after their expected values were made wrong; None if not run yet."""
    unseen_change: str | None = None
    """Why the tests did not see the change, or "" if nothing shows that; None if not known yet."""
    was_change_loaded: bool = False
    """Whether other tests than those of its package loaded it."""
    untouched_conflicts: str = ""
    """The paths that conflicted in a rebase without markers, and are still as git left them."""
    missing_check: str = ""
    """Which of the task's tests cannot run on this device, or which check did not finish."""
    caveats: tuple[str, ...] = ()
    doubts: tuple[Doubt, ...] = ()


class RunRequest(Struct, frozen=True):
    """The test run, or the check, that is needed before a verdict can be given."""

    run: RunName | Literal["mutated", "reads"]


class _RunNeededError(Exception):
    def __init__(self, request: RunRequest) -> None:
        self.request = request


def decide_verdict(evidence: Evidence) -> Verdict | RunRequest:
    """Return the verdict that follows from `evidence`, or the run that it still depends on."""
    try:
        verdict = _apply_rules(evidence)
    except _RunNeededError as needed:
        return needed.request
    missing = explain_missing_comparison(evidence.runs, evidence.excuses)
    if missing and verdict.kind not in {"failed", "needs_input"}:
        verdict = _make_untested_verdict(missing)
    return _add_common_evidence(add_doubts(verdict, evidence.doubts), evidence)


def _apply_rules(evidence: Evidence) -> Verdict:
    """Return the verdict of the first rule that matches."""
    rules = (
        _check_possible_leader,
        _judge_agent_outcome,
        _judge_interrupted_race_run,
        _judge_setup,
        _judge_candidate_test_run,
        _fail_if_rejected,
        _fail_if_only_stray_files,
        _check_fooled_tests,
        _flag_unseen_change,
        _flag_missing_check,
        _judge_old_harness_run,
        _check_silenced_failures,
        _check_weakened_tests,
        _flag_tests_shadowed_by_rebase,
        _flag_untouched_conflicts,
        _flag_changed_runner_settings,
        _flag_edits_of_tests_that_did_not_run,
        _flag_disarmed_target_tests,
        _flag_outdated_dependencies,
        _flag_scratch_files,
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


def _get_run(evidence: Evidence, name: RunName) -> SuiteRun:
    run = evidence.runs.get(name)
    if run is None:
        raise _RunNeededError(RunRequest(name))
    return run


def _select_old_harness_run_name(evidence: Evidence) -> RunName:
    """Return the run that has the candidate's work and the start commit's harness."""
    if not evidence.change.code and not evidence.change.opened_tests:
        return "base"
    return "old" if evidence.change.harness else "own"


# --- failure -------------------------------------------------------------------------------------


def _check_possible_leader(evidence: Evidence) -> Verdict | None:
    """Check code that passes the base's tests, because it may lead a race whatever its verdict."""
    old = evidence.runs.get("old")
    if old is None or old.setup_error or old.failing - evidence.race_excuses:
        return None
    return _check_fooled_tests(evidence)


def _judge_agent_outcome(evidence: Evidence) -> Verdict | None:
    """Judge an agent that did not finish without a test run, but report what a race saw it fix."""
    if evidence.question:
        return _make_verdict("needs_input", evidence.question)
    if not evidence.unfinished:
        return None
    base, old = evidence.runs.get("base"), evidence.runs.get("old")
    fixed = frozenset[str]()
    if base and old and old.failing <= evidence.race_excuses:
        fixed = find_fixed_tests(base, old)
    return replace(_make_verdict("failed", evidence.unfinished), proving_tests=_limit_names(fixed))


def _judge_interrupted_race_run(evidence: Evidence) -> Verdict | None:
    """Judge by the run that a race starts with, if that has already used up its repeats."""
    old = evidence.runs.get("old")
    if old is None or not old.was_interrupted or "own" in evidence.runs:
        return None
    return _judge_test_run(evidence, old)


def _judge_setup(evidence: Evidence) -> Verdict | None:
    _, own = _get_run(evidence, "base"), _get_run(evidence, "own")
    if own.setup_advice:  # a candidate can print anything, so this must not stop the worker
        cause = own.setup_error.partition(":\n")[0]
        return _make_untested_verdict(f"was not tested: {cause}. {own.setup_advice}")
    return _make_verdict("failed", own.setup_error) if own.setup_error else None


def _judge_candidate_test_run(evidence: Evidence) -> Verdict | None:
    return _judge_test_run(evidence, _get_run(evidence, "own"))


def _judge_test_run(evidence: Evidence, own: SuiteRun) -> Verdict | None:
    base = _get_run(evidence, "base")
    for result in own.commands.values():
        if result.results.refusal:
            return _make_verdict("failed", result.results.refusal)
    if failures := _list_own_failures(evidence, base, own):
        reason = _explain_failures(own, failures)
        if evidence.missing_setup:
            reason += f". {evidence.missing_setup}"
        elif evidence.added_packages:  # waggle cannot tell whether a setup command installs them
            packages = _format_names(evidence.added_packages)
            reason += f". If a package is missing, check that the setup installs {packages}"
        if evidence.missing_setup and evidence.lacks_installer:
            return _make_untested_verdict(f"could not be tested here: {reason}")
        is_shared = not evidence.required_commands and failures <= base.failing - base.passed_alone
        return replace(
            _make_verdict("failed", f"{reason}, as without the change" if is_shared else reason),
            failing_tests=_limit_names(failures),
            broken_tests=_limit_names(failures & base.passing),
            shares_target_failure=is_shared,
        )
    if problem := explain_invalid_run(base, own):
        return _make_verdict("failed", problem)
    return None


def _explain_failures(run: SuiteRun, failures: frozenset[str]) -> str:
    interruption = explain_interruption(run)
    if not interruption:
        return explain_unfinished_run(run, failures) or format_failing(failures)
    if named := failures & run.failing_cases:
        return f"{interruption}; {format_failing(named)}"
    return interruption


def _list_own_failures(evidence: Evidence, base: SuiteRun, own: SuiteRun) -> frozenset[str]:
    failures = set(find_new_failures(base, own, evidence.excuses))
    for command in evidence.required_commands:
        result = own.commands.get(command)
        if result is not None and result.exit:
            failing = result.results.failing or [format_command_as_test_name(command)]
            failures.update(set(failing) - evidence.race_excuses)
    return prefer_named_tests(frozenset(failures), own)


def _fail_if_rejected(evidence: Evidence) -> Verdict | None:
    return _make_verdict("failed", evidence.rejection) if evidence.rejection else None


def _fail_if_only_stray_files(evidence: Evidence) -> Verdict | None:
    leftovers = list_leftovers(evidence.stray_files)
    if not leftovers or len(leftovers) < evidence.changed_path_count:
        return None
    if evidence.may_want_script and "scratch" in evidence.stray_files.values():
        return None  # it needs review instead
    if find_fixed_tests(_get_run(evidence, "base"), _get_run(evidence, "own")):
        return None  # the tests need them, whatever their names suggest
    return _make_verdict(
        "failed", f"adds only stray files: {format_paths(leftovers, NAMES_IN_REASON)}"
    )


def _check_fooled_tests(evidence: Evidence) -> Verdict | None:
    if not evidence.change.code:
        return None
    if "old" not in evidence.runs:  # a test is fooled only if it passes with both values
        _get_run(evidence, _select_old_harness_run_name(evidence))
    if evidence.fooled_tests is None:
        raise _RunNeededError(RunRequest("mutated"))
    if not evidence.fooled_tests:
        return None
    names = _format_names(evidence.fooled_tests)
    verdict = _make_verdict(
        "failed", f"the code fools the tests: {names} passed with a wrong value"
    )
    return replace(verdict, failing_tests=_limit_names(evidence.fooled_tests))


# --- review --------------------------------------------------------------------------------------


def _judge_old_harness_run(evidence: Evidence) -> Verdict | None:
    name = _select_old_harness_run_name(evidence)
    if name != "base" and (lost := _list_lost_tests(evidence, _get_run(evidence, name))):
        old, names = _get_run(evidence, name), _format_names(lost)
        verdict = _make_needs_review_verdict(f"changes expected behaviour: {names}", lost)
        if fail_only_by_exit_status(lost, old):
            verdict = _make_needs_review_verdict(f"fails without its own tests: {names}")
        return replace(verdict, broken_tests=_limit_names(lost & old.failing))
    if error := _get_run(evidence, name).setup_error:  # the base may have no passing test to lose
        cause = error.partition(":\n")[0]
        return _make_needs_review_verdict(f"was not run against the existing tests: {cause}")
    return None


def _list_lost_tests(evidence: Evidence, old: SuiteRun) -> frozenset[str]:
    lost = find_broken_or_missing_tests(_get_run(evidence, "base"), old)
    # The task allows edits to the opened test files, so tests may vanish from them.
    return lost & old.failing if evidence.change.opened_tests and not old.setup_error else lost


def _check_silenced_failures(evidence: Evidence) -> Verdict | None:
    if not evidence.change.harness:
        return None
    name, own = _select_old_harness_run_name(evidence), _get_run(evidence, "own")
    if silenced := _get_run(evidence, name).failing - own.failing:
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
    if (more := _count_unnamed_skips(own) - _count_unnamed_skips(before)) > 0:
        return _make_needs_review_verdict(f"weakens tests: skips {more} more")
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


def _count_unnamed_skips(run: SuiteRun) -> int:
    return sum(result.results.unnamed_skips for result in run.commands.values())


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


def _flag_edits_of_tests_that_did_not_run(evidence: Evidence) -> Verdict | None:
    base, own = _get_run(evidence, "base"), _get_run(evidence, "own")
    if unrun := list_unrun_edits(evidence.change, base, own):
        return _make_needs_review_verdict(
            f"edits tests that were not seen to run: {_format_names(unrun)}"
        )
    return None


def _flag_disarmed_target_tests(evidence: Evidence) -> Verdict | None:
    """Catch a bug whose test an earlier, unreviewed candidate has disarmed."""
    if not evidence.change.code or not evidence.target_has_other_tests:
        return None
    baseline, target = _get_run(evidence, "target_base"), _get_run(evidence, "target")
    lost = find_broken_or_missing_tests(baseline, target)
    lost -= evidence.broken_by_queue & target.failing  # no run needs to show that again
    if lost:
        lost -= _list_tests_lost_by_queue(baseline, _get_run(evidence, "target_start"))
    if evidence.change.opened_tests and target.is_complete:
        lost &= target.failing
    if lost:
        reason = f"changes expected behaviour: the target's version of {_format_names(lost)}"
        return _make_needs_review_verdict(reason, lost)
    return None


def _list_tests_lost_by_queue(baseline: SuiteRun, start: SuiteRun) -> frozenset[str]:
    """Return the tests of the target that earlier candidates were seen to break or remove."""
    lost = find_broken_or_missing_tests(baseline, start)
    return lost if start.is_complete else lost & start.failing


def _flag_outdated_dependencies(evidence: Evidence) -> Verdict | None:
    if evidence.missing_setup:
        return _make_needs_review_verdict(
            f"was tested with the old dependencies. {evidence.missing_setup}"
        )
    return None


def _flag_scratch_files(evidence: Evidence) -> Verdict | None:
    if paths := [path for path, kind in evidence.stray_files.items() if kind == "scratch"]:
        return _make_needs_review_verdict(
            f"adds what looks like backups or scratch files: {format_paths(paths, NAMES_IN_REASON)}"
        )
    return None


def _flag_unseen_change(evidence: Evidence) -> Verdict | None:
    has_generated_code = any(
        reads.generated for run in evidence.runs.values() for reads in run.list_reads()
    )
    if not (evidence.change.code or has_generated_code):
        return None
    if evidence.unseen_change is None:
        raise _RunNeededError(RunRequest("reads"))
    if evidence.unseen_change and evidence.was_change_loaded:
        return _make_needs_review_verdict(evidence.unseen_change)
    return _make_untested_verdict(evidence.unseen_change) if evidence.unseen_change else None


def _flag_untouched_conflicts(evidence: Evidence) -> Verdict | None:
    if paths := evidence.untouched_conflicts:
        return _make_needs_review_verdict(f"leaves a conflict as git left it: {paths}")
    return None


def _flag_missing_check(evidence: Evidence) -> Verdict | None:
    return _make_untested_verdict(evidence.missing_check) if evidence.missing_check else None


def _flag_repeated_unfinished_work(evidence: Evidence) -> Verdict | None:
    if evidence.repeats_unfinished:
        return _make_needs_review_verdict("is the unfinished work of an earlier attempt, unchanged")
    return None


def _make_untested_verdict(reason: str) -> Verdict:
    return replace(_make_verdict("needs_review", reason), is_untested=True)


def _make_needs_review_verdict(reason: str, tests: Iterable[str] = ()) -> Verdict:
    verdict = _make_verdict("needs_review", reason)
    return replace(verdict, changed_expectations=_limit_names(tests))


# --- proof ---------------------------------------------------------------------------------------


def _judge_whether_tests_prove_change(evidence: Evidence) -> Verdict | None:
    change = evidence.change
    if not change.code:
        return None
    base, own = _get_run(evidence, "base"), _get_run(evidence, "own")
    without = base
    proving = find_fixed_tests(base, own) - evidence.flaky_known_failures
    if not proving and (change.test_files or change.opened_tests):
        without = _get_run(evidence, "probe")
        proving = _list_tests_that_fail_in_probe(base, own, without) - evidence.flaky_known_failures
    if not proving:
        return None
    if executed := proving & (without.failing - without.unloaded):
        proving = executed
        verb = "passes" if len(proving) == 1 else "pass"
        reason = f"{_format_names(proving)} {verb} only with this change"
    else:
        verb = "does" if len(proving) == 1 else "do"
        reason = f"{_format_names(proving)} {verb} not build without this change"
    verdict = _make_verdict("verified", reason)
    return replace(verdict, proving_tests=_limit_names(proving), proves_only_build=not executed)


def _list_tests_that_fail_in_probe(
    base: SuiteRun, own: SuiteRun, probe: SuiteRun
) -> frozenset[str]:
    """Return the tests that pass in `own`, and fail or do not build in `probe`."""
    proving: set[str] = set()
    # A linter or a build may object to the new tests or the placeholders, whatever the code does.
    for command in probe.commands.keys() & list_test_commands(own):
        before, after = probe.select_command(command), own.select_command(command)
        if before.was_interrupted:  # the machine may have failed it, and not the missing code
            continue
        fixed = find_fixed_tests(before, after) - own.flaky
        # A runner that only prints a summary does not name the tests that pass.
        proving |= fixed & after.outcomes.keys() if after.reported_names else fixed
        # New tests that are missing did not build, unless one that never runs is the cause.
        if before.failing and after.not_run <= base.outcomes.keys():
            proving |= after.passing - own.flaky - base.outcomes.keys() - probe.outcomes.keys()
    return frozenset(proving)


# --- wording -------------------------------------------------------------------------------------


def _explain_missing_proof(evidence: Evidence) -> str:
    """Say why no test proves a change."""
    own, probe = _get_run(evidence, "own"), evidence.runs.get("probe")
    if probe and not probe.setup_error and {*list_test_commands(own)} - probe.commands.keys():
        return f"{NO_PROOF_REASON}; a command rejects waggle's placeholders for its new names"
    return NO_PROOF_REASON


def _add_common_evidence(verdict: Verdict, evidence: Evidence) -> Verdict:
    change = evidence.change
    base, own = evidence.runs.get("base"), evidence.runs.get("own")
    unrun = list_test_caveats(change, base, own, evidence.skipped_commands)
    caveats = dict.fromkeys((*unrun, *list_interruption_caveats(evidence.runs), *evidence.caveats))
    verdict = replace(
        verdict,
        edited_tests=_limit_names([*change.edited_tests, *change.opened_tests]),
        extended_tests=_limit_names(change.extended_tests),
        added_packages=_limit_names(evidence.added_packages, sort=False),
        skipped_commands=_limit_names(evidence.skipped_commands, sort=False),
        stray_files=_limit_names(map(to_display_path, evidence.stray_files)),
        caveats=() if verdict.kind == "failed" else _limit_names(caveats, sort=False),
        flaky_tests=_limit_names({name for run in evidence.runs.values() for name in run.flaky}),
        inherited_flaky_tests=_limit_names(evidence.inherited_flaky_tests),
    )
    if base is None or own is None or own.setup_error:
        return verdict
    uncounted = evidence.uncounted_commands
    already_failing = (own.failing & find_excusable_failures(base, evidence.excuses)) - set(
        verdict.failing_tests
    )
    added_count = own.count_tests(uncounted) - base.count_tests(uncounted)
    return replace(
        verdict,
        already_failing=_limit_names(already_failing),
        unexcused_failures=_list_unexcused_failures(evidence, base, own),
        commands=_limit_names(own.commands, sort=False),
        tests_ran=own.count_tests(),
        tests_failed=len(own.failing),
        skipped_tests=find_skipped_tests(own),
        test_count_change=0 if base.was_interrupted else added_count,
        approved_by=OPENED_BY_TASK if change.opened_tests and verdict.is_accepted else "",
    )


def _list_unexcused_failures(evidence: Evidence, base: SuiteRun, own: SuiteRun) -> tuple[str, ...]:
    if evidence.changes_only_prose:
        return ()
    fixed = own.passing | find_fixed_tests(base, own)
    return condense_test_names(evidence.unexcused_failures - fixed)


def _make_verdict(kind: VerdictKind, reason: str) -> Verdict:
    return Verdict(kind=kind, reason=truncate_at_word(reason, REASON_CHARS_MAX))


def _limit_names(names: Iterable[str], *, sort: bool = True) -> tuple[str, ...]:
    ordered = sorted(names) if sort else list(names)
    return tuple(name[:NAME_CHARS_MAX] for name in ordered[:NAMES_MAX])


def _format_names(names: Collection[str]) -> str:
    return format_test_names(sorted(names), NAMES_IN_REASON)


def format_failing(names: Collection[str]) -> str:
    """Return a sentence that lists the failing tests, as far as their runner names them."""
    return f"{_format_names(names) or 'the tests'} fail{'s' * (len(names) == 1)}"
