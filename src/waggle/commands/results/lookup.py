"""Looks up the candidate that a command's argument names."""

from __future__ import annotations

from waggle.commands.context import Context
from waggle.ranking import candidates
from waggle.ranking.ballot import BallotCandidate
from waggle.workqueue.scheduling.leaderboard import load_ballot


def load_candidate(context: Context, name: str, task: str | None = None) -> BallotCandidate:
    """Return a candidate and its evidence, given its id or its agent's name."""
    candidate_id = context.resolve_candidate(name, task, newest=True)
    task_id = candidates.get_task_id(context.space.refresh_view(), candidate_id)
    return load_ballot(context.space, task_id).get_candidate(candidate_id)
