"""Rewrite an agent's Markdown so that it keeps its layout on a git host and triggers nothing.

The text is parsed and written out again in a few forms on which all hosts agree, because a code
block that a host ends earlier than waggle does would expose its content.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from markdown_it import MarkdownIt
from markdown_it.rules_inline import StateInline
from markdown_it.token import Token

from waggle.base.utils.markdown import disarm_source, escape_markdown
from waggle.base.utils.text import remove_invisible

HEADING_LEVEL_MIN = 3
"""Higher headings are waggle's own, so that an agent cannot imitate its sections."""
_URL_AFTER_SCHEME = re.compile(
    r"(?:(?<=http)|(?<=https))://(?:[\w./~%+=?#:,-]|&(?!#?\w+;))+(?<![_~.,:?])"
)
_SYNTAX_IN_URL = re.compile(r"~|(?<![^\W_])_|_(?![^\W_])")
_ACTIVE_OUTSIDE_CODE = re.compile(r"<\S|@\S|\][(\[]|\[\[|&[#\w]+;|[`|]|\\$|^$")
_PLAIN_LANGUAGE = re.compile(
    r"(?!mermaid|\w*uml|vega|\w+json|stl|glql|math|suggestion)[a-z][a-z0-9+]{0,15}(?!\S)"
)
"""Hosts draw or run code blocks in the excluded languages, and some of those can load images."""


def _encode_syntax_in_url(url: str) -> str:
    """Percent-encode what would be escaped in `url`, because a host's link keeps the backslash."""
    return _SYNTAX_IN_URL.sub(lambda match: f"%{ord(match[0]):X}", url)


def _parse_bare_url(state: StateInline, is_silent: bool) -> bool:  # noqa: FBT001 - a parser rule
    """Take the rest of a bare URL as text, so that `__init__.py` in it is not emphasis."""
    if match := _URL_AFTER_SCHEME.match(state.src, state.pos, state.posMax):
        state.pending += "" if is_silent else _encode_syntax_in_url(match[0])
        state.pos = match.end()
    return match is not None


_PARSER = MarkdownIt("commonmark", {"html": False}).enable("table")
_PARSER.inline.ruler.after("text", "bare_url", _parse_bare_url)
_TEXT_PARSER = MarkdownIt("zero").enable(["list", "fence", "code", "backticks", "newline"])
_HOST_MARKUP = re.compile(
    r":(?=//|[\w+-]+:)|\[(?=[ x]\\\])|www(?=\.)|(?<!&)[#!@](?=\w)|\bGH(?=-\d)", re.IGNORECASE
)
"""The start of what makes a host show a link, an emoji or a checkbox."""


def render_inert_markdown(text: str) -> str:
    """Return Markdown with the lists, code, tables and emphasis of `text`, but no side effect.

    It mentions nobody, closes no issue, and shows HTML as text. A link or an image becomes its
    label, followed by its address.
    """
    return disarm_source("\n\n".join(_render_tokens(_PARSER.parse(remove_invisible(text)))))


def quote_as_text(text: str) -> str:
    """Return `text` as a block quote without any link. Only lists and code are laid out."""
    tokens = _TEXT_PARSER.parse(remove_invisible(text))
    for token in tokens:
        if token.type == "inline":
            token.type = "rendered"
            token.content = "".join(map(_render_unlinked, token.children or ())).strip()
    source = disarm_source("\n\n".join(_render_tokens(tokens)))
    return "> " + source.replace("\n", "\n> ")


def _render_unlinked(token: Token) -> str:
    if token.type.endswith("break"):
        return "  \n"
    source = _render_leaf(token)
    return source if source.startswith("`") else _HOST_MARKUP.sub(r"\g<0>&#8203;", source)


def format_code_span(text: str) -> str:
    """Return `text` as inline code that is harmless even where a host does not see it as code."""
    line = " ".join(remove_invisible(text).split())
    is_active = _ACTIVE_OUTSIDE_CODE.search(line)
    return f"<code>{escape_markdown(line)}</code>" if is_active else f"`{disarm_source(line)}`"


def _render_tokens(tokens: Iterable[Token]) -> list[str]:
    """Return the Markdown of each outermost element. Emphasis may nest too deeply for recursion."""
    stack: list[tuple[Token, list[str]]] = [(Token("root", "", 1), [])]
    for token in tokens:
        if token.nesting > 0:
            stack.append((token, []))
        else:
            text = _render_container(*stack.pop()) if token.nesting else _render_leaf(token)
            stack[-1][1].append(text)
    return stack[0][1]


def _render_leaf(token: Token) -> str:
    text = token.content
    if token.type == "rendered":
        return text
    if token.type in {"fence", "code_block"}:
        fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
        language = _PLAIN_LANGUAGE.match(token.info.strip())
        return f"{fence}{language[0] if language else ''}\n{text.rstrip()}\n{fence}"
    if token.type == "inline":
        return "".join(_render_tokens(token.children or ())).strip()
    if token.type == "code_inline":
        return format_code_span(text)
    if token.type == "image":
        return _format_link(escape_markdown(text), token.attrs["src"])
    # A commit message is wrapped, and hosts would show each of its line breaks.
    text = " " if token.type.endswith("break") else text
    return re.sub(r"(?s)\S.*\S|\S", lambda match: escape_markdown(match[0]), text)


def _render_container(token: Token, parts: list[str]) -> str:
    inline, blocks = "".join(parts), "\n\n".join(filter(None, parts))
    if token.tag == "li":
        marker = f"{token.info}{token.markup} "
        blocks = re.sub(r"\A\\\[([ xX])\\\] ", r"[\1] ", blocks)
        return marker + re.sub(r"\n(?=.)", "\n" + " " * len(marker), blocks)
    if token.type == "heading_open":
        return f"{'#' * max(HEADING_LEVEL_MIN, int(token.tag[1]))} {inline}"
    if token.tag == "a":
        return _format_link("" if token.markup == "autolink" else inline, token.attrs["href"])
    emphasized = f"{'*' * len(token.markup)}{inline}{'*' * len(token.markup)}"
    return {
        "em": emphasized,
        "strong": emphasized,
        "blockquote": "> " + blocks.replace("\n", "\n> "),
        "tr": f"| {' | '.join(parts)} |",
        "thead": f"{inline}\n|{' --- |' * (inline.count(' | ') + 1)}",
    }.get(token.tag, "\n".join(parts))


def _format_link(label: str, address: object) -> str:
    # The delimiters keep the label from completing a mention or an entity that precedes it.
    return f"{label and f'*{label}* '}({escape_markdown(_encode_syntax_in_url(str(address)))})"
