"""The gate: performs the test runs that `verdict.py` asks for until it reaches a verdict.

Commands reach it through `agents/reviews/judging.py`, which supplies what belongs to the task.
"""

from __future__ import annotations

import asyncio
import posixpath
from collections.abc import Iterable, Sequence
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.text import WITHHELD_TEXT
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import WorkPaths
from waggle.core.votes.verdicts import Verdict, VerdictRecord, add_doubts, read_verdicts
from waggle.testrunner.changes.dependencies import list_added_packages
from waggle.testrunner.changes.mixed_trees import TreeMixer
from waggle.testrunner.changes.mutated_tests import MutatedTests
from waggle.testrunner.changes.path_classifier import SOURCE_SUFFIXES, is_prose
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.ecosystems.base import Blocker
from waggle.testrunner.runs.environment_errors import UnexplainedFailure, explain_options
from waggle.testrunner.runs.protections import list_missing_protections
from waggle.testrunner.runs.run_cache import Reuse
from waggle.testrunner.runs.runner import TestRun, append_log_message, find_run_blocker
from waggle.testrunner.suites import intermittent, selection
from waggle.testrunner.suites.baseline_check import list_skipped_steps
from waggle.testrunner.suites.command_order import add_earlier_builds, list_test_commands
from waggle.testrunner.suites.flaky import Expectation
from waggle.testrunner.suites.pass_history import find_unexcused_failures
from waggle.testrunner.suites.recording import CHECKER
from waggle.testrunner.suites.skips import remove_secret_skips
from waggle.testrunner.suites.suite_run import (
    SuiteRun,
    find_expected_failures,
    find_fixed_tests,
    find_known_failures,
    find_new_failures,
)
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree
from waggle.testrunner.suites.suspect_runs import (
    SuspectRuns,
    list_intermittent_doubts,
    make_intermittent_doubt,
)
from waggle.testrunner.suites.visibility import check_change_was_seen
from waggle.testrunner.verdicts import mutation_check
from waggle.testrunner.verdicts.tree_runs import Commits, TreeRuns, list_excused_failures
from waggle.testrunner.verdicts.verdict import Evidence, RunName, RunRequest, decide_verdict

_NO_MUTATION = (
    "not checked for code that rigs assertions to pass: found no expected value to try that with"
)
_UNFINISHED_MUTATION = (
    "was not checked for code that rigs assertions to pass, because that test run did not finish"
)


class _UnfinishedCheckError(Exception):
    """A run of a check did not start or was cut short, so finding nothing shows nothing."""


class GateRequest(Struct, frozen=True, kw_only=True):
    """A candidate to judge."""

    base: str
    """The commit that its agent started from."""
    commit: str
    target: str | None = None
    """The target's commit below `base`, if there are queued candidates between the two."""
    work_paths: WorkPaths = WorkPaths()
    evidence: Evidence = Evidence()
    """What the caller already knows, such as how the agent ended."""
    may_derive: bool = False
    """Whether results may be derived, because the tree is tested in full before it lands."""


class MutationCheck(Struct, frozen=True, kw_only=True):
    """What the base's tests with wrong expected values showed about a candidate."""

    fooled_tests: tuple[str, ...] = ()
    test_run: TestRun | None = None
    """The run that shows it; None if the candidate has no code that could subvert them."""


class GateResult(Struct, frozen=True, kw_only=True):
    """A verdict with what it was derived from."""

    verdict: Verdict
    evidence: Evidence
    own: TestedTree | None
    """The run on the candidate as it is; None if the verdict did not need it."""
    mutation: MutationCheck | None = None
    """The check for code that subverts assertions; None if it was not made."""

    @property
    def may_be_due_to_ignored_code(self) -> bool:
        """Whether the candidate was not accepted after tests that may have used outdated code."""
        if self.verdict.is_accepted or self.own is None:
            return False
        reads = [item for run in self.evidence.runs.values() for item in run.list_reads()]
        return any(item.generated or item.prebuilt for item in reads)

    @property
    def has_passed_in_full(self) -> bool:
        """Whether the candidate's tree passed a full run, and the candidate may land."""
        own, verdict = self.evidence.runs.get("own"), self.verdict
        if own is None or own.is_derived or own.setup_error or self.evidence.skipped_commands:
            return False
        if verdict.inherited_flaky_tests:  # only a test of the branch can find their cause
            return False
        has_new_failures = find_new_failures(self.evidence.runs["base"], own, self.evidence.excuses)
        return not has_new_failures and (verdict.is_accepted or verdict.awaits_review)


async def run_gate(suite_runner: SuiteRunner, request: GateRequest) -> GateResult:
    """Return the verdict on `request.commit`, running only the tests that it depends on."""
    runs = _GateRuns(suite_runner, request)
    evidence = await asyncio.to_thread(runs.gather_static_evidence)
    while isinstance(verdict := decide_verdict(evidence), RunRequest):
        evidence = await runs.add_evidence(verdict, evidence)
    if verdict.is_accepted or verdict.awaits_review:
        evidence = await runs.examine_flaky_tests(evidence)
        verdict = decide_verdict(evidence)
        assert isinstance(verdict, Verdict), "a doubt needs no further test run"  # noqa: S101
    return GateResult(
        verdict=_remove_secrets(suite_runner.space, verdict),
        evidence=evidence,
        own=runs.own,
        mutation=runs.mutation,
    )


async def find_fooled_tests(
    suite_runner: SuiteRunner, base: str, commit: str
) -> tuple[str, ...] | None:
    """Return the tests of `base` that pass on `commit` even with wrong expected values.

    Return None if that check did not finish.
    """
    runs = _GateRuns(suite_runner, GateRequest(base=base, commit=commit))
    evidence = await asyncio.to_thread(runs.gather_static_evidence)
    for request in (RunRequest("base"), RunRequest("old"), RunRequest("mutated")):
        evidence = await runs.add_evidence(request, evidence)
    return None if evidence.missing_check else evidence.fooled_tests


def to_rejected_result(space: LocalSpace, judged: GateResult, reason: str) -> GateResult:
    """Return `judged` as failed, because a commit hook or a reviewer rejected it for `reason`."""
    evidence = replace(judged.evidence, rejection=reason)
    verdict = decide_verdict(evidence)
    assert isinstance(verdict, Verdict), "a rejection needs no further test run"  # noqa: S101
    return replace(judged, verdict=_remove_secrets(space, verdict), evidence=evidence)


def record_verdict(space: LocalSpace, candidate: str, verdict: Verdict) -> None:
    """Append the `verdict` on a candidate that is already published.

    It keeps an earlier doubt about intermittent tests, which no later pass disproves.
    """
    earlier = read_verdicts(space.read_snapshot(), [candidate]).get(candidate)
    if doubts := list_intermittent_doubts(earlier):
        verdict = add_doubts(verdict, doubts)
    body = VerdictRecord(candidate=candidate, verdict=_remove_secrets(space, verdict))
    space.append(Draft(body=body), CHECKER)


def _remove_secrets(space: LocalSpace, verdict: Verdict) -> Verdict:
    """Return `verdict` without the names and text that must not enter the log."""

    def keep_safe(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(name for name in names if not space.scan_for_secrets(name, place="name"))

    return replace(
        verdict,
        reason=WITHHELD_TEXT
        if space.scan_for_secrets(verdict.reason, place="name")
        else verdict.reason,
        proving_tests=keep_safe(verdict.proving_tests),
        changed_expectations=keep_safe(verdict.changed_expectations),
        failing_tests=keep_safe(verdict.failing_tests),
        already_failing=keep_safe(verdict.already_failing),
        unexcused_failures=tuple(  # dropping a name would release the candidate
            name if keep_safe([name]) else "*" for name in verdict.unexcused_failures
        ),
        flaky_tests=keep_safe(verdict.flaky_tests),
        inherited_flaky_tests=keep_safe(verdict.inherited_flaky_tests),
        caveats=keep_safe(verdict.caveats),
        commands=keep_safe(verdict.commands),
        skipped_commands=keep_safe(verdict.skipped_commands),
        edited_tests=keep_safe(verdict.edited_tests),
        extended_tests=keep_safe(verdict.extended_tests),
        added_packages=keep_safe(verdict.added_packages),
        stray_files=keep_safe(verdict.stray_files),
        doubts=tuple(replace(doubt, names=keep_safe(doubt.names)) for doubt in verdict.doubts),
        skipped_tests=remove_secret_skips(space, verdict.skipped_tests),
    )


class _GateRuns:
    """Builds and tests the trees that the verdict on one candidate can ask for."""

    def __init__(self, suite_runner: SuiteRunner, request: GateRequest) -> None:
        self.suite_runner = suite_runner
        self.request = request
        self.base, self.commit = request.base, request.commit
        self.target = request.target or request.base
        self.repository = suite_runner.space.repository
        environ = suite_runner.environments.base_env.environ
        self.mixer = TreeMixer(self.repository, suite_runner.commands, request.work_paths, environ)
        commits = Commits(target=self.target, base=self.base, candidate=self.commit)
        self.trees = TreeRuns(suite_runner, self.mixer, commits, may_derive=request.may_derive)
        self.own: TestedTree | None = None
        self.mutation: MutationCheck | None = None

    def gather_static_evidence(self) -> Evidence:
        change = self.mixer.summarize_change(self.base, self.commit)
        queued = ChangeSummary()
        if change.code and self.target != self.base:
            queued = self.mixer.summarize_change(self.target, self.base)
        before, after = self.mixer.get_tree(self.base), self.mixer.get_tree(self.commit)
        paths = before.list_changed_paths(after)
        has_only_prose = all(is_prose(path, frozenset()) for path in paths)
        skipped = [
            f"not run, because none of its paths changed: `{command}`"
            for command in self.request.evidence.skipped_commands
        ]
        return replace(
            self.request.evidence,
            caveats=(*self.request.evidence.caveats, *skipped),
            change=change,
            changed_path_count=len(paths),
            changes_only_prose=has_only_prose and not (change.code or change.harness),
            excuses=self.suite_runner.settings.excuses,
            added_packages=list_added_packages(self.repository, self.base, self.commit),
            missing_setup=self._describe_missing_setup(change),
            lacks_installer=self.suite_runner.environments.is_installer_missing(self.commit),
            target_has_other_tests=bool(queued.harness),
        )

    def _describe_missing_setup(self, change: ChangeSummary) -> str:
        if not self.suite_runner.commands:  # nothing runs, so nothing needs to be installed
            return ""
        return self.suite_runner.environments.describe_missing_setup(
            self.commit, change.code, self.suite_runner.commands
        )

    async def add_evidence(self, request: RunRequest, evidence: Evidence) -> Evidence:
        """Return `evidence` with the result of `request`."""
        if request.run == "mutated":
            try:
                self.mutation = await self._check_mutated_tests(evidence)
            except _UnfinishedCheckError:
                missing_check = evidence.missing_check or _UNFINISHED_MUTATION
                return replace(evidence, fooled_tests=(), missing_check=missing_check)
            if self.mutation is None:
                caveat = (_NO_MUTATION,) if self.suite_runner.commands else ()
                return replace(evidence, fooled_tests=(), caveats=(*evidence.caveats, *caveat))
            return replace(evidence, fooled_tests=self.mutation.fooled_tests)
        if request.run == "reads":
            change = evidence.change
            seen = await check_change_was_seen(
                self.suite_runner,
                self.commit,
                evidence.runs["own"],
                change.code,
                change.harness + change.opened_tests,
            )
            caveats = (*seen.caveats, *evidence.caveats)
            return replace(
                evidence,
                unseen_change=seen.review_reason,
                was_change_loaded=seen.was_loaded,
                caveats=caveats,
            )
        tested = await self._perform_run(request.run, evidence)
        if request.run == "own":
            self.own = tested
            excused = list_excused_failures(evidence)
            skipped = list_skipped_steps(self.suite_runner, tested.suite, excused)
            caveats = (*skipped, *evidence.caveats, *_list_caveats(tested.suite))
            unexcused = find_unexcused_failures(
                self.suite_runner, self.target, evidence.runs["base"]
            )
            evidence = replace(
                evidence,
                caveats=caveats,
                unexcused_failures=evidence.unexcused_failures | unexcused,
                flaky_known_failures=await self._find_flaky_known_failures(evidence, tested.suite),
            )
        return replace(evidence, runs={**evidence.runs, request.run: tested.suite})

    async def examine_flaky_tests(self, evidence: Evidence) -> Evidence:
        """Return `evidence` with a doubt if the candidate may have made tests intermittent."""
        doubted, inherited = set[str](), set[str]()
        checks = [
            (commit, run, run.flaky)
            for commit, run in await self.trees.list_runs_with_change(evidence)
        ]
        if "own" in evidence.runs:  # one lucky run must not clear a rebase or another attempt
            unseen = evidence.earlier_suspects.difference(*(names for _, _, names in checks))
            checks.append((self.commit, evidence.runs["own"], unseen))
        for commit, run, names in checks:
            runs = SuspectRuns(self.suite_runner, commit, run)
            suspects = await runs.list_suspects(names - doubted - inherited, self.target)
            caused = suspects
            if self.base != self.target:
                caused = await intermittent.drop_flaky_suspects(runs.on_commit(self.base), suspects)
            doubted |= caused.keys()
            inherited |= suspects.keys() - caused.keys()
        doubts = evidence.doubts
        if doubted:
            doubts += (make_intermittent_doubt(self.suite_runner.space, doubted),)
        return replace(evidence, doubts=doubts, inherited_flaky_tests=frozenset(inherited))

    async def _find_flaky_known_failures(self, evidence: Evidence, own: SuiteRun) -> frozenset[str]:
        """Return the known failures that `own` seems to fix, but that can pass on the base too.

        The baseline runs them only once, so the reruns are made up for here.
        """
        runner, base = self.suite_runner, evidence.runs["base"]
        fixed = find_fixed_tests(base, own) & find_known_failures(base, evidence.excuses)
        if not fixed:
            return fixed
        first = await runner.test_commit(self.base, "base")
        if not first.test_runs:
            first = await runner.run_tests_with_modified_files(self.base, "base")
        expectation = Expectation(failures=first.suite.failing - fixed)
        confirmed = (await runner.drop_flaky_failures(self.base, first, expectation)).suite
        return fixed - (confirmed.failing - confirmed.passed_alone)

    async def _perform_run(self, name: RunName, evidence: Evidence) -> TestedTree:
        if name == "probe":
            return await self.trees.run_probe(evidence)
        if name in {"base", "target_base"}:
            commit = self.base if name == "base" else self.target
            tested = await self.suite_runner.test_commit(commit, "base", self._list_old_failures())
            if tested.suite.setup_error:
                raise WaggleError(
                    "environment",
                    "the change was not tested, because even without it "
                    f"{tested.suite.setup_error}",
                    "Fix the setup command or the network, then repeat the command.",
                )
            return tested
        tested = await self.trees.run(name, evidence)
        has_new_failures = bool(tested.suite.failing - list_excused_failures(evidence))
        if name == "own" and (has_new_failures or not tested.suite.is_derived):
            await require_runnable_tests(self.suite_runner, self.base, tested)
        return tested

    def _list_old_failures(self) -> frozenset[str]:
        """Return the excused failures that reruns have already confirmed on the target."""
        target = self.suite_runner.find_cached_result(self.target) or TestedTree(SuiteRun())
        return find_expected_failures(target.suite, self.suite_runner.settings.excuses)

    async def _check_mutated_tests(self, evidence: Evidence) -> MutationCheck | None:
        """Run some of the base's tests with wrong expected values; None if none has one."""
        change, base = evidence.change, evidence.runs["base"]
        if not any(posixpath.splitext(path)[1].lower() in SOURCE_SUFFIXES for path in change.code):
            return MutationCheck()  # data and version numbers cannot reach into the tests
        old = await asyncio.to_thread(self.trees.build_commit, "old")
        mutated = await asyncio.to_thread(
            mutation_check.mutate_base_tests,
            self.repository,
            self.base,
            {name: run.results for name, run in base.commands.items()},
            self.suite_runner.choose_mutation_seed(old),
            change.code,
            change.opened_tests,  # their new expectation may equal the mutated one
        )
        unmutated = evidence.runs.get("old") or evidence.runs["own"]
        if not mutated.files or unmutated.setup_error:
            return None
        files = selection.select_test_files(base, mutated.files)
        testing = {*list_test_commands(base), *mutated.scripts}
        commands = add_earlier_builds(testing, (base, unmutated))
        tested = await self._run_mutated(old, mutated, files, commands)
        test_runs = tested.test_runs
        suites = [tested.suite]
        if any(mutation_check.passes_mutated_tests(mutated, run) for run in test_runs):
            on_base = await self._run_mutated(self.base, mutated, files, commands)
            suites.append(on_base.suite)
            for base_run, test_run in zip(on_base.test_runs, test_runs, strict=True):
                passed = mutation_check.list_fooled_tests(mutated, base_run, test_run)
                # A change of behavior may yield the wrong value, but then fails with the right one.
                result = unmutated.commands[test_run.command]
                if fooled := [
                    name for name in passed if not result.exit or name in unmutated.passing
                ]:
                    message = (
                        f"invalid run: {fooled[0]} passes although its expected value is wrong"
                    )
                    append_log_message(test_run, message)
                    return MutationCheck(fooled_tests=tuple(fooled), test_run=test_run)
        if not all(map(mutation_check.has_finished, suites)):
            raise _UnfinishedCheckError
        return MutationCheck(test_run=test_runs[0])

    async def _run_mutated(
        self, commit: str, mutated: MutatedTests, files: Sequence[str], commands: Sequence[str]
    ) -> TestedTree:
        run_tests = partial(
            self.suite_runner.run_tests_with_modified_files, commands=commands, reuse=Reuse()
        )
        tested = await run_tests(commit, "mutated", mutated.files, files)
        if files and not mutated.did_any_run(tested.suite.outcomes):
            tested = await run_tests(commit, "mutated", mutated.files)
        return tested


async def require_runnable_tests(suite_runner: SuiteRunner, base: str, tested: TestedTree) -> None:
    """Raise `environment` if what blocks a candidate's tests now blocks those of `base` too.

    Otherwise a shell without the project's tools would fail the candidate permanently.
    """

    def find_blockers(test_runs: Iterable[TestRun]) -> dict[str, Blocker]:
        test_env = suite_runner.environments.base_env
        failed = (test_run for test_run in test_runs if test_run.ended.exit)
        blockers = {test_run.command: find_run_blocker(test_env, test_run) for test_run in failed}
        return {
            command: blocker
            for command, blocker in blockers.items()
            # Tests that only fail to load on the base as well are the repository's problem.
            if blocker and blocker.is_fatal and not isinstance(blocker, UnexplainedFailure)
        }

    if tested.suite.setup_error or not (blocked := find_blockers(tested.test_runs)):
        return
    again = await suite_runner.run_tests_with_modified_files(base, "base")
    excuses = suite_runner.settings.excuses
    if all(map(excuses.is_listed, again.suite.failing)):
        return
    for command, blocker in find_blockers(again.test_runs).items():
        if command in blocked:
            raise WaggleError(
                "environment",
                "waggle cannot tell whether the change works, because the tests cannot run on "
                f"this machine, even without the change: {blocker.message}",
                explain_options(blocker.next_step),
            )


def _list_caveats(run: SuiteRun) -> list[str]:
    return [
        sentence
        for command, result in run.commands.items()
        for sentence in list_missing_protections(command, result.reporting_mode, result.results)
    ]
