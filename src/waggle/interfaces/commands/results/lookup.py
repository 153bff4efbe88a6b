"""Looks up the candidate that a command's argument names."""

from __future__ import annotations

from waggle.core.votes import candidates
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners.leaderboard import load_ballot
from waggle.interfaces.commands.context import Context


def load_candidate(
    context: Context, name: str, task: str | None = None, *, with_track_records: bool = True
) -> BallotCandidate:
    """Return a candidate and its evidence, given its id or its agent's name."""
    candidate_id = context.resolve_candidate(name, task, newest=True)
    task_id = candidates.get_task_id(context.space.refresh_view(), candidate_id)
    ballot = load_ballot(context.space, task_id, with_track_records=with_track_records)
    return ballot.get_candidate(candidate_id)
