"""Tracks the headings above Markdown list items, and what they say about those items. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Literal

from msgspec import Struct

from waggle.workqueue.taskfile.markdown import Block

SectionKind = Literal["open", "done", "dropped", "deferred", "blocked", "notes", "context"]
"""Under `notes`, every item is a note. Under `context`, only plain bullets are."""
_LABEL_LEVEL = 7
"""The level of a line such as `Done:` or `**Done**`, which people use as a heading."""
_LABEL_WORDS_MAX = 4
_HEADING_CHARS_MAX = 200
_KINDS: dict[SectionKind, re.Pattern[str]] = {
    "done": re.compile(
        r"(?:(?:recently|already) )?(?:done|completed?|finished|closed|shipped|resolved|archived?)"
        r"(?: (?:tasks|items|work|today|yesterday|history|(?:this|last) \w+))?"
        r"|(?:done|completed|finished|shipped) (?:v|(?:in|on|since|so far)\b.*)"
    ),
    "dropped": re.compile(
        r"(?:cancell?ed|dropped|rejected|abandoned)(?: tasks| items)?"
        r"|won ?t ?(?:do|fix|implement)|not (?:doing|planned)"
    ),
    "deferred": re.compile(
        r"(?:deferred|postponed|paused|parked|on hold|icebox)(?: tasks| items)?"
    ),
    "blocked": re.compile(
        r"(?:currently )?(?:blocked|blockers|waiting|stalled|stuck)(?: tasks| items)?"
        r"|needs? (?:\w+ )?(?:input|decision|approval)s?"
    ),
    "context": re.compile(
        r"(?:table of )?contents|context|background|overview|constraints|assumptions|rules"
        r"|conventions|guidelines|links|(?:important|general|additional|\w+ation|technical) notes"
    ),
    "notes": re.compile(r"notes?|legend|references|non goals|out of scope|definition of done"),
    "open": re.compile(r"to ?do|open|next|doing|in progress|remaining|pending|backlog|tasks|ready"),
}
_REASON_START = re.compile(
    r"[/,:&(|\u2013\u2014]| - |(?<=\w) (?:and|or|on|by|for|until) ", re.IGNORECASE
)
"""Ends the status in a heading such as `Blocked on legal` or `Waiting / external`."""


class Heading(Struct, frozen=True):
    """A heading, or a short line that acts as one."""

    level: int
    text: str
    kind: SectionKind | None


def update_headings(headings: tuple[Heading, ...], block: Block) -> tuple[Heading, ...]:
    """Return the headings that are in effect after `block`, outermost first."""
    if block.kind == "heading":
        text = block.text.lstrip("#")
        level = len(block.text) - len(text)
    elif block.kind == "text" and _is_label(text := block.text.rstrip("=\n")):
        level = _LABEL_LEVEL
    else:
        return headings
    text = text.strip("#*_: ")[:_HEADING_CHARS_MAX]
    name, _, remark = text.partition("(")  # as in `Done (v1.2)` and `Phase 1 (done)`
    kind = _find_kind(text) or _find_kind(name)
    if kind in {None, "open"} and _find_kind(remark) in {"done", "dropped", "deferred", "blocked"}:
        kind = _find_kind(remark)
    # A short paragraph such as `Blocked by T3` is about the task above it.
    if kind is None and (block.kind == "heading" or block.text.strip("*_").endswith(":")):
        leading = _find_kind(_REASON_START.split(text)[0])
        if leading in {"blocked", "deferred"}:
            kind = leading
    if level == 1 and kind in {"notes", "context"}:  # It is the title of the whole file.
        kind = None
    return (*(outer for outer in headings if outer.level < level), Heading(level, text, kind))


def _find_kind(text: str) -> SectionKind | None:
    words = " ".join(re.findall(r"[^\W\d_]+", text.casefold()))
    return next((kind for kind, pattern in _KINDS.items() if pattern.fullmatch(words)), None)


def _is_label(text: str) -> bool:
    return "\n" not in text and (text.endswith(":") or len(text.split()) <= _LABEL_WORDS_MAX)


def get_section_kind(headings: Sequence[Heading]) -> SectionKind:
    """Return what the innermost meaningful heading says about the items below it."""
    kinds: list[SectionKind] = [heading.kind for heading in reversed(headings) if heading.kind]
    for kind in kinds:  # Context below Done is still done.
        if kind != "context":
            return kinds[0] if kind == "open" else kind
    return "context" if kinds else "open"


def format_heading_path(headings: Sequence[Heading]) -> str:
    """Join the Markdown headings below the file's title, as in `Phase 3 > Tests`."""
    return " > ".join(heading.text for heading in headings if 1 < heading.level < _LABEL_LEVEL)
