"""Which listed value a person means by what they type."""

import json

import pytest

from waggle.core.votes.typed_answers import spell_typed_answer

BOOLEAN = {"type": "boolean"}


@pytest.mark.parametrize(
    ("schema", "typed", "stored"),
    [
        (BOOLEAN, "Yes", "true"),
        (BOOLEAN, " NO.\n", "false"),
        (BOOLEAN, "True", "true"),
        (BOOLEAN, "yes, but later", "yes, but later"),
        (BOOLEAN, "1", "1"),
        ({"type": ["boolean", "null"]}, "no", "false"),
        ({"type": "string"}, "Yes", "Yes"),
        ({"enum": ["Spam", "ham"]}, "spam", "Spam"),
        ({"enum": ["Yes", "No"]}, "yes", "Yes"),
        ({"enum": ["Acme Inc."]}, '"acme inc."', '"Acme Inc."'),
        ({"enum": ["Acme Inc."]}, "acme inc.", '"Acme Inc."'),
        ({"enum": ["mb", "MB"]}, "MB", "MB"),
        ({"enum": ["mb", "MB"]}, "Mb", "Mb"),
        ({"enum": ["Yes", True]}, "yes", "yes"),
    ],
)
def test_an_answer_is_respelled_only_if_one_value_is_meant(schema, typed, stored):
    assert spell_typed_answer(typed, json.dumps(schema)) == stored
