"""A known cell means the same answer however a person or a spreadsheet has spelled it."""

import pytest

from waggle.agents.tables.known_answers import find_known_format, is_same_answer

TEAMS = '{"enum":["Billing","sales"]}'
TAGS = f'{{"type":"array","items":{TEAMS},"uniqueItems":true}}'
RECORD = (
    f'{{"type":"object","properties":{{"team":{TEAMS},"why":{{"type":"string"}}}},'
    '"required":["team","why"]}'
)


@pytest.mark.parametrize(
    ("schema", "cell", "expected"),
    [
        ("", "007", '"007"'),
        (TEAMS, "BILLING", '"Billing"'),
        ('{"type":"boolean"}', "TRUE", "true"),
        ('{"type":"boolean"}', "0", "false"),
        (TAGS, "sales, billing", '["sales","Billing"]'),
        (TAGS, "sales", '["sales"]'),
        (TAGS, "['sales']", '["sales"]'),
        ('{"type":"array","items":{"type":"string"}}', "a, b; 1", '["a, b","1"]'),
        (f'{{"type":"object","properties":{{"team":{TAGS}}}}}', "sales", '{"team":["sales"]}'),
        ('{"type":"integer"}', "3.0", "3"),
        ('{"type":"string"}', "3", '"3"'),
        (RECORD, "Sales", '{"team":"sales"}'),
        (RECORD, '{"why": "x", "team": "sales"}', '{"team":"sales","why":"x"}'),
    ],
)
def test_a_cell_is_read_as_an_answer(schema, cell, expected):
    assert find_known_format(schema, (), "Team", cell).read_answer(cell) == expected


@pytest.mark.parametrize(
    ("schema", "column", "cell"),
    [
        (TEAMS, "team", "legal"),
        (TAGS, "team", "sales, legal"),
        (TAGS, "team", "[sales"),
        ('{"type":"integer"}', "n", "1,234"),
        (RECORD, "label", "sales"),
    ],
)
def test_a_cell_that_fits_no_reading_is_not_guessed(schema, column, cell):
    with pytest.raises(ValueError, match="is not"):
        find_known_format(schema, (), column, cell).read_answer(cell)


def test_answers_are_compared_as_samples_are():
    assert is_same_answer('"Billing"', '"billing"', (), schema="")
    assert not is_same_answer('"Billing"', '"billing"', (), schema=TEAMS)
    assert is_same_answer('{"team":1}', '{"team":1,"why":"x"}', ["team"], schema=RECORD)
    assert not is_same_answer('{"team":2}', '{"team":1,"why":"x"}', ["team"], schema=RECORD)
    assert is_same_answer('["sales","Billing"]', '["Billing","sales"]', (), schema=TAGS)
