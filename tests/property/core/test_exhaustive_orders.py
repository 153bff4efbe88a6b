"""Exhaustive checks on small worlds: the same entries give the same tables in every order.

If each subset of the entries has a single state, which is reached from every subset with one entry
less, then every order leads to that state. For n entries that takes n * 2 ** (n - 1) folds instead
of n!. All tables are compared, including those that no reader sees, because a difference there
would surface later.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from random import Random

import pytest
from tests.support.properties.folded_views import open_folded_view
from tests.support.properties.worlds import generate_world

from waggle.core.log.format.entry import Entry
from waggle.core.log.view.view import Fold, View
from waggle.core.state.task_entries import TaskAdd
from waggle.interfaces.registry import REGISTRY
from waggle.workqueue.records import branch

ENTRIES = 6
SEEDS = 100 if os.environ.get("WAGGLE_TESTS") == "soak" else 3
"""The number of worlds per fold."""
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


@pytest.mark.slow
@pytest.mark.parametrize("fold", REGISTRY.folds, ids=lambda fold: fold.name)
def test_every_last_entry_leaves_the_same_tables(fold: Fold) -> None:
    for seed in range(SEEDS):
        assert not find_order_dependence(
            generate_world(Random(seed), ENTRIES, (*fold.kinds, TaskAdd)).entries
        ), seed


@pytest.mark.slow
def test_a_planted_bug_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """Plant a bug that keeps the first of two claims on a tree."""
    whole = branch._UPSERT_CLAIM  # noqa: SLF001 - a bug is planted inside
    monkeypatch.setattr(branch, "_UPSERT_CLAIM", whole.partition("DO UPDATE")[0] + "DO NOTHING")
    # Few worlds have two claims by one writer on one tree, so search until one does.
    claims = (
        generate_world(Random(seed), ENTRIES, (branch.TreeClaim,)).entries for seed in range(500)
    )
    assert any("tree_claim" in find_order_dependence(entries) for entries in claims)
