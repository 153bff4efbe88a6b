"""Finds the candidate, or the unfinished work, that a task stands for."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from waggle.agents.races.running import list_running_agents
from waggle.agents.records.runs import list_runs
from waggle.agents.runs.checkpointer import UnfinishedWork, find_unfinished_work
from waggle.base.errors import WaggleError
from waggle.base.utils.text import quote_untrusted, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.entry_files import find_entry_files
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import is_answer
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners import leaderboard
from waggle.workqueue.scheduling.representatives import find_queue_representative

_UNFINISHED = frozenset({None, "paused", "stopped"})
"""The statuses of a run whose agent may continue."""


def find_leading_candidate(space: LocalSpace, task: Task) -> BallotCandidate:
    """Return the task's top candidate; raise `not_found` if it has none or it is not synced."""
    outcome = leaderboard.rank_candidates(space, task.id)
    if outcome.winner is not None:
        leaderboard.require_candidate_files(space, outcome.winner)
        return outcome.winner
    ballot = leaderboard.load_ballot(space, task.id)
    # The queue excuses tests that already fail.
    if queued_id := find_queue_representative(space, ballot, include_review=True):
        queued = ballot.get_candidate(queued_id)
        leaderboard.require_candidate_files(space, queued)
        return queued
    if not outcome.places:
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} {quote_untrusted(task.body.title, 60)} has no candidates "
            "yet",
            "Run `waggle task list` (--all adds finished tasks) and specify another task.",
        )
    if task.body.wants_answer:
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} has no answer that can be chosen",
            f"`waggle show {shorten_id(task.id)}` lists its answers and says why.",
        )
    best_id = shorten_id(outcome.places[0].candidate.id)
    raise WaggleError(
        "not_found",
        sanitize_line(outcome.said, 300),
        f"`waggle diff {best_id}` shows the best candidate's changes, and `waggle apply "
        f"{best_id}` applies them anyway.",
    )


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
            f"task {shorten_id(task.id)} runs on another device, which has its changes so far",
            f"Run `waggle diff {shorten_id(task.id)}` on that device.",
        )
    if not runs:
        return None
    work = find_unfinished_work(space, task, runs[-1])
    others = f"; for another, run `waggle diff {shorten_id(task.id)} {runs[0].name}`"
    return replace(work, caption=work.caption + others) if len(runs) > 1 else work


def refuse_text(candidate: BallotCandidate, refusal: str) -> None:
    """Raise `invalid` if `candidate` is a text. `refusal` says what did not happen."""
    if is_answer(candidate):
        name = shorten_id(candidate.id)
        raise WaggleError(
            "invalid",
            f"{refusal}: {name} is text, not a change to files",
            f"Review it with `waggle diff {name}` and vote instead.",
        )
