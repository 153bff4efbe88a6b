"""An agent's Markdown keeps its layout on a git host and triggers nothing."""

import re
from urllib.parse import unquote

import pytest
from hypothesis import given
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from waggle.base.utils.inert_markdown import quote_as_text, render_inert_markdown

HOST = MarkdownIt("commonmark").enable(["table", "strikethrough"])
PIECES = [
    *"<>&*_`[]()!\\|~-#@ \n\t", "\n\n", "\n- ", "\n2. ", "\n> ", "\n```\n", "\n~~~\n", "    ", "\r",
    "<img src=x>", "![](x)", "![]()", "[ann]()", "[a]: x", "@ann", "&#64;ann", "#64;ann", "fixes ",
    "#1", "<!-- waggle:end -->", "\n/merge\n", "a|b\n-|-\n", "http://x/", "[skip ci]", "[[x.png]]",
]  # fmt: skip
TAGS = {
    "p", "ul", "ol", "li", "pre", "code", "em", "strong", "blockquote", "hr", "h3", "h4", "h5",
    "h6", "table", "thead", "tbody", "tr", "th", "td",
}  # fmt: skip


@given(st.lists(st.sampled_from(PIECES), max_size=14).map("".join))
def test_no_text_triggers_anything_or_reaches_what_follows(text: str) -> None:
    source = render_inert_markdown(text)
    assert not re.search(r"(?m)\bfixes\s+#1|<!-- waggle:|^/merge|\[skip ci\]", source)
    html, found, _ = HOST.render(f"{source}\n\n## End").rpartition("<h2>End</h2>")
    assert found
    assert set(re.findall(r"<([^\s/>]+)", html)) <= TAGS
    prose = re.sub(r"(?s)<code.*?</code>", " ", html)
    assert not re.search(r"(?<![A-Za-z0-9])@ann|\[\[", prose)


@given(
    st.lists(st.sampled_from([*PIECES, "www.x.org", "\n===", "**a**"]), max_size=14).map("".join)
)
def test_quoted_text_stays_in_its_quote_and_links_nothing(text: str) -> None:
    source = quote_as_text(text)
    assert not re.search(r"(?m)\bfixes\s+#1|<!-- waggle:|^/merge|\[skip ci\]", source)
    html = HOST.render(f"{source}\n\nEnd").removeprefix("<blockquote>")
    html, _, after = html.partition("</blockquote>")
    assert after == "\n<p>End</p>\n"
    assert set(re.findall(r"<([^\s/>]+)", html)) <= {
        "p",
        "br",
        "ul",
        "ol",
        "li",
        "pre",
        "code",
        "hr",
    }
    assert not re.search(r"@ann|\[\[|://|www\.|\s#1", re.sub(r"(?s)<code.*?</code>", "c", html))


@pytest.mark.parametrize(
    "text",
    [
        "Use `round_up()` for **all** *prices*, see #12.",
        "See https://example.com/a#usage for C#.",  # a backslash would become part of the link
        "### Checks\n\n- [x] tests\n- [ ] docs\n\n1. first\n2. second\n\n   - nested",
        "```python\n@cache\ndef f(a):\n    return a[[0]] < 1  # <b>\n```",
        "| a | b |\n| --- | --- |\n| 1 | `x` |\n\n> quoted",
    ],
)
def test_ordinary_markdown_is_unchanged(text: str) -> None:
    assert render_inert_markdown(text) == text


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("# Title\nwrapped\nline", "### Title\n\nwrapped line"),
        ("[docs](http://x/a) ![b](http://x/b.png)", "*docs* (http://x/a) *b* (http://x/b.png)"),
        ("http://x/`<img>`", "http://x/<code>&lt;img&gt;</code>"),  # the link takes the backtick
        ("```mermaid\nA\n```", "```\nA\n```"),
        ("Fixes **#1**\n\n    closes #2", "F\u200bixes **#1**\n\n```\nc\u200bloses #2\n```"),
    ],
)
def test_what_a_host_would_act_on_is_rewritten(text: str, expected: str) -> None:
    assert render_inert_markdown(text) == expected


def test_quoted_text_has_no_checkbox_or_emoji() -> None:
    assert quote_as_text("- [x] `a` :ok:") == "> - \\[&#8203;x\\] `a` \\:&#8203;ok:"


def test_deep_emphasis_is_rendered() -> None:
    assert "deep" in render_inert_markdown(f"{'*' * 2000}deep{'*' * 2000}")


@given(
    path=st.lists(st.sampled_from([*"a1_~/.-#?=&", "__init__"]), max_size=8).map("".join),
    form=st.sampled_from(["{}", "See {}.", "_{}_", "[docs]({})", "<{}>", "- ({})"]),
)
def test_a_url_still_leads_to_its_address(path: str, form: str) -> None:
    """A host makes a link of a bare URL as it is written, with any backslash in it."""
    url = f"https://example.com/{path}z"
    assert url in unquote(render_inert_markdown(form.format(url)))
