"""Looks up the candidate that a command's argument names."""

from __future__ import annotations

from waggle.commands.context import Context
from waggle.errors import WaggleError
from waggle.ranking import candidates
from waggle.ranking.answer_choice import is_answer
from waggle.ranking.ballot import BallotCandidate
from waggle.utils.text import shorten_id
from waggle.workqueue.scheduling.leaderboard import load_ballot


def load_candidate(context: Context, name: str, task: str | None = None) -> BallotCandidate:
    """Return a candidate and its evidence, given its id or its agent's name."""
    candidate_id = context.resolve_candidate(name, task, newest=True)
    task_id = candidates.get_task_id(context.space.refresh_view(), candidate_id)
    return load_ballot(context.space, task_id).get_candidate(candidate_id)


def refuse_text(candidate: BallotCandidate, refusal: str) -> None:
    """Raise `invalid` if `candidate` is a text. `refusal` says what did not happen."""
    if is_answer(candidate):
        name = shorten_id(candidate.id)
        raise WaggleError(
            "invalid",
            f"{refusal}: {name} is text, not a change to files",
            f"Review it with `waggle diff {name}` and vote instead.",
        )
