"""A member is added to a JSON5 text and removed again, leaving everything else byte for byte."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.isolation.onboarding.json5 import Json5Document
from waggle.isolation.onboarding.jsonc import JsonEntry
from waggle.isolation.onboarding.managed_blocks import UnsafeEditError

ENTRY = JsonEntry(
    outer_keys=("mcp",),
    parent_key="servers",
    name="waggle",
    value={"args": ["mcp"]},
    document_type=Json5Document,
)
GAPS = ("", " ", "\n  ", "\r\n", " /* it's, } */ ", " // 'a': {,\n")
LEAVES = ("0x1F", "+.5", "-Infinity", "null", "'//'", "'\\'},\"'", '"it\'s"', "'a\\\nb'", "[{},]")


@st.composite
def json5_objects(draw: st.DrawFn, path: tuple[str, ...]) -> list[str]:
    """Generate the tokens of an object that may have the objects in `path`."""
    tokens = ["{"]
    for key in draw(st.lists(st.sampled_from(["a", "$b", *path[:1]]), unique=True)):
        quote = draw(st.sampled_from(["", "'", '"']))
        value = draw(json5_objects(path[1:])) if key in path else [draw(st.sampled_from(LEAVES))]
        tokens += [f"{quote}{key}{quote}", ":", *value, ","]
    if tokens[-1] == "," and draw(st.booleans()):
        tokens.pop()
    return [*tokens, "}"]


@given(json5_objects(("mcp", "servers")), st.data())
def test_entry_is_added_once_and_removed_without_a_trace(
    tokens: list[str], data: st.DataObject
) -> None:
    text = "".join(data.draw(st.sampled_from(GAPS)) + token for token in tokens)
    added = ENTRY.add(text).text
    assert added is not None
    assert Json5Document(added).value["mcp"]["servers"]["waggle"] == {"args": ["mcp"]}
    assert ENTRY.add(added).text == added
    assert ENTRY.remove(added).text == text


def test_new_objects_follow_the_indentation() -> None:
    assert ENTRY.add("{\n  a: 1, // mine\n}\n").text == (
        '{\n  a: 1, // mine\n  "mcp": {\n    "servers": {\n      "waggle": {"args": ["mcp"]}\n'
        "    }\n  },\n}\n"
    )


def test_server_that_was_added_later_is_kept() -> None:
    text = '{ "mcp": { "servers": { "waggle": {"args": ["mcp"]}, other: {} } } }'
    assert ENTRY.remove(text).text == '{ "mcp": { "servers": { other: {} } } }'


def test_strings_are_decoded() -> None:
    document = Json5Document("{a: '\\x41\\u00e9\\'\"\\t\\\nz'}")
    assert document.value == {"a": "A\u00e9'\"\tz"}


@pytest.mark.parametrize(
    "text", ["", "{a: b}", "{a: 'open}", "{a: 1 b: 2}", "[]", "{mcp: 1}", "{mcp: {}, 'mcp': {}}"]
)
def test_invalid_text_is_not_edited(text: str) -> None:
    with pytest.raises(UnsafeEditError):
        ENTRY.add(text)
