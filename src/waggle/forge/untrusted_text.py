"""Clean the text that comes from a forge, and keep the text that goes to one inert."""

from __future__ import annotations

import re
from functools import lru_cache
from hashlib import blake2b
from typing import Any

from markdown_it import MarkdownIt
from markdown_it.common.utils import escapeHtml
from markdown_it.rules_block import table

from waggle.utils.inert_markdown import render_inert_markdown
from waggle.utils.text import ELLIPSIS, remove_invisible

_MARKDOWN = MarkdownIt("commonmark")
# The parser would look for a table first, but on a forge an HTML block takes precedence.
_MARKDOWN.block.ruler.after("html_block", "late_table", table, {"alt": ["paragraph", "reference"]})
_DELIMITER = re.compile(r"(<!--)(-?>)?|(-->)")
"""The start of an HTML comment, an empty comment, or the end of one."""
_HTML_COMMENT = re.compile(r"<!--(?:(-?>|.*?-->)|.*)", re.DOTALL)
_COMMAND = re.compile(r"(?!\s*>)(?:[^`]|`[^`]*`)*?(?<!\S)/waggle(?![\w/-]|\.\w)", re.IGNORECASE)
_CACHED_TEXTS_MAX = 256
"""Each round cleans the same texts several times, and a crafted one takes seconds to parse."""
_UNCLOSED_NOTICE = "[waggle removed the rest of this text, which follows an unclosed HTML comment.]"


def clean_text(text: str) -> str:
    """Return Markdown without the comments, link definitions and characters that nobody sees."""
    text = re.sub(r"\r\n?", "\n", text)
    # Markup goes first, because removing a character could create an earlier end for a comment.
    return remove_invisible(
        _remove_markup(text) if "<!--" in text or "]:" in text else text
    ).strip()


@lru_cache(maxsize=_CACHED_TEXTS_MAX)
def _remove_markup(text: str) -> str:
    """Remove HTML comments and unused link definitions from `text`, which has no carriage return.

    The parser gives no positions within a line, so each delimiter gets a tag with its offset before
    the text is rendered. A delimiter is plain text only if its tag appears escaped in the result.
    """
    nonce = blake2b(text.encode(errors="replace"), digest_size=8).hexdigest()  # `text` lacks it
    tagged = _DELIMITER.sub(
        lambda mark: f"{mark[1] or ''}{nonce}{mark.start()}x{'-->' if mark[2] or mark[3] else ''}",
        text,
    )
    parsed: dict[str, Any] = {}
    html = _MARKDOWN.render(tagged, parsed)
    starts = re.findall(rf"&lt;!--{nonce}(\d+)x", re.sub(r"<[^<>]*>", "", html))
    offsets = set(map(int, starts + re.findall(rf"{nonce}(\d+)x--&gt;", html)))
    lines = _DELIMITER.sub(
        lambda mark: mark[0].replace("-", "\r") if mark.start() in offsets else mark[0], text
    ).split("\n")
    urls = set(re.findall(r' (?:href|src)="([^"#][^"]*)"', html))
    references = parsed.get("references", {}).values()
    unused = [item for item in references if escapeHtml(item["href"]) not in urls]
    for start, end in (item["map"] for item in (*unused, *parsed.get("duplicate_refs", ()))):
        lines[start:end] = [""] * (end - start)
    text = _HTML_COMMENT.sub(lambda found: "" if found[1] else _UNCLOSED_NOTICE, "\n".join(lines))
    return text.replace("\r", "-")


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
    shown = text if len(text) <= chars_max else text[: chars_max - 1] + ELLIPSIS
    return "\n".join(f"> {line}".rstrip() for line in render_inert_markdown(shown).split("\n"))
