"""Tests a published candidate again, because an agent or the user asks for it."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from waggle.agents.reviews import judging
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import Written
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.verdicts import Verdict
from waggle.testrunner.comparison import differential
from waggle.testrunner.runs.runner import TestRun
from waggle.testrunner.suites import recording
from waggle.testrunner.suites.suite_runner import SuiteRunner


async def recheck_candidate(
    suite: SuiteRunner,
    task: Task,
    candidate: BallotCandidate,
    ranked_commands: Sequence[str],
    by: Agent,
    build_key: Callable[[int], str | None],
    *,
    is_own: bool,
) -> tuple[list[tuple[Written, TestRun]], Verdict | None]:
    """Run and record `suite`. Return each entry with its run, and the candidate's verdict.

    The candidate is judged again if `suite` has exactly the `ranked_commands`, unless it `is_own`
    work of `by`. `build_key` returns the idempotency key for each run, counted from 1.
    """
    space = suite.space
    commit = candidate.commit or ""
    verdict = candidate.verdict
    # The base that a candidate declares is untrusted.
    base = task.body.base or candidate.base or ""
    origin = judging.load_origin(space, task, candidate.id, candidate.author, base)
    # A worker has judged its candidate by the queue's tests, and that verdict stands.
    is_from_queue = candidates.get_origin(space.refresh_view(), candidate.id).is_from_worker

    if not is_own and not is_from_queue and {*suite.commands} == {*ranked_commands}:
        judgement = await judging.judge_candidate(suite, task, commit, origin)
        test_runs, verdict = judgement.test_runs, judgement.verdict
        written = judging.record_judgement(space, candidate.id, judgement, build_key, by)
    else:
        _, runs = await judging.run_base_tests(suite, task, commit, origin)
        test_runs = runs.test_runs
        written = [
            recording.record_check(
                space,
                runs.baseline_notes,
                candidate.id,
                test_run,
                by=by,
                key=build_key(number),
                is_task_test=test_run.command in ranked_commands,
            )
            for number, test_run in enumerate(test_runs, 1)
        ]
    return list(zip(written, test_runs, strict=True)), verdict


async def check_answers(suite: SuiteRunner, task: Task, candidate: BallotCandidate) -> None:
    """Check the candidate against the task's answered questions."""
    test_env = await suite.environments.prepare(task.body.base or candidate.base or "")
    directory = os.path.join(suite.directory, "asked")
    await differential.rerun_answered_questions(
        test_env, suite.space, task, candidate.author, directory
    )
