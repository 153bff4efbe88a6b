"""Lines are encoded canonically and within limits, or fail with a helpful error."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import ENTRY_BYTES_MAX, KEY_CHARS_MAX, NAME_CHARS_MAX
from waggle.core.log.format.chain import make_initial_head, parse_lines_until_invalid
from waggle.core.log.format.entry import encode_canonical
from waggle.core.log.format.line import (
    encode_body,
    format_caller_key,
    hash_request,
    prepend_timestamp,
    to_line_key,
    validate_caller_key,
    validate_idempotency_key,
    validate_name,
)

BY = {"name": "ann"}
TEXTS = st.text(st.characters(codec="utf-8"), max_size=60)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=8,
)
NAMES = st.text("bcdefghijklmnop", min_size=1, max_size=8).filter(lambda n: n not in {"by", "kind"})


@given(st.integers(1, 2**62), st.dictionaries(NAMES, VALUES, max_size=5))
def test_line_is_canonical_and_round_trips(at: int, fields: dict[str, object]) -> None:
    written = prepend_timestamp(at, encode_body("task.add", BY, fields))
    expected = {**fields, "at": at, "by": BY, "kind": "task.add"}
    assert json.loads(written) == expected
    sorted_again = json.dumps(expected, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    assert written == sorted_again.encode()
    assert b"\n" not in written


@given(st.integers(1, 2**62), st.dictionaries(NAMES, VALUES, max_size=5))
def test_encoded_lines_pass_validation(at: int, fields: dict[str, object]) -> None:
    links, refusal = parse_lines_until_invalid(
        make_initial_head("main", "ab" * 16),
        [prepend_timestamp(at, encode_body("new.kind", BY, fields))],
    )
    assert refusal is None
    assert links[0].envelope.at == at


def test_line_includes_key_and_original_id() -> None:
    written = encode_body("task.add", BY, {"title": "x"}, key="k", was="ab" * 32)
    assert json.loads(written) == {
        "by": BY,
        "key": "k",
        "kind": "task.add",
        "title": "x",
        "was": "ab" * 32,
    }


def test_longest_line_is_accepted_and_longer_one_is_rejected() -> None:
    empty = len(encode_body("task.add", BY, {"title": ""}))
    longest = ENTRY_BYTES_MAX - 32 - empty
    assert (
        len(prepend_timestamp(2**63 - 1, encode_body("task.add", BY, {"title": "x" * longest})))
        <= ENTRY_BYTES_MAX
    )
    with pytest.raises(WaggleError) as caught:
        encode_body("task.add", BY, {"title": "x" * (longest + 1)})
    assert caught.value.code == "limit"
    assert str(ENTRY_BYTES_MAX) in caught.value.message


def test_size_limit_counts_bytes_not_characters() -> None:
    with pytest.raises(WaggleError, match="limit"):
        encode_body("task.add", BY, {"title": "é" * (ENTRY_BYTES_MAX // 2)})


def test_lone_surrogate_is_rejected() -> None:
    with pytest.raises(WaggleError) as caught:
        encode_body("task.add", BY, {"title": "\ud800"})
    assert caught.value.code == "invalid"


@given(VALUES)
def test_encoder_agrees_with_the_standard_library(value: object) -> None:
    expected = json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    assert encode_canonical(value) == expected.encode()


@pytest.mark.parametrize("name", ["a", "Ann Lee", "éß", "x" * NAME_CHARS_MAX])
def test_valid_names_are_accepted(name: str) -> None:
    assert validate_name("agent", name) == name


@pytest.mark.parametrize("name", ["", " a", "a ", "a\nb", "a\x1b[31m", "x" * (NAME_CHARS_MAX + 1)])
def test_unsafe_names_are_rejected(name: str) -> None:
    with pytest.raises(WaggleError) as caught:
        validate_name("agent", name)
    assert caught.value.code == "invalid"


def test_keys_must_be_printable_and_bounded() -> None:
    assert validate_idempotency_key(None) is None
    assert validate_idempotency_key("x" * KEY_CHARS_MAX) == "x" * KEY_CHARS_MAX
    for key in ("", "a\n", "x" * (KEY_CHARS_MAX + 1)):
        with pytest.raises(WaggleError) as caught:
            validate_idempotency_key(key)
        assert caught.value.code == "invalid"


def test_caller_key_appears_in_line_unchanged() -> None:
    request_digest = hash_request("task add", {"title": "x"})
    assert to_line_key(format_caller_key("ann", "k", request_digest)) == "k"
    assert to_line_key(format_caller_key("ann", "k", request_digest, "note")) == "k/note"
    assert validate_caller_key("racer/1") == "racer/1"
    with pytest.raises(WaggleError, match="reserved for races"):
        validate_caller_key("race/1")
