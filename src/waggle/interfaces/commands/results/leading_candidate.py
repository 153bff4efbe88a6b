"""Finds the candidate that the id of a task stands for."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.text import quote_title, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners import leaderboard
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.interfaces.commands.states.queue_state import read_queue_tasks
from waggle.interfaces.registry import is_package_present


def find_leading_candidate(space: LocalSpace, task: Task) -> BallotCandidate:
    """Return the task's top candidate; raise `not_found` if it has none or it is not synced."""
    outcome = leaderboard.rank_candidates(space, task.id)
    if outcome.winner is not None:
        leaderboard.require_candidate_files(space, outcome.winner)
        return outcome.winner
    if is_package_present("workqueue"):  # the queue excuses tests that already fail
        from waggle.workqueue.scheduling.representatives import find_queue_representative

        ballot = leaderboard.load_ballot(space, task.id)
        if queued_id := find_queue_representative(space, ballot, include_review=True):
            queued = ballot.get_candidate(queued_id)
            leaderboard.require_candidate_files(space, queued)
            return queued
    if not outcome.places:
        raise WaggleError(
            "not_found",
            f"task {quote_title(task.body.title)} ({shorten_id(task.id)}) has no candidates yet",
            "Wait until an agent has finished it, or name another task. To list the tasks, run "
            "`waggle task list` (--all adds finished ones).",
        )
    if task.body.wants_answer:
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} has no answer that can be chosen",
            "To see its answers and why each is ruled out, run `waggle show "
            f"{shorten_id(task.id)}`.",
        )
    best_id = shorten_id(outcome.places[0].candidate.id)
    explanation = sanitize_line(outcome.said, len(outcome.said)).removesuffix(".")
    raise WaggleError(
        "not_found",
        f"task {shorten_id(task.id)} has no winner. {explanation}",
        f"To see the best candidate's changes, run `waggle diff {best_id}`. To apply them anyway, "
        f"run `waggle apply {best_id}`.",
    )


def find_candidate_to_reject(space: LocalSpace, task: Task) -> str:
    """Return the candidate of `task` that `status` shows; raise `not_found`."""
    if task.body.wants_answer:
        decision = AnswerReader(space).read_decision(task)
        if task.body.needs_person and not decision.answers:
            name = shorten_id(task.id)
            raise WaggleError(
                "not_found",
                f"nothing was rejected, because question {name} has no answer yet",
                f"To answer it, also with a no, run `waggle approve {name} --text ANSWER`.",
            )
        return (decision.in_review or find_leading_candidate(space, task)).id
    queued = read_queue_tasks(space).get(task.id)
    if queued and queued.result:
        return queued.result
    return find_leading_candidate(space, task).id
