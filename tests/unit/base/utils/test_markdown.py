"""Escaped text renders as itself and triggers nothing on a git host."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from waggle.base.utils.markdown import disarm_plain_text, escape_markdown

PARSER = MarkdownIt("commonmark").enable(["table", "strikethrough"])
PIECES = [
    *"<>&;#*_`[]()!\\|~-+=:/.@ 1a",
    *["<img src=x>", "<!--", "&lt;", "&#60;", "---", "===", "```", "1. ", "    ", "fixes #1"],
]


@given(st.lists(st.sampled_from(PIECES), max_size=8).map("".join).filter(str.strip))
def test_escaped_text_renders_as_itself(text: str) -> None:
    tokens = PARSER.parse(f"before\n{escape_markdown(text)}")
    assert [token.type for token in tokens] == ["paragraph_open", "inline", "paragraph_close"]
    children = (tokens[1].children or [])[2:]
    assert {child.type for child in children} == {"text"}
    assert "".join(child.content for child in children).replace("\u200b", "") == text.strip()


@pytest.mark.parametrize(
    "text",
    [
        "Fixes #12",
        "this CLOSES: owner/my_repo#3",
        "resolved https://example.com/o/r/issues/4",
        "Implements issue #5",
        "fix GH-6",
        "ask @octocat",
        "é@org/team",
        "/merge",
    ],
)
def test_mentions_closing_keywords_and_slash_commands_are_broken_up(text: str) -> None:
    live = r"(?i)\b(fix|clos|resolv|implement)|@\w|^/"
    assert not re.search(live, escape_markdown(text))


@pytest.mark.parametrize("text", ["Fix the parser, see #12", "a && b", "me@example.com", "a_b 1.5"])
def test_ordinary_text_is_unchanged(text: str) -> None:
    assert escape_markdown(text) == text


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Fixes #12", "Refs #12"),
        ("closes:\n  other/repo#3, resolved GH-4", "Refs:\n  other/repo#3, Refs GH-4"),
        ("Implements issue !7", "Refs issue !7"),
        ("fix https://example.test/a/b/issues/1", "Refs https://example.test/a/b/issues/1"),
        ("ask @alice, not bob@example.test", "ask @ alice, not bob@example.test"),
        ("Tidy up [skip ci]\n\nskip-checks: true", "Tidy up (skip ci)\n\n(skip-checks) true"),
        ("Fix UTF-8 in fixture #2, see #3", "Fix UTF-8 in fixture #2, see #3"),
    ],
)
def test_disarmed_plain_text_triggers_nothing(text: str, expected: str) -> None:
    assert disarm_plain_text(text) == expected
    assert disarm_plain_text(expected) == expected
