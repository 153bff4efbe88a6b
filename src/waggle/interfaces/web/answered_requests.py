"""What people had asked of the agent that made a candidate: notes, rejections and comments.

The log does not hold the prompts, so a request is listed only if other entries show that it was in
one. A request that came too late for the agent is left out.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from itertools import product

from msgspec import Struct

from waggle.agents.records import remarks, runs, steering
from waggle.agents.records.runs import Run
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import list_field_history
from waggle.core.state.task_lists import add_dependencies_and_parents
from waggle.core.state.tasks import Task, find_task, read_added_body
from waggle.core.votes import candidates, rulings
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.text_versions import hash_text
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.scheduling.attempt_planner import REPORTED_FAILURES_MAX


class RequestKind(StrEnum):
    """How a request was made."""

    NOTE = "note"
    REJECTION = "rejection"
    COMMENT = "comment"
    MESSAGE = "message"


class AnsweredRequest(Struct, frozen=True, kw_only=True):
    """Something that a candidate's agent was told besides its task. The text is untrusted."""

    kind: RequestKind
    text: str
    at_ms: int
    location: str = ""
    """The file and line that a comment refers to."""


def list_answered_requests(space: LocalSpace, candidate: str) -> list[AnsweredRequest]:
    """Return the requests that the agent of `candidate` was given, oldest first."""
    view = space.read_snapshot()
    origin = candidates.get_origin(view.db, candidate)
    if not view.trusts(origin.author, origin.at):  # its device can claim anything
        return []
    task = find_task(view.db, candidates.get_task_id(view.db, candidate))
    requests = [*_iter_notes(space, task, candidate)]
    # A rebase keeps the work of the candidate before it, and its agent gets the same requests.
    rebased_from = {new: old for old, new in runs.list_rebases(view.db, task.id)}
    version: str | None = candidate
    while version:
        requests += _iter_run_requests(space, task, version)
        version = rebased_from.pop(version, None)
    # A message that comes after its agent has finished is repeated as a comment.
    by_text = {(request.text, request.location): request for request in reversed(requests)}
    return sorted(by_text.values(), key=lambda request: request.at_ms)


def _iter_notes(space: LocalSpace, task: Task, candidate: str) -> Iterator[AnsweredRequest]:
    """Yield the note that is part of the text whose hash `candidate` has recorded, if any."""
    db = space.read_snapshot().db
    notes = [write for write in list_field_history(db, task.id, "note") if write.decoded_value]
    if not notes:
        return
    version = AnswerReader(space).read_text_version(task)
    # The task's text may have been edited since.
    added = read_added_body(db, task.id)
    edits = [*list_field_history(db, task.id, "prompt"), *list_field_history(db, task.id, "title")]
    prompts = {version.prompt, added.prompt or added.title}
    prompts.update(str(edit.decoded_value) for edit in edits)
    seen_hash = candidates.read_text_hashes(db, task.id).get(candidate)
    for note, prompt in product(reversed(notes), prompts):
        text = str(note.decoded_value)
        if hash_text(prompt, text, *version.answers) == seen_hash:
            at_ms = timestamp_to_millis(note.at)
            yield AnsweredRequest(kind=RequestKind.NOTE, text=text, at_ms=at_ms)
            return


def _iter_run_requests(space: LocalSpace, task: Task, candidate: str) -> Iterator[AnsweredRequest]:
    """Yield the comments, messages and rejections that the run which made `candidate` got."""
    view = space.read_snapshot()
    for replica in view.trusted:
        for run in runs.list_runs(view.db, task.id, replica):
            if run.candidate == candidate:
                yield from _iter_comments(view, run, replica)
                yield from _iter_messages(view, run, replica, candidate)
                yield from _iter_rejections(space, task, candidate)


def _iter_comments(view: ViewSnapshot, run: Run, replica: str) -> Iterator[AnsweredRequest]:
    for comment in remarks.list_comments_for_run(view.db, run.task, replica, run.slot):
        if comment.text != remarks.OUTDATED_COMMENT:
            yield AnsweredRequest(
                kind=RequestKind.COMMENT,
                text=comment.text,
                at_ms=timestamp_to_millis(comment.at),
                location=remarks.format_location(comment.path, comment.line),
            )


def _iter_messages(
    view: ViewSnapshot, run: Run, replica: str, candidate: str
) -> Iterator[AnsweredRequest]:
    made_at = candidates.get_origin(view.db, candidate).at
    planned_at = runs.get_plan_timestamp(view.db, run.task, replica, run.slot)
    for message, _ in steering.list_messages(view, run, replica):
        was_received = message.received_by.get((replica, run.slot), made_at) < made_at
        # A run also gets the messages of the earlier runs on its device, without a receipt.
        was_inherited = any(
            receiver == replica and at < planned_at
            for (receiver, _), at in message.received_by.items()
        )
        if was_received or was_inherited:
            at_ms = timestamp_to_millis(message.at)
            yield AnsweredRequest(kind=RequestKind.MESSAGE, text=message.text, at_ms=at_ms)


def _iter_rejections(space: LocalSpace, task: Task, candidate: str) -> Iterator[AnsweredRequest]:
    """Yield the rejections among the failures that a worker has described to the next agent."""
    db = space.read_snapshot().db
    decisions = [item for item in rulings.list_past_decisions(db, [task.id]) if item.rejects]
    if not decisions and not rulings.list_for_task(db, task.id):
        return  # the usual case, in which the queue need not be loaded
    queue = load_queue_state(space, (), add_dependencies_and_parents(db, [task.id]))
    attempts = [item for item in queue.attempts if item.task == task.id and not item.revises]
    retry = next((item for item in attempts if item.candidate == candidate), None)
    if retry is None or retry.rebases:
        return
    failed = [item for item in attempts if item.at < retry.at and item.outcome == "spent"]
    hashes = candidates.read_text_hashes(db, task.id)
    for attempt in failed[-REPORTED_FAILURES_MAX:]:
        old = queue.candidates.get(attempt.candidate or "")
        if old is None or not (old.accepted and old.rejection) or old.is_declined:
            continue
        is_same_agent = (attempt.replica, attempt.command) == (retry.replica, retry.command)
        if task.body.attempts > 1 and not is_same_agent:  # independent agents see only their own
            continue
        is_local = any(
            item.made == old.rejected_at and get_writer_replica(item.record.writer) == retry.replica
            for item in decisions
        )
        # A worker that retries an unedited task must have received the rejection.
        has_arrived = is_local or hashes.get(old.id) == hashes.get(candidate)
        if has_arrived and old.rejected_at <= timestamp_to_millis(retry.at):
            yield AnsweredRequest(
                kind=RequestKind.REJECTION, text=old.rejection, at_ms=old.rejected_at
            )
