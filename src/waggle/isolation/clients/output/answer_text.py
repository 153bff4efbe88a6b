"""Read an agent's answer, or its votes on answers, from its final message. Pure.

Only explicit markers count here. An answer may well repeat the prompt or contain a question.
"""

from __future__ import annotations

import re

from msgspec import Struct

from waggle.base.utils.terminal_codes import strip_terminal_codes
from waggle.core.votes.markers import (
    ANSWER_LINE,
    ANSWER_MARKER,
    CONFIDENCE_LINE,
    enumerate_outside_fences,
    find_marker_end,
    locate_markers,
)
from waggle.isolation.clients.output import reply
from waggle.isolation.clients.output.final_message import (
    find_commit_message,
    find_marked_question,
)

_VOTE_LINE = re.compile(
    r"(?:[0-9]{1,4}[.)] )?[-+#*_` ]*VOTE[*_`]* ([0-9]{1,4})[*_`]*:[*_` ]*(UP|DOWN)(?![^\W_])(.*)",
    re.IGNORECASE,
)
_LAST_CONFIDENCE = re.compile(r"\bconfidence[*_`]*:[*_` ]*([\w.]+?) ?%?[)*_`.\s]*\Z", re.IGNORECASE)
_LAST_CONFIDENCE_CHARS_MAX = 60


class ParsedAnswer(Struct, frozen=True):
    """An answer, and how sure its author says that it is, in percent."""

    text: str
    confidence: int | None = None
    is_marked: bool = False
    """Whether `ANSWER:` was removed from its start."""


class AnswerVote(Struct, frozen=True):
    """A judge's vote on one answer."""

    approves: bool
    reason: str


def parse_answer(message: str) -> ParsedAnswer:
    """Return `message` without colors, its line `CONFIDENCE: N`, and an `ANSWER:` at its start.

    That marker stays if a later one corrects it.
    """
    lines = strip_terminal_codes(message).replace("\r\n", "\n").split("\n")
    confidence = None
    for index, line in reversed(list(enumerate_outside_fences(lines))):
        if stated := CONFIDENCE_LINE.fullmatch(line):
            confidence = int(stated[1])
            del lines[index]
            break
    text = "\n".join(lines).lstrip("\n").rstrip()
    marker_end = find_marker_end(text)
    if marker_end is None:
        return ParsedAnswer(text, confidence)
    line_start = text.rfind("\n", 0, marker_end) + 1
    marker = ANSWER_LINE.match(text, line_start)
    assert marker  # noqa: S101 - it was just found
    answer = _remove_marker(marker)
    if line_start == 0:
        return ParsedAnswer(answer.lstrip(), confidence, is_marked=True)
    if answer != text[marker_end:]:  # the end of its emphasis must not join the conclusion
        text = text[:line_start] + ANSWER_MARKER + answer
    return ParsedAnswer(text, confidence)


def isolate_confidence(message: str) -> str:
    """Return `message` with the confidence at its end as a line that `parse_answer` reads.

    Only for a model that was asked for it. One that is no percentage is removed, because it would
    keep equal answers from agreeing.
    """
    stated = _LAST_CONFIDENCE.search(message, max(0, len(message) - _LAST_CONFIDENCE_CHARS_MAX))
    if stated is None:
        return message
    # Emphasis or a bracket opens directly before the word.
    answer = message[: stated.start()].rstrip("*_`(").rstrip().rstrip(",;")
    line = f"CONFIDENCE: {stated[1]}"
    return f"{answer}\n{line}" if CONFIDENCE_LINE.fullmatch(line) else answer


def _remove_marker(marker: re.Match[str]) -> str:
    """Return the text after `marker`, without the end of an emphasis around its whole line."""
    line, newline, rest = marker.string[marker.end() :].partition("\n")
    if marker["emphasis"] and marker[0].endswith(ANSWER_MARKER):
        line = line.removesuffix(marker["emphasis"][::-1])
    return line + newline + rest


def find_marked_answer(message: str) -> str:
    """Return everything after the last `ANSWER:` that starts a line outside a code block."""
    start = find_marker_end(message)
    return "" if start is None else message[start:].strip()


def has_several_answers(message: str) -> bool:
    """Return whether `message` must be stored whole, since its last answer may be only a part."""
    return len(locate_markers(message)) > 1


def find_answer_mark(message: str) -> reply.Mark | None:
    """Return how `message` is marked as the reply to a question, if it is."""
    if find_marked_answer(message):
        return reply.STATEMENT
    return reply.QUESTION if find_marked_question(message) else None


def find_author_mark(message: str) -> reply.Mark | None:
    """Return how `message` is marked as the end of the work on a change, if it is."""
    if find_marked_question(message):
        return reply.QUESTION
    is_marked = find_marked_answer(message) or find_commit_message(message)
    return reply.STATEMENT if is_marked else None


def find_vote_mark(message: str) -> reply.Mark | None:
    """Return how `message` is marked as a ballot, if it has any vote."""
    return reply.STATEMENT if any(map(_VOTE_LINE.match, message.split("\n"))) else None


def parse_votes(message: str, count: int) -> list[AnswerVote]:
    """Return the votes in `message` on the answers 1 to `count`.

    Raise ValueError unless each has a clear vote: a partial ballot favors those that it names.
    """
    votes: dict[int, AnswerVote] = {}
    for match in filter(None, map(_VOTE_LINE.match, message.split("\n"))):
        number = int(match[1])
        reason = match[3].removeprefix("`").lstrip("*_ -:,.\N{EN DASH}\N{EM DASH}").rstrip()
        vote = AnswerVote(match[2].upper() == "UP", reason)
        if votes.get(number, vote).approves != vote.approves:
            raise ValueError(f"it voted answer {number} both up and down")
        votes[number] = vote
    numbers = range(1, count + 1)
    for number in numbers:
        if number not in votes:
            raise ValueError(f"it wrote neither `VOTE {number}: UP` nor `VOTE {number}: DOWN`")
    return [votes[number] for number in numbers]
