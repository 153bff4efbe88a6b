"""Escape other people's text so that Markdown renderers and git hosts display it as text."""

from __future__ import annotations

import re

from waggle.base.utils.text import sanitize_line

_ZERO_WIDTH_SPACE = "&#8203;"
_ENTITY_START = re.compile(r"&(?=#?\w{1,32};)")
_INLINE_SYNTAX = re.compile(r"[\\`*\[\]~|$]|(?<![^\W_])_|_(?![^\W_])|(?<!\S)#(?!\d)")
"""`_` and `#` within a word, such as a URL, and references such as #12 do not affect the layout."""
_BLOCK_START = re.compile(r"^(?:\d{1,9}(?=[.)](?: |$))|(?=[-+=/:]))")
"""Ends where a list marker, a heading's underline, a table rule or a slash command begins."""
_MENTION = re.compile(r"(?<![A-Za-z0-9])@(?=[\w\\])")
_CLOSING_KEYWORD = re.compile(
    r"(?<![a-z0-9])(?=clos|fix|resolv|implement|reopen)[a-z]"
    r"(?=[a-z]{2,11}[: ]+(?:issues? +)?(?:[\w./\\-]{0,200}[#!]\d|https?://|[a-z]\w{0,30}-\d))",
    re.IGNORECASE,
)
"""The first letter of a word with which GitHub, GitLab or Gitea closes the issue that follows."""
_KEYWORD = (
    r"(?<![a-z0-9])(?:clos(?:e[sd]?|ing)|fix(?:e[sd]|ing)?|resolv(?:e[sd]?|ing)"
    r"|implement(?:s|ed|ing)?|reopen(?:s|ed)?)"
)
_PLAIN_CLOSING_KEYWORD = re.compile(
    _KEYWORD + r"(?=[:\s]+(?:issues?\s+)?(?:[\w./-]{0,200}[#!]\d|gh-\d|\[issue:|https?://))",
    re.IGNORECASE,
)
_SKIP_CI = re.compile(
    r"\[((?:skip|no)[ _-](?:ci|actions)|(?:ci|actions)[ _-]skip)\]|^(skip-checks):",
    re.IGNORECASE | re.MULTILINE,
)
_SOURCE_TRIGGER = re.compile(
    rf"(?={_KEYWORD}[:\s*`>(\\-]+(?:issues?\s+)?"
    r"(?:[\w./\\-]{0,200}[#!]\d|https?://|\[issue:|[a-z]\w{0,30}-\d)"
    rf"|<!-- waggle:|^/[a-z_]+(?!\S)|{_SKIP_CI.pattern}).",
    re.IGNORECASE | re.MULTILINE,
)
"""The first character of what acts even in code, because something searches the source for it."""
_WIKI_LINK = re.compile(r"\[(?=\\\[)")
"""Gitea turns `[[a.png]]` into an image after it has rendered the Markdown."""


def escape_markdown(text: str) -> str:
    """Return `text` as one line of Markdown that renders as `text` and triggers nothing.

    The line contains no HTML, image, link label, heading, list, mention or closing keyword. A bare
    URL or a reference such as #12 may still become a link, which shows where it leads.
    """
    line = _ENTITY_START.sub("&amp;", sanitize_line(text, len(text) + 1).strip())
    line = _INLINE_SYNTAX.sub(r"\\\g<0>", line.replace("<", "&lt;").replace(">", "&gt;"))
    line = _BLOCK_START.sub(r"\g<0>\\", line)
    for trigger in (_CLOSING_KEYWORD, _MENTION, _WIKI_LINK):
        line = trigger.sub(rf"\g<0>{_ZERO_WIDTH_SPACE}", line)
    return line


def disarm_source(markdown: str) -> str:
    """Break up the closing keywords, commands and markers in `markdown`, also within code."""
    return _SOURCE_TRIGGER.sub("\\g<0>\u200b", markdown)


def disarm_plain_text(text: str) -> str:
    """Return a commit message or title that mentions nobody, closes no issue and skips no CI.

    These texts are not Markdown and have no escapes, so `Fixes #12` becomes `Refs #12`, `@name`
    becomes `@ name`, and `[skip ci]` becomes `(skip ci)`.
    """
    text = _MENTION.sub("@ ", _PLAIN_CLOSING_KEYWORD.sub("Refs", text))
    return _SKIP_CI.sub(lambda match: f"({match[1] or match[2]})", text)
