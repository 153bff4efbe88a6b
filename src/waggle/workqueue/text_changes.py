"""What a change of a task's text means for its runs and candidates."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.agents.races.outdated_candidates import format_revision_hint
from waggle.agents.records.runs import list_runs
from waggle.base.errors import WaggleError
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state import claims
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, find_task, read_task_fields
from waggle.core.votes import candidates
from waggle.core.winners.chosen_answers import AnswerReader, find_outdated_candidates
from waggle.core.winners.representatives import find_landed_candidate


def require_open_task(space: LocalSpace, task: Task) -> None:
    """Raise `invalid` if no agent will work on `task` again."""
    landed = find_landed_candidate(space, task.id)
    fields = read_task_fields(space.refresh_view(), task.id)
    is_closed = task.state != "open" and not get_task_state_candidate(fields)
    if landed or is_closed or not task.visible:
        raise WaggleError(
            "invalid",
            f"the message was not sent, because task {shorten_id(task.id)} "
            f"{'has landed' if landed else 'is closed'} and no agent will work on it again",
            "To request the change in a new task, run `waggle task add TITLE`.",
        )


def list_candidates_outlasting_notes(space: LocalSpace, task: Task) -> list[str]:
    """Return the changes for `task` that a new note does not make out of date.

    They were published by hand, or by a version that did not record the task's text.
    """
    view = space.read_snapshot()
    hashes = candidates.read_text_hashes(view.db, task.id)
    under_any_note = {None, AnswerReader(space).read_text_version(task).hash_without_note()}
    changes = candidates.list_landable(view, [task.id])
    return [change.id for change in changes if hashes.get(change.id) in under_any_note]


def explain_text_change(space: LocalSpace, task: Task, holders: Sequence[claims.Claim]) -> str:
    """Return what follows from the new text of `task`, or "". `holders` are its active claims.

    The queue must have been refreshed since the edit.
    """
    db = space.refresh_view()
    name = shorten_id(task.id)
    if find_landed_candidate(space, task.id):
        return (
            f"Task {name} has already landed, so its new text has no effect. To get another "
            "change, add a new task."
        )
    runs = (
        run for claim in holders for run in list_runs(db, task.id, get_writer_replica(claim.by))
    )
    if any(run.status is None for run in runs):
        return f"An agent is working on task {name}, and its work will continue with the new text."
    outdated = [*find_outdated_candidates(space, task)]
    state = find_task(db, task.id).state  # the refresh may have reopened it
    # Only the device that made a worker's candidate reopens its task, and that may be another.
    result = get_task_state_candidate(read_task_fields(db, task.id))
    will_reopen = (
        result is not None
        and result in outdated
        and candidates.get_origin(db, result).is_from_worker
    )
    if state != "open" and not will_reopen:
        fate = "was dropped" if state == "dropped" else "is already done"
        return f"Task {name} {fate}, so its new text has no effect."
    if outdated:
        hint = format_revision_hint(space, task.id, outdated[-1])
        outcome = "be chosen" if task.body.wants_answer else "land"
        return (
            f"The work on task {name} was done for its old text, so it is out of date and cannot "
            f"{outcome}. {hint}"
        )
    return ""
