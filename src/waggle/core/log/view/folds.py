"""The contract of a fold, and the loading of folds when their entries arrive.

A fold declares its entry kinds and tables, and has a function that applies a batch of entries.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from hashlib import blake2b
from importlib import import_module
from typing import Any, Protocol

import msgspec

from waggle.core.log.format.entry import Body, Entry, build_decoders
from waggle.core.log.format.invitations import POOL_KINDS
from waggle.core.log.format.statements import SignedStatement, find_rejection_reason
from waggle.core.log.view import trust
from waggle.core.log.view.delegation import Delegations, read_delegations

NAMES_SCHEMA = """
CREATE TABLE name(n INTEGER PRIMARY KEY, text TEXT NOT NULL UNIQUE);
"""
"""The long repeated strings that folds intern: ids, writers and families."""


class Tables:
    """The context of a fold: the open transaction, interned names and the operators' keys."""

    def __init__(self, db: sqlite3.Connection, space: str, operators: frozenset[str]) -> None:
        self.db = db
        self.space = space
        self.operators = operators
        """The operators who can make every decision, including the directly delegated ones."""
        self.delegations = Delegations()
        self._configured_operators = operators
        self._intern_cache: dict[str, int] = {}

    def intern_name(self, text: str) -> int:
        """Return the number for `text`, assigning one if it is new."""
        if text not in self._intern_cache:
            row = self.db.execute("SELECT n FROM name WHERE text=?", (text,)).fetchone()
            if row:
                self._intern_cache[text] = row[0]
            else:
                inserted = self.db.execute("INSERT INTO name(text) VALUES(?)", (text,))
                self._intern_cache[text] = inserted.lastrowid or 0
        return self._intern_cache[text]

    def is_signed_by_operator(
        self, statement: SignedStatement, payload: bytes, replica: str = ""
    ) -> bool:
        """Return whether an operator signed `statement`. `waggle log` shows it either way.

        With `replica`, in whose log it is, the operator of that device also counts after a cut.
        """
        operators = self.operators
        if replica in self.delegations.cut_off:
            operators |= {self.delegations.cut_off[replica]}
        return find_rejection_reason(statement, payload, operators) is None

    def refresh_operators(self) -> bool:
        """Recompute the operators and return whether they changed."""
        before = (self.operators, self.delegations.cut_off, self.delegations.passed_on)
        delegations = read_delegations(self.db, self._configured_operators)
        self.operators = self._configured_operators.union(filter(None, delegations.active.values()))
        self.delegations = delegations
        return before != (self.operators, delegations.cut_off, delegations.passed_on)

    def clear_intern_cache(self) -> None:
        """Forget the interned names, which a rollback or another process may have changed."""
        self._intern_cache.clear()


def build_name_join_sql(alias: str, column: str) -> str:
    """Return a JOIN clause that resolves the interned name in `column`."""
    return f"JOIN name {alias} ON {alias}.n = {column}"


def build_name_id_sql(placeholders: str) -> str:
    """Return a subquery for the numbers of one or more interned names."""
    return f"(SELECT n FROM name WHERE text IN ({placeholders}))"


def lookup_interned_names(db: sqlite3.Connection, numbers: Iterable[int]) -> dict[int, str]:
    query = "SELECT n, text FROM json_each(?) JOIN name ON n = value"
    rows = db.execute(query, (msgspec.json.encode([*numbers]).decode(),))
    return dict(rows.fetchall())


class Fold(Protocol):
    """A layer's fold. Its tables must not depend on batching, order or repeats of entries."""

    @property
    def name(self) -> str:
        """The fold's name, which is part of the view's version."""

    @property
    def version(self) -> int:
        """Increased whenever the tables or their meaning change, which rebuilds the view."""

    @property
    def kinds(self) -> tuple[type[Body], ...]:
        """The entry kinds that it folds. It also gets those of other folds that extend them."""

    @property
    def schema(self) -> str:
        """The SQL that creates its tables. Each statement ends with a semicolon at a line's end."""

    @property
    def digest_queries_by_table(self) -> Mapping[str, str]:
        """For each table, a SELECT of its rows in a fixed order, without interned numbers."""

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        """Fold a batch of entries of this fold's kinds, in any order."""


def import_attribute(import_path: str) -> Any:  # noqa: ANN401 - the registry knows the type
    """Return what `import_path` names. It is `module:attribute`, relative to the waggle package."""
    module, _, attribute = import_path.partition(":")
    return getattr(import_module(f"waggle.{module}"), attribute)


class LazyFold:
    """A fold that is imported only when one of its entries arrives."""

    def __init__(
        self,
        name: str,
        version: int,
        schema_hash: str,
        kind_names: str,
        import_path: str,
        read_schema: Callable[[str], str],
    ) -> None:
        """Describe a fold without importing it.

        `kind_names` lists the kinds that it folds, separated by spaces. `read_schema` returns a
        copy of the schema of the fold with a given name.
        """
        self.name = name
        self.version = version
        self.schema_hash = schema_hash
        self.kind_names = frozenset(kind_names.split())
        self.import_path = import_path
        self._read_schema = read_schema

    @cached_property
    def loaded_fold(self) -> Fold:
        fold: Fold = import_attribute(self.import_path)
        self._require_registered(fold.version, fold.schema)
        return fold

    @property
    def kinds(self) -> tuple[type[Body], ...]:
        return self.loaded_fold.kinds

    @property
    def schema(self) -> str:
        schema = self._read_schema(self.name)
        self._require_registered(self.version, schema)
        return schema

    def _require_registered(self, version: int, schema: str) -> None:
        """Refuse code that an upgrade has put on disk: its rows do not belong in this view."""
        if (version, _hash_schema(schema)) != (self.version, self.schema_hash):
            message = f"the fold {self.name} on disk differs from the registered one"
            raise ImportError(message, name="waggle")

    @property
    def digest_queries_by_table(self) -> Mapping[str, str]:
        return self.loaded_fold.digest_queries_by_table

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        self.loaded_fold.apply(tables, entries)


def hash_fold_schema(fold: Fold) -> str:
    """Return a hash of the fold's tables, so that a view with other tables is always rebuilt."""
    if isinstance(fold, LazyFold):
        return fold.schema_hash
    return _hash_schema(fold.schema)


def _hash_schema(schema: str) -> str:
    return blake2b(schema.encode(), digest_size=4).hexdigest()


def may_handle_any_kind(fold: Fold, kinds: Iterable[str]) -> bool:
    """Return whether `fold` might handle one of `kinds`, without importing it."""
    return not isinstance(fold, LazyFold) or not fold.kind_names.isdisjoint(kinds)


class Decoders:
    """The decoders for all entry kinds, by name."""

    def __init__(self, folds: Iterable[Fold]) -> None:
        self._unloaded_folds = list(folds)
        self._decoders = build_decoders((*trust.DECISION_KINDS, *POOL_KINDS))

    def get(self, kind: str) -> Callable[[bytes], Body] | None:
        """Return the decoder for `kind`, or None if the kind is unknown."""
        if kind not in self._decoders:
            needed = [fold for fold in self._unloaded_folds if may_handle_any_kind(fold, [kind])]
            for fold in needed:
                # If the import fails, the next call must fail too, and not find the kind unknown.
                self._decoders.update(build_decoders(fold.kinds))
                self._unloaded_folds.remove(fold)
        return self._decoders.get(kind)

    def __getitem__(self, kind: str) -> Callable[[bytes], Body]:
        return self.get(kind) or self._decoders[kind]  # raises KeyError for an unknown kind
