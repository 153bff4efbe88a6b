"""Which fields `--vote-on` can name, and where an explained answer starts."""

import json

import pytest

from waggle.base.errors import UsageError
from waggle.core.state.question_terms import apply_terms, replace_terms
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.explanations import split_explanation
from waggle.core.votes.record_fields import list_record_fields

QUESTION = TaskAdd(title="Who?", wants_answer=True)
RECORD = {"properties": {"team": {}, "owner": {"properties": {"name": {}}}}}


@pytest.mark.parametrize(
    "schema",
    [
        RECORD,
        {"$ref": "#/$defs/a~1b%20c", "$defs": {"a/b c": RECORD, "unused": {"required": ["x"]}}},
        {"anyOf": [{"type": "null"}, True, {"$ref": "#"}, {"allOf": [RECORD]}]},
        {"oneOf": [{"properties": {"team": {}}}, {"required": ["team", "owner"]}]},
    ],
)
def test_only_top_level_fields_are_found(schema):
    assert list_record_fields(json.dumps(schema)) == ["team", "owner"]


@pytest.mark.parametrize(
    ("body", "schema", "problem"),
    [
        (TaskAdd(title="Fix it"), "", "apply only to a question"),
        (QUESTION, "", "has no schema"),
        (QUESTION, json.dumps({"items": RECORD}), "has no fields"),
        (QUESTION, json.dumps(RECORD), "no top-level field 'name'"),
    ],
)
def test_a_field_that_cannot_be_counted_is_refused(body, schema, problem):
    with pytest.raises(UsageError, match=problem):
        apply_terms(body, schema=schema, vote_on=["name"])


def test_an_edit_keeps_the_options():
    added = apply_terms(
        QUESTION, schema=json.dumps(RECORD), explain=True, vote_on=["team", "owner", "team"]
    )
    edited = replace_terms(added, wants_answer=True, lead=3, attempts=None)
    assert (edited.wants_reasoning, edited.vote_on) == (True, ("owner", "team"))


@pytest.mark.parametrize("reasoning", ["", "It is odd.", "ANSWER: 5\nWait.", "Try:\n```\nx"])
@pytest.mark.parametrize("marker", ["ANSWER: ", "**ANSWER:**\n"])
@pytest.mark.parametrize("answer", ["23", "```\n23\n```"])
def test_reasoning_is_set_apart(reasoning, marker, answer):
    text = f"{reasoning}\n\n{marker}{answer}"
    span = (text.index("23"), text.index("23") + 2)
    assert split_explanation(text, span) == (reasoning, answer)
