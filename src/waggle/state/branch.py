"""What devices have recorded about the integration branch: its test results and landings.

Any device can write these entries, so each reader uses only those of the devices that it trusts.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, ClassVar

from msgspec import Meta, Struct

from waggle.log.entry import Body, Count, Entry, ExitStatus, Id, LeaseSeconds, Oid
from waggle.view.view import Tables, build_upsert_sql, decode_json_strings, encode_json_array

FAILING_MAX = 20
OUTPUT_CHARS_MAX = 2048
LANDED_MAX = 256
"""The number of candidates that one entry can name."""
TestsDigest = Annotated[str, Meta(pattern="^[0-9a-f]{16,64}\\Z")]
TestName = Annotated[str, Meta(max_length=1024)]
TestNames = Annotated[tuple[TestName, ...], Meta(max_length=FAILING_MAX)]


class TreeClaim(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A device is testing a tree, so that others need not."""

    KIND: ClassVar[str] = "tree.claim"
    tree: Oid
    tests: TestsDigest
    lease_s: LeaseSeconds


class TreeCheck(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The result of running the project's tests on a tree."""

    KIND: ClassVar[str] = "tree.check"
    TEXTS: ClassVar[tuple[str, ...]] = ("failing", "flaky", "output")
    tree: Oid
    tests: TestsDigest
    """A digest of the shared test commands. Results of other commands do not apply."""
    exit: ExitStatus
    """0 for a pass, which includes failing only the tests that the target branch fails too."""
    ran: Count | None = None
    """The number of individual tests, if the runner reports it."""
    fails: Count = 0
    failing: TestNames = ()
    duration_ms: Count = 0
    flaky: TestNames = ()
    """Tests that failed and then passed on this tree."""
    output: Annotated[str, Meta(max_length=OUTPUT_CHARS_MAX)] = ""
    """What the failing tests printed, for the agent that is asked to fix them."""


class ResultBreaks(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The integration branch's tests fail with this candidate and pass without it."""

    KIND: ClassVar[str] = "result.breaks"
    TEXTS: ClassVar[tuple[str, ...]] = ("failing",)
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id
    without: Oid
    """The tree that passes."""
    tree: Oid
    """The tree that fails."""
    failing: TestNames = ()
    gate: Count = 1
    """The version of the rules under which the tree was tested."""
    onto: Oid | None = None
    """The target's latest commit at that time that had not landed through the queue."""


class ResultChosen(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A race ended with this candidate as winner. It is accepted and ranks before the others."""

    KIND: ClassVar[str] = "result.chosen"
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id


class ResultLanded(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The target branch contains these candidates, squashed, so its history does not name them."""

    KIND: ClassVar[str] = "result.landed"
    REFS: ClassVar[tuple[str, ...]] = ("candidates",)
    candidates: Annotated[tuple[Id, ...], Meta(min_length=1, max_length=LANDED_MAX)]
    commit: Oid
    """The first commit of the target branch that contains them."""


SCHEMA = """
CREATE TABLE tree_claim(tree TEXT, tests TEXT, writer TEXT, at INTEGER NOT NULL,
  ends_ms INTEGER NOT NULL, PRIMARY KEY(tree, tests, writer)) WITHOUT ROWID;
CREATE TABLE tree_check(tree TEXT, tests TEXT, replica TEXT, exit INTEGER NOT NULL, ran INTEGER,
  fails INTEGER NOT NULL, failing TEXT NOT NULL, duration_ms INTEGER NOT NULL, flaky TEXT NOT NULL,
  output TEXT NOT NULL, at INTEGER NOT NULL, PRIMARY KEY(tree, tests, replica)) WITHOUT ROWID;
CREATE TABLE result_breaks(candidate TEXT, replica TEXT, without TEXT NOT NULL, tree TEXT NOT NULL,
  failing TEXT NOT NULL, gate INTEGER NOT NULL, onto TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(candidate, replica)) WITHOUT ROWID;
CREATE TABLE result_chosen(candidate TEXT, replica TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(candidate, replica)) WITHOUT ROWID;
CREATE TABLE result_landed(candidate TEXT, replica TEXT, commit_id TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(candidate, replica, commit_id)) WITHOUT ROWID;
"""
_UPSERT_CLAIM = """INSERT INTO tree_claim VALUES(?,?,?,?,?) ON CONFLICT DO UPDATE
  SET at = min(at, excluded.at), ends_ms = max(ends_ms, excluded.ends_ms)"""
_UPSERT_CHECK = build_upsert_sql(
    "tree_check",
    "tree, tests, replica",
    "exit, ran, fails, failing, duration_ms, flaky, output, at",
)
_UPSERT_BREAKS = build_upsert_sql(
    "result_breaks", "candidate, replica", "without, tree, failing, gate, onto, at"
)
_UPSERT_LANDED = """INSERT INTO result_landed VALUES(?,?,?,?)
  ON CONFLICT DO UPDATE SET at = min(at, excluded.at)"""


_UPSERT_CHOSEN = """INSERT INTO result_chosen VALUES(?,?,?)
  ON CONFLICT DO UPDATE SET at = min(at, excluded.at)"""


class BranchFold:
    """Keeps each device's latest record of a tree or a candidate. See view/view.py."""

    name = "branch"
    version = 4
    kinds: tuple[type[Body], ...] = (
        TreeClaim, TreeCheck, ResultBreaks, ResultChosen, ResultLanded,
    )  # fmt: skip
    schema = SCHEMA
    digest_queries_by_table: Mapping[str, str] = {
        "tree_claim": "SELECT * FROM tree_claim ORDER BY tree, tests, writer",
        "tree_check": "SELECT * FROM tree_check ORDER BY tree, tests, replica",
        "result_breaks": "SELECT * FROM result_breaks ORDER BY candidate, replica",
        "result_chosen": "SELECT * FROM result_chosen ORDER BY candidate, replica",
        "result_landed": "SELECT * FROM result_landed ORDER BY candidate, replica, commit_id",
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        for entry in entries:
            _apply_entry(tables.db, entry, entry.body)


BRANCH_FOLD = BranchFold()


def _apply_entry(db: sqlite3.Connection, entry: Entry, body: Body) -> None:
    replica = entry.replica
    if isinstance(body, TreeClaim):
        ends_ms = (entry.at >> 16) + body.lease_s * 1000
        db.execute(_UPSERT_CLAIM, (body.tree, body.tests, entry.writer, entry.at, ends_ms))
    elif isinstance(body, TreeCheck):
        check_columns = (
            body.exit,
            body.ran,
            body.fails,
            encode_json_array(body.failing),
            body.duration_ms,
            encode_json_array(body.flaky),
            body.output,
        )
        db.execute(_UPSERT_CHECK, (body.tree, body.tests, replica, *check_columns, entry.at))
    elif isinstance(body, ResultBreaks):
        blame_columns = (
            body.without,
            body.tree,
            encode_json_array(body.failing),
            body.gate,
            body.onto,
        )
        db.execute(_UPSERT_BREAKS, (body.candidate, replica, *blame_columns, entry.at))
    elif isinstance(body, ResultChosen):
        db.execute(_UPSERT_CHOSEN, (body.candidate, replica, entry.at))
    elif isinstance(body, ResultLanded):
        rows = [(candidate, replica, body.commit, entry.at) for candidate in body.candidates]
        db.executemany(_UPSERT_LANDED, rows)


# --- Queries -------------------------------------------------------------------------------------


class TreeTestResult(Struct, frozen=True):
    """One device's test result for a tree."""

    tree: str
    replica: str
    exit: int
    ran: int | None
    fails: int
    failing: tuple[str, ...]
    flaky: tuple[str, ...]
    duration_ms: int
    at: int


def list_tree_test_results(
    db: sqlite3.Connection, tests_digest: str, trusted: Iterable[str]
) -> list[TreeTestResult]:
    """Return the `trusted` devices' test results for trees, for the given test commands."""
    rows = db.execute(
        "SELECT tree, replica, exit, ran, fails, failing, flaky, duration_ms, at FROM tree_check"
        " WHERE tests = ? AND replica IN (SELECT value FROM json_each(?)) ORDER BY at, replica",
        (tests_digest, encode_json_array(trusted)),
    )
    decode = decode_json_strings
    return [
        TreeTestResult(tree, replica, status, ran, fails, decode(failing), decode(flaky), ms, at)
        for tree, replica, status, ran, fails, failing, flaky, ms, at in rows
    ]


def read_breaking_candidates(
    db: sqlite3.Connection, trusted: Iterable[str]
) -> dict[str, tuple[str, ...]]:
    """Return the candidates that break the tests on `trusted` devices, with the failing tests."""
    rows = db.execute(
        "SELECT candidate, failing FROM result_breaks"
        " WHERE replica IN (SELECT value FROM json_each(?)) ORDER BY candidate, at, replica",
        (encode_json_array(trusted),),
    )
    return {candidate: decode_json_strings(failing) for candidate, failing in rows}


class Blame(Struct, frozen=True):
    """The record that the branch's tests began to fail with a candidate."""

    at: int
    onto: str | None
    failing: tuple[str, ...] = ()
    output: str = ""
    """What the failing tests printed."""


def read_latest_blame_by_candidate(
    db: sqlite3.Connection, gate: int, trusted: Iterable[str]
) -> dict[str, Blame]:
    """Return each candidate's latest blame by a `trusted` device whose rules are version `gate`."""
    rows = db.execute(
        "SELECT candidate, at, onto, failing, (SELECT output FROM tree_check AS run"
        " WHERE run.tree = blame.tree AND run.replica = blame.replica ORDER BY run.at DESC)"
        " FROM result_breaks AS blame WHERE gate = ?"
        " AND replica IN (SELECT value FROM json_each(?)) ORDER BY at, replica",
        (gate, encode_json_array(trusted)),
    )
    return {
        candidate: Blame(at, onto, decode_json_strings(failing), output or "")
        for candidate, at, onto, failing, output in rows
    }


def read_race_winners(db: sqlite3.Connection, trusted: Iterable[str]) -> dict[str, int]:
    """Return the candidates that won races on `trusted` devices, each with the time of that."""
    rows = db.execute(
        "SELECT candidate, max(at) FROM result_chosen"
        " WHERE replica IN (SELECT value FROM json_each(?)) GROUP BY candidate",
        (encode_json_array(trusted),),
    )
    return dict(rows.fetchall())


def list_landed_candidates(db: sqlite3.Connection, trusted: Iterable[str]) -> list[tuple[str, str]]:
    """Return the candidates that `trusted` devices found in the target, each with its commit."""
    return db.execute(
        "SELECT DISTINCT candidate, commit_id FROM result_landed"
        " WHERE replica IN (SELECT value FROM json_each(?)) ORDER BY at, candidate, commit_id",
        (encode_json_array(trusted),),
    ).fetchall()


class OpenTreeClaim(Struct, frozen=True):
    """A worker's claim to test a tree, from its first entry to the end of its latest lease."""

    tree: str
    writer: str
    at: int
    ends_ms: int


def list_open_tree_claims(
    db: sqlite3.Connection, tests_digest: str, now_ms: int
) -> list[OpenTreeClaim]:
    """Return the claims on trees that are in force, oldest first.

    A claim ends as soon as its device has reported the result.
    """
    rows = db.execute(
        "SELECT tree, writer, at, ends_ms FROM tree_claim AS claim WHERE tests = ? AND ends_ms > ?"
        " AND NOT EXISTS (SELECT 1 FROM tree_check AS done WHERE done.tree = claim.tree"
        " AND done.tests = claim.tests AND claim.writer LIKE done.replica || '/%'"
        " AND done.at > claim.at) ORDER BY at, writer, tree",
        (tests_digest, now_ms),
    )
    return [OpenTreeClaim(*row) for row in rows]
