"""The Log page, which shows the entries of all devices a page at a time, newest first."""

from __future__ import annotations

import re
from collections.abc import Sequence

import msgspec
from msgspec import Struct

from waggle.base.utils.text import shorten_id
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.log.log import (
    EntryShape,
    format_entry_fields,
    hide_pseudo_agents,
    log,
)
from waggle.interfaces.commands.operation import NUMBER_MAX
from waggle.interfaces.web.site import PageRequest, PageView

PAGE_ENTRIES = 40
SEARCHED_ENTRIES_MAX = 10_000
"""One request searches this many entries. The next page continues with older ones."""
_PROSE_FIELDS = ("title", "text", "reason")
_HASH = re.compile(r"\b[0-9a-f]{32,}\b")


class LogPage(Struct, frozen=True):
    """The entries of one page."""

    entries: Sequence[EntryShape]
    examined: int
    """How many entries the page covers, including those that do not match the search."""


def select_page(entries: Sequence[EntryShape], query: str) -> LogPage:
    """Return the first of `entries` that contain `query`, until the page is full."""
    query = query.casefold()
    shown: list[EntryShape] = []
    for position, entry in enumerate(map(hide_pseudo_agents, entries)):
        if query not in f"{entry.by} {entry.kind} {entry.line}".casefold():
            continue
        if len(shown) == PAGE_ENTRIES:
            return LogPage(shown, position)
        shown.append(entry)
    return LogPage(shown, len(entries))


def summarize_entry(entry: EntryShape) -> str:
    """Return what `entry` says in words, or else its fields, to fit on one line."""
    fields = msgspec.json.decode(entry.line)
    for name in _PROSE_FIELDS:
        if fields.get(name) and isinstance(fields[name], str):
            return str(fields[name])
    return _HASH.sub(lambda match: shorten_id(match[0]), format_entry_fields(entry))


def build_log_page(context: Context, request: PageRequest) -> PageView:
    """Build the page of the entries that match `find`, after the `skip` newest ones."""
    query = request.get_query_param("find")
    skip = request.get_query_int("skip", 0, NUMBER_MAX)
    window = SEARCHED_ENTRIES_MAX if query else PAGE_ENTRIES
    # One more entry shows whether there is an older page.
    remaining = log(context, limit=skip + window + 1).entries[skip:]
    page = select_page(remaining[:window], query)
    return PageView(
        template="log.html",
        title="Log",
        nav="log",
        values={
            "find": query,
            "entries": [(entry, summarize_entry(entry)) for entry in page.entries],
            "skip": skip,
            "end": skip + page.examined,
            "has_older": page.examined < len(remaining),
            "newer_skip": max(0, skip - PAGE_ENTRIES),
        },
    )
