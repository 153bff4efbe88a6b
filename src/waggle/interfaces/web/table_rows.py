"""One row of a table as its page shows it: the answers to choose from, and the doubt. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from msgspec import Struct

from waggle.agents.tables.table_result import DecidedRow, RowAnswer
from waggle.agents.tables.track_record import rank_by_backers
from waggle.base.utils.text import format_count, join_sentences
from waggle.core.votes.conclusions import normalize_value
from waggle.core.votes.json_values import encode_json, format_json
from waggle.core.votes.typed_answers import list_allowed_values, list_typed_choices

DIGIT_KEYS = 9
BUTTONS_MAX = 24
"""If a schema allows more values, only those with a digit or a vote get a button."""
PART_DEPTH_MAX = 16
"""A model can nest an answer more deeply than Python can recurse."""


class AnswerButton(Struct, frozen=True, kw_only=True):
    """An answer that a button accepts."""

    value: object
    candidate: str = ""
    """Empty if nobody has given the answer."""
    text: str = ""
    """What `approve --text` takes for an answer without a candidate."""
    votes: int = 0
    support: str = ""
    """Who has given it, and how confidently."""
    explanation: str = ""
    is_leading: bool = False
    is_tied: bool = False
    """Whether it leads only because its model was asked first."""


class GridLine(Struct, frozen=True):
    """One field of the records that a row offers."""

    name: str
    cells: Sequence[str]
    """Its text in each record."""
    differs: bool


def format_value(value: object) -> str:
    """Return a JSON `value` for people, to whom a string needs no quotes unless it is blank."""
    if isinstance(value, str) and value.strip():
        return value
    return format_json(value)


def format_answer(value: object) -> str:
    """Return a JSON `value` in words, with a line for each of its items or fields."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if value is None:
        return "(none)"
    if value in ("", [], {}):
        return "(empty)"
    if isinstance(value, list):
        return "\n".join(_format_part(item, 1) for item in value)
    if isinstance(value, dict):
        return "\n".join(f"{name}: {_format_part(part, 1)}" for name, part in value.items())
    return format_value(value)


def _format_part(value: object, depth: int) -> str:
    """Return a part of an answer on one line."""
    if not (value and isinstance(value, dict | list)):
        return format_answer(value)
    if depth > PART_DEPTH_MAX:
        return format_json(value)
    if isinstance(value, list):
        texts = [_format_part(item, depth + 1) for item in value]
    else:
        texts = [f"{name}: {_format_part(part, depth + 1)}" for name, part in value.items()]
    return ", ".join(texts) if depth == 1 else f"({', '.join(texts)})"


def summarize_answer(value: object) -> str:
    """Return a JSON `value` on one line, without the names of a record's fields."""
    if value and isinstance(value, dict):
        return " · ".join(_format_part(part, 1) for part in value.values())
    return _format_part(value, 1)


def list_choices(
    row: DecidedRow, schema: str, agents: Sequence[str] = ()
) -> tuple[list[AnswerButton], list[str]]:
    """Return the buttons of `row`, and all allowed values if there are too few digits for them.

    The first allowed values come first on every row, so that a digit always means the same one.
    Other answers are ordered by their votes and their `agents`, which an approval does not change.
    """
    if row.status == "known":  # no model may have given a known field together with the others
        known = AnswerButton(value=row.value, text=encode_json(row.value), is_leading=True)
        return [known], []
    answers = sorted(row.answers, key=lambda answer: rank_by_backers(answer.agents, agents))
    given = [_build_button(answer, row) for answer in answers]
    # In Python, True equals 1.
    texts = [encode_json(answer.value) for answer in answers]
    allowed = {encode_json(value): value for value in list_allowed_values(schema)}
    choices = []
    button_count = len(allowed) if len(allowed) <= BUTTONS_MAX else DIGIT_KEYS
    for text, value in list(allowed.items())[:button_count]:
        if text in texts:
            choices.append(given[texts.index(text)])
        else:
            choices.append(AnswerButton(value=value, text=text))
    suggestions = list_typed_choices(schema) if len(allowed) > DIGIT_KEYS else []
    placed = {choice.candidate for choice in choices}
    return choices + [button for button in given if button.candidate not in placed], suggestions


def _build_button(answer: RowAnswer, row: DecidedRow) -> AnswerButton:
    return AnswerButton(
        value=answer.value,
        candidate=answer.candidate,
        votes=len(answer.agents),
        support=_describe_support(answer),
        explanation=answer.explanation,
        is_leading=answer is row.answers[0],
        is_tied=answer is row.answers[0] and _is_tied(row),
    )


def _is_tied(row: DecidedRow) -> bool:
    votes = [len(answer.agents) for answer in row.answers if answer.agents]
    return row.status == "open" and votes.count(max(votes, default=0)) > 1


def _describe_support(answer: RowAnswer) -> str:
    if not answer.agents:
        return "from a person"
    names = []
    for name, samples in Counter(answer.agents).items():
        names.append(name if samples == 1 else f"{name} ({samples} times)")
    if answer.confidence is None:
        return ", ".join(names)
    return f"{', '.join(names)} · {answer.confidence} % sure"


def build_grid(
    choices: Sequence[AnswerButton], schema: str, vote_on: Sequence[str]
) -> list[GridLine]:
    """Return the `choices` field by field, or nothing unless all of them are records.

    If the vote is only on the fields `vote_on`, no other field is a difference.
    """
    records = [choice.value for choice in choices if isinstance(choice.value, dict)]
    if len(records) < len(choices):
        return []
    lines = []
    for name in dict.fromkeys(name for record in records for name in record):
        cells = [format_answer(item[name]) if name in item else "(not given)" for item in records]
        forms = {normalize_value(item, [name], schema) for item in records if name in item}
        is_lacking = any(name not in record for record in records)
        is_voted = not vote_on or name in vote_on
        lines.append(GridLine(name, cells, is_voted and (is_lacking or len(forms) > 1)))
    return lines


def explain_doubt(row: DecidedRow) -> str:
    """Return why `row` needs a person or has no answer to choose, or "" if nothing is in doubt."""
    if row.status == "failed":
        return join_sentences(row.problem)
    if row.status == "pending":
        return "The models have not finished this row."
    if row.is_partly_known:
        return "One field is your known answer. The models have voted on the others."
    if row.status == "known":
        return "Your file has a known answer for this row."
    if row.status == "approved":
        return ""
    return _explain_vote(row)


def _explain_vote(row: DecidedRow) -> str:
    votes = [len(answer.agents) for answer in row.answers if answer.agents]
    if len(votes) > 1:
        count = " to ".join(map(str, votes))
        return f"The vote is tied, {count}." if _is_tied(row) else f"The models disagree, {count}."
    if row.votes < row.samples:
        return f"Only {row.votes} of {format_count(row.samples, 'attempt')} gave a usable answer."
    if row.status == "open":
        return (
            f"After {format_count(row.samples, 'attempt')}, no answer is far enough ahead to win."
        )
    return ""
