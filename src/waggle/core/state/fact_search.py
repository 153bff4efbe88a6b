"""Searches facts and lines of files together, for all words of a query or for some of them.

The view's index has the current facts, split at spaces and punctuation. Whatever it cannot find is
indexed in memory for one search: the lines, and the facts that `list_unindexed_texts` returns.
"""

from __future__ import annotations

import math
import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing

from msgspec import Struct

from waggle.base.utils.sqlite import open_connection
from waggle.core.state import facts, search_terms
from waggle.core.state.facts import FACTS, SearchHit
from waggle.core.state.search_terms import separate_characters

_BONUS_BY_COLUMNS = {"{entity attribute value}": 1.0, "entity": 0.5, "attribute": 0.25}
"""What a keyword adds to a partial match, in multiples of its rarity. Two in a value outweigh one
in a name.
"""


class FileLine(Struct, frozen=True):
    """A line of a file. The first has the number 1."""

    path: str
    number: int
    text: str


class SearchResults(Struct, frozen=True, kw_only=True):
    """What a search found. Each list has its best match first."""

    facts: list[SearchHit]
    lines: list[FileLine]
    partial: list[SearchHit | FileLine]
    """The facts and lines that lack some of the words."""
    has_more: bool
    """Whether the limit left out a fact or a line that has all words."""


class _Searcher:
    """Matches expressions in both indexes. A fact has its row number, and a line a negative one."""

    def __init__(
        self, db: sqlite3.Connection, memory: sqlite3.Connection, lines: Sequence[FileLine]
    ) -> None:
        self._db = db
        self._memory = memory
        self._lines = lines
        rows = FACTS.list_unindexed_texts(db, search_terms.UNSPACED_CLASS)
        rows += [(~index, "", "", line.text) for index, line in enumerate(lines)]
        memory.execute(
            "CREATE VIRTUAL TABLE texts USING fts5(entity, attribute, value, content='', "
            f"tokenize=\"{facts.TOKENIZER} tokenchars '{search_terms.list_word_marks()}'\")"
        )
        # FTS5 flushes its pending data whenever a row number is lower than the previous one.
        memory.executemany(
            "INSERT INTO texts(rowid, entity, attribute, value) VALUES(?, ?, ?, ?)",
            ((number, *map(separate_characters, texts)) for number, *texts in sorted(rows)),
        )

    def rank_full_matches(self, query: str) -> dict[int, float]:
        """Return the rank of each row of the index in memory that has all words of `query`."""
        words = map(separate_characters, facts.split_query(query))
        expression = " ".join(f"{facts.quote_phrase(word)}*" for word in words)
        sql = f"SELECT rowid, bm25(texts, {facts.COLUMN_WEIGHTS}) FROM texts WHERE texts MATCH ?"
        return dict(self._memory.execute(sql, (expression,)))

    def rank_partial_matches(self, keywords: Iterable[str]) -> dict[int, float]:
        """Return the rank of each row that has one of `keywords`. A rare keyword weighs more.

        BM25 cannot do this, because its values from two indexes are not comparable.
        """
        row_count = FACTS.count_registers(self._db) + len(self._lines)
        ranks: dict[int, float] = defaultdict(float)
        for keyword in keywords:
            matches = {columns: self._find_rows(columns, keyword) for columns in _BONUS_BY_COLUMNS}
            match_count = max(1, *map(len, matches.values()))
            rarity = math.log(1 + row_count / match_count)
            for columns, numbers in matches.items():
                for number in numbers:
                    ranks[number] -= rarity * _BONUS_BY_COLUMNS[columns]
        return ranks

    def _find_rows(self, columns: str, keyword: str) -> set[int]:
        expression = f"{columns}: {facts.quote_phrase(separate_characters(keyword))}"
        if len(keyword) >= search_terms.PREFIX_CHARS_MIN:
            expression += "*"
        rows = self._memory.execute("SELECT rowid FROM texts WHERE texts MATCH ?", (expression,))
        return {number for (number,) in rows} | facts.find_indexed_rows(self._db, expression)

    def list_best(self, ranks: Mapping[int, float], limit: int) -> list[SearchHit | FileLine]:
        """Return the `limit` rows with the lowest `ranks`. Facts come first among equals."""
        ranked: list[tuple[float, SearchHit | FileLine]] = []
        ranked += facts.list_ranked_facts(self._db, ranks, limit)
        line_indexes = sorted(~number for number in ranks if number < 0)
        ranked += [(ranks[~index], self._lines[index]) for index in line_indexes]
        ranked.sort(key=lambda pair: pair[0])
        return [match for _, match in ranked[:limit]]


def search_facts_and_lines(
    db: sqlite3.Connection, lines: Sequence[FileLine], query: str, limit: int
) -> SearchResults:
    """Return up to `limit` matches: facts with all words, then such `lines`, then partial matches.

    Raises `invalid` if `query` is empty or too long.
    """
    wanted = limit + 1  # to find out whether there are more
    hits = facts.search_facts(db, query, wanted)
    if len(hits) > limit:
        return SearchResults(facts=hits[:limit], lines=[], partial=[], has_more=True)
    with closing(open_connection(":memory:")) as memory:
        searcher = _Searcher(db, memory, lines)
        ranks = searcher.rank_full_matches(query)
        fact_ranks = {number: rank for number, rank in ranks.items() if number > 0}
        line_ranks = {number: rank for number, rank in ranks.items() if number < 0}
        matches: list[SearchHit | FileLine] = [*hits]
        matches += searcher.list_best(fact_ranks, wanted)
        matches += searcher.list_best(line_ranks, wanted)
        full = list(dict.fromkeys(matches))
        partial = []
        if len(full) < limit:
            ranks = searcher.rank_partial_matches(search_terms.extract_keywords(query))
            best = dict.fromkeys([*full, *searcher.list_best(ranks, limit)])
            partial = list(best)[len(full) : limit]
    return SearchResults(
        facts=[match for match in full[:limit] if isinstance(match, SearchHit)],
        lines=[match for match in full[:limit] if isinstance(match, FileLine)],
        partial=partial,
        has_more=len(full) > limit,
    )
