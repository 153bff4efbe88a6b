"""The fast encoder produces the same bytes as the lightweight one, for every kind and any text."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.properties.worlds import GENERATORS, EntryGenerator

from waggle.errors import WaggleError
from waggle.log import entry, line
from waggle.log.entry import Body
from waggle.state.tasks import TaskAdd

TEXTS = st.text(st.characters(exclude_categories=["Cs"]), max_size=40)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**70), 2**70) | TEXTS,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(TEXTS, inner, max_size=4),
    max_leaves=12,
)


@given(VALUES)
def test_both_encoders_give_the_same_bytes(value: object) -> None:
    assert entry.encode_canonical(value) == line.encode_canonical(value)


@pytest.mark.parametrize("kind", GENERATORS)
def test_both_encoders_give_the_same_lines(kind: type[Body]) -> None:
    for seed in range(20):
        world = EntryGenerator(Random(seed))
        world.tasks.append("ab" * 32)
        fields = msgspec.to_builtins(GENERATORS[kind](world))
        who = {"name": "ann", "model": "\u00e9\u2028\x7f\\"}
        light = line.encode_body(kind.KIND, who, fields, key="k", was="ab" * 32)
        fast = line.encode_body(
            kind.KIND, who, fields, key="k", was="ab" * 32, encode=entry.encode_canonical
        )
        assert fast == light, f"seed {seed}"


@pytest.mark.parametrize("encode", [line.encode_canonical, entry.encode_canonical])
def test_invalid_unicode_is_rejected(encode: Callable[[object], bytes]) -> None:
    fields = entry.get_body_fields(TaskAdd(title="\ud800"))
    with pytest.raises(WaggleError) as caught:
        line.encode_body("task.add", {"name": "ann"}, fields, encode=encode)
    assert caught.value.code == "invalid"
