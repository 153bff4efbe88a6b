"""Views into which the entries of a generated world are folded."""

from __future__ import annotations

import sqlite3
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from hypothesis import strategies as st
from tests.support.properties.worlds import OPERATORS, SPACE, public
from tests.support.snapshots import trusting

from waggle.base.utils.ids import derive_replica_id
from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.view.view import View
from waggle.core.votes.ballot import Ballot, read_ballot
from waggle.interfaces.registry import REGISTRY

TRUSTED = frozenset(derive_replica_id(public(number)) for number in range(3))
SEEDS = st.integers(0, 2**32 - 1)


@contextmanager
def open_folded_view(batches: Iterable[Sequence[Entry]]) -> Iterator[View]:
    """Yield a view with these batches folded, one transaction each."""
    with tempfile.TemporaryDirectory() as directory:
        view = View(directory, SPACE, REGISTRY, OPERATORS)
        view.db.execute("PRAGMA synchronous=OFF")
        for batch in batches:
            with view.transaction():
                view.fold_entries(batch)
        yield view
        view.close()


def list_tasks(db: sqlite3.Connection) -> list[str]:
    return [task for (task,) in db.execute("SELECT DISTINCT task FROM candidate ORDER BY task")]


def read_ballots(view: View) -> list[Ballot]:
    """Return all ballots, as seen by a reader who trusts every log."""
    return [read_ballot(trusting(view.db, TRUSTED), task) for task in list_tasks(view.db)]


def select_entries[BodyT: Body](
    entries: Sequence[Entry], kind: type[BodyT]
) -> list[tuple[Entry, BodyT]]:
    """Return the entries of a kind with their bodies, oldest first."""
    found = {item.id: (item, item.body) for item in entries if isinstance(item.body, kind)}
    return sorted(found.values(), key=lambda item: (item[0].at, item[0].id))
