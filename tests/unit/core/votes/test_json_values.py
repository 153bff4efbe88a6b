"""Reading and writing JSON changes no value. Python's `json` and `decimal` are the oracles."""

import json
from decimal import Decimal

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from waggle.core.votes.json_values import decode_json, encode_json, format_json, is_json

FLOATS = st.floats(allow_nan=False, allow_infinity=False)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | FLOATS | st.text(max_size=4),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=2), inner),
    max_leaves=8,
)
NUMBERS = st.from_regex(r"-?[0-9]\.[0-9]{1,30}(e-[0-9]{1,3}|e[0-9]{1,2})?", fullmatch=True)


@given(VALUES)
@example([True, ("label", "kind"), None])  # a step's identity has such a list
def test_an_ordinary_value_is_written_as_json_writes_it(value):
    options = {"sort_keys": True, "separators": (",", ":")}
    assert encode_json(value) == json.dumps(value, ensure_ascii=False, **options)
    assert format_json(value) == json.dumps(value, ensure_ascii=False)


@given(NUMBERS)
@example("1.0000000000000000001")
@example("9007199254740993.0")
@example("1.0e-400")
def test_a_number_keeps_its_value_and_loses_its_spelling(text):
    written = encode_json(decode_json(text))
    assert Decimal(written) == Decimal(text)
    digits, mark, exponent = text.partition("e")
    assert encode_json(decode_json(f"{digits}00{mark}{exponent}")) == written


@given(FLOATS)
def test_a_float_stays_a_built_in_number(number):
    value = decode_json(repr(number))
    assert isinstance(value, int | float)
    assert value == number


@pytest.mark.parametrize(
    "text", ["NaN", "-Infinity", "1e999", "1e-" + "9" * 30, pytest.param("[" * 100_000, id="deep")]
)
def test_what_cannot_be_held_is_not_json(text):
    assert not is_json(text)


def test_any_depth_can_be_written():
    value = []
    for _ in range(5000):
        value = [value]
    assert encode_json(value) == "[" * 5001 + "]" * 5001
