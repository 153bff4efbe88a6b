"""Find the answer that an agent has given in its run, and publish it."""

from __future__ import annotations

import os

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.runs import reports, samples
from waggle.agents.runs.agent_run import AgentRun
from waggle.agents.runs.chosen_answers import read_answer_text
from waggle.agents.runs.publish import AuthorKind, publish_answer, require_answer_size
from waggle.agents.runs.reports import AgentReport
from waggle.agents.runs.task_text import find_outdated_candidates
from waggle.clients.output import answer_text, final_message
from waggle.errors import WaggleError
from waggle.ranking import candidates
from waggle.ranking.answer_choice import is_answer
from waggle.ranking.ballot import BallotCandidate, read_ballot
from waggle.sandbox.capped_log import read_capped_log
from waggle.state.tasks import find_task
from waggle.utils.clock import OUTPUT_BYTES_MAX


class Reply(Struct, frozen=True):
    """An agent's answer, or else its question. Both are empty if it said nothing."""

    text: str = ""
    confidence: int | None = None
    question: str = ""
    candidate: str = ""
    """The candidate as which it is published already, or ""."""
    is_marked: bool = False
    """Whether `text` followed `ANSWER:`."""


def read_reply(run: AgentRun, report: AgentReport) -> Reply:
    """Return what the agent published, or else what its `report` or its final message says.

    Raise `limit` or `invalid` if the final message cannot be read whole.
    """
    if published := _find_published_answer(run):
        return Reply(read_answer_text(run.space, published), candidate=published.id)
    message = report.answer
    if message is None:
        message = _read_whole_final_message(run)
        question = report.question or final_message.find_marked_question(message)
        if question and not answer_text.find_marked_answer(message):
            return Reply(question=final_message.strip_terminal_controls(question))
    answer = answer_text.parse_answer(message)
    return Reply(answer.text, answer.confidence, is_marked=answer.is_marked)


def publish_reply(run: AgentRun, reply: Reply, report: AgentReport, origin: AuthorKind) -> str:
    """Return the candidate for the answer in `reply`. Raise the errors of `publish_answer`."""
    if reply.candidate:
        return reply.candidate
    claims = reports.build_claims(report, run.conversation.tokens, None)
    if claims.confidence is None:
        claims = replace(claims, confidence=reply.confidence)
    written = publish_answer(
        run.space,
        run.task,
        run.by,
        reply.text,
        claims=claims,
        key=f"race/{run.task.id[:16]}/{run.run.slot}/answer",
        origin=origin,
        text_hash=run.steering.text_hash,
        is_marked=reply.is_marked,
    )
    return written.id


def describe_malformed_answer(run: AgentRun, candidate: str) -> str:
    """Return why the answer `candidate` of `run` cannot win because of its form, or ""."""
    reason = candidates.read_malformed_reason(run.space.refresh_view(), candidate)
    return f"its answer is malformed: {reason}" if reason else ""


def record_failed_sample(run: AgentRun, reason: str) -> None:
    """Record that `run` has used one attempt at a lead without giving an answer."""
    if not run.task.body.lead or _find_published_answer(run):
        return
    body = samples.build_failed_sample(run.task, reason, run.steering.text_hash)
    key = f"race/{run.task.id[:16]}/{run.run.slot}/failure"
    samples.append_sample(run.space, replace(body, raced=True), "", run.by, key)


def _find_published_answer(run: AgentRun) -> BallotCandidate | None:
    """Return what the agent has published for the current text of its task, if anything."""
    db = run.space.refresh_view()
    author = f"{run.space.replica}/{run.by.name}"
    outdated = find_outdated_candidates(run.space, find_task(db, run.task.id))
    for item in read_ballot(db, run.task.id, with_track_records=False).current:
        if item.author == author and item.raced and is_answer(item) and item.id not in outdated:
            return item
    return None


def _read_whole_final_message(run: AgentRun) -> str:
    reader = run.conversation.reader
    if run.command.output_format is not None and reader.has_events:
        require_answer_size(reader.final_message.chars, final_message.WHOLE_MESSAGE_CHARS_MAX)
        return reader.final_message.model_message
    if os.path.exists(run.stdout_path):
        bytes_max = min(run.space.config.content_bytes_max, OUTPUT_BYTES_MAX)
        require_answer_size(os.path.getsize(run.stdout_path), bytes_max)
        return read_capped_log(run.stdout_path).decode(errors="replace")
    # A client without events prints its own notices too, so only a marker shows where to start.
    output = reader.final_message.text
    if marked := answer_text.find_marked_answer(output):
        return f"{answer_text.ANSWER_MARKER} {marked}"
    if final_message.find_marked_question(output):
        return output
    raise WaggleError(
        "invalid",
        f"gave no answer: no line at the end of its output starts with {answer_text.ANSWER_MARKER}",
        f"Its full output is in {run.log_path}.",
    )
