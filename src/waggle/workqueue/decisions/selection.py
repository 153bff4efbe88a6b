"""Finds the files of a candidate, or the unfinished work that a task stands for."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from waggle.agents.races.running import list_running_agents
from waggle.agents.records.runs import list_runs
from waggle.agents.runs.checkpointer import UnfinishedWork, find_unfinished_work
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.entry_files import find_entry_files
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import is_answer
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners import leaderboard

_UNFINISHED = frozenset({None, "paused", "stopped"})
"""The statuses of a run whose agent may continue."""


def resolve_candidate_revision(space: LocalSpace, candidate: BallotCandidate) -> str | None:
    """Return the commit or tree with a candidate's files, or None for a text candidate.

    Raises `not_found` if the files have not been synced yet.
    """
    if candidate.commit or not isinstance(msgspec.json.decode(candidate.content), list):
        return candidate.commit
    directory = find_entry_files(space, candidate.author, candidate.at)
    if directory is None:
        raise WaggleError(
            "not_found",
            f"the files of {candidate.name}'s candidate have not been synced yet",
            "Run `waggle sync`.",
        )
    return space.objects.git.run_text("rev-parse", directory)


def select_unfinished_work(
    space: LocalSpace, task: Task, agent: str | None
) -> UnfinishedWork | None:
    """Return the work of a running `agent` or of the newest, or of a run that left no candidate."""
    db = space.refresh_view()
    running = list_running_agents(space, task.id)
    slots = {item.slot for item in running if item.is_local}
    has_candidates = bool(leaderboard.load_ballot(space, task.id).candidates)
    runs = [run for run in list_runs(db, task.id, space.replica) if agent in {None, run.name}]
    if slots:
        runs = [run for run in runs if run.slot in slots]
    elif has_candidates:
        return None
    else:
        runs = [run for run in runs if run.status in _UNFINISHED]
    if not runs and running and not slots:
        raise WaggleError(
            "not_found",
            f"the changes for task {shorten_id(task.id)} cannot be shown here, because another "
            "device is still working on them",
            f"Run `waggle diff {shorten_id(task.id)}` on that device.",
        )
    if not runs:
        return None
    work = find_unfinished_work(space, task, runs[-1])
    others = (
        f"; to see another agent's work, run `waggle diff {shorten_id(task.id)} {runs[0].name}`"
    )
    return replace(work, caption=work.caption + others) if len(runs) > 1 else work


def refuse_text(candidate: BallotCandidate, refusal: str) -> None:
    """Raise `invalid` if `candidate` is a text. `refusal` says what did not happen."""
    if is_answer(candidate):
        name = shorten_id(candidate.id)
        raise WaggleError(
            "invalid",
            f"{refusal}: {name} is text, not a change to files",
            f"To read it, run `waggle diff {name}`. You can then vote on it.",
        )
