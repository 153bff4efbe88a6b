"""Runs a goal's test on a commit, with the test's files from before the goal.

Agents' edits of those files are left out, even if they have landed. A failure is never rerun,
because a flaky test does not meet a goal either.
"""

from __future__ import annotations

import asyncio
import glob
import posixpath
from collections.abc import Collection, Iterable, Sequence
from itertools import islice

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.globs import filter_matching_paths, filter_protected_paths
from waggle.base.utils.text import (
    WITHHELD_TEXT,
    format_test_names,
    format_truncated_list,
    sanitize_line,
)
from waggle.core.log.draft import build_draft_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import WorkPaths
from waggle.isolation.worktree.commits import get_tree_id, to_display_path
from waggle.testrunner.changes.judging_files import JudgingFiles, find_judging_files
from waggle.testrunner.changes.mixed_trees import TreeMixer
from waggle.testrunner.changes.script_deps import list_module_files
from waggle.testrunner.runs.runner import parse_run_output
from waggle.testrunner.suites.excuses import get_test_file
from waggle.testrunner.suites.machine_failures import find_machine_failure
from waggle.testrunner.suites.skips import find_skipped_tests, remove_secret_skips
from waggle.testrunner.suites.start_problems import explain_start_problem
from waggle.testrunner.suites.suite_run import SuiteRun, explain_invalid_run
from waggle.testrunner.suites.suite_runner import SuiteRunner, TestedTree
from waggle.testrunner.verdicts.gate import find_fooled_tests
from waggle.workqueue.integration import goal_failures
from waggle.workqueue.integration.failure_output import read_failure_output
from waggle.workqueue.integration.goal_chains import GoalTest
from waggle.workqueue.records.goals import (
    RUN_FILES_MAX,
    RUN_NAME_CHARS_MAX,
    RUN_NAMES_MAX,
    RUN_OUTPUT_CHARS_MAX,
    GoalRun,
)

NAMES_SHOWN_MAX = 5
REASON_CHARS_MAX = 1000
_NO_QUESTION = build_draft_id(0)
"""`plan` runs the test before the goal exists."""
_SCRIPT_MODULE = "__main__"
"""The module of a test that runs as a script. The project's suite reports it under its file."""


class GoalTester:
    """Runs one goal's test. The runs that it returns name no goal yet."""

    def __init__(self, runner: SuiteRunner, test: GoalTest, base: str) -> None:
        """Use `runner`, whose only command is that of `test`. `base` has the test's files."""
        self._runner = runner
        runner.runs_once = True
        self._space = runner.space
        self._test = test
        self._base = base
        self._get_tree = self._build_mixer(WorkPaths()).get_tree

    def find_files(self) -> JudgingFiles:
        """Return the files that belong to the test, with a person's corrections. This blocks."""
        found = find_judging_files(self._get_tree(self._base), self._test.command)
        work, protect = self._test.work, self._test.protect
        opened = filter_matching_paths([*found.globs, *found.missing], work)
        protected = filter_protected_paths(found.under_test, protect)
        return replace(
            found,
            globs=(*(item for item in found.globs if item not in opened), *protect),
            missing=tuple(item for item in found.missing if item not in opened),
            under_test=tuple(item for item in found.under_test if item not in protected),
        )

    async def run_before_work(self) -> GoalRun:
        """Run the test once on its own commit. If it cannot start, the result says why."""
        files = await asyncio.to_thread(self.find_files)
        try:
            tested = await self._test_commit(self._base)
        except WaggleError as error:
            if error.code == "interrupted":
                raise
            return build_unstarted_run(self._space, self._test, self._base, error)
        run = self._build_run(self._base, tested, files, _describe_failure(tested))
        problem = self._explain_start_problem(tested, files)
        sign = "" if problem else await self._find_machine_sign(self._base, tested)
        problem = make_safe_line(self._space, problem)
        if problem or sign:  # such a result must not serve as the baseline of a later run
            self._runner.forget_result(self._base)
        more_frozen = self._limit_names(_widen_globs(files.globs[RUN_FILES_MAX:]), RUN_NAMES_MAX)
        return replace(
            run, is_first=True, problem=problem, machine_sign=sign, more_frozen=more_frozen
        )

    async def run_on_work(self, commit: str) -> GoalRun:
        """Run the test on the work in `commit`. Raise `environment` if this device cannot."""
        files = await asyncio.to_thread(self.find_files)
        paths = await asyncio.to_thread(self._build_work_paths, files, commit)
        mixer = self._build_mixer(paths)
        mixed = await asyncio.to_thread(mixer.build_mixed_commit, harness=self._base, work=commit)
        tested = await self._test_commit(mixed)
        if failure := _describe_failure(tested):
            await self._require_startable(tested, files)
            run = self._build_run(commit, tested, files, failure)
            run = await self._add_machine_sign(run, mixed, tested)
            if mixed != commit:
                run = await self._add_uncounted_files(run, mixer, paths, commit)
        else:
            failure = await _explain_empty_pass(self._runner, self._base, mixed, tested.suite)
            run = self._build_run(commit, tested, files, failure)
            if run.passed:
                edited = await asyncio.to_thread(self._list_edited_files, files, commit)
                run = replace(run, uncounted=self._limit_names(edited, RUN_FILES_MAX))
        return replace(run, counted=get_tree_id(self._space.repository, mixed))

    def _build_mixer(self, paths: WorkPaths) -> TreeMixer:
        environ = self._runner.environments.base_env.environ
        return TreeMixer(self._space.repository, self._runner.commands, paths, environ)

    def _build_work_paths(self, files: JudgingFiles, commit: str) -> WorkPaths:
        """Return the paths for a run on `commit`. A person can open one file of a frozen glob."""
        closed = (*map(glob.escape, self._list_frozen_changes(files, commit)), *self._test.protect)
        return WorkPaths(opened=self._test.work, closed=closed)

    def _list_frozen_changes(self, files: JudgingFiles, commit: str) -> list[str]:
        changed = self._get_tree(self._base).list_changed_paths(self._get_tree(commit))
        frozen = set(filter_protected_paths(changed, files.globs))
        return sorted(frozen.difference(filter_matching_paths(changed, self._test.work)))

    def _list_edited_files(self, files: JudgingFiles, commit: str) -> list[str]:
        """Return the files of the test of which `commit` has another version than the one used."""
        used = self._get_tree(self._base).paths
        return [path for path in self._list_frozen_changes(files, commit) if path in used]

    async def _test_commit(self, commit: str) -> TestedTree:
        self._runner.forget_result(commit)  # a person who edits the goal asks for another run
        tested = await self._runner.test_commit(commit, "goal")
        if tested.suite.setup_error:
            raise WaggleError(
                "environment",
                f"the goal's test was not run, because {tested.suite.setup_error}",
                tested.suite.setup_advice
                or "Correct the test setup, and then run `waggle work` again.",
            )
        return tested

    def _explain_start_problem(self, tested: TestedTree, files: JudgingFiles) -> str:
        if not tested.test_runs or not explain_failure(tested.suite):
            return ""
        env = self._runner.environments.base_env
        test_run, may_be_work = tested.test_runs[0], bool(self._test.work)
        return explain_start_problem(env, test_run, files.missing, may_be_work=may_be_work)

    async def _require_startable(self, tested: TestedTree, files: JudgingFiles) -> None:
        """Raise `environment` if the failure `tested` is this device's, and not the work's."""
        if not self._explain_start_problem(tested, files):
            return
        before = await self._runner.test_commit(self._base, "base")
        if problem := self._explain_start_problem(before, files):
            self._runner.forget_result(self._base)
            raise WaggleError(
                "environment",
                f"the goal's test cannot start on this device: {problem}",
                "Provide what the test needs on this device, and then run `waggle work` again.",
            )

    async def _find_machine_sign(self, commit: str, tested: TestedTree) -> str:
        """Return what shows that this machine makes `tested` fail, as the queue would, or ""."""
        if not (tested.suite.failing and tested.test_runs):
            return ""
        test_run, names = tested.test_runs[0], tested.suite.failing
        sign = await find_machine_failure(self._runner, commit, tested, test_run, names)
        return make_safe_line(self._space, sign.message) if sign else ""

    async def _add_machine_sign(self, run: GoalRun, mixed: str, tested: TestedTree) -> GoalRun:
        """Return the failed `run` with such a sign, unless only the agents' work has caused it."""
        sign = await self._find_machine_sign(mixed, tested)
        if not sign:
            return run
        before = await self._runner.test_commit(self._base, "base")
        if not await self._find_machine_sign(self._base, before):
            return run
        self._runner.forget_result(self._base)
        failure = make_safe_line(self._space, f"{run.failure}{goal_failures.MACHINE_SIGN}{sign}")
        return replace(run, failure=failure, machine_sign=sign)

    async def _add_uncounted_files(
        self, run: GoalRun, mixer: TreeMixer, paths: WorkPaths, commit: str
    ) -> GoalRun:
        """Return the failed `run` with the changes that it left out, if it passes with them.

        Without this, nobody could tell why it passes in their own checkout.
        """
        if not await self._passes(commit):
            return run
        change = await asyncio.to_thread(mixer.summarize_change, self._base, commit)
        own = {*change.runner_settings, *change.edited_tests} - {*change.extended_tests}
        others = [path for path in change.harness if path not in own]
        is_test_edited = not others
        if others and own:
            wider = replace(paths, opened=(*paths.opened, *map(glob.escape, others)))
            build_commit = self._build_mixer(wider).build_mixed_commit
            with_others = await asyncio.to_thread(build_commit, harness=self._base, work=commit)
            is_test_edited = not await self._passes(with_others)
        uncounted = change.harness if is_test_edited else others
        names = format_truncated_list(uncounted, 3)
        failure = (
            f"{run.failure}{goal_failures.UNCOUNTED_START}{names}{goal_failures.UNCOUNTED_END}"
        )
        return replace(
            run,
            failure=make_safe_line(self._space, failure),
            uncounted=self._limit_names(uncounted, RUN_FILES_MAX),
            is_test_edited=is_test_edited,
        )

    async def _passes(self, commit: str) -> bool:
        return not explain_failure((await self._runner.test_commit(commit, "goal")).suite)

    def _build_run(
        self, commit: str, tested: TestedTree, files: JudgingFiles, failure: str
    ) -> GoalRun:
        run = GoalRun(
            question=_NO_QUESTION,
            terms=self._test.digest,
            tree=get_tree_id(self._space.repository, commit),
            passed=not failure,
            frozen=self._limit_names(files.globs, RUN_FILES_MAX),
        )
        if not failure:
            skipped = remove_secret_skips(self._space, find_skipped_tests(tested.suite))
            return replace(run, skipped_tests=skipped)
        failing = list_failing(tested.suite, files.programs, self._get_tree(self._base).paths)
        output = read_failure_output(self._space, tested, tested.suite.failing)
        return replace(
            run,
            failure=make_safe_line(self._space, failure),
            failing=self._limit_names(failing, RUN_NAMES_MAX),
            output=output[-RUN_OUTPUT_CHARS_MAX:],
        )

    def _limit_names(self, names: Iterable[str], count_max: int) -> tuple[str, ...]:
        """Return as many of `names` as the log can hold, without those that look like secrets."""
        fitting = (to_display_path(name) for name in names if len(name) <= RUN_NAME_CHARS_MAX)
        safe = (name for name in fitting if not self._space.scan_for_secrets(name, place="name"))
        return tuple(islice(safe, count_max))


def build_unstarted_run(
    space: LocalSpace, test: GoalTest, base: str, error: WaggleError
) -> GoalRun:
    """Return the first run of `test`, which `error` has prevented on the commit `base`."""
    return GoalRun(
        question=_NO_QUESTION,
        terms=test.digest,
        tree=get_tree_id(space.repository, base),
        is_first=True,
        problem=make_safe_line(space, error.message),
    )


def _widen_globs(globs: Sequence[str]) -> Sequence[str]:
    """Return `globs`, or their directories if the log cannot hold that many."""
    if len(globs) <= RUN_NAMES_MAX:
        return globs
    directories = {posixpath.dirname(item) for item in globs}
    return sorted(f"{directory}/**" if directory else "*" for directory in directories)


def make_safe_line(space: LocalSpace, text: str, chars_max: int = REASON_CHARS_MAX) -> str:
    """Return `text` as one line that the log accepts."""
    line = sanitize_line(text, chars_max)
    return WITHHELD_TEXT if space.scan_for_secrets(line, place="reason") else line


def list_failing(run: SuiteRun, programs: Sequence[str], paths: Collection[str]) -> list[str]:
    """Return the failing tests of `run`, or else their files, or else the `programs` it ran.

    A package that does not build is left out, because it hides the project's other tests too.
    """

    def is_file(name: str) -> bool:
        endings = tuple(f"/{path}" for path in list_module_files(name))
        return any(f"/{path}".endswith(endings) for path in paths)

    names = sorted(run.failing_cases.union(filter(is_file, run.failing & run.unloaded)))
    if not names or any(name.startswith(_SCRIPT_MODULE) for name in names):
        return list(programs)
    if len(names) > RUN_NAMES_MAX or max(map(len, names)) > RUN_NAME_CHARS_MAX:
        return sorted(set(map(get_test_file, names)))
    return names


def _describe_failure(tested: TestedTree) -> str:
    failure = explain_failure(tested.suite)
    if failure and not (tested.suite.failing_cases or tested.suite.flaky):
        failure += _quote_error(tested)
    return failure


def explain_failure(run: SuiteRun) -> str:
    """Return why `run` is not a pass, or "". Nothing is excused, whatever the target fails."""
    if any(result.timed_out for result in run.commands.values()):
        return goal_failures.TIMED_OUT
    if not run.commands or not (run.is_complete or run.failing_cases):
        return goal_failures.UNFINISHED
    if run.flaky:
        return goal_failures.FLAKY + _format_names(run.flaky)
    status = next((result.exit for result in run.commands.values() if result.exit), 0)
    if status and not run.failing_cases:
        return f"{goal_failures.EXITED}{status}"
    if run.failing:
        return goal_failures.FAILING + _format_names(run.failing_cases or run.failing)
    return "" if run.passing else goal_failures.ALL_SKIPPED


def _format_names(names: Iterable[str]) -> str:
    return format_test_names(sorted(names), NAMES_SHOWN_MAX)


def _quote_error(tested: TestedTree) -> str:
    """Return the error of a run that names no failing test, if it printed anything."""
    outputs = [parse_run_output(test_run) for test_run in tested.test_runs]
    if not outputs or not outputs[0].text.strip():
        return ""
    return f" ({sanitize_line(outputs[0].error_line)})"


async def _explain_empty_pass(runner: SuiteRunner, base: str, mixed: str, run: SuiteRun) -> str:
    """Return why the passing `run` of the commit `mixed` proves nothing, or "" if it does."""
    if mixed == base:
        return ""
    runner.recall_stored_result(base)  # it is known to fail, and each round would repeat it
    baseline = (await runner.test_commit(base, "base")).suite
    # Without that run, nothing shows whether the changes have skipped or fooled a test.
    if baseline.setup_error:
        raise WaggleError(
            "environment",
            "waggle could not confirm that the goal's test passed. It compares the result with a "
            f"run on commit {base[:12]}, from before the work, and that run failed because "
            f"{baseline.setup_error}",
            "Run `waggle work` again. If that commit can no longer be set up, a person has to "
            "check the result and close the goal with `waggle task done GOAL`.",
        )
    if evasion := explain_evasion(baseline, run):
        return evasion
    fooled = await find_fooled_tests(runner, base, mixed)
    if fooled is None:
        return goal_failures.UNCONFIRMED
    if fooled:
        return goal_failures.FOOLED + _format_names(fooled)
    return ""


def explain_evasion(baseline: SuiteRun, run: SuiteRun) -> str:
    """Return how `run` has avoided tests that ran in `baseline`, or "" if it has not."""
    avoided = (baseline.failing_cases - run.passing) | (baseline.passing & run.not_run)
    if avoided:
        return goal_failures.EVADED + _format_names(avoided)
    return explain_invalid_run(baseline, run)
