"""Find the answer that an agent has given in its run, and publish it."""

from __future__ import annotations

import os

from msgspec.structs import replace

from waggle.agents.runs import reports
from waggle.agents.runs.agent_run import AgentRun
from waggle.agents.runs.reports import AgentReport
from waggle.agents.runs.streams import read_stream
from waggle.base.errors import WaggleError
from waggle.base.utils.clock import OUTPUT_BYTES_MAX
from waggle.core.state.tasks import find_task
from waggle.core.votes import candidates
from waggle.core.votes.answer_choice import is_answer
from waggle.core.votes.ballot import BallotCandidate, read_ballot
from waggle.core.votes.markers import ANSWER_MARKER
from waggle.core.winners import samples
from waggle.core.winners.chosen_answers import find_outdated_candidates, read_answer_text
from waggle.core.winners.publishing import AuthorKind, publish_answer, require_answer_size
from waggle.isolation.clients.output import answer_text, final_message
from waggle.isolation.clients.output.answer_reader import Reply, parse_reply, parse_stated_answer
from waggle.isolation.clients.output.reply import ModelReply, ReplyMessage, clean_reply


def load_model_reply(run: AgentRun) -> ModelReply:
    """Return what the agent of `run` has said since its last start."""
    reader = run.conversation.reader
    if reader.has_events or not run.stdout_path:
        return reader.read_reply()
    if not os.path.exists(run.stdout_path):  # the log is no substitute: it has standard error too
        return reader.read_reply("")
    if run.task.body.wants_answer:
        stdout = read_stream(run.stdout_path, _get_answer_bytes_max(run))
    else:
        stdout = read_stream(run.stdout_path)
    return reader.read_reply(stdout, is_ollama_run=run.command.is_ollama_run)


def read_reply(run: AgentRun, report: AgentReport, said: ModelReply) -> Reply:
    """Return what the agent published, or else what its `report` has or what it `said`.

    Raise `limit` or `invalid` if its message cannot be read whole.
    """
    if published := find_published_answer(run):
        return Reply(read_answer_text(run.space, published), candidate=published.id)
    if report.answer is not None:
        return parse_stated_answer(clean_reply(report.answer) or "")
    message = said.select(answer_text.find_answer_mark)
    if said.is_plain and not run.command.preset and os.path.exists(run.stdout_path):
        require_answer_size(os.path.getsize(run.stdout_path), _get_answer_bytes_max(run))
    elif run.conversation.reader.has_events:
        require_answer_size(message.chars, final_message.WHOLE_MESSAGE_CHARS_MAX)
    else:
        message = ReplyMessage(whole=_skip_notices(run, message.text))
    wrapped = run.task.body if run.schema else None
    return parse_reply(message, wrapped, report.question or "")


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
    if not run.task.body.lead or find_published_answer(run):
        return
    body = samples.build_failed_sample(run.task, reason, run.steering.text_hash)
    key = f"race/{run.task.id[:16]}/{run.run.slot}/failure"
    samples.append_sample(run.space, replace(body, raced=True), "", run.by, key)


def find_published_answer(run: AgentRun) -> BallotCandidate | None:
    """Return what the agent has published for the current text of its task, if anything."""
    db = run.space.refresh_view()
    author = f"{run.space.replica}/{run.by.name}"
    outdated = find_outdated_candidates(run.space, find_task(db, run.task.id))
    for item in read_ballot(
        run.space.read_snapshot(), run.task.id, with_track_records=False
    ).current:
        if item.author == author and item.raced and is_answer(item) and item.id not in outdated:
            return item
    return None


def _get_answer_bytes_max(run: AgentRun) -> int:
    return min(run.space.config.content_bytes_max, OUTPUT_BYTES_MAX)


def _skip_notices(run: AgentRun, output: str) -> str:
    """Return the reply in the `output` of a client without events, which only a marker shows."""
    if marked := answer_text.find_marked_answer(output):
        # Nothing tells the earlier part of such a reply from the client's notices.
        if run.task.body.wants_reasoning or answer_text.has_several_answers(output):
            return output
        return f"{ANSWER_MARKER} {marked}"
    if final_message.find_marked_question(output):
        return output
    raise WaggleError(
        "invalid",
        f"gave no answer: no line at the end of its output starts with {ANSWER_MARKER}",
        f"Its full output is in {run.log_path}.",
    )
