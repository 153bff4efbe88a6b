"""A reply in the form that a server or client was asked for becomes the sample of its value."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import Task
from waggle.core.winners.samples import build_sample
from waggle.isolation.clients.output.answer_reader import parse_reply
from waggle.isolation.clients.output.reply import ReplyMessage, clean_reply

INTEGER = {"type": "integer"}
RECORD = {"type": "object", "properties": {"value": INTEGER}, "required": ["value"]}
REFERENCE = {"$ref": "#/$defs/R", "$defs": {"R": RECORD}}
OPTIONAL = {"type": "object", "properties": {"a": INTEGER}}
PIECES = ["ANSWER: ", "1", "\n", "```", "~~~", '"', "</think>", "CONFIDENCE: 5", "{", "QUESTION: x"]
HOSTILE_TEXTS = st.lists(st.sampled_from(PIECES), max_size=8).map("".join)


def read_value(text, schema, *, explain=False):
    """Return the value that counts in the reply `text`, or None if it is malformed."""
    body = TaskAdd(title="?", schema=json.dumps(schema), wants_reasoning=explain)
    counts = {"at": 0, "seq": 1, "conflicts": 0, "blockers": 0, "gone": 0}
    task = Task(id="0" * 64, by="", body=body, state="open", visible=True, **counts)
    reply = parse_reply(ReplyMessage(whole=clean_reply(text)), body)
    sample = build_sample(task, reply.text, "0" * 32, is_marked=reply.is_marked)
    return sample.conclusion and json.loads(reply.text[slice(*sample.conclusion)])


@pytest.mark.parametrize("explain", [False, True])
@pytest.mark.parametrize(
    ("text", "schema", "value"),
    [
        ('{"value": 7}', INTEGER, 7),
        ("7", INTEGER, 7),
        ('```json\n{"value": 7}\n```', INTEGER, 7),
        ('I add.\n{"value": "x"}', {"type": "string"}, "x"),
        ('ANSWER: {"value": 5}\n\nNo.\n\nANSWER: {"value": 7}', INTEGER, 7),
        ('ANSWER: {"value": 5}\n\nNo. FINAL ANSWER: 7', INTEGER, None),
        ('{"value": 5}\nNo.\n{"value": 7}', INTEGER, None),
        ('{"value": 7}', RECORD, {"value": 7}),
        ('{"value": 7}', REFERENCE, {"value": 7}),
        ('{"value": {"value": 7}}', REFERENCE, {"value": 7}),
        ('{"value": 7}', {"anyOf": [RECORD, {"type": "null"}]}, {"value": 7}),
    ],
)
def test_a_value_counts_with_or_without_its_wrapper(text, schema, value, explain):
    assert read_value(text, schema, explain=explain) == value


@pytest.mark.parametrize("field", ["explanation", "reasoning"])
def test_a_wrapper_around_a_wrong_value_is_no_record(field):
    assert read_value(json.dumps({field: "", "value": {"a": "x"}}), OPTIONAL, explain=True) is None


@given(HOSTILE_TEXTS, HOSTILE_TEXTS)
def test_no_reasoning_changes_the_value(reasoning, value):
    text = json.dumps({"reasoning": reasoning, "value": value})
    assert read_value(text, {"type": "string"}, explain=True) == value


@pytest.mark.parametrize("unit", ["~", "`", "[", '{"', " '", "*", "a ", "```\na\n", "x ANSWER: \n"])
@pytest.mark.parametrize("start", ["", "ANSWER: x\n\nSo ANSWER: "])
def test_a_reply_of_one_repeated_piece_is_read_to_its_end(start, unit):
    # Quadratic work on it would take longer than any test may.
    assert read_value(start + unit * (300_000 // len(unit)), INTEGER) is None
