"""What an agent reports at the end of its run: claims, a commit message, or a question."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.records.agent_questions import (
    ANSWER_NOTE_PREFIX,
    QUESTION_CHARS_MAX,
    QUESTION_NOTE_PREFIX,
    AgentQuestion,
    RunQuestion,
    find_question,
    format_accept_command,
)
from waggle.agents.records.runs import Run
from waggle.base.utils.parsing import (
    InputLimitError,
    decode_json,
    format_byte_limit,
)
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.votes.candidate_entries import MESSAGE_CHARS_MAX
from waggle.core.winners.publishing import Claims
from waggle.isolation.clients.output import final_message
from waggle.isolation.worktree import agent_home

REPORT_FILE = ".waggle-report.json"
"""The file in an agent's home directory that $WAGGLE_REPORT names."""
SUMMARY_CHARS_MAX = 1000


class AgentReport(msgspec.Struct, frozen=True, kw_only=True):
    """The JSON object that an agent may write to $WAGGLE_REPORT."""

    confidence: int | None = None
    tokens: int | None = None
    summary: str | None = None
    message: str | None = None
    question: str | None = None
    answer: str | None = None
    report: object = None
    """A text that replaces its output as the candidate's report. Other values are ignored."""


def read_report(home: str, bytes_max: int = agent_home.FILE_BYTES_MAX) -> AgentReport:
    """Return the report in the directory `home`; raise ValueError if it is malformed."""
    data = agent_home.read_file_start(home, REPORT_FILE, bytes_max + 1)
    if data is not None and len(data) > bytes_max:
        limit = format_byte_limit(bytes_max)
        raise InputLimitError(f"it is larger than the limit of {limit}")
    try:
        return AgentReport() if data is None else decode_json(data, AgentReport)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise ValueError(str(error)) from error


def build_claims(report: AgentReport, tokens: int | None, message: str | None) -> Claims:
    """Return the valid claims of `report`; the `tokens` that its client counted take precedence."""
    confidence = report.confidence
    if confidence is not None and not 0 <= confidence <= 100:
        confidence = None
    claimed_tokens = report.tokens if report.tokens is None or report.tokens >= 0 else None
    summary = (
        command_lines.abbreviate_home(report.summary)[:SUMMARY_CHARS_MAX]
        if report.summary
        else None
    )
    return Claims(
        confidence=confidence, tokens=tokens or claimed_tokens, summary=summary, message=message
    )


def complete_report(
    space: LocalSpace, report: AgentReport, message: str, echoed_prompt: str = ""
) -> AgentReport:
    """Return `report` with what it lacks and the agent's final `message` has.

    `echoed_prompt` is the prompt of an agent that may print it too.
    """
    commit_message = final_message.find_unechoed_commit_message(message, echoed_prompt)
    message = final_message.drop_echoed_lines(message, echoed_prompt)
    summary = sanitize_commit_message(space, final_message.find_change_summary(message))
    text = (report.message or "").strip() or commit_message
    return msgspec.structs.replace(report, message=text, summary=report.summary or summary)


def sanitize_commit_message(space: LocalSpace, text: str) -> str | None:
    """Return `text` as it can be stored with a candidate, or None if it may hold a secret."""
    message = command_lines.abbreviate_home(final_message.strip_terminal_controls(text))
    stored = message[:MESSAGE_CHARS_MAX].rstrip()
    return None if _may_hold_secret(space, message, stored) else stored


def record_question(space: LocalSpace, run: Run, text: str, by: Agent) -> str:
    """Append the question `text` of `run` to the log, once, and return it as it was stored."""
    return _append_question(space, run, RunQuestion(task=run.task, slot=run.slot, text=text), by)


def record_offered_answer(
    space: LocalSpace, run: Run, text: str, candidate: str | None, by: Agent
) -> str:
    """Do as `record_question` for the `text` that `run` has given instead of a change."""
    accept = format_accept_command(run.task, candidate)
    preface = f"The agent answered instead of changing files, which `{accept}` accepts:"
    body = RunQuestion(
        task=run.task,
        slot=run.slot,
        text=f"{preface}\n\n{text}",
        is_answer=True,
        candidate=candidate,
    )
    return _append_question(space, run, body, by)


def _append_question(space: LocalSpace, run: Run, body: RunQuestion, by: Agent) -> str:
    question = command_lines.abbreviate_home(final_message.remove_follow_ups(body.text))
    stored = final_message.truncate_middle(question, QUESTION_CHARS_MAX)
    if _may_hold_secret(space, question, stored):
        body = replace(body, is_answer=False)  # nobody can accept a text that was not stored
        stored = (
            "The agent's question may contain a secret, so it was not stored. To read it, run "
            f"`waggle transcript {shorten_id(run.task)}` on the device that ran the agent."
        )
    existing = find_question(space.read_snapshot(), run.task, space.replica, run.slot)
    if existing is None or existing.text != stored:  # a killed process may have recorded it already
        space.append(Draft(body=replace(body, text=stored)), by)
    return stored


def format_question_note(task: str, question: str) -> str:
    """Return a one-line note for a run. The command comes first, so truncation cannot hide it."""
    command = f"waggle answer {shorten_id(task)} TEXT"
    return f"{QUESTION_NOTE_PREFIX}`{command}`): {' '.join(question.split())}"


def find_offered_answer(space: LocalSpace, run: Run) -> AgentQuestion | None:
    """Return the answer that the local `run` has given instead of a change, if it has."""
    question = find_question(space.read_snapshot(), run.task, space.replica, run.slot)
    return question if question and question.is_answer else None


def format_answer_note(offered: AgentQuestion) -> str:
    """Do as `format_question_note` for an answer that was `offered` instead of a change."""
    insist = f"waggle answer {shorten_id(offered.task)} TEXT"
    commands = f"`{offered.accept_command}`, or insist on a change with `{insist}`"
    return f"{ANSWER_NOTE_PREFIX}{commands}): {' '.join(offered.offered_text.split())}"


def _may_hold_secret(space: LocalSpace, *texts: str) -> bool:
    return any(space.scan_for_secrets(text, place="report") for text in set(texts))
