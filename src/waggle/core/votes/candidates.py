"""Candidates: the changes that are proposed for a task, and their authors."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum
from typing import Any

import msgspec
from msgspec import Struct

from waggle.base.utils.ids import require_unique_match
from waggle.base.utils.model import make_alias_property
from waggle.base.utils.sqlite import query_int
from waggle.core.log.format.entry import Entry
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import (
    Tables,
    build_filter_sql,
    build_name_id_sql,
    build_name_join_sql,
    decode_json_strings,
    encode_json_array,
)
from waggle.core.votes.candidate_entries import (
    AttachedCommits,
    Brought,
    Candidate,
    WorkerStatus,
    get_worker_status,
    is_answer_content,
)
from waggle.core.votes.families import get_agent_family
from waggle.core.votes.verdicts import store_verdict

__all__ = ["AttachedCommits", "Brought", "Candidate", "WorkerStatus"]  # older pickles name them


class RulingEffect(IntEnum):
    """What the operator's decisions mean for a candidate. A higher number ranks first."""

    RULED_OUT = -1
    NONE = 0
    CHOSEN = 1


# Rows are converted by lookup, because calling an enum is slow.
_WORKER_STATUSES = {status.value: status for status in WorkerStatus}
_RULING_EFFECTS = {effect.value: effect for effect in RulingEffect}

# --- the table -----------------------------------------------------------------------------------
# Rows are only added, and only `ruling_effect` is ever updated. `n` is the interned number of the
# candidate's id, which the other ranking tables use as a foreign key.

RECENT_CANDIDATES = 200
"""How many of the most recently received candidates are considered."""
SCHEMA = """
CREATE TABLE candidate(n INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, task TEXT NOT NULL,
  replica INTEGER NOT NULL, author INTEGER NOT NULL, family INTEGER NOT NULL, at INTEGER NOT NULL,
  commit_id TEXT, base TEXT, result TEXT NOT NULL, size INTEGER NOT NULL, tokens INTEGER,
  confidence INTEGER, supersedes TEXT, flags TEXT NOT NULL, summary TEXT, content TEXT,
  raced INTEGER NOT NULL, blind INTEGER NOT NULL, worker_status INTEGER NOT NULL, person TEXT,
  review TEXT, held_for TEXT NOT NULL, repeats TEXT, message TEXT, denied_hosts TEXT NOT NULL,
  text_hash TEXT, conclusion_start INTEGER, conclusion_end INTEGER, malformed TEXT NOT NULL,
  is_step INTEGER NOT NULL, ruling_effect INTEGER NOT NULL DEFAULT 0);
CREATE INDEX candidate_task ON candidate(task);
CREATE INDEX candidate_latest ON candidate(replica, at) WHERE is_step = 0;
CREATE INDEX candidate_next ON candidate(supersedes) WHERE supersedes IS NOT NULL;
"""
DIGESTS: Mapping[str, str] = {
    "candidate": "SELECT c.id, task, a.text, f.text, at, commit_id, base, result, size, tokens,"
    " confidence, supersedes, flags, summary, content, raced, blind, worker_status, person,"
    " review, held_for, repeats, message, denied_hosts, text_hash, conclusion_start,"
    " conclusion_end, malformed, is_step, ruling_effect FROM candidate c"
    f" {build_name_join_sql('a', 'c.author')} {build_name_join_sql('f', 'c.family')} ORDER BY c.id",
}
SANDBOX_VIEWS_SQL = f"""
CREATE TEMP VIEW candidate AS SELECT * FROM main.candidate
  WHERE author = {build_name_id_sql("viewer()")};
"""
"""An agent in a race sees only its own candidates; see broker/permissions.py."""


_SUCCESSORS = """SELECT 1 FROM candidate s WHERE s.supersedes = c.id
  AND s.task = c.task AND s.author = c.author AND s.raced >= c.raced"""
_NOT_SUPERSEDED = f"NOT EXISTS ({_SUCCESSORS})"
"""SQL condition: the author of candidate `c` has not superseded it. Outside a race anyone can
publish under an agent's name, so such a candidate never supersedes one from the race.
"""


class NewCandidate(Struct, frozen=True):
    """A candidate that was just added to the view."""

    number: int
    author: int
    """The interned number of the author's name."""
    task: str


def fold_candidates(
    tables: Tables, entries: Iterable[tuple[Entry, Candidate]]
) -> list[NewCandidate]:
    """Insert candidates into the view and return those that are new."""
    new_candidates = []
    for entry, body in entries:
        number = tables.intern_name(entry.id)
        author = tables.intern_name(entry.writer)
        content = msgspec.json.encode(body.files or body.text).decode()
        added = tables.db.execute(
            f"INSERT OR IGNORE INTO candidate VALUES({'?,' * 31}0)",
            (
                number,
                entry.id,
                body.task,
                tables.intern_name(entry.replica),
                author,
                tables.intern_name(get_agent_family(entry.by, entry.writer, raced=body.raced)),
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
                # sqlite3 binds an integer faster than a bool.
                1 if body.raced else 0,
                1 if body.blind else 0,
                get_worker_status(body),
                body.person,
                body.review,
                encode_json_array(body.held_for),
                body.repeats,
                body.message,
                encode_json_array(body.denied_hosts),
                body.text_hash,
                *(body.conclusion or (None, None)),
                body.malformed,
                1 if body.is_step else 0,
            ),
        ).rowcount
        if body.verdict is not None:
            store_verdict(tables, entry, entry.id, body.verdict)
        if added:
            new_candidates.append(NewCandidate(number, author, body.task))
    return new_candidates


def mark_candidates_by_ruling(
    db: sqlite3.Connection,
    task: str,
    ruling: tuple[str | None, int] | None,
    rejected: Iterable[str],
) -> None:
    """Mark a task's candidates as right or wrong according to the ruling in force.

    `ruling` is the selected candidate (or None) and the time of the ruling. It applies to the
    candidates published before it: the selected one is right and the others are wrong, unless test
    results support them (see track_records.py). Identical candidates get the same mark. Rejected
    candidates are wrong.
    """
    winner, ruling_ms = ruling or (None, -1)
    db.execute(
        f"""UPDATE candidate SET ruling_effect = CASE WHEN id = ?2 OR result =
          (SELECT w.result FROM candidate w WHERE w.id = ?2 AND w.task = ?1)
          THEN {RulingEffect.CHOSEN} WHEN at >> 16 <= ?3 THEN {RulingEffect.RULED_OUT}
          ELSE {RulingEffect.NONE} END WHERE task = ?1""",
        (task, winner, ruling_ms),
    )
    query = f"UPDATE candidate SET ruling_effect = {RulingEffect.RULED_OUT} WHERE task=? AND id=?"
    db.executemany(query, [(task, candidate_id) for candidate_id in rejected])


# --- lookup --------------------------------------------------------------------------------------


def resolve_id(db: sqlite3.Connection, prefix: str) -> str:
    """Expand an id prefix to a full candidate id. Raise `not_found` or `ambiguous`."""
    rows = db.execute(
        "SELECT id FROM candidate WHERE id >= ? AND id < ?", (prefix, prefix + "g")
    ).fetchall()
    return require_unique_match(prefix, [row[0] for row in rows], "candidate")


def get_task_id(db: sqlite3.Connection, candidate: str) -> str:
    return str(db.execute("SELECT task FROM candidate WHERE id=?", (candidate,)).fetchone()[0])


class CandidateOrigin(Struct, frozen=True):
    """A candidate's author, its commit, and the base commit that the author started from."""

    author: str
    commit: str | None
    base: str | None
    is_from_worker: bool
    """Whether a worker of the queue made it."""
    at: int = 0
    commit_message: str | None = None


def get_origin(db: sqlite3.Connection, candidate: str) -> CandidateOrigin:
    """Return a candidate's author, commit and base. Raise `not_found` if it is unknown."""
    rows = db.execute(
        "SELECT a.text, commit_id, base, worker_status, at, message FROM candidate c "
        f"{build_name_join_sql('a', 'c.author')} WHERE c.id = ?",
        (resolve_id(db, candidate),),
    )
    author, commit, base, worker_status, at, message = rows.fetchone()
    return CandidateOrigin(author, commit, base, worker_status != WorkerStatus.NONE, at, message)


def read_summary(db: sqlite3.Connection, candidate: str) -> str:
    """Return what a candidate's author says about it, or "" if it says nothing."""
    (summary,) = db.execute("SELECT summary FROM candidate WHERE id=?", (candidate,)).fetchone()
    return str(summary or "")


def read_stored_flags(db: sqlite3.Connection, candidate: str) -> tuple[str, ...]:
    """Return the flags of `candidate` as its device wrote them; none if it is unknown."""
    row = db.execute("SELECT flags FROM candidate WHERE id=?", (candidate,)).fetchone()
    return tuple(decode_json_strings(row[0])) if row else ()


def read_malformed_reason(db: sqlite3.Connection, candidate: str) -> str:
    """Return why the sample `candidate` cannot win, or "" if its form is right."""
    (reason,) = db.execute("SELECT malformed FROM candidate WHERE id=?", (candidate,)).fetchone()
    return str(reason)


def count_all(db: sqlite3.Connection) -> int:
    return query_int(db, "SELECT count(*) FROM candidate")


def count_for_task(db: sqlite3.Connection, task: str) -> int:
    return query_int(db, "SELECT count(*) FROM candidate WHERE task=?", task)


def get_latest_time(db: sqlite3.Connection, task: str, replicas: Iterable[str]) -> int:
    """Return the timestamp of the newest candidate for `task` by one of `replicas`, or 0."""
    query = f"""SELECT max(at) FROM candidate WHERE task = ?
      AND +replica IN {build_name_id_sql("SELECT value FROM json_each(?)")}"""
    return int(db.execute(query, (task, encode_json_array(replicas))).fetchone()[0] or 0)


def list_publication_times(
    db: sqlite3.Connection, tasks: Iterable[str]
) -> list[tuple[str, int, str]]:
    """Return the task, the timestamp and the device of each candidate of `tasks`."""
    query = f"""SELECT task, at, r.text FROM candidate c {build_name_join_sql("r", "c.replica")}
      WHERE task IN (SELECT value FROM json_each(?))"""
    return db.execute(query, (encode_json_array(tasks),)).fetchall()


def read_text_hashes(db: sqlite3.Connection, task: str) -> dict[str, str]:
    """Return the text hash of each of a task's candidates that has one, oldest first."""
    query = (
        "SELECT id, text_hash FROM candidate WHERE task=? AND text_hash NOT NULL ORDER BY at, id"
    )
    return dict(db.execute(query, (task,)).fetchall())


def read_stated_digests(db: sqlite3.Connection, task: str) -> dict[str, str]:
    """Return the digest that each of a task's candidates states, whether trusted or not."""
    return dict(db.execute("SELECT id, result FROM candidate WHERE task=?", (task,)))


def list_answer_ids(db: sqlite3.Connection, task: str) -> set[str]:
    """Return those of a task's candidates that are texts."""
    rows = db.execute("SELECT id, commit_id, content FROM candidate WHERE task=?", (task,))
    return {candidate for candidate, commit, content in rows if is_answer_content(commit, content)}


def exist_for_task(db: sqlite3.Connection, task: str) -> bool:
    return db.execute("SELECT 1 FROM candidate WHERE task=?", (task,)).fetchone() is not None


def list_by_author(db: sqlite3.Connection, task: str, writer: str) -> list[tuple[str, str, bool]]:
    """Return (id, digest, raced) for a writer's candidates for a task, newest first."""
    rows = db.execute(
        f"SELECT c.id, c.result, c.raced FROM candidate c {build_name_join_sql('w', 'c.author')}"
        " WHERE c.task = ? AND w.text = ? ORDER BY c.at DESC",
        (task, writer),
    )
    return [(candidate_id, digest, bool(raced)) for candidate_id, digest, raced in rows]


def list_author_commits(db: sqlite3.Connection, task: str, writer: str) -> list[tuple[str, str]]:
    """Return (id, commit) for a writer's current candidates for a task."""
    return db.execute(
        f"SELECT c.id, c.commit_id FROM candidate c {build_name_join_sql('w', 'c.author')} WHERE "
        f"c.task = ? AND w.text = ? AND c.commit_id IS NOT NULL AND {_NOT_SUPERSEDED} ORDER BY "
        "c.id",
        (task, writer),
    ).fetchall()


def list_recent_candidate_commits(
    db: sqlite3.Connection, replica: str, limit: int
) -> list[tuple[str, str, str]]:
    """Return (task, commit, base) for the commits that a replica published most recently."""
    return db.execute(
        f"""SELECT task, commit_id, base FROM candidate WHERE replica = {build_name_id_sql("?")}
        AND is_step = 0 AND commit_id IS NOT NULL AND base IS NOT NULL ORDER BY at DESC LIMIT ?""",
        (replica, limit),
    ).fetchall()


def list_ids_by_commits(db: sqlite3.Connection, commits: Iterable[str]) -> list[str]:
    """Return the ids of the candidates that have one of `commits`, sorted."""
    query = "SELECT c.id FROM candidate c JOIN json_each(?) j ON j.value = c.commit_id"
    return sorted(candidate for (candidate,) in db.execute(query, (encode_json_array(commits),)))


def has_worker_candidates(db: sqlite3.Connection) -> bool:
    """Return whether a worker on any device has made a candidate."""
    query = f"SELECT 1 FROM candidate WHERE worker_status <> {WorkerStatus.NONE} LIMIT 1"
    return db.execute(query).fetchone() is not None


def list_ids_by_author(db: sqlite3.Connection, writer: str) -> list[str]:
    query = f"SELECT id FROM candidate WHERE author = {build_name_id_sql('?')}"
    return [candidate_id for (candidate_id,) in db.execute(query, (writer,))]


def filter_candidate_commits(db: sqlite3.Connection, commits: Iterable[str]) -> list[str]:
    """Return those of `commits` that belong to a candidate, sorted."""
    query = "SELECT DISTINCT commit_id FROM candidate JOIN json_each(?) j ON j.value = commit_id"
    return sorted(commit for (commit,) in db.execute(query, (encode_json_array(commits),)))


def list_newest(db: sqlite3.Connection, limit: int) -> list[tuple[str, str]]:
    """Return (id, task) for the most recently received candidates, apart from those of `decide`."""
    query = "SELECT id, task FROM candidate WHERE +is_step = 0 ORDER BY n DESC LIMIT ?"
    return db.execute(query, (limit,)).fetchall()


def list_id_prefix_matches(
    db: sqlite3.Connection, prefix: str, limit: int
) -> list[tuple[str, str]]:
    """Return (id, task) for the candidates that match an id prefix; "" means the newest."""
    if not prefix:
        return list_newest(db, limit)
    return db.execute(
        "SELECT id, task FROM candidate WHERE id >= ? AND id < ? LIMIT ?",
        (prefix, prefix + "g", limit),
    ).fetchall()


def list_reviewable(db: sqlite3.Connection, writer: str, window: int) -> list[tuple[int, str, str]]:
    """Return the candidates that `writer` can vote on, among the `window` most recently received.

    This excludes its own candidates and those that were ruled on or superseded. Each row is
    (number, id, task), newest first.
    """
    return db.execute(
        f"""SELECT c.n, c.id, c.task FROM (SELECT * FROM candidate ORDER BY n DESC LIMIT ?2) c
        WHERE c.ruling_effect = {RulingEffect.NONE} AND c.is_step = 0
        AND c.author NOT IN {build_name_id_sql("?1")} AND {_NOT_SUPERSEDED}
        ORDER BY c.at DESC, c.id""",
        (writer, window),
    ).fetchall()


# --- inputs to the ranking -----------------------------------------------------------------------


class ProposedCandidate(Struct, frozen=True):
    """A candidate as its author proposed it, with the effect of any ruling on it."""

    id: str
    author: str
    at: int
    commit: str | None
    base: str | None
    result: str
    """A digest that is equal for identical candidates."""
    size: int
    tokens: int | None
    confidence: int | None
    supersedes: str | None
    summary: str | None
    content: str
    raced: int
    """Whether a race vouches for its author."""
    ruling_effect: RulingEffect
    flags: tuple[str, ...]
    denied_hosts: tuple[str, ...]

    ruled = make_alias_property("ruling_effect")


_RESULT_FIELD = ProposedCandidate.__struct_fields__.index("result")


class NumberedCandidate(Struct, frozen=True, gc=False):
    """A candidate with the interned numbers that identify it in votes and checks."""

    number: int
    author: int
    family: str
    fields: tuple[Any, ...]
    """The fields of `ProposedCandidate`, in order."""
    conclusion: tuple[int, int] | None
    malformed: str


def list_for_task(view: ViewSnapshot, task: str) -> list[NumberedCandidate]:
    """Return a task's candidates, sorted by id.

    A candidate's digest is self-reported. An untrusted device could copy another candidate's digest
    and share all its votes, so its candidates are never treated as identical to any other.
    """
    rows = view.db.execute(
        f"""SELECT c.n, c.author, f.text, c.flags, c.denied_hosts, c.conclusion_start,
        c.conclusion_end, c.malformed, c.ruling_effect, c.id, a.text, c.at, c.commit_id, c.base,
        c.result, c.size, c.tokens, c.confidence, c.supersedes, c.summary, c.content, c.raced
        FROM candidate c {build_name_join_sql("a", "c.author")}
        {build_name_join_sql("f", "c.family")}
        WHERE c.task = ?1 ORDER BY c.id""",
        (task,),
    ).fetchall()
    numbered = []
    for number, author, family, flags, denied_hosts, start, end, malformed, effect, *fields in rows:
        candidate_id, writer, at, *_ = fields
        if not view.trusts(writer, at):
            fields[_RESULT_FIELD] = candidate_id
        fields.append(_RULING_EFFECTS[effect])
        fields.append(() if flags == "[]" else decode_json_strings(flags))
        fields.append(() if denied_hosts == "[]" else decode_json_strings(denied_hosts))
        conclusion = None if start is None else (start, end)
        numbered.append(
            NumberedCandidate(number, author, family, (*fields,), conclusion, malformed)
        )
    return numbered


class LandableCandidate(Struct, frozen=True):
    """A candidate that can be merged into the integration branch."""

    id: str
    task: str
    author: str
    at: int
    commit: str
    base: str
    worker_status: WorkerStatus
    person: str | None
    review: str | None
    repeats: str | None
    message: str | None
    held_for: tuple[str, ...]


def list_landable(
    view: ViewSnapshot, tasks: Iterable[str] | None = None
) -> list[LandableCandidate]:
    """Return the candidates of trusted replicas that have both a commit and a base."""
    condition, ids = build_filter_sql("c.task", tasks)
    rows = view.db.execute(
        f"""SELECT c.id, c.task, a.text, c.at, c.commit_id, c.base, c.worker_status,
        c.person, c.review, c.repeats, c.message, c.held_for
        FROM candidate c {build_name_join_sql("a", "c.author")}
        WHERE c.commit_id IS NOT NULL AND c.base IS NOT NULL AND {condition}
        AND +c.replica IN {build_name_id_sql("SELECT value FROM json_each(?)")}
        ORDER BY c.at, c.id""",
        (ids, view.trusted_json),
    )
    landable = []
    for row in rows:
        *fields, status, person, review, repeats, message, held_for = row
        fields += _WORKER_STATUSES[status], person, review, repeats, message
        fields.append(decode_json_strings(held_for))
        landable.append(LandableCandidate(*fields))
    return landable


def iter_task_ids(db: sqlite3.Connection) -> Iterator[str]:
    """Yield each task that has a candidate, even if that task has not arrived."""
    return (task for (task,) in db.execute("SELECT DISTINCT task FROM candidate"))


def list_tasks_of(db: sqlite3.Connection, ids: Iterable[str]) -> set[str]:
    """Return the tasks of those `ids` that are candidates."""
    query = "SELECT task FROM candidate WHERE id IN (SELECT value FROM json_each(?))"
    return {task for (task,) in db.execute(query, (encode_json_array(ids),))}


def list_tasks_with_differing(db: sqlite3.Connection, ids: Iterable[str]) -> list[str]:
    """Return the tasks that have candidates with different digests among `ids`."""
    rows = db.execute(
        "SELECT task FROM json_each(?) j CROSS JOIN candidate c ON c.id = j.value"
        " GROUP BY task HAVING count(DISTINCT result) > 1",
        (encode_json_array(ids),),
    )
    return [task for (task,) in rows]


def list_tasks_published_between(db: sqlite3.Connection, first: int, last: int) -> set[str]:
    """Return the tasks that got a candidate between the timestamps `first` and `last`."""
    query = "SELECT task FROM candidate WHERE at BETWEEN ? AND ?"
    return {task for (task,) in db.execute(query, (first, last))}


def count_untrusted_worker_candidates(
    db: sqlite3.Connection, untrusted_replicas: Iterable[str]
) -> dict[str, int]:
    """Count these replicas' passing candidates for tasks that no other worker has solved."""
    untrusted = build_name_id_sql("SELECT value FROM json_each(?1)")
    rows = db.execute(
        f"""SELECT r.text, count(*) FROM candidate c {build_name_join_sql("r", "c.replica")}
        WHERE c.replica IN {untrusted} AND c.worker_status >= {WorkerStatus.PASSED}
        AND NOT EXISTS (SELECT 1 FROM candidate o WHERE o.task = c.task
          AND o.worker_status >= {WorkerStatus.PASSED} AND o.replica NOT IN {untrusted})
        GROUP BY r.text ORDER BY r.text""",
        (encode_json_array(untrusted_replicas),),
    )
    return dict(rows.fetchall())


class CandidateVerdict(Struct, frozen=True):
    """How rulings and the worker that made a candidate judge it."""

    number: int
    author: int
    id: str
    ruling_effect: RulingEffect
    worker_status: WorkerStatus


def list_verdicts(db: sqlite3.Connection, ids: Iterable[str]) -> list[CandidateVerdict]:
    """Return the ruling and worker status of each of `ids` that is in the view."""
    query = (
        "SELECT n, author, c.id, ruling_effect, worker_status FROM json_each(?) j"
        " CROSS JOIN candidate c ON c.id = j.value"
    )
    rows = db.execute(query, (encode_json_array(ids),))
    return [
        CandidateVerdict(number, author, id_, _RULING_EFFECTS[effect], _WORKER_STATUSES[status])
        for number, author, id_, effect, status in rows
    ]


def get_ids_by_number(db: sqlite3.Connection, task: str) -> dict[int, str]:
    """Return the ids of a task's candidates, keyed by interned number."""
    return dict(db.execute("SELECT n, id FROM candidate WHERE task = ?", (task,)).fetchall())


class AuthoredCandidate(Struct, frozen=True, gc=False):
    """The fields of a candidate that its author's track record depends on."""

    number: int
    author: int
    id: str
    task: str
    result: str
    family: int
    """The interned number of the author's family."""
    at: int
    blind: int


def list_latest_by_replica(
    db: sqlite3.Connection, replicas: Iterable[str], limit: int, until: int
) -> list[AuthoredCandidate]:
    """Return the newest `limit` candidates of each of `replicas`, leaving out superseded ones.

    Otherwise an author who publishes a hundred variants of a correct change would be counted as
    right a hundred times. Candidates published after the timestamp `until` are ignored. So are the
    samples of `decide`, since one long chain would displace every other outcome.
    """
    rows = db.execute(
        f"""SELECT n, author, id, task, result, family, at, blind FROM candidate
        WHERE n IN (SELECT latest.n FROM json_each(?1) device
          CROSS JOIN candidate latest ON latest.n IN (SELECT c.n FROM candidate c
            WHERE c.replica = {build_name_id_sql("device.value")} AND c.at <= ?3
              AND c.is_step = 0 AND NOT EXISTS ({_SUCCESSORS} AND s.at <= ?3)
            ORDER BY c.at DESC LIMIT ?2))
        ORDER BY at DESC, id""",
        (encode_json_array(replicas), limit, until),
    )
    return [AuthoredCandidate(*row) for row in rows]


def get_confidences(db: sqlite3.Connection, candidates: Iterable[int]) -> dict[int, int]:
    """Return the author's confidence in percent for each candidate that states one."""
    query = "SELECT n, confidence FROM json_each(?) JOIN candidate ON n = value"
    rows = db.execute(query, (encode_json_array(candidates),))
    return {number: confidence for number, confidence in rows if confidence is not None}


def get_author_numbers(db: sqlite3.Connection, candidates: Iterable[int]) -> dict[int, int]:
    """Map the number of each known candidate to the number of its author."""
    query = "SELECT n, author FROM json_each(?) JOIN candidate ON n = value"
    return dict(db.execute(query, (encode_json_array(candidates),)).fetchall())
