"""Test a candidate, and the trees that mix its code or tests with others, at the least cost."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.isolation.worktree.commits import get_tree_id
from waggle.testrunner.changes.mixed_trees import TreeMixer
from waggle.testrunner.ecosystems import placeholders
from waggle.testrunner.runs.run_cache import Reuse
from waggle.testrunner.suites import selection
from waggle.testrunner.suites.command_order import (
    add_earlier_builds,
    list_passed_checks,
    list_test_commands,
    list_unaffected_checks,
)
from waggle.testrunner.suites.flaky import Expectation
from waggle.testrunner.suites.intended_failures import (
    IntendedFailures,
    join_files,
    list_edited_tests,
    list_new_names,
)
from waggle.testrunner.suites.suite_run import (
    SuiteRun,
    build_suite_run,
    find_expected_failures,
    format_command_as_test_name,
)
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree
from waggle.testrunner.verdicts.verdict import Evidence, RunName


class Commits(Struct, frozen=True, kw_only=True):
    """A candidate, the commit that its agent started from, and the target's commit below that."""

    target: str
    base: str
    candidate: str


def plan_reruns(run: RunName, evidence: Evidence, edits: IntendedFailures) -> Expectation:
    """Return what decides the reruns of `run`, in which the tests in `edits` meet other code."""
    if run in {"base", "target_base"}:
        return Expectation()
    base = evidence.runs["base"]
    if run == "own":
        excused = list_excused_failures(evidence)
        return Expectation(failures=excused, judges_change=True, must_pass=base.passing)
    if run != "probe":
        excused = list_excused_failures(evidence)
        if run == "target":
            excused |= evidence.broken_by_queue
        return Expectation(failures=excused, intended=edits, judges_change=run != "target_start")
    return Expectation(
        failures=base.failing - base.passed_alone,
        has_load_errors=True,
        intended=replace(edits, existing_tests=base.outcomes),
    )


def list_excused_failures(evidence: Evidence) -> frozenset[str]:
    """Return the failures that do not count against the candidate."""
    base = evidence.runs["base"]
    required = (base.commands[name] for name in evidence.required_commands if name in base.commands)
    unexcused = {name for result in required for name in result.results.failing}
    return find_expected_failures(base, evidence.excuses) - (unexcused - evidence.race_excuses)


class TreeRuns:
    """Performs the runs that `RunName` describes, except those of the base and the target."""

    def __init__(
        self, runner: SuiteRunner, mixer: TreeMixer, commits: Commits, *, may_derive: bool
    ) -> None:
        self._runner = runner
        self._mixer = mixer
        self._commits = commits
        self._may_derive = may_derive
        self._results: dict[str, TestedTree] = {}
        self._on_candidate = TestedTree(SuiteRun())
        """A run of all commands on the candidate as it is, perhaps with only some test files."""
        self._discarded: list[tuple[str, Sequence[str], TestedTree]] = []
        """The runs of some test files that a full run has replaced, by commit and files."""

    def build_commit(self, name: RunName) -> str:
        """Return the commit that the run `name` tests."""
        commits = self._commits
        harness, work = {
            "own": (commits.candidate, commits.candidate),
            "old": (commits.base, commits.candidate),
            "target": (commits.target, commits.candidate),
            "target_start": (commits.target, commits.base),
        }[name]
        if harness == work:
            return work
        return self._mixer.build_mixed_commit(harness=harness, work=work)

    async def run(self, name: RunName, evidence: Evidence) -> TestedTree:
        """Return the result of the run `name`, which may be derived from that of a similar tree."""
        commit = await asyncio.to_thread(self.build_commit, name)
        if commit not in self._results:
            derived = await self._derive(name, commit, evidence)
            self._results[commit] = derived or await self._run_in_full(name, commit, evidence)
        return self._results[commit]

    async def _run_in_full(self, name: RunName, commit: str, evidence: Evidence) -> TestedTree:
        # A failure in `target_start` excuses one in `target`, so the candidate has no say in it.
        newer = self._commits.base if name == "target_start" else self._commits.candidate
        edits = await asyncio.to_thread(self._find_edits, commit, newer)
        expectation = plan_reruns(name, evidence, edits)
        spared = await asyncio.to_thread(self._list_spared_commands, commit, evidence)
        tested = await self._runner.without_commands(spared).test_commit(
            commit, name.removesuffix("_start"), for_verdict=expectation
        )
        if spared and not tested.suite.setup_error:
            tested = _add_spared_commands(tested, self._on_candidate)
        if commit == self._commits.candidate:
            self._on_candidate = tested
        return tested

    def _list_spared_commands(self, commit: str, evidence: Evidence) -> list[str]:
        """Return the checks that need not run on `commit`, because they passed on the candidate."""
        base, change = evidence.runs["base"], evidence.change
        own = self._on_candidate.suite
        if not own.commands:
            return []
        if commit == self._commits.candidate:
            return list_passed_checks(base, own)
        files = self._find_affected_files(commit, self._commits.candidate, base)
        if not files or not files <= self._mixer.get_tree(self._commits.candidate).paths:
            return []  # that a check did not read a deleted file shows nothing
        edits_tests = not {*change.edited_tests} <= {*change.extended_tests}
        return list_unaffected_checks(base, own, files, edits_tests=edits_tests)

    def _find_affected_files(self, tested: str, commit: str, base: SuiteRun) -> frozenset[str]:
        """Return the test files that set `commit` apart from `tested`, or none if more does."""
        before, after = self._mixer.get_tree(tested), self._mixer.get_tree(commit)
        known = self._mixer.get_tree(self._commits.base).paths
        # Only a run can show whether a new file has tests.
        new = filter(selection.can_run_alone, (before.paths | after.paths) - known)
        test_files = selection.list_reported_files(base, known).union(new)
        return selection.find_affected_test_files(before, after, test_files)

    async def _derive(self, name: RunName, commit: str, evidence: Evidence) -> TestedTree | None:
        """Return the result of `commit` without a full run of its own, or None if it needs one.

        The candidate's result follows from that with the base's tests, and that one from the result
        with the target's. So each version of a test file runs once.
        """
        base = evidence.runs["base"]
        if name not in {"own", "old"} or not (self._may_derive and evidence.change.code):
            return None
        source: RunName = "old"
        if await asyncio.to_thread(self.build_commit, "old") == commit:
            source = "target"
        source_commit = await asyncio.to_thread(self.build_commit, source)
        files = await asyncio.to_thread(self._find_affected_files, source_commit, commit, base)
        paths = self._mixer.get_tree(source_commit).paths | self._mixer.get_tree(commit).paths
        is_selected = selection.build_file_matcher(files, paths)
        if not files or not base.reported_names or None in map(is_selected, base.reported_names):
            return None
        if self._runner.find_cached_result(commit):
            return None
        selected = await self._run_selected(commit, files, evidence)
        if selected is None:
            return None
        if self._commits.target == self._commits.base:
            source = "old"  # the same tree, and logs should name it as the verdict does
        full = await self.run(source, evidence)
        expected = list_excused_failures(evidence)
        broken = {test for test in full.suite.failing_cases - expected if not is_selected(test)}
        expected |= broken
        suite = selection.derive_suite_run(base, full.suite, selected.suite, is_selected, expected)
        if suite is None or not await self._fail_on_tree_too(broken, full.suite, commit, base):
            return None
        return _describe_derived_tree(suite, full, selected)

    async def _fail_on_tree_too(
        self, broken: set[str], source: SuiteRun, commit: str, base: SuiteRun
    ) -> bool:
        """Return whether the tests `broken`, which fail in `source`, all fail on `commit` too.

        Reruns have confirmed them, and their files are the same, so one run of them settles it.
        That run is needed because a test can check for a file that only `commit` has.
        """
        if not broken:
            return True
        if not broken.isdisjoint(source.passed_alone):  # only a full run can judge those
            return False
        failed = [name for name in source.commands if source.select_command(name).failing & broken]
        tested = await self._runner.run_tests_with_modified_files(
            commit,
            "rerun",
            only_tests=sorted(broken),
            commands=add_earlier_builds(failed, (base, source)),
        )
        return tested.suite.is_complete and broken <= tested.suite.failing_cases

    async def _run_selected(
        self, commit: str, files: frozenset[str], evidence: Evidence
    ) -> TestedTree | None:
        """Run the test `files` of `commit`. Return None if that cannot stand for a full run."""
        paths = self._mixer.get_tree(commit).paths
        kept = files & paths
        results = evidence.runs["base"].commands.values()
        if not kept and all(result.results.outcomes for result in results):  # nothing would run
            return TestedTree(SuiteRun())
        spared = await asyncio.to_thread(self._list_spared_commands, commit, evidence)
        expected = list_excused_failures(evidence)
        selected = await self._runner.run_tests_with_modified_files(
            commit,
            "selected",
            only_tests=sorted(kept or files),
            commands=[command for command in self._runner.commands if command not in spared],
            reuse=Reuse(lambda test: test in expected),
        )
        if commit == self._commits.candidate and selected.suite.is_complete:
            self._on_candidate = selected
        if not selection.is_clean_run(selected.suite, expected):
            self._discarded.append((commit, sorted(kept or files), selected))
            return None  # these tests may depend on others, or be flaky
        new = kept - self._mixer.get_tree(self._commits.base).paths
        if not new <= selection.list_reported_files(selected.suite, paths):
            return None  # a file without tests may be one that the runner loads for all of them
        return selected

    async def list_runs_with_change(self, evidence: Evidence) -> list[tuple[str, SuiteRun]]:
        """Return each run that had the candidate's code, with its commit.

        That includes a run of some test files, if a test failed there and passed in the full run.
        """
        runs = {commit: tested.suite for commit, tested in self._results.items()}
        if "old" in evidence.runs:  # a race starts with this run
            runs.setdefault(await asyncio.to_thread(self.build_commit, "old"), evidence.runs["old"])
        if "target_start" in evidence.runs:
            runs.pop(await asyncio.to_thread(self.build_commit, "target_start"), None)
        # A derived run only repeats what is known of its source.
        by_tree = {
            get_tree_id(self._runner.space.repository, commit): (commit, run)
            for commit, run in runs.items()
            if not run.is_derived
        }
        listed = list(by_tree.values())
        for commit, files, selected in self._discarded:
            full, failing = runs.get(commit, selected.suite), selected.suite.failing
            if passed_later := failing - full.failing - full.flaky:
                expectation = Expectation(failures=failing - passed_later)
                tested = await self._runner.drop_flaky_failures(
                    commit, selected, expectation, files
                )
                listed.append((commit, tested.suite))
        return listed

    def _find_edits(
        self, older: str, newer: str, code: Sequence[str] = (), tests: Iterable[str] = ()
    ) -> IntendedFailures:
        """Return the tests that `newer` edits, and the names that it adds to `code` for `tests`."""
        before, after = self._mixer.get_tree(older), self._mixer.get_tree(newer)
        names = list_new_names(
            base=join_files(before, code),
            code=join_files(after, code),
            tests=join_files(after, tests),
        )
        return IntendedFailures(edited_tests=list_edited_tests(before, after), missing_names=names)

    async def run_probe(self, evidence: Evidence) -> TestedTree:
        """Run the candidate's tests on its base's code, with the commands that can prove it."""
        base, candidate, change = self._commits.base, self._commits.candidate, evidence.change
        own = evidence.runs["own"]
        commands = add_earlier_builds(list_test_commands(own), (evidence.runs["base"], own))
        if not commands:
            return TestedTree(SuiteRun())
        probe = await asyncio.to_thread(self._mixer.build_tests_only_commit, base, candidate)
        paths = self._mixer.get_tree(probe).paths
        changed = {*change.test_files, *change.opened_tests} & paths
        files = selection.select_test_files(own, sorted(changed))
        if selection.list_reported_files(own, paths).isdisjoint(files):  # they are only helpers
            files = ()
        run_tests = partial(
            self._runner.run_tests_with_modified_files,
            probe,
            "probe",
            commands=commands,
            reuse=Reuse(),
        )
        tested = await run_tests(only_tests=files)
        if files and not tested.suite.count_tests():  # the runner may object to the selection
            tested, files = await run_tests(), ()
        tested = await self._drop_effects_of_placeholders(tested, evidence.runs["base"])
        edits = await asyncio.to_thread(self._find_edits, base, candidate, change.code, changed)
        expected = plan_reruns("probe", evidence, edits)
        return await self._runner.drop_flaky_failures(probe, tested, expected, files)

    async def _drop_effects_of_placeholders(self, probe: TestedTree, base: SuiteRun) -> TestedTree:
        """Return `probe` without the commands that the placeholders fail without any new test.

        A command that fails as a whole may only have checked their style.
        """
        newly_failing = probe.suite.failing - base.failing
        suspects = [
            command
            for command in probe.suite.commands
            if format_command_as_test_name(command) in newly_failing
        ]
        if not suspects:
            return probe
        commit = await asyncio.to_thread(
            self._mixer.build_placeholders_commit, self._commits.base, self._commits.candidate
        )
        if commit == self._commits.base:
            return probe
        control = await self._runner.run_tests_with_modified_files(
            commit,
            "probe",
            only_tests=base.reported_names[:1],  # whether it gets that far is all that matters
            commands=add_earlier_builds(suspects, [base]),
            reuse=Reuse(),
        )
        rejected = {
            command
            for command in suspects
            if control.suite.setup_error
            or format_command_as_test_name(command) in control.suite.failing
        }
        kept = {
            command: result
            for command, result in probe.suite.commands.items()
            if rejected.isdisjoint(add_earlier_builds([command], [base]))
            or any(placeholders.FAILURE in text for text in result.results.messages.values())
        }
        test_runs = tuple(test_run for test_run in probe.test_runs if test_run.command in kept)
        return TestedTree(build_suite_run(kept), test_runs)


def _add_spared_commands(tested: TestedTree, on_candidate: TestedTree) -> TestedTree:
    """Return `tested` with the results that the commands which it lacks had `on_candidate`."""
    results = {**on_candidate.suite.commands, **tested.suite.commands}
    test_runs = {run.command: run for run in (*on_candidate.test_runs, *tested.test_runs)}
    return TestedTree(build_suite_run(results), tuple(test_runs.values()))


def _describe_derived_tree(suite: SuiteRun, full: TestedTree, selected: TestedTree) -> TestedTree:
    """Return `suite` with a log for each command: that of the run in which it ran the most."""
    test_runs = {test_run.command: test_run for test_run in selected.test_runs}
    for test_run in full.test_runs:
        result = suite.commands[test_run.command]
        if result.results.outcomes:
            ended = replace(test_run.ended, exit=result.exit)
            test_runs[test_run.command] = replace(test_run, ended=ended, results=result.results)
        else:
            test_runs.setdefault(test_run.command, test_run)
    ordered = (test_runs[command] for command in suite.commands if command in test_runs)
    return TestedTree(suite, tuple(ordered))
