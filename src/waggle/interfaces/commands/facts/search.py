"""The `fact search` command, which finds facts and lines of shared files."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterator
from typing import Annotated

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.text import ELLIPSIS, sanitize_line
from waggle.core.state.fact_search import FileLine, search_facts_and_lines
from waggle.core.state.facts import SearchHit
from waggle.core.state.file_saves import PATH_CHARS_MAX
from waggle.core.state.search_terms import extract_keywords
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.facts.facts import (
    VALUE_CHARS_SHOWN,
    FactHit,
    FactHits,
    FileHit,
    PartialHit,
    build_fact_model,
    format_fact_value,
)
from waggle.interfaces.commands.operation import Arg, Tool, arg, operation, opt
from waggle.interfaces.commands.shared_files.scan import sync_shared_files

LEADING_CHARS_SHOWN = 80
"""How much of a long line is shown before its first match."""


def _format_search_hits(result: FactHits) -> Iterator[str]:
    yield from map(_format_fact_hit, result.hits)
    yield from map(_format_file_hit, result.file_hits)
    if result.more:
        yield (
            "There are more matches. To see them, raise --limit, or add a word to narrow the "
            "search."
        )
    has_full_match = bool(result.hits or result.file_hits)
    if not result.partial_hits:
        if not has_full_match:
            yield "No fact or shared file matches. Try other words, or only the start of a word."
        return
    if has_full_match:
        yield "These match only some of the words, best first:"
    else:
        yield "Nothing matches all the words. These match some of them, best first:"
    for partial in result.partial_hits:
        if partial.hit:
            yield f"  {_format_fact_hit(partial.hit)}"
        elif partial.file_hit:
            yield f"  {_format_file_hit(partial.file_hit)}"


def _format_fact_hit(hit: FactHit) -> str:
    fact = hit.fact
    mark = "  (in conflict)" if hit.conflict else ""
    key = f"{sanitize_line(fact.entity)} {sanitize_line(fact.attribute)}"
    return f"{key}: {format_fact_value(fact)}{mark}"


def _format_file_hit(hit: FileHit) -> str:
    path = sanitize_line(hit.path, PATH_CHARS_MAX)
    return f"{path}:{hit.line}: {sanitize_line(hit.text, len(hit.text))}"


@operation(
    "fact search",
    example="waggle fact search staging host",
    show=_format_search_hits,
    reads=True,
    tool=Tool(
        "Search facts and shared files.",
        arguments=(Arg("words", "words or a question"), Arg("limit", "default 20")),
    ),
    in_race="freely",
)
def fact_search(
    context: Context,
    words: Annotated[tuple[str, ...], arg("WORDS...", "words, prefixes or a question")],
    *,
    limit: Annotated[int, opt("the maximum number of results", "N", minimum=1, maximum=1000)] = 20,
) -> FactHits:
    """Search facts and shared files.

    Facts that have all words in their entity, attribute or value come first, then such lines of
    this device's shared files, and then partial matches. Words are also found inside text without
    spaces, such as Chinese, Japanese or Thai.
    """
    query = " ".join(words)
    lines = _load_lines(context)
    results = search_facts_and_lines(context.space.refresh_view(), lines, query, limit)
    partial_hits = []
    for match in results.partial:
        if isinstance(match, SearchHit):
            partial_hits.append(PartialHit(hit=_build_fact_hit(match)))
        else:
            partial_hits.append(PartialHit(file_hit=_build_file_hit(match, query)))
    return FactHits(
        hits=[_build_fact_hit(hit) for hit in results.facts],
        file_hits=[_build_file_hit(line, query) for line in results.lines],
        partial_hits=partial_hits,
        more=results.has_more,
    )


def _load_lines(context: Context) -> list[FileLine]:
    """Return the current lines of the shared files. A failure does not keep facts from showing."""
    if not local_files.FILE_VERSIONS.exists(context.repository.store_dir):
        return []
    from waggle.core.files.shared_lines import load_shared_lines  # slow to import

    sync_shared_files(context, wait_until_stable=True)
    try:
        return load_shared_lines(context.space)
    except (WaggleError, OSError, sqlite3.Error) as error:
        context.emit(
            "warning",
            f"waggle searched only the facts, because it could not read the shared files: {error}",
        )
        return []


def _build_fact_hit(hit: SearchHit) -> FactHit:
    return FactHit(fact=build_fact_model(hit.fact), conflict=hit.conflict)


def _build_file_hit(line: FileLine, query: str) -> FileHit:
    return FileHit(path=line.path, line=line.number, text=_cut_around_match(line.text, query))


def _cut_around_match(text: str, query: str) -> str:
    if len(text) <= VALUE_CHARS_SHOWN:
        return text
    match = re.search("|".join(map(re.escape, extract_keywords(query))), text, re.IGNORECASE)
    if match and match.start() > LEADING_CHARS_SHOWN:
        text = ELLIPSIS + text[match.start() - LEADING_CHARS_SHOWN :]
    if len(text) > VALUE_CHARS_SHOWN:
        text = text[:VALUE_CHARS_SHOWN] + ELLIPSIS
    return text
