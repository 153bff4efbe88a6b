"""What devices noted of the branch on which results are laid together: its tests, and landings.

Anybody may write such entries, so each reader counts those of devices that it believes alone.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, ClassVar

import msgspec
from msgspec import Meta, Struct

from waggle.log.entry import Body, Count, Entry, ExitStatus, Id, Lease, Oid
from waggle.view.view import Tables, json_array, upsert_sql

FAILING_MAX = 20
LANDED_MAX = 256
"""How many results one entry can name."""
Digest = Annotated[str, Meta(pattern="^[0-9a-f]{16,64}\\Z")]
TestName = Annotated[str, Meta(max_length=1024)]
Names = Annotated[tuple[TestName, ...], Meta(max_length=FAILING_MAX)]


class TreeClaim(Body, frozen=True, kw_only=True, omit_defaults=True):
    """Somebody tests a tree now, so that nobody else does."""

    KIND: ClassVar[str] = "tree.claim"
    tree: Oid
    tests: Digest
    lease_s: Lease


class TreeCheck(Body, frozen=True, kw_only=True, omit_defaults=True):
    """What the project's tests said of a tree."""

    KIND: ClassVar[str] = "tree.check"
    TEXTS: ClassVar[tuple[str, ...]] = ("failing",)
    tree: Oid
    tests: Digest
    """Of the commands, as they are shared: results of other tests are no answer."""
    exit: ExitStatus
    """0 passes; also where the branch's target fails the same tests and nothing more."""
    ran: Count | None = None
    """Single tests, where the runner tells."""
    fails: Count = 0
    failing: Names = ()
    duration_ms: Count = 0


class ResultBreaks(Body, frozen=True, kw_only=True, omit_defaults=True):
    """With this result the branch's tests fail, and without it they pass."""

    KIND: ClassVar[str] = "result.breaks"
    TEXTS: ClassVar[tuple[str, ...]] = ("failing",)
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id
    without: Oid
    """The tree that passes."""
    tree: Oid
    """The one that fails."""
    failing: Names = ()
    gate: Count = 1
    """The version of the rules that the tree was tested by."""
    onto: Oid | None = None
    """The target's latest commit at that time that had not landed through the queue."""


class ResultChosen(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A race has ended with this result: it counts from now on, and its rivals after it."""

    KIND: ClassVar[str] = "result.chosen"
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id


class ResultLanded(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The target has these results though its history does not name them: they were squashed."""

    KIND: ClassVar[str] = "result.landed"
    REFS: ClassVar[tuple[str, ...]] = ("candidates",)
    candidates: Annotated[tuple[Id, ...], Meta(min_length=1, max_length=LANDED_MAX)]
    commit: Oid
    """The commit of the target from which on they are there."""


SCHEMA = """
CREATE TABLE tree_claim(tree TEXT, tests TEXT, writer TEXT, at INTEGER NOT NULL,
  ends_ms INTEGER NOT NULL, PRIMARY KEY(tree, tests, writer)) WITHOUT ROWID;
CREATE TABLE tree_check(tree TEXT, tests TEXT, replica TEXT, exit INTEGER NOT NULL, ran INTEGER,
  fails INTEGER NOT NULL, failing TEXT NOT NULL, duration_ms INTEGER NOT NULL, at INTEGER NOT NULL,
  PRIMARY KEY(tree, tests, replica)) WITHOUT ROWID;
CREATE TABLE result_breaks(candidate TEXT, replica TEXT, without TEXT NOT NULL, tree TEXT NOT NULL,
  failing TEXT NOT NULL, gate INTEGER NOT NULL, onto TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(candidate, replica)) WITHOUT ROWID;
CREATE TABLE result_chosen(candidate TEXT, replica TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(candidate, replica)) WITHOUT ROWID;
CREATE TABLE result_landed(candidate TEXT, replica TEXT, commit_id TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(candidate, replica, commit_id)) WITHOUT ROWID;
"""
_CLAIM = """INSERT INTO tree_claim VALUES(?,?,?,?,?) ON CONFLICT DO UPDATE
  SET at = min(at, excluded.at), ends_ms = max(ends_ms, excluded.ends_ms)"""
_CHECK = upsert_sql(
    "tree_check", "tree, tests, replica", "exit, ran, fails, failing, duration_ms, at"
)
_BREAKS = upsert_sql(
    "result_breaks", "candidate, replica", "without, tree, failing, gate, onto, at"
)
_LANDED = """INSERT INTO result_landed VALUES(?,?,?,?)
  ON CONFLICT DO UPDATE SET at = min(at, excluded.at)"""


_CHOSEN = """INSERT INTO result_chosen VALUES(?,?,?)
  ON CONFLICT DO UPDATE SET at = min(at, excluded.at)"""


class BranchFold:
    """Keeps the latest word of each device on a tree or a result; see view/view.py."""

    name = "branch"
    version = 3
    kinds: tuple[type[Body], ...] = (
        TreeClaim, TreeCheck, ResultBreaks, ResultChosen, ResultLanded,
    )  # fmt: skip
    schema = SCHEMA
    digests: Mapping[str, str] = {
        "tree_claim": "SELECT * FROM tree_claim ORDER BY tree, tests, writer",
        "tree_check": "SELECT * FROM tree_check ORDER BY tree, tests, replica",
        "result_breaks": "SELECT * FROM result_breaks ORDER BY candidate, replica",
        "result_chosen": "SELECT * FROM result_chosen ORDER BY candidate, replica",
        "result_landed": "SELECT * FROM result_landed ORDER BY candidate, replica, commit_id",
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        for entry in entries:
            _fold(tables.db, entry, entry.body)


BRANCH_FOLD = BranchFold()


def _fold(db: sqlite3.Connection, entry: Entry, body: Body) -> None:
    here = entry.replica
    if isinstance(body, TreeClaim):
        ends_ms = (entry.at >> 16) + body.lease_s * 1000
        db.execute(_CLAIM, (body.tree, body.tests, entry.writer, entry.at, ends_ms))
    elif isinstance(body, TreeCheck):
        said = (body.exit, body.ran, body.fails, _json(body.failing), body.duration_ms)
        db.execute(_CHECK, (body.tree, body.tests, here, *said, entry.at))
    elif isinstance(body, ResultBreaks):
        said_of = (body.without, body.tree, _json(body.failing), body.gate, body.onto)
        db.execute(_BREAKS, (body.candidate, here, *said_of, entry.at))
    elif isinstance(body, ResultChosen):
        db.execute(_CHOSEN, (body.candidate, here, entry.at))
    elif isinstance(body, ResultLanded):
        rows = [(one, here, body.commit, entry.at) for one in body.candidates]
        db.executemany(_LANDED, rows)


def _json(names: Iterable[str]) -> str:
    return msgspec.json.encode([*names]).decode()


# --- reading -------------------------------------------------------------------------------------


class TreeTestResult(Struct, frozen=True):
    """What one device's tests said of a tree."""

    tree: str
    replica: str
    exit: int
    ran: int | None
    fails: int
    failing: tuple[str, ...]
    at: int


def checks(db: sqlite3.Connection, tests: str, believed: Iterable[str]) -> list[TreeTestResult]:
    """What these devices' tests said of trees, by these commands."""
    rows = db.execute(
        "SELECT tree, replica, exit, ran, fails, failing, at FROM tree_check WHERE tests = ?"
        " AND replica IN (SELECT value FROM json_each(?)) ORDER BY at, replica",
        (tests, json_array(believed)),
    )
    return [
        TreeTestResult(tree, replica, status, ran, fails, _names(failing), at)
        for tree, replica, status, ran, fails, failing, at in rows
    ]


_names = msgspec.json.Decoder(tuple[str, ...]).decode


def breaking(db: sqlite3.Connection, believed: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """Results with which tests fail, by the word of these devices: the names of tests."""
    rows = db.execute(
        "SELECT candidate, failing FROM result_breaks"
        " WHERE replica IN (SELECT value FROM json_each(?)) ORDER BY candidate, at, replica",
        (json_array(believed),),
    )
    return {candidate: _names(failing) for candidate, failing in rows}


class Blame(Struct, frozen=True):
    """The record that the branch's tests began to fail with a candidate."""

    at: int
    onto: str | None
    failing: tuple[str, ...] = ()


def read_blame(db: sqlite3.Connection, gate: int, trusted: Iterable[str]) -> dict[str, Blame]:
    """Return each candidate's latest blame by a `trusted` device whose rules are version `gate`."""
    rows = db.execute(
        "SELECT candidate, at, onto, failing FROM result_breaks WHERE gate = ?"
        " AND replica IN (SELECT value FROM json_each(?)) ORDER BY at, replica",
        (gate, json_array(trusted)),
    )
    return {candidate: Blame(at, onto, _names(failing)) for candidate, at, onto, failing in rows}


def chosen(db: sqlite3.Connection, believed: Iterable[str]) -> set[str]:
    """Results with which races ended on these devices."""
    rows = db.execute(
        "SELECT candidate FROM result_chosen WHERE replica IN (SELECT value FROM json_each(?))",
        (json_array(believed),),
    )
    return {candidate for (candidate,) in rows}


def landed(db: sqlite3.Connection, believed: Iterable[str]) -> list[tuple[str, str]]:
    """Results that these devices found in the target, each with the commit that has it."""
    return db.execute(
        "SELECT DISTINCT candidate, commit_id FROM result_landed"
        " WHERE replica IN (SELECT value FROM json_each(?)) ORDER BY at, candidate, commit_id",
        (json_array(believed),),
    ).fetchall()


def under_test(db: sqlite3.Connection, tests: str, now_ms: int) -> dict[str, str]:
    """Trees that are tested now, and by whom, as `replica/agent`: who began first.

    A claim is over as soon as its device has said what came of it.
    """
    rows = db.execute(
        "SELECT tree, writer FROM tree_claim AS claim WHERE tests = ? AND ends_ms > ?"
        " AND NOT EXISTS (SELECT 1 FROM tree_check AS done WHERE done.tree = claim.tree"
        " AND done.tests = claim.tests AND claim.writer LIKE done.replica || '/%'"
        " AND done.at > claim.at) ORDER BY at DESC, writer DESC",
        (tests, now_ms),
    )
    return dict(rows.fetchall())
