"""Clean the text that comes from a forge, and keep the text that goes to one inert."""

from __future__ import annotations

import re
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Any

from markdown_it import MarkdownIt
from markdown_it.rules_block import table
from markdown_it.token import Token

from waggle.base.utils.inert_markdown import render_inert_markdown
from waggle.base.utils.text import remove_invisible, truncate_at_word

# Without `text_join`, escapes and entities keep their spelling.
_MARKDOWN = MarkdownIt("commonmark", {"store_labels": True}).disable("text_join")
# The parser would look for a table first, but on a forge an HTML block takes precedence.
_MARKDOWN.block.ruler.after("html_block", "late_table", table, {"alt": ["paragraph", "reference"]})
_MAY_HIDE_TEXT = re.compile(r"[<|]|\][(:]|```|~~~")
_BLOCK_PREFIX = re.compile(r"\A(?:[ \t>]|(?:[-+*]|\d{1,9}[.)]|#{1,6})[ \t])*")
_HTML_COMMENT = re.compile(r"<!--(?:(-?>|.*?-->)|.*)", re.DOTALL)
_HTML_MARKUP = re.compile(
    rf"(?P<comment>{_HTML_COMMENT.pattern})|<(?P<name>/?[A-Za-z][\w-]{{0,30}})"
    r"""(?:=\s*(?:"[^"]*"|'[^']*'|(?P<unclosed>["'].*))|[^>])*>?|<[!?/][^>]*>?""",
    re.DOTALL,
)
_ADDRESS = re.compile(r"""(?<=\s)(?:href|src)=(?:"[^\s"<>]*"|'[^\s'<>]*'|[^\s"'<>]+)""")
_COMMAND = re.compile(r"(?!\s*>)(?:[^`]|`[^`]*`)*?(?<!\S)/waggle(?![\w/-]|\.\w)", re.IGNORECASE)
_CACHED_TEXTS_MAX = 256
"""Each round cleans the same texts several times, and a crafted one takes seconds to parse."""
_DEFINED_ADDRESS_CHARS_MAX = 500
"""A definition's address is copied into each link that uses it, which multiplies its length."""
_CUT_NOTICE = "[waggle removed the rest of this text, after unclosed or too deeply nested markup.]"
_VISIBLE_HYPHEN = "\r"
"""Stands for a hyphen outside HTML, which can neither start nor end a comment."""


def clean_text(text: str) -> str:
    """Return Markdown without the text that its rendered form hides, except for addresses."""
    text = re.sub(r"\r\n?", "\n", text)
    # Markup goes first, because removing a character could create an earlier end for a comment.
    return remove_invisible(_remove_markup(text) if _MAY_HIDE_TEXT.search(text) else text).strip()


@lru_cache(maxsize=_CACHED_TEXTS_MAX)
def _remove_markup(text: str) -> str:
    """Remove the hidden parts of `text`, which has no carriage return.

    The parser gives no positions within a line, so a block that hides something is written anew
    from its visible parts. Comments go last, because one may span several blocks.
    """
    parsed: dict[str, Any] = {}
    blocks = [
        token
        for token in _MARKDOWN.parse(text, parsed)
        if token.type in {"inline", "html_block", "fence"} or _is_too_deep(token)
    ]
    lines = [f"{line}\n" for line in text.replace("-", _VISIBLE_HYPHEN).split("\n")]
    for start, end in map(
        itemgetter("map"),
        [*parsed.get("references", {}).values(), *parsed.get("duplicate_refs", ())],
    ):
        lines[start:end] = ["\n"] * (end - start)
    for (start, end), cells in groupby(blocks, _get_line_range):
        block = _rewrite_block("".join(lines[start:end]), [*map(_format_visible, cells)])
        lines[start:end] = [block] + [""] * (end - start - 1)
    text = _HTML_COMMENT.sub(lambda found: "" if found[1] else _CUT_NOTICE, "".join(lines))
    return "".join(text.partition(_CUT_NOTICE)[:2]).replace(_VISIBLE_HYPHEN, "-")


def _is_too_deep(token: Token) -> bool:
    """Return whether the parser has skipped the content of `token`."""
    return (
        token.type in {"blockquote_open", "list_item_open"}
        and token.level + 1 >= _MARKDOWN.options["maxNesting"]
    )


def _get_line_range(token: Token) -> tuple[int, int]:
    """Return the lines that `_format_visible` replaces. The code within a fence is all visible."""
    start, end = token.map or (0, 0)
    return start, start + 1 if token.type == "fence" else end


def _rewrite_block(source: str, cells: list[str]) -> str:
    """Return `source` if it hides nothing, or else its visible `cells`. Only a row has several."""
    (prefix,) = _BLOCK_PREFIX.findall(source.replace(_VISIBLE_HYPHEN, "-"))
    visible = cells[0].strip(" \t\n") if len(cells) == 1 else f"| {' | '.join(cells)} |"
    block = prefix + visible.replace("\n", "\n" + re.sub(r"[^>\t]", " ", prefix)) + "\n"
    has_same_words = re.findall(r"[^\W_]+", block) == re.findall(r"[^\W_]+", source)
    return source if has_same_words and not re.search("<!--|-->", visible) else block


def _format_visible(block: Token) -> str:
    """Return the Markdown of `block` without titles, descriptions of images and attributes."""
    if _is_too_deep(block):
        return _CUT_NOTICE
    if block.type == "fence":
        return block.markup + re.sub(r"[^\w+#.:-].*", "", block.info.strip())
    pieces, link_end = [], ""
    for token in block.children if block.children is not None else [block]:
        if token.type in {"html_inline", "html_block"}:
            pieces.append(_HTML_MARKUP.sub(_shorten_tag, token.content))
            continue
        address = str(token.attrs.get("href") or token.attrs.get("src") or "")
        address = address[:_DEFINED_ADDRESS_CHARS_MAX] if "label" in token.meta else address
        if token.type == "link_open":
            link_end = ">" if token.markup == "autolink" else f"]({address})"
        code = f" {token.content} " if "`" in token.content else token.content
        piece = {
            "code_inline": f"{token.markup}{code}{token.markup}",
            "image": f"![]({address})",
            "link_open": "<" if token.markup == "autolink" else "[",
            "link_close": link_end,
            "softbreak": "\n",
            "hardbreak": "\n",
        }.get(token.type, token.markup or token.content)
        pieces.append(piece.replace("-", _VISIBLE_HYPHEN))
    return "".join(pieces)


def _shorten_tag(found: re.Match[str]) -> str:
    """Return a tag with only its name and its address, a comment as it is, and nothing else."""
    if found["name"] and not found["unclosed"]:
        tag = " ".join([found["name"], *_ADDRESS.findall(found[0])[:1]])
        return f"<{tag}>".replace("-", _VISIBLE_HYPHEN)
    return _CUT_NOTICE if found["unclosed"] else found["comment"] or ""


def has_command(text: str) -> bool:
    """Return whether cleaned `text` has the word `/waggle` outside quotes and code."""
    if "/waggle" not in text.lower():
        return False
    blocks = (item.map for item in _MARKDOWN.parse(text) if item.type in {"fence", "code_block"})
    code = {number for lines in blocks if lines for number in range(*lines)}
    return any(
        _COMMAND.match(line) and number not in code for number, line in enumerate(text.split("\n"))
    )


def format_quote(text: str, chars_max: int) -> str:
    """Return up to `chars_max` characters of `text` as a block quote that triggers nothing."""
    shown = truncate_at_word(text, chars_max)
    return "\n".join(f"> {line}".rstrip() for line in render_inert_markdown(shown).split("\n"))
