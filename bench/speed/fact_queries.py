"""Fact queries: lookups, historical reads and searches among few and very many facts."""

from __future__ import annotations

import random
import sqlite3
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.speed.sizes import Sizes
from bench.speed.synthetic_views import (
    build_view,
    compare_sizes,
    make_entry_id,
    make_phrase,
    make_timestamp,
)
from bench.speed.table import Row, Section
from bench.speed.timing import Samples, Timer, make_timer, measure_alternately, report_progress
from waggle.state.facts import FACTS, FactAssert, build_match_expression, search_facts
from waggle.view.view import View

_ATTRIBUTES = ("host", "note", "owner", "port", "state")
_FACTS_EACH = 5
"""The average number of facts per attribute of an entity."""
_SUPERSEDE_RATE = 0.9
"""The fraction of facts that supersede the previous one. The rest conflict with it."""
_VALUE_LENGTH = 6
_RESULT_LIMIT = 20
_MAX_COST_RATIO = 3.0
"""How many times slower a lookup may be with the most facts than with the fewest.

The B-trees are deeper and no longer fit into SQLite's cache.
"""
_SETTING = (
    "Facts about {attributes} attributes of many entities, {each} per attribute on average. Nine "
    "in ten supersede the previous fact, and the rest conflict with it. Each value has {words} "
    "words from a vocabulary of 5,000. Every read uses a different entity or word, and the two "
    "sizes are measured alternately. The cost of a lookup should depend only on its result, not "
    "on the number of facts. The cost of a search depends on the number of matches, because all "
    "of them are ranked. Its baseline is a count of the matches in the full-text index."
)


@dataclass(frozen=True, slots=True)
class _Store:
    """A view of facts, and a random generator for queries."""

    view: View
    count: int
    rng: random.Random

    @property
    def db(self) -> sqlite3.Connection:
        """The view's database."""
        return self.view.db

    def pick_entity(self) -> str:
        """Return a random entity."""
        return _name_entity(self.rng.randrange(_count_entities(self.count)))


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure every read on the views of all sizes."""
    stores, folds = dict[int, _Store](), list[Row]()
    for count in sizes.facts:
        report_progress(f"folding {count:,} facts")
        view, elapsed = build_view(directory / f"facts-{count}", _generate_facts(count))
        (stored,) = view.db.execute("SELECT count(*) FROM fact").fetchone()
        assert stored == count, "a fact is missing"
        stores[count] = _Store(view, count, random.Random(count))
        rate = Samples((elapsed,)).to_rate(count)
        folds.append(Row(label=f"folding {count:,} `fact.assert`", measured=rate))
    report_progress("reading facts")
    rows = [
        compare_sizes(
            f"{label}, {{}} facts",
            sizes.shared_reads,
            {count: _make_read_timer(store, read) for count, store in stores.items()},
            _MAX_COST_RATIO,
        )
        for label, read in _READS.items()
    ]
    rows += _measure_searches(sizes, stores[max(stores)])
    for store in stores.values():
        store.view.close()
    setting = _SETTING.format(attributes=len(_ATTRIBUTES), each=_FACTS_EACH, words=_VALUE_LENGTH)
    return Section(title="Facts", setting=setting, rows=(*rows, *folds))


def _count_entities(count: int) -> int:
    return max(1, count // (_FACTS_EACH * len(_ATTRIBUTES)))


def _name_entity(number: int) -> str:
    return f"service-{number}"


def _generate_facts(count: int) -> Iterator[FactAssert]:
    rng, entities = random.Random(count), _count_entities(count)
    latest: list[int | None] = [None] * (entities * len(_ATTRIBUTES))
    """The number of the newest fact of each register."""
    for number in range(count):
        register = rng.randrange(len(latest))
        entity, attribute = divmod(register, len(_ATTRIBUTES))
        before, latest[register] = latest[register], number
        supersedes_previous = before is not None and rng.random() < _SUPERSEDE_RATE
        yield FactAssert(
            entity=_name_entity(entity),
            attribute=_ATTRIBUTES[attribute],
            value=make_phrase(rng, _VALUE_LENGTH),
            source="README.md",
            supersedes=(make_entry_id(before),)
            if supersedes_previous and before is not None
            else (),
        )


_Read = Callable[[_Store, str], object]
"""A query about one entity."""
_READS: dict[str, _Read] = {
    "an attribute of an entity": lambda store, entity: FACTS.read_registers(
        store.db, entity, _ATTRIBUTES[0]
    ),
    "all attributes of an entity": lambda store, entity: FACTS.read_registers(store.db, entity),
    "all attributes as of the halfway point": lambda store, entity: FACTS.read_registers(
        store.db, entity, None, make_timestamp(store.count // 2)
    ),
    "the history of an entity": lambda store, entity: FACTS.list_history(
        store.db, entity, limit=_RESULT_LIMIT
    ),
    "conflicts": lambda store, _entity: FACTS.list_conflicts(store.db, _RESULT_LIMIT),
}


def _make_read_timer(store: _Store, read: _Read) -> Timer:
    def time_read() -> float:
        entity = store.pick_entity()
        return make_timer(lambda: read(store, entity))()

    return time_read


def _measure_searches(sizes: Sizes, store: _Store) -> Iterator[Row]:
    """Measure searches for rare and common terms in the largest view."""
    queries: dict[str, Callable[[], str]] = {
        "a word": lambda: make_phrase(store.rng, 1),
        "two words": lambda: make_phrase(store.rng, 2),
        "an entity and an attribute": lambda: f"{store.pick_entity()} {_ATTRIBUTES[0]}",
    }
    for label, make_query in queries.items():
        timers = _make_search_timers(store, make_query)
        measured, reference = measure_alternately(sizes.shared_reads, *timers)
        yield Row(
            label=f"a search for {label}, {store.count:,} facts",
            measured=measured,
            baseline=reference,
            baseline_label="a count from the index alone",
        )


def _make_search_timers(store: _Store, make_query: Callable[[], str]) -> tuple[Timer, Timer]:
    queries: list[str] = []

    def time_search() -> float:
        queries.append(make_query())
        return make_timer(lambda: search_facts(store.db, queries[-1], _RESULT_LIMIT))()

    def time_index_count() -> float:
        query = "SELECT count(*) FROM fact_index WHERE fact_index MATCH ?"
        make_query = (build_match_expression(queries[-1]),)
        return make_timer(lambda: store.db.execute(query, make_query).fetchone())()

    return time_search, time_index_count
