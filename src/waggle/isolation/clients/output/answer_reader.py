"""The one reader of a reply to a question, from a command, client, function or endpoint. Pure.

It returns the text that is stored, in which core/winners/samples.py finds the conclusion.
"""

from __future__ import annotations

from functools import lru_cache

from msgspec import Struct

from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes import answer_schemas, conclusions, json_values
from waggle.core.votes.markers import (
    ANSWER_MARKER,
    find_marker_end,
    list_stray_answers,
    locate_answer,
)
from waggle.isolation.clients.output import answer_text, final_message
from waggle.isolation.clients.output.answer_text import ParsedAnswer
from waggle.isolation.clients.output.reply import ReplyMessage
from waggle.isolation.clients.reply_schemas import (
    CONFIDENCE_KEY,
    EXPLANATION_KEY,
    REASONING_KEY,
    VALUE_KEY,
    is_record,
)


class Reply(Struct, frozen=True):
    """An agent's answer, or else its question. Both are empty if it said nothing."""

    text: str = ""
    confidence: int | None = None
    question: str = ""
    candidate: str = ""
    """The candidate as which it is published already, or ""."""
    is_marked: bool = False
    """Whether `text` followed `ANSWER:`."""


class _Unwrapped(Struct, frozen=True):
    """The parts of a reply in the form of `build_reply_schema`."""

    value: str
    reasoning: str
    confidence: int | None = None


def parse_reply(message: ReplyMessage, wrapped: TaskAdd | None = None, question: str = "") -> Reply:
    """Return the answer in `message`, or else `question` or the one that it asks.

    `wrapped` is the task, if the model was given its schema in the form of `build_reply_schema`.
    """
    if message.value:
        parts = _unwrap_json(message.value, wrapped) or _Unwrapped(message.value, "")
        return _add_evidence(parts, message.whole)
    question = question or final_message.find_marked_question(message.whole)
    if question and not answer_text.find_marked_answer(message.whole):
        return Reply(question=final_message.strip_terminal_controls(question))
    return parse_stated_answer(message.whole, wrapped)


def parse_stated_answer(text: str, wrapped: TaskAdd | None = None) -> Reply:
    """Do as `parse_reply` for a `text` that its agent has declared to be an answer."""
    answer = answer_text.parse_answer(text)
    if wrapped and (unwrapped := _unwrap_answer(answer, wrapped)):
        return unwrapped
    return Reply(answer.text, answer.confidence, is_marked=answer.is_marked)


def _unwrap_answer(answer: ParsedAnswer, wrapped: TaskAdd) -> Reply | None:
    """Return `answer` with the value in its wrapper as its conclusion, if it has one."""
    text = answer.text
    part, is_marked = locate_answer(text, is_marked=answer.is_marked)
    span = conclusions.locate_conclusion(text, part, is_marked=is_marked)
    has_working = not is_marked and not json_values.is_json(text[slice(*span)])
    if has_working:
        span = conclusions.locate_only_json(text, part) or span
    parts = _unwrap_json(text[slice(*span)], wrapped)
    if parts is None:
        return None
    if is_marked and list_stray_answers(text[slice(*part)]):
        return None  # it may have been taken back
    reasoning = text if has_working or is_marked else parts.reasoning
    return Reply(_add_reasoning(reasoning, parts.value), _get_confidence(parts, answer))


def _get_confidence(parts: _Unwrapped, answer: ParsedAnswer) -> int | None:
    if parts.confidence is None:
        return answer.confidence
    return parts.confidence


def _unwrap_json(text: str, wrapped: TaskAdd | None) -> _Unwrapped | None:
    """Return the parts of `text` if it is the wrapper around a value for the task `wrapped`."""
    if wrapped is None:
        return None
    reply = conclusions.list_readings(text)[0]
    if not (isinstance(reply, dict) and _is_wrapper(reply, wrapped)):
        return None
    value = json_values.format_json(reply[VALUE_KEY])
    explanation = reply.get(EXPLANATION_KEY) if wrapped.wants_reasoning else None
    reasoning = str(explanation or reply.get(REASONING_KEY) or "").strip()
    stated = reply.get(CONFIDENCE_KEY)
    if wrapped.wants_confidence and type(stated) is int and 0 <= stated <= 100:
        return _Unwrapped(value, reasoning, stated)
    return _Unwrapped(value, reasoning)


def _is_wrapper(reply: dict[str, object], task: TaskAdd) -> bool:
    """Return whether `reply` wraps a value, and is not a record with a field of that name."""
    if VALUE_KEY not in reply:
        return False
    schema = task.schema
    is_requested = task.wants_reasoning or task.wants_confidence or not is_record(schema)
    if not is_requested:
        return len(reply) == 1 and not _fits(reply, schema) and _fits(reply[VALUE_KEY], schema)
    if not _fits(reply, schema):
        return True
    wrapper_keys = {VALUE_KEY, REASONING_KEY}
    if task.wants_reasoning:
        wrapper_keys.add(EXPLANATION_KEY)
    if task.wants_confidence:
        wrapper_keys.add(CONFIDENCE_KEY)
    if reply.keys() - wrapper_keys:
        return False
    # A schema that requires nothing would also accept the wrapper around a wrong value.
    return _fits(reply[VALUE_KEY], schema) or _fits({}, schema)


def _fits(value: object, schema: str) -> bool:
    return _is_fitting_json(json_values.encode_json(value), schema)


@lru_cache(maxsize=256)  # the replies to the rows of a table repeat
def _is_fitting_json(text: str, schema: str) -> bool:
    try:
        return answer_schemas.read_value(text, schema) == json_values.decode_json(text)
    except ValueError:  # the sample records the reason
        return False


def _add_reasoning(reasoning: str, answer: str) -> str:
    """Return `answer` after its `reasoning`, if it has any, so that only `answer` counts."""
    if not reasoning:
        return answer
    start = f"{reasoning}\n\n{ANSWER_MARKER}"
    if find_marker_end(start) != len(start):  # an open code block would hide the marker
        quoted = "> " + reasoning.replace("\n", "\n> ")
        start = f"{quoted}\n\n{ANSWER_MARKER}"
    return f"{start} {answer}"


def _add_evidence(parts: _Unwrapped, prose: str) -> Reply:
    """Return the value in `parts` as an answer, with the evidence and confidence in `prose`."""
    marked = answer_text.find_marked_answer(prose)  # other words may be about something else
    answer = answer_text.parse_answer(marked)
    confidence = _get_confidence(parts, answer)
    if parts.reasoning:
        return Reply(_add_reasoning(parts.reasoning, parts.value), confidence)
    # The value takes the place of the conclusion in the prose.
    _, end = conclusions.locate_conclusion(answer.text, (0, len(answer.text)), is_marked=True)
    evidence = answer.text[end:].removeprefix("\n```")
    text = f"{parts.value}\n\n{evidence.strip()}".rstrip()
    if conclusions.find_conclusion(text, is_marked=True) != parts.value:
        text = parts.value  # a string that opens a code block would take in the evidence
    return Reply(text, confidence, is_marked=True)
