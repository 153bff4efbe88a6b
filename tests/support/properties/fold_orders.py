"""Folds a few entries in every order, and reports the tables that depend on it."""

from __future__ import annotations

from collections.abc import Sequence

from tests.support.properties.folded_views import open_folded_view

from waggle.core.log.format.entry import Entry
from waggle.core.log.view.view import View
from waggle.interfaces.registry import REGISTRY

ENTRIES = 6
INDEXED_TERMS_SQL = """SELECT v.term, v.col, v.offset, f.id, r.subject, r.attribute
  FROM temp.words v
  JOIN fact f ON f.n = v.doc JOIN fact_register r ON r.n = f.register ORDER BY 1, 2, 3, 4, 5, 6"""


def dump_tables(view: View) -> dict[str, list[tuple[object, ...]]]:
    """Return everything that the folds wrote, without row numbers that depend on order."""
    queries = {name: sql for fold in REGISTRY for name, sql in fold.digest_queries_by_table.items()}
    queries |= {"name": "SELECT text FROM name ORDER BY text", "fact_index": INDEXED_TERMS_SQL}
    return {name: view.db.execute(sql).fetchall() for name, sql in queries.items()}


def find_order_dependence(entries: Sequence[Entry]) -> str:
    """Fold every subset in every order, and describe the first one that has two states."""
    states: dict[frozenset[int], dict[str, list[tuple[object, ...]]]] = {}

    def reach(view: View, here: frozenset[int]) -> str:
        for at in set(range(len(entries))) - here:
            there = here | {at}
            view.db.execute("SAVEPOINT one")
            view.fold_entries([entries[at]])
            found = dump_tables(view)
            is_new = there not in states
            known = states.setdefault(there, found)
            odd = next((name for name in found if found[name] != known[name]), "")
            problem = (
                f"{odd}, {entries[at].body.KIND} last: {known[odd]} or {found[odd]}" if odd else ""
            )
            problem = problem or (reach(view, there) if is_new else "")
            view.db.execute("ROLLBACK TO one")
            view.db.execute("RELEASE one")
            view.tables.clear_intern_cache()
            if problem:
                return problem
        return ""

    with open_folded_view([]) as view:
        view.db.execute(
            "CREATE VIRTUAL TABLE temp.words USING fts5vocab(main, fact_index, instance)"
        )
        with view.transaction():
            problem = reach(view, frozenset())
    assert problem or len(states) == 2 ** len(entries) - 1
    return problem
