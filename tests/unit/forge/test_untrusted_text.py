"""Hidden text does not come in, and live markup does not go out."""

from __future__ import annotations

import re

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from waggle.forge.untrusted_text import clean_text, format_quote, has_command

FRAGMENTS = st.lists(
    st.sampled_from(
        [
            "<!--", "-->", "<!", "--", "<b>", ">", "\n", "\n\n", "\r", " ", "- ", "a", "`", "@a",
            "/close", "fixes", "#1", "\u200b", "\u202e", "\U000e0041", "\ufe0f", "\x1b", "\u2028",
            "![", "[", "](u)", "](u '", "')",
        ]
    ),
    max_size=20,
).map("".join)  # fmt: skip


@pytest.mark.parametrize(
    ("text", "cleaned"),
    [
        ("a<!-- x\ny -->b<!---->c", "abc"),
        ("a<!-- x -\u200b-> still hidden -->b", "ab"),
        ("a\n\n[//]: # (hidden)\n[x]: <>\n  'hidden'\nb", "a\n\n\n\n\nb"),
        ("[a]\n\n[a]: /used\n[a]: /hidden\n[b]: /hidden", "[a](/used)"),
        ("[a][hidden] ![b]\n\n[hidden]: /a 'hidden'\n[b]: /b", "[a](/a) ![](/b)"),
        ('# [*a*](/b-c "hidden") \\* &lt; <http://d>', "# [*a*](/b-c) \\* &lt; <http://d>"),
        ("> - ![hidden\n>   too](/a)\n>   /waggle b", "> - ![](/a)\n>   /waggle b"),
        ("`![a](b)` ![a](b) `` `c` ``", "`![a](b)` ![](b) `` `c` ``"),
        ('<img alt="a > hidden" src="/a-b" hidden>', '<img src="/a-b">'),
        ("a <b title='<!--'>c</b> <?hidden?><!HIDDEN> d", "a <b>c</b>  d"),
        ("<!-- -->```\n![hidden](a)", "```\n![](a)"),
        ("```c++ hidden\n![a](b 'c')\n```", "```c++\n![a](b 'c')\n```"),
        ("a|b\n-|-\nc|d|hidden", "a|b\n-|-\n| c | d |"),
        ("`<!--` a <!-- hidden --> `-->`", "`<!--` a  `-->`"),
        ("a <!-- `hidden` ---> b <!--> c", "a  b  c"),
        ("\\`<!-- hidden -->`", "\\``"),
        ("<div>\n```\n<!-- hidden -->\n```", "<div>\n```\n\n```"),
        ("- ```\n<!-- hidden -->", "- ```"),
        ("```<!-- hidden -->\na\n```", "```\na\n```"),
        ("a|b\n-|-\n`a|<!-- hidden -->`", "a|b\n-|-\n| `a | ` |"),
        ("<!--|hidden\n-|-\n-->a", "a"),
        ("<div><!--\n\n`-->` hidden\n\n<p>-->a", "<div>a"),
        ("a\U000e0041\U000e0042\u202e\u2060\x1b\u3164b", "ab"),
        ("if a:\r\n\tb\u00a0c", "if a:\n\tb c"),
        ("👩\u200d💻 می\u200cروم ❤\ufe0f", "👩\u200d💻 می\u200cروم ❤\ufe0f"),
    ],
)
def test_clean_text(text: str, cleaned: str) -> None:
    assert clean_text(text) == cleaned


@pytest.mark.parametrize(
    "text",
    [
        "Escape `<!--` in titles.\n\nThen add a test.",
        "``a`<!-- b -->`` and \\<!-- c -->",
        "```html\n<!-- a -->\n[//]: # (b)\n<!--\n```\nc",
        "> 1. ~~~\n>    <!-- a -->\n>    ~~~",
        "a\n\n    <!-- b -->",
        "An unclosed <!-- in a paragraph\n\nends there --> too.",
        "a\n[//]: # (a definition cannot interrupt a paragraph)",
        "1. [docs](https://example.com/?a&b)  \nand <http://a.b> &amp; List<String>, a < b",
        "|a|b|\n|-|-|\n|`c\\|d`||\n\n## e ##\n\n<details><summary>f</summary>",
    ],
)
def test_visible_text_is_kept(text: str) -> None:
    assert clean_text(text) == text


@pytest.mark.parametrize("markup", ["<!-- b", "<div title='b", ">" * 30 + "![hidden](b)"])
def test_text_after_unclosed_or_deep_markup_is_removed_with_a_notice(markup: str) -> None:
    cleaned = clean_text(f"a\n{markup}\n\nhidden")
    assert re.fullmatch(r"a\n>*\[waggle removed the rest .*\]", cleaned)


@given(st.lists(FRAGMENTS, max_size=5))
def test_words_stay_exactly_if_a_reader_sees_them(parts: list[str]) -> None:
    text = "".join(f"{part} word{index} " for index, part in enumerate(parts))
    # The parser and a browser disagree about these.
    assume("<!" not in text.replace("<!--", "") and "--->" not in text)
    assume("```" not in text)  # a code block's language stays
    page = MarkdownIt("commonmark").render(text)
    shown = re.sub(r"(?s)<!--(?:-?>|.*?-->|.*)|<[a-z][^>]*", "", page)
    cleaned = clean_text(text)
    assert re.findall(r"word\d", cleaned) == re.findall(r"word\d", shown)
    assert cleaned.isascii()
    assert cleaned.replace("\n", "").isprintable()


@pytest.mark.parametrize(
    "text", ["`a` is fine, /waggle b", "Close.\n/Waggle: round up", "> a\n/waggle b"]
)
def test_command(text: str) -> None:
    assert has_command(text)


@pytest.mark.parametrize(
    "text", ["Use `a /waggle b`", "> /waggle a", "`/waggle`", "```\n/waggle a\n```", "/waggle/next"]
)
def test_mention_of_the_command_is_none(text: str) -> None:
    assert not has_command(text)


def test_quote_keeps_its_layout_and_triggers_nothing() -> None:
    assert (
        format_quote("- @a\n\n```\nb\n\nc\n```", 100)
        == "> - @&#8203;a\n>\n> ```\n> b\n>\n> c\n> ```"
    )


def test_long_quote_is_cut() -> None:
    assert format_quote("abcdef", 4) == "> abc…"
