"""The edits to shared files that a run takes over from the work that it continues."""

from __future__ import annotations

from msgspec import Struct

from waggle.agents.records.agent_questions import AgentQuestion, find_question_that_started_run
from waggle.agents.records.runs import Run, list_latest_checkpoints
from waggle.agents.runs import edit_checkpoints, edit_offers
from waggle.agents.runs.edit_offers import FileEdits
from waggle.base.errors import NotFoundError
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.votes.candidates import get_origin


class ContinuedWork(Struct, frozen=True, kw_only=True):
    """What a run of the queue continues, apart from a candidate."""

    commit: str | None = None
    """The commit whose change it starts with, which may be a checkpoint."""
    question: AgentQuestion | None = None
    """The question whose answer it gets."""


def read_inherited_edits(
    space: LocalSpace, run: Run, candidate: str | None, continued: ContinuedWork
) -> FileEdits:
    """Return the edits of what `run` continues. Raises like `edit_offers.read_candidate_edits`."""
    view = space.read_snapshot()
    if not view.has_entries("files") and not view.has_entries("file_drafts"):
        return {}
    db = view.db
    # A run's edits include those that it has inherited, so the latest work comes first.
    earlier_runs = []
    question = continued.question
    question = question or find_question_that_started_run(db, run.task, space.replica, run.slot)
    if question:
        earlier_runs.append((f"run-{question.slot}", question.replica))
    for checkpoint in list_latest_checkpoints(db, run.task):
        is_candidate = candidate and get_origin(db, candidate).commit == checkpoint.commit
        if checkpoint.commit == continued.commit and not is_candidate:
            earlier_runs.append((checkpoint.run, get_writer_replica(checkpoint.writer)))
    for label, replica in earlier_runs:
        try:
            edits = edit_checkpoints.read_run_edits(space, run.task, label, replica)
        except NotFoundError:
            if not (candidate and edit_offers.list_offers(view, candidate)):
                raise
            break  # the checkpoint is gone, but the candidate's edits are in the log
        if edits is not None:
            return edits
    if candidate:
        return edit_offers.read_unapplied_edits(space, candidate)
    return {}
