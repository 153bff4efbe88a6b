"""Verdicts for candidates of a task with its own tests: in `race`, `remark`, `combine` and `check`.

These commands first run the start commit's tests on the candidate's code, for the ranking. That is
the gate's `old` run, so it is reused here. Unlike in the queue, no failing test is excused, because
making it pass is usually the task.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from msgspec.structs import replace

from waggle.agents.submission import format_unfinished_reason
from waggle.ranking.verdicts import Verdict
from waggle.space import LocalSpace
from waggle.state.agent_questions import find_question
from waggle.state.runs import list_runs
from waggle.testrunner import baselines
from waggle.testrunner.environments import EnvironmentCache, SetupError
from waggle.testrunner.gate import GateRequest, judge_candidate
from waggle.testrunner.mixed_trees import TreeMixer
from waggle.testrunner.runner import TestEnvironment, TestPlan, TestRun
from waggle.testrunner.settings import DEFAULT_TEST_TIMEOUT_S, TestSettings
from waggle.testrunner.suite_run import SuiteRun
from waggle.testrunner.suite_runner import SuiteRunner
from waggle.testrunner.verdict import Evidence, RunName
from waggle.utils.ids import get_writer_replica

HIDDEN_TESTS_FAIL = "hidden tests fail"
ENVIRONMENTS_DIR = "set-up-environments"
"""The directory of a race in which its environments are set up."""


class TaskJudge:
    """Judges candidates that were made for one task on one base."""

    def __init__(
        self,
        space: LocalSpace,
        task: str,
        environments: EnvironmentCache,
        plan: TestPlan,
        directory: str,
    ) -> None:
        """Use the base, tests and limits in `plan`, and check out trees below `directory`."""
        self._space = space
        self._task = task
        self._environments = environments
        self._plan = plan
        timeout_s = plan.timeout_s or DEFAULT_TEST_TIMEOUT_S
        settings = TestSettings(
            commands=plan.tests, timeout_s=timeout_s, report_globs=plan.report_globs
        )
        self._runner = SuiteRunner(space, environments, settings, directory)

    async def find_test_environment(
        self, commit: str, base_env: TestEnvironment
    ) -> TestEnvironment:
        """Return the environment for the base's tests on the code of `commit`.

        If its setup fails, `base_env` is returned, and the verdict reports the failure.
        """
        plan, environments = self._plan, self._environments
        keys = await asyncio.to_thread(
            lambda: set(map(environments.compute_key, (plan.base, commit)))
        )
        if len(keys) == 1:
            return base_env
        mixer = TreeMixer(self._space.repository, plan.tests, plan.work_paths, base_env.environ)
        mixed = await asyncio.to_thread(mixer.build_mixed_commit, harness=plan.base, work=commit)
        try:
            return await environments.prepare(mixed)
        except SetupError:
            return base_env

    async def judge_commit(
        self, commit: str, old_runs: Sequence[TestRun], evidence: Evidence
    ) -> Verdict:
        """Return the verdict on `commit`, given the base's tests on its code."""
        plan, suite_runner = self._plan, self._runner
        baseline = baselines.load_baseline(self._space, self._task)
        known_runs: dict[RunName, SuiteRun] = {}
        if plan.tests and baseline.keys() >= set(plan.tests):
            known_runs["base"] = suite_runner.adopt_baseline(plan.base, baseline).suite
        elif not evidence.unfinished and not evidence.question:
            await suite_runner.run_baseline(plan.base)
        if old_runs and old_runs[0].test_commit is not None:
            known_runs["old"] = suite_runner.adopt_runs(
                old_runs[0].test_commit.commit, old_runs
            ).suite
        evidence = replace(evidence, required_commands=plan.tests, runs=known_runs)
        request = GateRequest(
            base=plan.base, commit=commit, work_paths=plan.work_paths, evidence=evidence
        )
        return (await judge_candidate(suite_runner, request)).verdict

    def read_agent_outcome(self, candidate: str, author: str) -> Evidence:
        """Return what the log records about how the run that produced `candidate` ended."""
        db, replica = self._space.refresh_view(), get_writer_replica(author)
        for run in list_runs(db, self._task, replica):
            if run.candidate == candidate:
                question = find_question(db, self._task, replica, run.slot)
                return Evidence(
                    question=question.text if question else "",
                    unfinished=format_unfinished_reason(run.status, run.exit),
                )
        return Evidence()
