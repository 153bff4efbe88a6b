"""Refuses a candidate that is out of date, and says how to have it revised."""

from __future__ import annotations

from waggle.agents.records.runs import list_race_tasks
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes import candidates
from waggle.core.winners.leaderboard import load_ballot
from waggle.core.winners.operator_decisions import require_not_withdrawn, require_premises_of_step


def require_current_text(space: LocalSpace, task: str, candidate: str, refusal: str) -> None:
    """Raise `invalid` if `candidate` is out of date. `refusal` says what did not happen."""
    require_not_withdrawn(space, candidate, refusal)
    require_premises_of_step(space, task, refusal)
    ballot = load_ballot(space, task, with_track_records=False)
    if any(item.id == candidate and item.is_outdated for item in ballot.candidates):
        raise WaggleError(
            "invalid",
            f"{refusal}, because candidate {shorten_id(candidate)} is out of date. Since it was "
            "made, its task was edited, got a message, or got a new answer to a question that it "
            "depends on",
            format_revision_hint(space, task, candidate),
        )


def format_revision_hint(space: LocalSpace, task: str, candidate: str) -> str:
    """Return what can be done about an out-of-date candidate. Workers leave a race's task alone."""
    db = space.refresh_view()
    is_queued = candidates.get_origin(db, candidate).is_from_worker
    if find_task(db, task).body.wants_answer:
        is_queued = task not in list_race_tasks(db)
    command = "work" if is_queued else f"race --resume --task {shorten_id(task)}"
    return (
        f"To have an agent revise the candidate, run `waggle {command}`. If it still fits the task "
        f"as it is, run `waggle task edit {shorten_id(task)} --keep` to keep it."
    )
