"""What devices have recorded about the integration branch: its tests, reviews and landings.

Any device can write these entries, so each reader uses only those of the devices that it trusts.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from itertools import starmap
from typing import Annotated, ClassVar, Literal

import msgspec
from msgspec import Meta, Struct

from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.format.entry import (
    Agent,
    Body,
    BranchName,
    Count,
    Entry,
    ExitStatus,
    Id,
    LeaseSeconds,
    Name,
    Oid,
    ShortText,
)
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import (
    Tables,
    build_filter_sql,
    build_upsert_sql,
    decode_json_strings,
    encode_json_array,
)
from waggle.core.votes.candidate_entries import CANDIDATES_PER_ENTRY_MAX
from waggle.core.votes.choices import ResultChosen  # noqa: F401 - older pickles look for it here
from waggle.core.votes.skipped_tests import SkippedTests

FAILING_MAX = 20
OUTPUT_CHARS_MAX = 2048
QUEUE_RULES = 1
"""The version of the rules for what may land. Version 1 added targets and final landings."""
RECORDING_AGENT = Agent(name="waggle-branch")
"""The author of the entries that record targets and landings."""
MERGE_REVIEW_DIGEST = "0" * 16
"""Stands for the test commands in a claim to have the merges of a tree reviewed."""
TestsDigest = Annotated[str, Meta(pattern="^[0-9a-f]{16,64}\\Z")]
TestName = Annotated[str, Meta(max_length=1024)]
TestNames = Annotated[tuple[TestName, ...], Meta(max_length=FAILING_MAX)]


class TreeClaim(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A device is testing a tree, so that others need not."""

    KIND: ClassVar[str] = "tree.claim"
    tree: Oid
    """The git tree that is being tested."""
    tests: TestsDigest
    """A digest of the shared test commands that run on it."""
    lease_s: LeaseSeconds
    """How many seconds the claim lasts."""


class TreeCheck(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The result of running the project's tests on a tree."""

    KIND: ClassVar[str] = "tree.check"
    TEXTS: ClassVar[tuple[str, ...]] = ("failing", "flaky", "output")
    tree: Oid
    """The git tree that was tested."""
    tests: TestsDigest
    """A digest of the shared test commands. Results of other commands do not apply."""
    exit: ExitStatus
    """0 for a pass, which includes failing only the tests that the target branch fails too."""
    ran: Count | None = None
    """The number of individual tests, if the runner reports it."""
    fails: Count = 0
    """The number of tests that failed."""
    failing: TestNames = ()
    """The names of tests that failed."""
    duration_ms: Count = 0
    """How long the tests ran, in milliseconds."""
    flaky: TestNames = ()
    """Tests that failed and then passed on this tree."""
    output: Annotated[str, Meta(max_length=OUTPUT_CHARS_MAX)] = ""
    """What the failing tests printed, for the agent that is asked to fix them."""
    rules: Count = 0
    """The version number of the merge queue's rules on the device that ran the tests."""
    skipped_tests: SkippedTests | None = None
    """The tests that were skipped, if they were recorded.

    Compatibility: earlier versions did not record them.
    """


class ResultBreaks(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The integration branch's tests fail with this candidate and pass without it."""

    KIND: ClassVar[str] = "result.breaks"
    TEXTS: ClassVar[tuple[str, ...]] = ("failing",)
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id
    """The candidate that breaks the tests."""
    without: Oid
    """The tree that passes."""
    tree: Oid
    """The tree that fails."""
    failing: TestNames = ()
    """The names of tests that fail with it."""
    gate: Count = 1
    """The version of the rules under which the tree was tested."""
    onto: Oid | None = None
    """The target's latest commit at that time that had not landed through the queue.

    None if the target moved so often that the record would expire before a rebase could start.
    """


class MergeReview(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A reviewer has seen the lines of a merge that kept two insertions at the same place."""

    KIND: ClassVar[str] = "result.merge_review"
    TEXTS: ClassVar[tuple[str, ...]] = ("objection",)
    REFS: ClassVar[tuple[str, ...]] = ("candidate",)
    candidate: Id
    """The candidate whose lines were put after those of earlier changes."""
    lines: Annotated[str, Meta(pattern="^[0-9a-f]{32}\\Z")]
    """A digest of the paths and of the inserted lines of both sides."""
    reviewer: Name
    """The name of the reviewing agent."""
    objection: ShortText = ""
    """Why the lines do not fit together, or "" if the reviewer has approved them."""


LandingStep = Literal["started", "refused", "landed", "reoffered"]


class LandingEntry(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A step in landing some candidates on a branch."""

    STEP: ClassVar[LandingStep]
    REFS: ClassVar[tuple[str, ...]] = ("candidates",)
    candidates: Annotated[tuple[Id, ...], Meta(min_length=1, max_length=CANDIDATES_PER_ENTRY_MAX)]
    """The candidates that the landing is about."""
    commit: Oid
    """The commit of the branch that this step is about."""
    onto: BranchName = ""
    """The name of the branch, if it was recorded.

    Compatibility: it is empty in the entries of earlier versions.
    """
    local: bool = False
    """Whether the branch is this device's own, and not a remote's."""


class LandingStarted(LandingEntry, frozen=True, kw_only=True, omit_defaults=True):
    """A device is about to move the branch to `commit`."""

    KIND: ClassVar[str] = "result.landing"
    STEP: ClassVar[LandingStep] = "started"


class LandingRefused(LandingEntry, frozen=True, kw_only=True, omit_defaults=True):
    """That device knows that it did not move the branch."""

    KIND: ClassVar[str] = "result.not_landed"
    STEP: ClassVar[LandingStep] = "refused"


class ResultLanded(LandingEntry, frozen=True, kw_only=True, omit_defaults=True):
    """The branch has had `commit`, whose history contains these candidates."""

    KIND: ClassVar[str] = "result.landed"
    STEP: ClassVar[LandingStep] = "landed"


class ResultReoffered(LandingEntry, frozen=True, kw_only=True, omit_defaults=True):
    """A person lets these candidates land again, because the branch lacks them at `commit`."""

    KIND: ClassVar[str] = "result.reoffered"
    UNINVITED_ACTION: ClassVar[str] = "offer a landed change again"
    STEP: ClassVar[LandingStep] = "reoffered"


SCHEMA = """
CREATE TABLE tree_claim(tree TEXT, tests TEXT, writer TEXT, at INTEGER NOT NULL,
  ends_ms INTEGER NOT NULL, PRIMARY KEY(tree, tests, writer)) WITHOUT ROWID;
CREATE TABLE tree_check(tree TEXT, tests TEXT, replica TEXT, exit INTEGER NOT NULL, ran INTEGER,
  fails INTEGER NOT NULL, failing TEXT NOT NULL, duration_ms INTEGER NOT NULL, flaky TEXT NOT NULL,
  output TEXT NOT NULL, skipped TEXT, at INTEGER NOT NULL, PRIMARY KEY(tree, tests, replica))
  WITHOUT ROWID;
CREATE INDEX tree_check_at ON tree_check(tests, at);
CREATE INDEX tree_check_flaky ON tree_check(at) WHERE flaky <> '[]';
CREATE TABLE result_breaks(candidate TEXT, replica TEXT, without TEXT NOT NULL, tree TEXT NOT NULL,
  failing TEXT NOT NULL, gate INTEGER NOT NULL, onto TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(candidate, replica)) WITHOUT ROWID;
CREATE TABLE merge_review(candidate TEXT, id TEXT, replica TEXT NOT NULL, lines TEXT NOT NULL,
  reviewer TEXT NOT NULL, objection TEXT NOT NULL, at INTEGER NOT NULL, PRIMARY KEY(candidate, id))
  WITHOUT ROWID;
CREATE TABLE landing(at INTEGER, replica TEXT, candidate TEXT, step TEXT, commit_id TEXT, onto TEXT,
  is_local INTEGER, PRIMARY KEY(at, replica, candidate, step, commit_id, onto, is_local))
  WITHOUT ROWID;
CREATE INDEX landing_candidate ON landing(candidate);
CREATE TABLE queue_rules(replica TEXT PRIMARY KEY, rules INTEGER NOT NULL, at INTEGER NOT NULL)
  WITHOUT ROWID;
"""
_UPSERT_CLAIM = """INSERT INTO tree_claim VALUES(?,?,?,?,?) ON CONFLICT DO UPDATE
  SET at = min(at, excluded.at), ends_ms = max(ends_ms, excluded.ends_ms)"""
_UPSERT_CHECK = build_upsert_sql(
    "tree_check",
    "tree, tests, replica",
    "exit, ran, fails, failing, duration_ms, flaky, output, skipped, at",
)
_UPSERT_BREAKS = build_upsert_sql(
    "result_breaks", "candidate, replica", "without, tree, failing, gate, onto, at"
)
_UPSERT_RULES = build_upsert_sql("queue_rules", "replica", "rules, at")


class BranchFold:
    """Keeps each device's latest record of a tree or a candidate. See view/folds.py."""

    name = "branch"
    version = 8
    kinds: tuple[type[Body], ...] = (
        TreeClaim, TreeCheck, ResultBreaks, MergeReview,
        LandingStarted, LandingRefused, ResultLanded, ResultReoffered,
    )  # fmt: skip
    schema = SCHEMA
    digest_queries_by_table: Mapping[str, str] = {
        "tree_claim": "SELECT * FROM tree_claim ORDER BY tree, tests, writer",
        "tree_check": "SELECT * FROM tree_check ORDER BY tree, tests, replica",
        "result_breaks": "SELECT * FROM result_breaks ORDER BY candidate, replica",
        "merge_review": "SELECT * FROM merge_review ORDER BY candidate, id",
        "landing": "SELECT * FROM landing ORDER BY 1, 2, 3, 4, 5, 6, 7",
        "queue_rules": "SELECT * FROM queue_rules ORDER BY replica",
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
            msgspec.json.encode(body.skipped_tests).decode() if body.skipped_tests else None,
        )
        db.execute(_UPSERT_CHECK, (body.tree, body.tests, replica, *check_columns, entry.at))
        db.execute(_UPSERT_RULES, (replica, body.rules, entry.at))
    elif isinstance(body, MergeReview):
        db.execute(
            "INSERT OR IGNORE INTO merge_review VALUES(?,?,?,?,?,?,?)",
            (
                body.candidate,
                entry.id,
                replica,
                body.lines,
                body.reviewer,
                body.objection,
                entry.at,
            ),
        )
    elif isinstance(body, ResultBreaks):
        blame_columns = (
            body.without,
            body.tree,
            encode_json_array(body.failing),
            body.gate,
            body.onto,
        )
        db.execute(_UPSERT_BREAKS, (body.candidate, replica, *blame_columns, entry.at))
    elif isinstance(body, LandingEntry):
        step = (body.STEP, body.commit, body.onto, body.local)
        rows = [(entry.at, replica, candidate, *step) for candidate in body.candidates]
        db.executemany("INSERT OR IGNORE INTO landing VALUES(?,?,?,?,?,?,?)", rows)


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
    skipped_tests: SkippedTests | None = None


def list_tests_digests(view: ViewSnapshot, tree: str) -> list[str]:
    """Return the digests of the test commands with which any device has tested `tree`."""
    rows = view.db.execute("SELECT DISTINCT tests FROM tree_check WHERE tree = ?", (tree,))
    return [digest for (digest,) in rows]


def list_tree_test_results(
    view: ViewSnapshot,
    tests_digest: str,
    trees: Iterable[str] | None = None,
) -> list[TreeTestResult]:
    """Return the trusted devices' results of the given test commands for `trees`, or all."""
    condition, ids = build_filter_sql("tree", trees)
    rows = view.db.execute(
        "SELECT tree, replica, exit, ran, fails, failing, flaky, duration_ms, at, skipped"
        " FROM tree_check"
        f" WHERE +tests = ? AND replica IN (SELECT value FROM json_each(?)) AND {condition}"
        " ORDER BY at, replica",
        (tests_digest, view.trusted_json, ids),
    )
    return [
        TreeTestResult(
            tree=tree,
            replica=replica,
            exit=status,
            ran=ran,
            fails=fails,
            failing=decode_json_strings(failing),
            flaky=decode_json_strings(flaky),
            duration_ms=duration_ms,
            at=at,
            skipped_tests=_decode_skipped_tests(skipped) if skipped else None,
        )
        for tree, replica, status, ran, fails, failing, flaky, duration_ms, at, skipped in rows
    ]


def list_recent_trees(
    db: sqlite3.Connection, tests_digest: str, count: int, flaky_since: int
) -> list[str]:
    """Return the trees of the last `count` results, and of flaky ones since `flaky_since`."""
    rows = db.execute(
        """SELECT tree FROM (SELECT tree FROM tree_check WHERE tests = ? ORDER BY at DESC LIMIT ?)
        UNION ALL SELECT tree FROM tree_check WHERE flaky <> '[]' AND at >= ?""",
        (tests_digest, count, flaky_since),
    )
    return [tree for (tree,) in rows]


def read_breaking_candidates(view: ViewSnapshot) -> dict[str, tuple[str, ...]]:
    """Return the candidates that break the tests on trusted devices, with the failing tests."""
    rows = view.db.execute(
        "SELECT candidate, failing FROM result_breaks"
        " WHERE replica IN (SELECT value FROM json_each(?)) ORDER BY candidate, at, replica",
        (view.trusted_json,),
    )
    return {candidate: decode_json_strings(failing) for candidate, failing in rows}


class Blame(Struct, frozen=True):
    """The record that the branch's tests began to fail with a candidate."""

    at: int
    onto: str | None
    failing: tuple[str, ...] = ()
    output: str = ""
    """What the failing tests printed."""


def read_latest_blame_by_candidate(view: ViewSnapshot, gate: int) -> dict[str, Blame]:
    """Return each candidate's latest blame by a trusted device whose rules are version `gate`."""
    rows = view.db.execute(
        "SELECT candidate, at, onto, failing, (SELECT output FROM tree_check AS run"
        " WHERE run.tree = blame.tree AND run.replica = blame.replica ORDER BY run.at DESC)"
        " FROM result_breaks AS blame WHERE gate = ?"
        " AND replica IN (SELECT value FROM json_each(?)) ORDER BY at, replica",
        (gate, view.trusted_json),
    )
    return {
        candidate: Blame(at, onto, decode_json_strings(failing), output or "")
        for candidate, at, onto, failing, output in rows
    }


class ReviewedMerge(Struct, frozen=True):
    """A `MergeReview`, as the view stores it."""

    lines: str
    reviewer: str
    objection: str
    at: int


def read_merge_reviews(
    view: ViewSnapshot, candidates: Iterable[str] | None = None
) -> dict[str, tuple[ReviewedMerge, ...]]:
    """Return the trusted reviews of the merges of `candidates`, or of all, oldest first."""
    condition, ids = build_filter_sql("candidate", candidates)
    rows = view.db.execute(
        "SELECT candidate, lines, reviewer, objection, at FROM merge_review"
        f" WHERE replica IN (SELECT value FROM json_each(?)) AND {condition} ORDER BY at, id",
        (view.trusted_json, ids),
    )
    reviews = group_pairs((candidate, ReviewedMerge(*fields)) for candidate, *fields in rows)
    return {candidate: tuple(items) for candidate, items in reviews.items()}


class LandingRecord(Struct, frozen=True, order=True, gc=False):
    """What a `LandingEntry` says about one candidate."""

    at: int
    replica: str
    candidate: str
    step: LandingStep
    commit: str
    onto: str = ""
    is_local: bool = False


def read_landing_records(
    view: ViewSnapshot,
    extra: Iterable[LandingRecord] = (),
    candidates: Iterable[str] | None = None,
) -> dict[str, list[LandingRecord]]:
    """Return each candidate's landings, and its started ones without an outcome, oldest first.

    The records are those of trusted devices, and `extra`. A new offer cancels all before it.
    """
    condition, ids = build_filter_sql("candidate", candidates)
    rows = view.db.execute(
        f"SELECT * FROM landing WHERE replica IN (SELECT value FROM json_each(?)) AND {condition}",
        (view.trusted_json, ids),
    )
    in_force: dict[str, list[LandingRecord]] = {}
    for record in sorted([*starmap(LandingRecord, rows), *extra]):
        kept = in_force.setdefault(record.candidate, [])
        if record.step == "reoffered":
            kept.clear()
            continue
        intent = ("started", record.replica, record.commit)
        intents = [item for item in kept if (item.step, item.replica, item.commit) == intent]
        if intents and record.step != "started":
            kept.remove(intents[-1])
        if record.step != "refused":
            kept.append(record)
    return in_force


def list_candidates_landed_since(view: ViewSnapshot, since: int) -> list[str]:
    """Return the candidates that trusted devices saw land after `since`, latest first."""
    query = (
        "SELECT candidate, replica FROM landing WHERE at > ? AND step = 'landed' ORDER BY at DESC"
    )
    rows = view.db.execute(query, (since,))
    return list(dict.fromkeys(candidate for candidate, replica in rows if view.trusts(replica)))


def list_replicas_with_older_rules(db: sqlite3.Connection, since: int) -> list[str]:
    """Return the devices whose last test of a tree, after `since`, was by an older version."""
    query = "SELECT replica FROM queue_rules WHERE rules < ? AND at > ? ORDER BY replica"
    return [replica for (replica,) in db.execute(query, (QUEUE_RULES, since))]


class OpenTreeClaim(Struct, frozen=True):
    """A worker's claim to test a tree, from its first entry to the end of its latest lease."""

    tree: str
    writer: str
    at: int
    ends_ms: int


def list_open_tree_claims(
    view: ViewSnapshot, tests_digest: str, now_ms: int
) -> list[OpenTreeClaim]:
    """Return the trusted claims on trees that are in force, oldest first.

    A claim ends as soon as its device has reported the result.
    """
    rows = view.db.execute(
        "SELECT tree, writer, at, ends_ms FROM tree_claim AS claim WHERE tests = ? AND ends_ms > ?"
        " AND NOT EXISTS (SELECT 1 FROM tree_check AS done WHERE done.tree = claim.tree"
        " AND done.tests = claim.tests AND claim.writer LIKE done.replica || '/%'"
        " AND done.at > claim.at) ORDER BY at, writer, tree",
        (tests_digest, now_ms),
    )
    return [claim for claim in starmap(OpenTreeClaim, rows) if view.trusts(claim.writer)]


def filter_landed_or_landing(view: ViewSnapshot, candidates: Iterable[str]) -> set[str]:
    """Return those of `candidates` that have landed, or whose landing has no outcome yet."""
    records = read_landing_records(view, candidates=candidates)
    return {candidate for candidate, in_force in records.items() if in_force}


def _decode_skipped_tests(text: str) -> SkippedTests:
    return msgspec.json.decode(text, type=prepare_type(SkippedTests))
