"""Finds an input that separates tied candidates, and records its correct value as a test."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import TYPE_CHECKING

import msgspec

from waggle.agents.reviews.judge import SEVERAL_CORRECT, Judgment, ask_judge
from waggle.agents.runs.query import Payer
from waggle.agents.runs.task_text import list_answer_files, load_prompt_with_answers
from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.base.utils.text import shorten_id
from waggle.core.log.format import statements
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.tiebreak import Answer, Question, get_latest_answer_time
from waggle.core.winners import leaderboard
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.testrunner.comparison import differential
from waggle.testrunner.comparison.differential import CallComparison, OpenQuestion
from waggle.testrunner.runs.runner import TestEnvironment

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


QUESTION_FILE = "question.json"
"""The file that stores a task's most recent question."""


def compare_tied_candidates(
    space: LocalSpace,
    task: Task,
    test_env: TestEnvironment,
    worktrees_dir: str,
    on_progress: Callable[[str], None],
) -> CallComparison:
    """Run the same calls on the candidates that are tied for first place; raise `not_found`."""
    tied = _find_tied_candidates(space, task)
    if len(tied) <= 1 or not task.body.base:
        raise WaggleError(
            "not_found",
            "there is no tie to break, because no two different changes are tied for first place",
            f"Run `waggle choose {shorten_id(task.id)}` to see the ranking.",
        )

    with ScratchDir(worktrees_dir).use_temporarily() as directory:
        return asyncio.run(
            differential.run_calls_on_all_candidates(
                test_env,
                space,
                task,
                tied,
                f"{directory}/result",
                on_progress,
            )
        )


def _find_tied_candidates(space: LocalSpace, task: Task) -> Mapping[str, str]:
    """Return the commits of the distinct candidates that are tied for first place, by id."""
    tied = leaderboard.rank_candidates(space, task.id).equals
    return {candidate.id: candidate.commit for candidate in tied if candidate.commit}


def open_next_question(
    space: LocalSpace, task: Task, comparison: CallComparison
) -> OpenQuestion | None:
    """Save and return the question on which the remaining tied candidates differ most, if any."""
    pending = comparison.find_most_divisive_call(_find_tied_candidates(space, task))
    if pending is not None:
        write_cache_file(space.get_run_path(task.id, QUESTION_FILE), msgspec.json.encode(pending))
    return pending


def load_last_question(space: LocalSpace, task: Task) -> OpenQuestion:
    """Return the question that was last asked about `task`; raise `usage` if there is none."""
    pending = read_cache_file(space.get_run_path(task.id, QUESTION_FILE), OpenQuestion)
    if pending is None:
        raise WaggleError(
            "usage",
            "your answer was not recorded, because waggle has not asked a question to break the "
            "tie yet",
            f"Run `waggle question {shorten_id(task.id)}` first to see the numbered values.",
        )
    return pending


def have_judge_answer(
    space: LocalSpace,
    task: Task,
    pending: OpenQuestion,
    judge: str,
    test_env: TestEnvironment,
    worktrees_dir: str,
    asker: Agent,
) -> tuple[str | None, Judgment]:
    """Ask the agent `judge`, and record and return the value that it picks, with its verdict.

    The values are shuffled, so that their order gives nothing away. `asker` records the cost. If
    the judge finds several values correct, the value is None and no test is added. It is not asked
    that question again, because chance would turn a repeated question into a pick.
    """
    task_text = load_prompt_with_answers(space, task)
    values = sorted(side.value for side in pending.question.sides)
    subject = msgspec.json.encode([judge, task_text, pending.call.serialized, values])
    name = f"judge-{blake2b(subject, digest_size=8).hexdigest()}.json"
    open_verdict_path = space.get_run_path(task.id, name)
    if earlier := read_cache_file(open_verdict_path, Judgment):
        return None, earlier
    base = task.body.base or ""
    shuffle_key = space.runtime.entropy(16)
    sides = sorted(
        pending.question.sides,
        key=lambda side: blake2b(side.value.encode(), key=shuffle_key).digest(),
    )
    verdict = asyncio.run(
        ask_judge(
            test_env,
            base,
            judge,
            task_text,
            Question(pending.question.call, tuple(sides)),
            tempfile.mkdtemp(prefix="judge-", dir=worktrees_dir),
            space.get_run_path(task.id, "judge.log"),
            Payer(space, asker, "judge", task.id),
            attachments=list_answer_files(space, task),
        )
    )
    if verdict.number == SEVERAL_CORRECT:
        write_cache_file(open_verdict_path, msgspec.json.encode(verdict))
        return None, verdict
    correct_value = sides[verdict.number - 1].value
    record_answer_as_test(space, task, pending, correct_value, verdict.by)
    return correct_value, verdict


def record_answer_as_test(
    space: LocalSpace,
    task: Task,
    pending: OpenQuestion,
    correct_value: str,
    by: Agent,
    operator_key: Ed25519PrivateKey | None = None,
    journal_key: str | None = None,
) -> None:
    """Record the correct value as a test of the task, for current and future candidates.

    A user's answer is signed with `operator_key`, like a ruling. A judge's answer is not.
    """
    timestamp = space.next_decision_time(get_latest_answer_time(space.refresh_view(), task.id))
    body = Answer(task=task.id, call=pending.call.serialized, value=correct_value, made=timestamp)
    if operator_key is not None:
        body = statements.sign_statement(operator_key, body, space.name)
    values = {
        candidate_id: entry.value
        for entry in pending.question.sides
        for candidate_id in entry.candidates
    }
    candidates = leaderboard.load_ballot(space, task.id).candidates
    # Only one of each group of identical candidates was run.
    value_by_result = {entry.result: values[entry.id] for entry in candidates if entry.id in values}
    for entry in candidates:
        if entry.result in value_by_result:
            differential.record_call_value(
                space, entry.id, pending.call, value_by_result[entry.result]
            )
    space.append(Draft(body=body, key=journal_key), by)
    space.commit_journal()
