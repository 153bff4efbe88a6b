"""Multi-value registers, which hold the current values of the attributes of subjects.

A register keeps every write that no other write to it supersedes. These are its heads (Shapiro,
Preguica, Baquero and Zawirski, "A comprehensive study of Convergent and Commutative Replicated Data
Types", 2011, section 3.2.2). Causality comes from ids instead of a version vector: a write names
the writes that its author saw, so agents that share a replica can also be concurrent. Of several
heads, the latest (by timestamp, writer and id) is shown. Heads with different values are a
conflict, which is shown until a write explicitly supersedes them. Clocks therefore only decide
which of several values comes first.

Invariant: a write's `until` is the earliest timestamp of the writes that supersede it, so the heads
of a register at time t are the writes with `at <= t < until`.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from hashlib import blake2b
from itertools import groupby
from operator import itemgetter
from typing import Protocol

from msgspec import Struct

from waggle.base.utils.sqlite import query_int
from waggle.core.log.view.view import (
    Tables,
    build_filter_sql,
    build_name_id_sql,
    build_name_join_sql,
    encode_json_array,
)

ALWAYS = 2**63 - 1
"""The `until` of a head, which nothing supersedes."""
_HEAD = f"until = {ALWAYS}"
_LAST_CHAR = "\U0010ffff"
RECENT_WRITES_MAX = 200
"""How many of the most recently received writes `list_recent_unconflicted_values` considers."""
Row = tuple[str, str, str, str | None, str | None, str, int, int]
"""Id, subject, attribute, value, extra data, writer, timestamp and `until`."""
_COLUMNS = "f.id, r.subject, r.attribute, f.value, f.said, w.text, f.at, f.until"
# Timestamp, writer and id give the same order on all devices that have the same entries.
_LATEST_FIRST = "f.at DESC, w.text DESC, f.id DESC"


class ReadableWrite(Protocol):
    """A write, in the form that readers use."""

    @property
    def value(self) -> str | None:
        """The value, or None if the write removes it."""


class Register[W: ReadableWrite](Struct, frozen=True):
    """The heads of one attribute of a subject, latest first. There is at least one."""

    heads: tuple[W, ...]

    @property
    def latest_head(self) -> W:
        """The latest head, which is used until a conflict is resolved."""
        return self.heads[0]

    @property
    def has_conflict(self) -> bool:
        """Whether the heads have different values. None differs from every value."""
        return len({head.value for head in self.heads}) > 1


class RegisterWrite(Struct, frozen=True, gc=False):
    """A write to a register, as given by an entry."""

    id: str
    subject: str
    attribute: str
    at: int
    writer: str
    value: str | None
    supersedes: tuple[str, ...]
    """The writes that it supersedes. Ids from other registers are ignored."""
    extra: str | None = None
    """Additional data to store with the write."""


IndexedText = tuple[int, str, str, str]
"""The row number, subject, attribute and value of a head."""


class SearchIndex(Struct, frozen=True, kw_only=True):
    """The statements that maintain a search index of the heads. Each takes an `IndexedText`."""

    add_sql: str
    remove_sql: str


def hash_value(value: str | None) -> int:
    """Return a signed 64-bit hash of a value, or 0 for None.

    Two values with the same hash (one pair in 2**64) would be missing from the list of conflicts.
    Reading their register compares the values themselves.
    """
    if value is None:
        return 0
    digest = blake2b(value.encode(), digest_size=8).digest()
    return int.from_bytes(digest, "big", signed=True)


def _build_hidden_sql(alias: str) -> str:
    """Return the condition that another attempt made the write `alias`."""
    # The first test is only a shortcut, which SQLite prepares once for all rows.
    return f"""({alias}.writer IN {build_name_id_sql("SELECT writer FROM rival_run")}
  AND EXISTS(SELECT 1 FROM rival_run {build_name_join_sql("w", f"{alias}.writer")}
    WHERE w.text = rival_run.writer AND {alias}.at BETWEEN since AND rival_run.until))"""


class Registers[W: ReadableWrite]:
    """The registers of one kind of subject, stored in tables with a common name prefix.

    NAME_register and NAME only grow. The only column of a write that changes is `until`, and it
    only decreases. `mark` is a hash of the value, so that an index finds heads that differ,
    whatever their number and length. NAME_awaited records the superseding of writes that have not
    arrived yet.
    """

    def __init__(
        self, name: str, make_write: Callable[[Row], W], index: SearchIndex | None = None
    ) -> None:
        """Define the tables' queries. `make_write` converts a row to the readers' type."""
        self._name = name
        self._make_write = make_write
        self._index = index
        joins = f"JOIN {name}_register r ON r.n = f.register {build_name_join_sql('w', 'f.writer')}"
        self._select_all = f"SELECT {_COLUMNS} FROM {name} f {joins}"
        # Without the hint, SQLite scans a register's history, because it is in result order.
        self._select_heads = (
            f"SELECT {_COLUMNS} FROM {name} f INDEXED BY {name}_head {joins} WHERE f.{_HEAD}"
        )
        self._select_ranked = (
            f"SELECT q.rank, r.conflict, {_COLUMNS} FROM ({{}}) q JOIN {name} f ON f.n = q.n"
            f" {joins} ORDER BY q.rank, f.id LIMIT ?"
        )

    @property
    def schema(self) -> str:
        """The SQL that creates the tables."""
        name = self._name
        return f"""
CREATE TABLE {name}_register(n INTEGER PRIMARY KEY, subject TEXT NOT NULL, attribute TEXT NOT NULL,
  conflict INTEGER NOT NULL DEFAULT 0, UNIQUE(subject, attribute));
CREATE INDEX {name}_conflict ON {name}_register(subject, attribute) WHERE conflict;
CREATE TABLE {name}(n INTEGER PRIMARY KEY, id TEXT NOT NULL, register INTEGER NOT NULL,
  at INTEGER NOT NULL, until INTEGER NOT NULL, writer INTEGER NOT NULL, mark INTEGER NOT NULL,
  value TEXT, said TEXT, UNIQUE(id, register));
CREATE INDEX {name}_time ON {name}(register, at);
CREATE INDEX {name}_head ON {name}(register, mark) WHERE {_HEAD};
CREATE TABLE {name}_awaited(register INTEGER, id TEXT, until INTEGER NOT NULL,
  PRIMARY KEY(register, id)) WITHOUT ROWID;
"""

    @property
    def digest_queries_by_table(self) -> Mapping[str, str]:
        """For each table, a SELECT that returns its rows in a fixed order, without row numbers."""
        name = self._name
        return {
            f"{name}_register": f"SELECT subject, attribute, conflict FROM {name}_register"
            " ORDER BY subject, attribute",
            name: f"{self._select_all} ORDER BY f.id, r.subject, r.attribute",
            f"{name}_awaited": f"SELECT id, subject, attribute, until FROM {name}_awaited a"
            f" JOIN {name}_register r ON r.n = register ORDER BY id, subject, attribute",
        }

    # --- What an attempt sees --------------------------------------------------------------------
    # An agent reads as if the other attempts at its task had written nothing. The caller defines
    # `rival_run`, with the `writer` of each and the timestamps `since` and `until` between which it
    # ran. Agents of other tasks have the same names, so a name alone would hide too much.

    @property
    def hide_other_agents_writes_sql(self) -> str:
        """The SQL that hides the other attempts' writes, and the conflicts that they cause."""
        name = self._name
        writes = f"temp.{name} WHERE register = r.n"
        return f"""
CREATE TEMP VIEW {name} AS {self._build_visible_writes_sql()};
CREATE TEMP VIEW {name}_register AS SELECT n, subject, attribute,
  (SELECT count(DISTINCT mark) > 1 FROM {writes} AND {_HEAD}) AS conflict
FROM main.{name}_register r WHERE EXISTS(SELECT 1 FROM {writes});
"""

    def _build_visible_writes_sql(self) -> str:
        """Return the query for the visible writes. One that only hidden ones supersede is a head.

        A write's extra data must be a JSON array whose second item is the ids that it supersedes.
        """
        table = f"main.{self._name}"
        return f"""SELECT n, id, register, at, writer, mark, value, said,
  CASE WHEN until < {ALWAYS} AND EXISTS(SELECT 1 FROM {table} h
    WHERE h.register = f.register AND h.at = f.until AND {_build_hidden_sql("h")})
  THEN (SELECT coalesce(min(s.at), {ALWAYS}) FROM {table} s, json_each(s.said, '$[1]') j
    WHERE s.register = f.register AND j.value = f.id AND NOT {_build_hidden_sql("s")})
  ELSE until END AS until
FROM {table} f WHERE NOT {_build_hidden_sql("f")}"""

    def has_visible_value(
        self, db: sqlite3.Connection, rival_runs_sql: str, parameters: Sequence[str]
    ) -> bool:
        """Return whether an attempt sees any current value, given the query for its `rival_run`."""
        query = f"""WITH rival_run AS ({rival_runs_sql})
          SELECT 1 FROM ({self._build_visible_writes_sql()}) WHERE {_HEAD} AND value IS NOT NULL"""
        return db.execute(f"{query} LIMIT 1", parameters).fetchone() is not None

    # --- Folding ---------------------------------------------------------------------------------

    def fold_writes(self, tables: Tables, writes: Sequence[RegisterWrite]) -> None:
        """Fold a batch. A write that the same batch supersedes never enters the index."""
        db = tables.db
        name = self._name
        last_number = self._get_last_row_number(db)
        registers = self._ensure_register_numbers(db, writes)
        edges: dict[tuple[str, int], int] = {}
        for write in writes:
            register = registers[write.subject, write.attribute]
            for superseded_id in write.supersedes:
                edges[superseded_id, register] = min(
                    write.at, edges.get((superseded_id, register), ALWAYS)
                )
        rows = []
        for write in writes:
            key = write.id, registers[write.subject, write.attribute]
            until = edges.get(key, ALWAYS)
            writer = tables.intern_name(write.writer)
            rows.append(
                (*key, write.at, until, writer, hash_value(write.value), write.value, write.extra)
            )
        db.executemany(
            f"""INSERT OR IGNORE INTO {name}(id, register, at, until, writer, mark, value, said)
            VALUES(?1, ?2, ?3, min(?4, coalesce((SELECT until FROM {name}_awaited
              WHERE register = ?2 AND id = ?1), {ALWAYS})), ?5, ?6, ?7, ?8)""",
            rows,
        )
        if db.execute(f"SELECT EXISTS(SELECT 1 FROM {name}_awaited)").fetchone()[0]:
            db.executemany(
                f"DELETE FROM {name}_awaited WHERE id = ? AND register = ?",
                [row[:2] for row in rows],
            )
        if self._index is not None:
            terms = {number: key for key, number in registers.items()}
            db.executemany(
                self._index.remove_sql, self._list_superseded_texts(db, edges, terms, last_number)
            )
        superseded = [(*edge, until) for edge, until in edges.items()]
        db.executemany(
            f"UPDATE {name} SET until = ?3 WHERE id = ?1 AND register = ?2 AND until > ?3",
            superseded,
        )
        db.executemany(
            f"""INSERT INTO {name}_awaited SELECT ?2, ?1, ?3
            WHERE NOT EXISTS(SELECT 1 FROM {name} WHERE id = ?1 AND register = ?2)
            ON CONFLICT(register, id) DO UPDATE SET until = excluded.until
            WHERE excluded.until < until""",
            superseded,
        )
        if self._index is not None:
            db.executemany(self._index.add_sql, self._list_new_head_texts(db, last_number))
        # Two lookups at the ends of an index, however many heads there are.
        hash_query = f"SELECT mark FROM {name} WHERE register = ?1 AND {_HEAD} ORDER BY mark"
        db.executemany(
            f"""UPDATE {name}_register SET conflict = NOT conflict WHERE n = ?1
            AND conflict <> coalesce(({hash_query} LIMIT 1) <> ({hash_query} DESC LIMIT 1), 0)""",
            [(number,) for number in registers.values()],
        )

    def _ensure_register_numbers(
        self, db: sqlite3.Connection, writes: Iterable[RegisterWrite]
    ) -> dict[tuple[str, str], int]:
        """Return the numbers of the registers that are written to, creating any new ones."""
        query = f"SELECT n FROM {self._name}_register WHERE subject = ? AND attribute = ?"
        insert = f"INSERT INTO {self._name}_register(subject, attribute) VALUES(?,?)"
        numbers: dict[tuple[str, str], int] = {}
        for key in dict.fromkeys((write.subject, write.attribute) for write in writes):
            row = db.execute(query, key).fetchone()
            if row:
                numbers[key] = row[0]
            else:
                numbers[key] = db.execute(insert, key).lastrowid or 0
        return numbers

    def _get_last_row_number(self, db: sqlite3.Connection) -> int:
        return query_int(db, f"SELECT coalesce(max(n), 0) FROM {self._name}")

    def _list_superseded_texts(
        self,
        db: sqlite3.Connection,
        edges: Iterable[tuple[str, int]],
        terms: Mapping[int, tuple[str, str]],
        last_number: int,
    ) -> list[IndexedText]:
        """Return the heads up to row `last_number` that are now superseded, in row order."""
        query = (
            f"SELECT n, value FROM {self._name} WHERE id = ? AND register = ? AND {_HEAD}"
            " AND value IS NOT NULL AND n <= ?"
        )
        return sorted(
            (n, *terms[edge[1]], value)
            for edge in edges
            for n, value in db.execute(query, (*edge, last_number))
        )

    def _list_new_head_texts(self, db: sqlite3.Connection, last_number: int) -> list[IndexedText]:
        """Return the heads that were added after row `last_number`."""
        return db.execute(
            f"SELECT f.n, subject, attribute, value FROM {self._name} f"
            f" JOIN {self._name}_register r ON r.n = register"
            f" WHERE f.n > ? AND {_HEAD} AND value IS NOT NULL ORDER BY f.n",
            (last_number,),
        ).fetchall()

    # --- Queries ---------------------------------------------------------------------------------
    # Reading heads costs time proportional to the result. Reading as of an earlier time scans the
    # history of the returned registers up to that time.

    def read_registers(
        self,
        db: sqlite3.Connection,
        subject: str,
        attribute: str | None = None,
        as_of: int | None = None,
    ) -> dict[str, Register[W]]:
        """Return a subject's registers by attribute, or only the register of `attribute`.

        With the timestamp `as_of`, only the writes up to that time are considered.
        """
        query = self._select_heads
        values: list[str | int] = []
        if as_of is not None:
            query = f"{self._select_all} WHERE f.at <= ? AND f.until > ?"
            values = [as_of, as_of]
        query += " AND r.subject = ?"
        values.append(subject)
        if attribute is not None:
            query += " AND r.attribute = ?"
            values.append(attribute)
        rows = db.execute(f"{query} ORDER BY r.attribute, {_LATEST_FIRST}", values)
        return {name: register for (_, name), register in self._group_into_registers(rows)}

    def has_register(self, db: sqlite3.Connection, subject: str, attribute: str) -> bool:
        """Return whether anything has been written to `attribute` of `subject`."""
        query = f"SELECT 1 FROM {self._name}_register WHERE subject = ? AND attribute = ?"
        return db.execute(query, (subject, attribute)).fetchone() is not None

    def list_conflicts(self, db: sqlite3.Connection, limit: int = -1) -> list[Register[W]]:
        """Return up to `limit` registers whose heads differ, by subject and attribute."""
        conflicted = (
            f"SELECT n FROM {self._name}_register WHERE conflict ORDER BY subject, attribute"
        )
        rows = db.execute(
            f"{self._select_heads} AND r.n IN ({conflicted} LIMIT ?)"
            f" ORDER BY r.subject, r.attribute, {_LATEST_FIRST}",
            (limit,),
        )
        return [register for _, register in self._group_into_registers(rows)]

    def count_conflicts(self, db: sqlite3.Connection) -> int:
        return query_int(db, f"SELECT count(*) FROM {self._name}_register WHERE conflict")

    def count_concurrent_writes(self, db: sqlite3.Connection) -> tuple[int, int]:
        """Return how many writes missed a different current value, and the total number."""
        rows = db.execute(
            f"SELECT register, at, until, mark FROM {self._name} ORDER BY register, at"
        )
        concurrent = count = 0
        for _, writes in groupby(rows, key=itemgetter(0)):
            longest_until = 0  # of the longest-lived write so far
            longest_hash = 0
            other_until = 0  # of the longest-lived write with another value than that one
            for _, at, until, value_hash in writes:
                count += 1
                if value_hash == longest_hash:
                    concurrent += other_until > at
                    longest_until = max(longest_until, until)
                    continue
                concurrent += longest_until > at
                if until >= longest_until:
                    other_until = longest_until
                    longest_until = until
                    longest_hash = value_hash
                else:
                    other_until = max(other_until, until)
        return concurrent, count

    def count_registers(self, db: sqlite3.Connection) -> int:
        """Count the registers that were ever written to."""
        return query_int(db, f"SELECT count(*) FROM {self._name}_register")

    def list_subjects(self, db: sqlite3.Connection, prefix: str, limit: int) -> list[str]:
        """Return the first `limit` subjects that start with `prefix`."""
        rows = db.execute(
            f"SELECT DISTINCT subject FROM {self._name}_register"
            " WHERE subject BETWEEN ? AND ? ORDER BY subject LIMIT ?",
            (prefix, prefix + _LAST_CHAR, limit),
        )
        return [subject for (subject,) in rows]

    def list_attributes(
        self, db: sqlite3.Connection, subject: str, prefix: str, limit: int
    ) -> list[str]:
        """Return the first `limit` attributes of `subject` that start with `prefix`."""
        rows = db.execute(
            f"SELECT attribute FROM {self._name}_register"
            " WHERE subject = ? AND attribute BETWEEN ? AND ? ORDER BY attribute LIMIT ?",
            (subject, prefix, prefix + _LAST_CHAR, limit),
        )
        return [attribute for (attribute,) in rows]

    def list_recent_unconflicted_values(self, db: sqlite3.Connection, limit: int) -> list[W]:
        """Return the current values that have no conflict, latest first.

        Only the last `RECENT_WRITES_MAX` writes that arrived are considered.
        """
        rows = db.execute(
            f"{self._select_all} WHERE f.n > ? AND f.{_HEAD} AND f.value IS NOT NULL AND NOT "
            "r.conflict ORDER BY f.at DESC, f.id LIMIT ?",
            (self._get_last_row_number(db) - RECENT_WRITES_MAX, limit),
        )
        return [self._make_write(row) for row in rows]

    def iter_head_values(self, db: sqlite3.Connection) -> Iterator[W]:
        """Yield every head that has a value, by subject and attribute, latest last."""
        order = _LATEST_FIRST.replace(" DESC", "")
        rows = db.execute(
            f"{self._select_all} WHERE f.{_HEAD} AND f.value IS NOT NULL"
            f" ORDER BY r.subject, r.attribute, {order}"
        )
        return map(self._make_write, rows)

    def list_history(
        self, db: sqlite3.Connection, subject: str, attribute: str | None = None, limit: int = -1
    ) -> list[W]:
        """Return up to `limit` writes to a subject or one of its attributes, latest first."""
        query = f"SELECT n FROM {self._name}_register WHERE subject = ?"
        values = [subject]
        if attribute is not None:
            query += " AND attribute = ?"
            values.append(attribute)
        history = f"{self._select_all} WHERE f.register = ? ORDER BY {_LATEST_FIRST} LIMIT ?"
        rows: list[Row] = []
        for (register,) in db.execute(query, values).fetchall():
            rows.extend(db.execute(history, (register, limit)))
        rows.sort(key=itemgetter(6, 5, 0), reverse=True)  # as in _LATEST_FIRST
        if limit >= 0:
            rows = rows[:limit]
        return [self._make_write(row) for row in rows]

    def read_write_ids(self, db: sqlite3.Connection, subject: str) -> set[str]:
        """Return the ids of all writes to a subject and those they supersede, even if absent."""
        name = self._name
        join = f"JOIN {name}_register r ON r.n = register AND subject = ?1"
        rows = db.execute(
            f"SELECT id FROM {name} {join} UNION SELECT id FROM {name}_awaited {join}", (subject,)
        )
        return {write_id for (write_id,) in rows}

    def find_attributes_superseding(
        self, db: sqlite3.Connection, subject: str, write_id: str
    ) -> set[str]:
        """Return the attributes in which `write_id` is superseded but has no row."""
        rows = db.execute(
            f"SELECT attribute FROM {self._name}_register r JOIN {self._name}_awaited a"
            " ON a.register = r.n AND a.id = ? WHERE subject = ?",
            (write_id, subject),
        )
        return {attribute for (attribute,) in rows}

    def read_sole_writes(
        self, db: sqlite3.Connection, attributes: Iterable[str], subjects: Iterable[str] | None
    ) -> dict[tuple[str, str], W | None]:
        """Return the registers of `attributes` by subject and attribute, in one query.

        The value is the register's write if it has only one, which supersedes a write that has the
        subject's id. Otherwise it is None. `subjects` limits the result, unless it is None.
        """
        name = self._name
        condition, ids = build_filter_sql("r.subject", subjects)
        rows = db.execute(
            f"""SELECT {_COLUMNS}, count(*) = 1 AND f.{_HEAD} AND EXISTS(SELECT 1
              FROM {name}_awaited a WHERE a.register = r.n AND a.id = r.subject)
            FROM {name}_register r JOIN {name} f ON f.register = r.n
            {build_name_join_sql("w", "f.writer")}
            WHERE r.attribute IN (SELECT value FROM json_each(?)) AND {condition} GROUP BY r.n""",
            (encode_json_array(attributes), ids),
        )
        writes: dict[tuple[str, str], W | None] = {}
        for row in rows:
            is_sole = row[-1]
            writes[row[1], row[2]] = self._make_write(row[:-1]) if is_sole else None
        return writes

    def filter_written_subjects(self, db: sqlite3.Connection, subjects: Iterable[str]) -> set[str]:
        """Return those of `subjects` that have been written to."""
        query = (
            f"SELECT subject FROM json_each(?) j JOIN {self._name}_register ON subject = j.value"
        )
        return {subject for (subject,) in db.execute(query, (encode_json_array(subjects),))}

    def find_ids_by_prefix(
        self, db: sqlite3.Connection, subject: str, attribute: str, prefix: str
    ) -> list[str]:
        """Return up to two ids of writes to a register that start with `prefix`."""
        rows = db.execute(
            f"SELECT f.id FROM {self._name} f JOIN {self._name}_register r ON r.n = f.register"
            " WHERE f.id >= ? AND f.id < ? AND r.subject = ? AND r.attribute = ? LIMIT 2",
            (prefix, prefix + "g", subject, attribute),
        )
        return [write_id for (write_id,) in rows]

    def list_unindexed_texts(self, db: sqlite3.Connection, glob_class: str) -> list[IndexedText]:
        """Return the heads in which the search index misses words.

        They have a character of `glob_class`, or have left the index because a hidden write
        supersedes them.
        """
        name = self._name
        # GLOB is slow, so it is spared the texts that have only ASCII.
        query = f"""SELECT n, subject, attribute, value FROM (
            SELECT f.n, subject, attribute, f.value, stored.until,
              subject || attribute || f.value AS text
            FROM {name} f JOIN main.{name} stored ON stored.n = f.n
            JOIN main.{name}_register r ON r.n = f.register
            WHERE f.{_HEAD} AND f.value IS NOT NULL)
          WHERE until < {ALWAYS} OR (length(text) < length(CAST(text AS BLOB)) AND text GLOB ?)"""
        return db.execute(query, (f"*{glob_class}*",)).fetchall()

    def list_ranked_writes(
        self, db: sqlite3.Connection, ranking_sql: str, parameters: Sequence[str], limit: int
    ) -> list[tuple[float, W, bool]]:
        """Return writes in order, each with its rank and whether its register has a conflict.

        `ranking_sql` is a query on the caller's own index that takes `parameters` and returns `n`
        and `rank`. The lowest rank comes first, and ids break ties.
        """
        rows = db.execute(self._select_ranked.format(ranking_sql), (*parameters, limit))
        return [
            (rank, self._make_write(tuple(row)), bool(conflict)) for rank, conflict, *row in rows
        ]

    def _group_into_registers(
        self, rows: Iterable[Row]
    ) -> Iterator[tuple[tuple[str, str], Register[W]]]:
        """Group rows of heads, which must be sorted by register, into registers."""
        for key, heads in groupby(rows, key=itemgetter(1, 2)):
            yield key, Register(tuple(self._make_write(row) for row in heads))
