"""The gate: performs the test runs that `verdict.py` asks for until it reaches a verdict.

`work`, `race`, `remark`, `combine` and `check` all judge candidates here.
"""

from __future__ import annotations

import asyncio
import posixpath
from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from waggle.errors import WaggleError
from waggle.ranking.verdicts import Verdict, VerdictRecord
from waggle.space import Draft, LocalSpace
from waggle.state.tasks import WorkPaths
from waggle.testrunner import mutation_check
from waggle.testrunner.changes import ChangeSummary
from waggle.testrunner.dependencies import list_added_packages
from waggle.testrunner.mixed_trees import TreeMixer
from waggle.testrunner.mutated_tests import MutatedTests
from waggle.testrunner.path_classifier import SOURCE_SUFFIXES
from waggle.testrunner.recording import CHECKER
from waggle.testrunner.runner import TestRun
from waggle.testrunner.suite_runner import SuiteRunner, TestedTree
from waggle.testrunner.verdict import Evidence, RunName, RunRequest, decide_verdict
from waggle.utils.process import read_last_lines

OUTPUT_LINES_MAX = 30
_WITHHELD = "(withheld: it looks like it contains a secret)"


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


class GateResult(Struct, frozen=True, kw_only=True):
    """A verdict with what it was derived from."""

    verdict: Verdict
    evidence: Evidence
    own: TestedTree | None
    """The run on the candidate as it is; None if the verdict did not need it."""

    def read_failure_output(self) -> str:
        """Return the end of the first failing command's output, or ""."""
        test_runs = self.own.test_runs if self.own else ()
        logs = (test_run.log for test_run in test_runs if test_run.ended.exit)
        return next((read_last_lines(log, OUTPUT_LINES_MAX) for log in logs), "")


async def judge_candidate(suite_runner: SuiteRunner, request: GateRequest) -> GateResult:
    """Return the verdict on `request.commit`, running only the tests that it depends on."""
    runs = _GateRuns(suite_runner, request)
    evidence = await asyncio.to_thread(runs.gather_static_evidence)
    while isinstance(verdict := decide_verdict(evidence), RunRequest):
        if verdict.run == "mutated":
            evidence = replace(evidence, fooled_tests=await runs.find_fooled_tests(evidence))
        else:
            tested = await runs.perform_run(verdict.run, evidence, repeat=verdict.repeat)
            evidence = replace(evidence, runs={**evidence.runs, verdict.run: tested.suite})
    return GateResult(
        verdict=_remove_secrets(suite_runner.space, verdict), evidence=evidence, own=runs.own
    )


def to_rejected_result(space: LocalSpace, judged: GateResult, reason: str) -> GateResult:
    """Return `judged` as failed, because a commit hook or a reviewer rejected it for `reason`."""
    evidence = replace(judged.evidence, rejection=reason)
    verdict = decide_verdict(evidence)
    assert isinstance(verdict, Verdict), "a rejection needs no further test run"  # noqa: S101
    return replace(judged, verdict=_remove_secrets(space, verdict), evidence=evidence)


def record_verdict(space: LocalSpace, candidate: str, verdict: Verdict) -> None:
    """Append the `verdict` on a candidate that is already published."""
    body = VerdictRecord(candidate=candidate, verdict=_remove_secrets(space, verdict))
    space.append(Draft(body=body), CHECKER)


def _remove_secrets(space: LocalSpace, verdict: Verdict) -> Verdict:
    """Return `verdict` without the names and text that must not enter the log."""

    def keep_safe(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(name for name in names if not space.scan_for_secrets(name, place="name"))

    return replace(
        verdict,
        reason=_WITHHELD
        if space.scan_for_secrets(verdict.reason, place="name")
        else verdict.reason,
        proving_tests=keep_safe(verdict.proving_tests),
        changed_expectations=keep_safe(verdict.changed_expectations),
        failing_tests=keep_safe(verdict.failing_tests),
        already_failing=keep_safe(verdict.already_failing),
        edited_tests=keep_safe(verdict.edited_tests),
        added_packages=keep_safe(verdict.added_packages),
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
        self.own: TestedTree | None = None

    def gather_static_evidence(self) -> Evidence:
        change = self.mixer.summarize_change(self.base, self.commit)
        queued = ChangeSummary()
        if change.code and self.target != self.base:
            queued = self.mixer.summarize_change(self.target, self.base)
        return replace(
            self.request.evidence,
            change=change,
            excuses=self.suite_runner.settings.excuses,
            added_packages=list_added_packages(self.repository, self.base, self.commit),
            missing_setup=self._describe_missing_setup(change),
            target_has_other_tests=bool(queued.harness),
        )

    def _describe_missing_setup(self, change: ChangeSummary) -> str:
        if not self.suite_runner.commands:  # nothing runs, so nothing needs to be installed
            return ""
        return self.suite_runner.environments.describe_missing_setup(self.commit, change.code)

    async def perform_run(self, name: RunName, evidence: Evidence, *, repeat: bool) -> TestedTree:
        if name == "probe":
            return await self._run_candidate_tests_on_base(evidence)
        commit = await asyncio.to_thread(self._build_commit_for_run, name)
        if repeat:
            tested = await self.suite_runner.rerun_and_drop_flaky_failures(commit)
        elif name in {"base", "target_base"}:
            tested = await self.suite_runner.test_commit(commit, "base")
        else:
            tested = await self.suite_runner.test_commit(commit, name.removesuffix("_start"))
        if name == "own":
            self.own = tested
        elif name == "base" and tested.suite.setup_error:
            raise WaggleError(
                "environment",
                f"the candidate was not judged, because on its base {tested.suite.setup_error}",
                "Fix the setup command or the network, then repeat the command.",
            )
        return tested

    def _build_commit_for_run(self, name: RunName) -> str:
        harness, work = {
            "base": (self.base, self.base),
            "own": (self.commit, self.commit),
            "old": (self.base, self.commit),
            "target": (self.target, self.commit),
            "target_base": (self.target, self.target),
            "target_start": (self.target, self.base),
        }[name]
        return (
            work if harness == work else self.mixer.build_mixed_commit(harness=harness, work=work)
        )

    async def _run_candidate_tests_on_base(self, evidence: Evidence) -> TestedTree:
        probe = await asyncio.to_thread(self.mixer.build_tests_only_commit, self.base, self.commit)
        test_files = (*evidence.change.test_files, *evidence.change.opened_tests)
        emptied = await self._build_empty_test_files(probe, test_files, evidence)
        tested = await self.suite_runner.run_tests_with_modified_files(probe, "probe", emptied)
        if (
            emptied and tested.suite.commands_without_test_names
        ):  # no test is left, or the runner objects
            tested = await self.suite_runner.run_tests_with_modified_files(probe, "probe")
        return tested

    async def _build_empty_test_files(
        self, commit: str, keep: Collection[str], evidence: Evidence
    ) -> dict[str, bytes]:
        """Return empty contents for the test files that a run of `keep` can do without."""
        if evidence.runs["own"].commands_without_test_names:  # only names show which tests are left
            return {}
        others = await asyncio.to_thread(self.mixer.list_skippable_test_files, commit, keep)
        return dict.fromkeys(others, b"")

    async def find_fooled_tests(self, evidence: Evidence) -> tuple[str, ...]:
        """Run some of the base's tests with wrong expected values; return those that still pass."""
        if not any(
            posixpath.splitext(path)[1].lower() in SOURCE_SUFFIXES for path in evidence.change.code
        ):
            return ()  # data and version numbers cannot reach into the tests
        baseline = {name: run.results for name, run in evidence.runs["base"].commands.items()}
        mutated = await asyncio.to_thread(
            mutation_check.mutate_base_tests,
            self.repository,
            self.base,
            baseline,
            self.suite_runner.space.runtime.entropy(32),
            evidence.change.code,
            evidence.change.opened_tests,  # their new expectation may equal the mutated one
        )
        if not mutated.files:
            return ()
        old = await asyncio.to_thread(self._build_commit_for_run, "old")
        emptied = await self._build_empty_test_files(old, mutated.files, evidence)
        test_runs = await self._run_mutated(old, mutated, emptied)
        if not any(mutation_check.passes_mutated_tests(mutated, run) for run in test_runs):
            return ()
        base_runs = await self._run_mutated(self.base, mutated, emptied)
        return tuple(
            name
            for base_run, test_run in zip(base_runs, test_runs, strict=False)
            for name in mutation_check.list_fooled_tests(mutated, base_run, test_run)
        )

    async def _run_mutated(
        self, commit: str, mutated: MutatedTests, emptied: Mapping[str, bytes]
    ) -> tuple[TestRun, ...]:
        tested = await self.suite_runner.run_tests_with_modified_files(
            commit, "mutated", {**emptied, **mutated.files}
        )
        if emptied and not mutated.did_any_run(tested.suite.outcomes):
            tested = await self.suite_runner.run_tests_with_modified_files(
                commit, "mutated", mutated.files
            )
        return tested.test_runs
