"""Typed entries: the rules for kinds, validation, and references that follow `was`."""

from __future__ import annotations

from typing import ClassVar

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.core.log.format.entry import (
    Agent,
    Body,
    build_decoders,
    decode_envelope,
    format_writer,
    get_body_fields,
    map_references_to_original_ids,
    validate_body,
)
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.votes.votes import Vote
from waggle.interfaces.registry import REGISTRY

DECODERS = build_decoders({kind for fold in REGISTRY for kind in fold.kinds})
OLD, NEW, OTHER = "aa" * 32, "bb" * 32, "cc" * 32


class Early(Body, frozen=True, kw_only=True):
    KIND: ClassVar[str] = "early.bird"
    a: int


class Reserved(Body, frozen=True, kw_only=True):
    KIND: ClassVar[str] = "greedy.one"
    was: str


class Several(Body, frozen=True, kw_only=True):
    KIND: ClassVar[str] = "several.refs"
    REFS: ClassVar[tuple[str, ...]] = ("names",)
    names: tuple[str, ...] = ()


@pytest.mark.parametrize("kinds", [(Early,), (Reserved,), (Vote, Vote)])
def test_invalid_kinds_cannot_be_registered(kinds: tuple[type[Body], ...]) -> None:
    with pytest.raises(ValueError, match="duplicate or has an invalid field name"):
        build_decoders(kinds)


@given(st.integers(0, 100), st.text(st.characters(codec="utf-8"), max_size=50))
def test_body_round_trips(score: int, reason: str) -> None:
    value = Vote(candidate=OLD, score=score, reason=reason)
    encoded = encode_body(value.KIND, Agent(name="ann").fields(), get_body_fields(value))
    validate_body(DECODERS[value.KIND], encoded)
    assert DECODERS[value.KIND](prepend_timestamp(5, encoded)) == value


def test_defaults_are_not_written() -> None:
    assert get_body_fields(Vote(candidate=OLD, score=1)) == {"candidate": OLD, "score": 1}


@pytest.mark.parametrize(
    "fields",
    [
        {"candidate": OLD, "score": 101},
        {"candidate": OLD, "score": -1},
        {"candidate": OLD, "score": 1.5},
        {"candidate": "short", "score": 1},
        {"score": 1},
        {"candidate": OLD, "score": "1"},
    ],
)
def test_invalid_body_is_not_written(fields: dict[str, object]) -> None:
    with pytest.raises(WaggleError) as caught:
        validate_body(DECODERS["vote.cast"], encode_body("vote.cast", {"name": "ann"}, fields))
    assert caught.value.code == "invalid"
    assert "nothing was recorded" in caught.value.message


def test_unknown_fields_are_ignored() -> None:
    written = encode_body("vote.cast", {"name": "ann"}, {"candidate": OLD, "score": 1, "zeal": [1]})
    assert DECODERS["vote.cast"](prepend_timestamp(5, written)) == Vote(candidate=OLD, score=1)


@pytest.mark.parametrize(
    "raw",
    [
        b"",
        b"[]",
        b"{}",
        b'{"at":1,"by":{"name":"a"}}',
        b'{"at":-1,"by":{"name":"a"},"kind":"x.y"}',
        b'{"at":9223372036854775808,"by":{"name":"a"},"kind":"x.y"}',
        b'{"at":1,"by":{"name":""},"kind":"x.y"}',
        b'{"at":1,"by":{"name":"a"},"kind":"undotted"}',
        b'{"at":1,"by":{"name":"a"},"kind":"X.y"}',
        b'{"at":1,"by":{"name":"a"},"kind":"x.y","was":"zz"}',
        b'{"at":1,"by":{"name":"a"},"kind":"x.y"}\n{}',
        b'{"at":1,"by":{"name":"a"},"kind":"x.y","z":"' + b"x" * ENTRY_BYTES_MAX + b'"}',
    ],
)
def test_malformed_envelopes_are_rejected(raw: bytes) -> None:
    with pytest.raises(msgspec.DecodeError):
        decode_envelope(raw)


def test_agent_fields_omit_unset_values() -> None:
    assert Agent(name="a", model="m").fields() == {"name": "a", "model": "m"}


def test_references_resolve_to_original_ids() -> None:
    assert map_references_to_original_ids(Vote(candidate=NEW, score=1), {NEW: OLD}) == Vote(
        candidate=OLD, score=1
    )
    untouched = Vote(candidate=OTHER, score=1)
    assert map_references_to_original_ids(untouched, {NEW: OLD}) is untouched


def test_every_reference_in_a_tuple_is_resolved() -> None:
    assert map_references_to_original_ids(Several(names=(OTHER, NEW)), {NEW: OLD}) == Several(
        names=(OTHER, OLD)
    )
    for untouched in (Several(names=(OTHER,)), Several()):
        assert map_references_to_original_ids(untouched, {NEW: OLD}) is untouched


HERE, THERE = "aa" * 16, "8c1d22aa" * 4


@pytest.mark.parametrize(
    ("writer", "name"),
    [
        (f"{HERE}/ann", "ann"),
        (f"{HERE}/ann@8c1d22aa", "ann@8c1d22aa@aaaaaaaa"),
        (f"{THERE}/ann", "ann@8c1d22aa"),
        (f"{THERE}/\u0430nn", r"\u0430nn@8c1d22aa"),
        (f"{HERE}/\u0430nn", r"\u0430nn"),
        (f"{HERE}/ann\u3164", r"ann\u3164"),
        (f"{HERE}/\U0001d41a\U0001d427\U0001d427", r"\U0001d41a\U0001d427\U0001d427"),
        (
            f"{HERE}/\u0410\u043d\u043d\u0430-gpt \u00e9t\u00e9 \u6771T",
            "\u0410\u043d\u043d\u0430-gpt \u00e9t\u00e9 \u6771T",
        ),
        (f"{THERE}/ann{' ' * 100}", "ann@8c1d22aa"),
        (f"{THERE}/{'ann ' * 30}", f"{'ann ' * 7}a…@8c1d22aa"),
    ],
)
def test_remote_agents_cannot_impersonate_local_ones(writer: str, name: str) -> None:
    assert format_writer(writer, HERE) == name
