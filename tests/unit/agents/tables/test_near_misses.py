"""Advice to compare less is given only where it would have decided the rows."""

import json

import pytest

from waggle.agents.tables.near_misses import NearMisses, find_near_misses

TEXT = {"type": "string"}
TAGS = {"type": "array", "items": TEXT}
FIELDS = {
    "team": {"type": "string", "enum": ["a", "b"]},
    "name": TEXT,
    "reason": {"anyOf": [TEXT, {"type": "null"}]},
    "day": {"type": "string", "format": "date"},
    "tags": TAGS,
}
RECORD = {"type": "object", "properties": FIELDS}
FIRST = {"team": "a", "name": "Ann", "reason": "x", "day": "2024-01-05", "tags": ["p", "q"]}
WITHOUT_REASON = {"vote_on": ("team", "name", "day", "tags"), "free_fields": ("reason",)}


def find(*rows, schema=RECORD, vote_on=(), known_field=""):
    votes = [[(value, 1) for value in row] for row in rows]
    return find_near_misses(votes, json.dumps(schema), vote_on, 2, known_field)


def differ(**changes):
    return [FIRST, FIRST | changes]


def test_only_the_text_that_usually_differs_is_dropped():
    rows = [differ(reason="y"), differ(reason="y"), differ(reason="y", name="Bob")]
    assert find(*rows, differ(reason="y", team="b")) == NearMisses(rows=2, **WITHOUT_REASON)


@pytest.mark.parametrize("change", [{"team": "b"}, {"day": "2024-05-01"}, {"tags": ["p"]}])
def test_a_real_disagreement_gets_no_advice(change):
    assert find(differ(reason="y", **change)) is None


def test_two_texts_that_both_differ_are_both_dropped():
    assert find(differ(reason="y", name="Bob")).free_fields == ("name", "reason")


def test_the_order_is_named_with_the_text_so_that_one_new_table_is_enough():
    rows = [differ(reason="y"), differ(reason="y"), differ(reason="y", tags=["q", "p"])]
    assert find(*rows) == NearMisses(rows=3, ignores_order=True, **WITHOUT_REASON)


def test_the_order_of_a_list_counts_but_not_that_of_a_tuple():
    row = [["p", "q"], ["q", "p"]]
    assert find(row, schema=TAGS) == NearMisses(rows=1, ignores_order=True)
    assert find(row, schema={"type": "array", "prefixItems": [TEXT, TEXT]}) is None
    assert find(row, schema=True) is None


def test_the_advice_narrows_the_fields_that_are_voted_on_and_leaves_one():
    row = differ(reason="y", day="2024-05-01")
    assert find(row, vote_on=("reason", "team")).vote_on == ("team",)
    assert find(row, vote_on=("reason",)) is None


def test_the_field_of_the_known_answers_is_never_dropped():
    assert find(differ(name="Bob"), known_field="name") is None
