"""Candidates: results that are proposed for a task, and who proposes them."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar

import msgspec
from msgspec import Meta, Struct

from waggle.base.ids import unique
from waggle.choice.verdicts import Verdict, store_verdict
from waggle.log.entry import Agent, Body, Count, Entry, Id, Oid, Percent
from waggle.view import glance
from waggle.view.view import Tables, json_array, number_of, with_name

BROUGHT_MAX = 500
HELD_FOR_MAX = 64
MESSAGE_CHARS_MAX = 4096
Text = Annotated[str, Meta(max_length=16 * 1024)]
Short = Annotated[str, Meta(max_length=1024)]
Digest = Annotated[str, Meta(pattern="^[0-9a-f]{32,64}\\Z")]


class Candidate(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A result proposed for a task: a commit, files or a text, with what its author says of it."""

    KIND: ClassVar[str] = "candidate.publish"
    TEXTS: ClassVar[tuple[str, ...]] = ("text", "summary", "message")
    REFS: ClassVar[tuple[str, ...]] = ("task", "supersedes", "on", "held_for", "repeats")
    task: Id
    commit: Oid | None = None
    base: Oid | None = None
    files: tuple[Short, ...] = ()
    text: Text | None = None
    result: Digest
    """Equal results have equal digests: the tree of a commit, or a hash of files or text."""
    size: Count = 0
    """How much is new, in bytes: the change's added lines, the files, or the text."""
    tokens: Count | None = None
    confidence: Percent | None = None
    """The author's own, in per cent."""
    supersedes: Id | None = None
    """An earlier candidate of the same author."""
    flags: tuple[Short, ...] = ()
    """What a reader should beware of: a budget overrun, edits to protected paths."""
    summary: Short | None = None
    raced: bool = False
    """Whether a race started its author, so that the name is not made up."""
    blind: bool = False
    """Whether its author was shown nothing of its rivals before."""
    on: Annotated[tuple[Id, ...], Meta(max_length=64)] | None = None
    """The results of the tasks that its task depends on, as it was built on them; None where no
    worker made it."""
    passed: bool = False
    """Whether the worker that made it saw its tests pass."""
    rivals: bool = False
    """Whether it counts only once one of its race's results is chosen."""
    person: Short | None = None
    """Who answers for it in git, as `Name <address>`."""
    review: Short | None = None
    """Why a person has to approve it before it counts."""
    verdict: Verdict | None = None
    """The verdict of the worker that made it."""
    held_for: Annotated[tuple[Id, ...], Meta(max_length=HELD_FOR_MAX)] = ()
    """Tasks in review that its base contains although its task does not depend on them."""
    repeats: Id | None = None
    """The candidate that it was asked to rebase, if it makes exactly the same change."""
    message: Annotated[str, Meta(max_length=MESSAGE_CHARS_MAX)] | None = None
    """The commit message that its author wrote."""


class Brought(Body, frozen=True, kw_only=True, omit_defaults=True):
    """Commits of earlier candidates, which this entry's frame brings along."""

    KIND: ClassVar[str] = "candidate.bring"
    commits: Annotated[tuple[Oid, ...], Meta(min_length=1, max_length=BROUGHT_MAX)]


def family_of(by: Agent, writer: str, *, raced: bool) -> str:
    """Family whose errors an agent is likely to share: model, else vendor, else itself.

    It stands below the replica, since each answers for its own names. Who only says who it is, with
    no race to vouch for it, is of another family: it has no share in the record of that model or
    agent. The kind comes first, so that no name can pass for another kind.
    """
    if not raced:
        return said_family(writer, by.model or by.vendor)
    replica, _, name = writer.partition("/")
    kind = "model" if by.model else "vendor" if by.vendor else "run"
    return f"{replica}/{kind}:{by.model or by.vendor or name}"


def said_family(writer: str, kin: str | None = None) -> str:
    """Family of a name for which nobody vouches; `kin` is the model that it claims."""
    replica, _, name = writer.partition("/")
    return f"{replica}/said-kin:{kin}" if kin else f"{replica}/said:{name}"


# --- the table -----------------------------------------------------------------------------------
# It grows; of a candidate only `ruled` moves. Its number is that of its id as a name, by which the
# other tables of the choice know it.

SCHEMA = f"""
CREATE TABLE candidate(n INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, task TEXT NOT NULL,
  replica INTEGER NOT NULL, author INTEGER NOT NULL, family INTEGER NOT NULL, at INTEGER NOT NULL,
  commit_id TEXT, base TEXT, result TEXT NOT NULL, size INTEGER NOT NULL, tokens INTEGER,
  confidence INTEGER, supersedes TEXT, flags TEXT NOT NULL, summary TEXT, content TEXT,
  raced INTEGER NOT NULL, blind INTEGER NOT NULL, worked INTEGER NOT NULL, person TEXT,
  review TEXT, held_for TEXT NOT NULL, repeats TEXT, message TEXT,
  ruled INTEGER NOT NULL DEFAULT 0);
CREATE INDEX candidate_task ON candidate(task);
CREATE INDEX candidate_latest ON candidate(replica, at);
CREATE INDEX candidate_next ON candidate(supersedes) WHERE supersedes IS NOT NULL;
{glance.candidates("SELECT id FROM candidate")}"""
DIGESTS: Mapping[str, str] = {
    "candidate": "SELECT c.id, task, a.text, f.text, at, commit_id, base, result, size, tokens,"
    " confidence, supersedes, flags, summary, content, raced, blind, worked, person,"
    " review, held_for, repeats, message, ruled FROM candidate c"
    f" {with_name('a', 'c.author')} {with_name('f', 'c.family')} ORDER BY c.id",
}
VEIL = f"""
CREATE TEMP VIEW candidate AS SELECT * FROM main.candidate
  WHERE author = {number_of("viewer()")};
"""
"""Of results an agent in a race sees its own; see faces/guest.py."""


def _worked(body: Candidate) -> int:
    """What the worker that made a result says of it, as Laid has it."""
    if body.on is None:
        return 0
    return 1 if not body.passed else 3 if body.rivals else 2


_STANDS = """NOT EXISTS (SELECT 1 FROM candidate s WHERE s.supersedes = c.id AND s.task = c.task
  AND s.author = c.author AND s.raced >= c.raced)"""
"""Whether its author has put nothing in the place of a candidate `c`. Anybody may publish under an
agent's name outside of its race: that replaces nothing that the agent made."""


class NewCandidate(Struct, frozen=True):
    """A candidate that just came."""

    number: int
    author: int
    """The number of its author's name."""
    task: str


def fold(tables: Tables, entries: Iterable[tuple[Entry, Candidate]]) -> list[NewCandidate]:
    """Fold candidates; give those that were not here yet."""
    found = []
    for entry, body in entries:
        number, author = tables.number(entry.id), tables.number(entry.writer)
        content = msgspec.json.encode([*body.files] if body.files else body.text).decode()
        added = tables.db.execute(
            f"INSERT OR IGNORE INTO candidate VALUES({'?,' * 25}0)",
            (
                number,
                entry.id,
                body.task,
                tables.number(entry.replica),
                author,
                tables.number(family_of(entry.by, entry.writer, raced=body.raced)),
                entry.at,
                body.commit,
                body.base,
                body.result,
                body.size,
                body.tokens,
                body.confidence,
                body.supersedes,
                msgspec.json.encode(body.flags).decode(),
                body.summary,
                content,
                1 if body.raced else 0,
                1 if body.blind else 0,
                _worked(body),
                body.person,
                body.review,
                json_array(body.held_for),
                body.repeats,
                body.message,
            ),
        ).rowcount
        if body.verdict is not None:
            store_verdict(tables, entry, entry.id, body.verdict)
        if added:
            found.append(NewCandidate(number, author, body.task))
    return found


def judge(
    db: sqlite3.Connection,
    task: str,
    ruling: tuple[str | None, int] | None,
    rejected: Iterable[str],
) -> None:
    """Judge a task's candidates by the ruling that counts, on one of them or None, and its time.

    A ruling judges what was published before it: the named result right, the others wrong, unless
    exams speak for them (see records.py). Identical results are judged alike. What was rejected is
    wrong.
    """
    named, made = ruling or (None, -1)
    db.execute(
        """UPDATE candidate SET ruled = CASE WHEN id = ?2 OR result =
          (SELECT w.result FROM candidate w WHERE w.id = ?2 AND w.task = ?1) THEN 1
          WHEN at >> 16 <= ?3 THEN -1 ELSE 0 END WHERE task = ?1""",
        (task, named, made),
    )
    query = "UPDATE candidate SET ruled = -1 WHERE task = ? AND id = ?"
    db.executemany(query, [(task, entry) for entry in rejected])


# --- finding them --------------------------------------------------------------------------------


def find(db: sqlite3.Connection, prefix: str) -> str:
    """The whole id of a candidate; raise `not_found` or `ambiguous`."""
    rows = db.execute(
        "SELECT id FROM candidate WHERE id >= ? AND id < ?", (prefix, prefix + "g")
    ).fetchall()
    return unique(prefix, [row[0] for row in rows], "candidate")


def task_of(db: sqlite3.Connection, candidate: str) -> str:
    return str(db.execute("SELECT task FROM candidate WHERE id=?", (candidate,)).fetchone()[0])


class CandidateOrigin(Struct, frozen=True):
    """Who proposes what: the commit as it is, on the commit that its author began from."""

    author: str
    commit: str | None
    base: str | None
    worked: int
    """As `LandableResult` has it."""


def origin(db: sqlite3.Connection, candidate: str) -> CandidateOrigin:
    """What a candidate is; raise `not_found`."""
    rows = db.execute(
        f"SELECT a.text, commit_id, base, worked FROM candidate c {with_name('a', 'c.author')}"
        " WHERE c.id = ?",
        (find(db, candidate),),
    )
    return CandidateOrigin(*rows.fetchone())


def count(db: sqlite3.Connection, task: str) -> int:
    (found,) = db.execute("SELECT count(*) FROM candidate WHERE task=?", (task,)).fetchone()
    return int(found)


def has_any(db: sqlite3.Connection, task: str) -> bool:
    return db.execute("SELECT 1 FROM candidate WHERE task=?", (task,)).fetchone() is not None


def of_author(db: sqlite3.Connection, task: str, writer: str) -> list[tuple[str, str, bool]]:
    """What a writer proposed for a task, the latest first: its id, its result, if it raced."""
    rows = db.execute(
        f"SELECT c.id, c.result, c.raced FROM candidate c {with_name('w', 'c.author')}"
        " WHERE c.task = ? AND w.text = ? ORDER BY c.at DESC",
        (task, writer),
    )
    return [(entry, result, bool(raced)) for entry, result, raced in rows]


def commits_of(db: sqlite3.Connection, task: str, writer: str) -> list[tuple[str, str]]:
    """What a writer proposes for a task as commits: candidates by id, with these."""
    return db.execute(
        f"SELECT c.id, c.commit_id FROM candidate c {with_name('w', 'c.author')}"
        f" WHERE c.task = ? AND w.text = ? AND c.commit_id IS NOT NULL AND {_STANDS} ORDER BY c.id",
        (task, writer),
    ).fetchall()


def published(db: sqlite3.Connection, replica: str, limit: int) -> list[tuple[str, str, str]]:
    """Commits that a replica proposed last: the task of each, the commit, its base."""
    return db.execute(
        f"""SELECT task, commit_id, base FROM candidate WHERE replica = {number_of("?")}
        AND commit_id IS NOT NULL AND base IS NOT NULL ORDER BY at DESC LIMIT ?""",
        (replica, limit),
    ).fetchall()


def ids_of(db: sqlite3.Connection, writer: str) -> list[str]:
    query = f"SELECT id FROM candidate WHERE author = {number_of('?')}"
    return [entry for (entry,) in db.execute(query, (writer,))]


def proposed(db: sqlite3.Connection, commits: Iterable[str]) -> list[str]:
    """Those of some commits that are candidates, sorted."""
    query = "SELECT DISTINCT commit_id FROM candidate JOIN json_each(?) j ON j.value = commit_id"
    return sorted(commit for (commit,) in db.execute(query, (json_array(commits),)))


def newest(db: sqlite3.Connection, limit: int) -> list[tuple[str, str]]:
    """Candidates that came here last, with their tasks."""
    return db.execute("SELECT id, task FROM candidate ORDER BY n DESC LIMIT ?", (limit,)).fetchall()


def to_complete(db: sqlite3.Connection, prefix: str, limit: int) -> list[tuple[str, str]]:
    """Candidates whose ids begin so, with their tasks; without a beginning, the newest."""
    if not prefix:
        return newest(db, limit)
    return db.execute(
        "SELECT id, task FROM candidate WHERE id >= ? AND id < ? LIMIT ?",
        (prefix, prefix + "g", limit),
    ).fetchall()


def to_judge(db: sqlite3.Connection, writer: str, window: int) -> list[tuple[int, str, str]]:
    """What a writer could judge of the `window` candidates that came here last.

    Not its own, not ruled on, and not superseded by their authors: number, id and task of each, the
    latest first.
    """
    return db.execute(
        f"""SELECT c.n, c.id, c.task FROM (SELECT * FROM candidate ORDER BY n DESC LIMIT ?2) c
        WHERE c.ruled = 0 AND c.author NOT IN {number_of("?1")}
        AND {_STANDS} ORDER BY c.at DESC, c.id""",
        (writer, window),
    ).fetchall()


# --- what the choice rests on --------------------------------------------------------------------


class ProposedCandidate(Struct, frozen=True):
    """A candidate as its author proposed it, and what a ruling says of it."""

    id: str
    author: str
    at: int
    commit: str | None
    base: str | None
    result: str
    """Equal for equal results."""
    size: int
    tokens: int | None
    confidence: int | None
    supersedes: str | None
    summary: str | None
    content: str
    raced: int
    """Whether a race vouches for its author."""
    ruled: int
    """1: right, -1: wrong, by the latest ruling on its task; 0: not ruled on."""
    flags: tuple[str, ...]


class NumberedCandidate(Struct, frozen=True, gc=False):
    """A candidate with the numbers by which votes and checks know it."""

    number: int
    author: int
    family: str
    fields: tuple[Any, ...]
    """Of `ProposedCandidate`, in its order."""


def of_task(
    db: sqlite3.Connection, task: str, believed: Iterable[str] = ()
) -> list[NumberedCandidate]:
    """A task's candidates, by their ids.

    What a device calls its result is its own word: one that is not believed may name a rival's, and
    would have all voices for that. So its results are equal to nobody else's.
    """
    rows = db.execute(
        f"""SELECT c.n, c.author, f.text, c.flags, c.id, a.text, c.at, c.commit_id, c.base,
        iif(c.replica IN {number_of("SELECT value FROM json_each(?2)")}, c.result, c.id),
        c.size, c.tokens, c.confidence, c.supersedes, c.summary, c.content, c.raced, c.ruled
        FROM candidate c {with_name("a", "c.author")} {with_name("f", "c.family")}
        WHERE c.task = ?1 ORDER BY c.id""",
        (task, json_array(believed)),
    )
    return [
        NumberedCandidate(number, author, family, (*fields, () if flags == "[]" else _texts(flags)))
        for number, author, family, flags, *fields in rows
    ]


_texts = msgspec.json.Decoder(tuple[str, ...]).decode


class LandableResult(Struct, frozen=True):
    """A result that may stand on the branch (see work/branch.py)."""

    number: int
    author_number: int
    id: str
    task: str
    author: str
    at: int
    commit: str
    base: str
    worked: int
    """0: no worker made it; 1: it fails its tests; 2: it passes; 3: it does, and its race has to
    choose among such ones."""
    person: str | None
    review: str | None
    repeats: str | None
    message: str | None
    held_for: tuple[str, ...]


def to_lay(db: sqlite3.Connection, believed: Iterable[str]) -> list[LandableResult]:
    """Results of these devices that are changes of a commit."""
    rows = db.execute(
        f"""SELECT c.n, c.author, c.id, c.task, a.text, c.at, c.commit_id, c.base, c.worked,
        c.person, c.review, c.repeats, c.message, c.held_for
        FROM candidate c {with_name("a", "c.author")}
        WHERE c.commit_id IS NOT NULL AND c.base IS NOT NULL
        AND c.replica IN {number_of("SELECT value FROM json_each(?)")} ORDER BY c.at, c.id""",
        (json_array(believed),),
    )
    return [LandableResult(*row[:-1], _texts(row[-1])) for row in rows]  # type: ignore[call-arg]


class CandidateVerdict(Struct, frozen=True):
    """What rulings and the worker that made a candidate say of it."""

    number: int
    author: int
    id: str
    ruled: int
    worked: int
    """As Laid has it."""


def verdicts(db: sqlite3.Connection, ids: Iterable[str]) -> list[CandidateVerdict]:
    """What is said of those of some candidates that are here."""
    query = (
        "SELECT n, author, c.id, ruled, worked FROM json_each(?) j"
        " CROSS JOIN candidate c ON c.id = j.value"
    )
    return [CandidateVerdict(*row) for row in db.execute(query, (json_array(ids),))]


def numbered(db: sqlite3.Connection, task: str) -> dict[int, str]:
    """Ids of a task's candidates by their numbers."""
    return dict(db.execute("SELECT n, id FROM candidate WHERE task = ?", (task,)).fetchall())


class AuthoredResult(Struct, frozen=True):
    """A candidate as the records of its author see it."""

    number: int
    author: int
    id: str
    task: str
    result: str
    family: int
    """The number of its author's family's name."""
    at: int
    ruled: int
    blind: int
    worked: int


def latest_of(db: sqlite3.Connection, replica: str, limit: int) -> list[AuthoredResult]:
    """The latest results of a device: of each author the last for a task.

    Else whoever publishes a right one in a hundred variants would be right a hundred times.
    """
    rows = db.execute(
        f"""SELECT n, author, id, task, result, family, at, ruled, blind, worked FROM candidate c
        WHERE replica = {number_of("?")} AND {_STANDS} ORDER BY at DESC LIMIT ?""",
        (replica, limit),
    )
    return [AuthoredResult(*row) for row in rows]


def claimed(db: sqlite3.Connection, candidates: Iterable[int]) -> dict[int, int]:
    """How sure authors said they were of some candidates, in percent, where they did."""
    query = "SELECT n, confidence FROM json_each(?) JOIN candidate ON n = value"
    rows = db.execute(query, (json_array(candidates),))
    return {number: said for number, said in rows if said is not None}


def authors(db: sqlite3.Connection, candidates: Iterable[int]) -> dict[int, int]:
    """Authors of those of some candidates that are here, all by number."""
    query = "SELECT n, author FROM json_each(?) JOIN candidate ON n = value"
    return dict(db.execute(query, (json_array(candidates),)).fetchall())
