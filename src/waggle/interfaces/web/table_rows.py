"""One row of a table as its page shows it: the answers to choose from, and the doubt. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from msgspec import Struct

from waggle.agents.tables.table_result import DecidedRow, RowAnswer
from waggle.base.utils.text import format_count, join_sentences
from waggle.core.votes.json_values import encode_json, format_json
from waggle.core.votes.schemas.sets import sort_sets
from waggle.core.votes.typed_answers import list_allowed_values

DIGIT_KEYS = 9
"""A value that nobody gave gets a button only while a digit is left for it."""


class AnswerButton(Struct, frozen=True, kw_only=True):
    """An answer that a button accepts."""

    label: str
    candidate: str = ""
    """Empty if nobody has given the answer."""
    text: str = ""
    """What `approve --text` takes for an answer without a candidate."""
    support: str = ""
    """Who has given it, and how confidently."""
    is_leading: bool = False
    fields: Sequence[tuple[str, bool]] = ()
    """The label of a record field by field, and whether the row's answers differ in each."""


def format_value(value: object) -> str:
    """Return a JSON `value` for people, to whom a string needs no quotes unless it is blank."""
    if isinstance(value, str) and value.strip():
        return value
    return format_json(value)


def list_choice_labels(schema: str) -> list[str]:
    """Return each value that `schema` lists, as a person would type it."""
    return [format_value(value) for value in list_allowed_values(schema)]


def list_choices(row: DecidedRow, schema: str) -> tuple[list[AnswerButton], list[str]]:
    """Return the buttons of `row`, and the labels of the allowed values that have none.

    The first allowed values come first on every row, so that a digit always means the same one.
    """
    if row.is_partly_known:  # no model may have given the known field together with the others
        label = format_value(row.value)
        return [AnswerButton(label=label, text=encode_json(row.value), is_leading=True)], []
    differing = _list_differing_fields(row, schema)
    given = [_build_button(answer, row, differing) for answer in row.answers]
    # In Python, True equals 1.
    texts = [encode_json(answer.value) for answer in row.answers]
    allowed = {encode_json(value): value for value in list_allowed_values(schema)}
    choices = []
    suggestions = []
    for position, (text, value) in enumerate(allowed.items()):
        if position < DIGIT_KEYS and text in texts:
            choices.append(given[texts.index(text)])
        elif position < DIGIT_KEYS:
            choices.append(AnswerButton(label=format_value(value), text=text))
        elif text not in texts:
            suggestions.append(format_value(value))
    return choices + [button for button in given if button not in choices], suggestions


def _list_differing_fields(row: DecidedRow, schema: str) -> set[str]:
    values = [sort_sets(answer.value, schema) for answer in row.answers]
    records = [value for value in values if isinstance(value, dict)]
    counts = Counter((name, encode_json(record[name])) for record in records for name in record)
    return {name for (name, _), count in counts.items() if count < len(records)}


def _build_button(answer: RowAnswer, row: DecidedRow, differing: set[str]) -> AnswerButton:
    record = answer.value if isinstance(answer.value, dict) else {}
    return AnswerButton(
        label=format_value(answer.value),
        candidate=answer.candidate,
        support=_describe_support(answer),
        is_leading=answer is row.answers[0],
        fields=[(format_json({name: record[name]})[1:-1], name in differing) for name in record],
    )


def _describe_support(answer: RowAnswer) -> str:
    if not answer.agents:
        return "from a person"
    names = []
    for name, samples in Counter(answer.agents).items():
        names.append(name if samples == 1 else f"{name} ({samples} times)")
    if answer.confidence is None:
        return ", ".join(names)
    return f"{', '.join(names)} · {answer.confidence} % confident"


def explain_doubt(row: DecidedRow) -> str:
    """Return why `row` has its place in the order of review."""
    if row.status == "failed":
        return join_sentences("This row has no usable answer.", row.problem)
    if row.is_partly_known:
        return "One field is your known answer. The models have voted on the others."
    if row.status == "approved":
        return "A person has chosen this answer."
    return _explain_vote(row)


def _explain_vote(row: DecidedRow) -> str:
    votes = [len(answer.agents) for answer in row.answers if answer.agents]
    if len(votes) > 1:
        return f"The models disagree, with {' to '.join(map(str, votes))} votes."
    if row.votes < row.samples:
        return f"Only {row.votes} of {format_count(row.samples, 'attempt')} gave a usable answer."
    if row.status == "open":
        return (
            f"After {format_count(row.samples, 'attempt')}, no answer is far enough ahead to win."
        )
    return _explain_agreement(row.answers[0].confidence)


def _explain_agreement(confidence: int | None) -> str:
    if confidence is None:
        return "No model disagrees, but none has said how confident it is."
    return f"No model disagrees, and the stated confidence is {confidence} %."
