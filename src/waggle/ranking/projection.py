"""The fold that applies candidates, votes, checks and rulings to the view.

Its tables are CRDTs. `candidate`, `ruling`, `given` and `answer` only grow or keep the latest
value, `vote` keeps each voter's first and last vote, and `checked` keeps two monotonic flags. The
rows converge whether a candidate, its votes or a ruling arrives first.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from waggle.log.entry import Body, Entry
from waggle.ranking import candidates, checks, rulings, tiebreak, verdicts, votes
from waggle.ranking.candidates import AttachedCommits, Candidate
from waggle.ranking.checks import Check
from waggle.ranking.rulings import Rejection, Ruling
from waggle.ranking.tiebreak import Answer, Value
from waggle.ranking.verdicts import VerdictRecord
from waggle.ranking.votes import Vote
from waggle.view.view import Tables

_TABLE_MODULES = (candidates, votes, checks, rulings, tiebreak, verdicts)
_SCHEMA = """
CREATE TABLE judging(only INTEGER PRIMARY KEY, state INTEGER NOT NULL, last INTEGER NOT NULL);
"""
SANDBOX_VIEWS_SQL = """
CREATE TEMP VIEW judging AS SELECT * FROM main.judging WHERE 0;
"""
"""Agents in a race share a process but have different views, so nothing that one of them reads may
be cached for the next; see broker/permissions.py.
"""


class RankingFold:
    """The fold for ranking entries. See view/view.py for the contract of a fold."""

    name = "choice"
    version = 16
    kinds: tuple[type[Body], ...] = (
        Candidate,
        AttachedCommits,
        Vote,
        Check,
        Ruling,
        Rejection,
        Value,
        Answer,
        VerdictRecord,
    )
    schema = "".join(owner.SCHEMA for owner in _TABLE_MODULES) + _SCHEMA
    digest_queries_by_table: Mapping[str, str] = {
        name: query for owner in _TABLE_MODULES for name, query in owner.DIGESTS.items()
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        db, ruled_tasks = tables.db, set[str]()
        by_kind: dict[type[Body], list[tuple[Entry, Any]]] = defaultdict(list)
        for entry in entries:
            by_kind[type(entry.body)].append((entry, entry.body))
        if decisions := by_kind[Ruling] + by_kind[Rejection]:
            ruled_tasks = rulings.fold_rulings(tables, decisions)
        if published := by_kind[Candidate]:
            added = candidates.fold_candidates(tables, published)
            for candidate in added:
                votes.activate_pending_votes(db, candidate.number, candidate.author)
            ruled_tasks |= rulings.filter_tasks_with_decisions(
                db, {candidate.task for candidate in added}
            )
        for task in ruled_tasks:
            last = next(iter(rulings.list_for_task(db, task)), None)
            ruling = None if last is None else (last.candidate, last.made)
            candidates.mark_candidates_by_ruling(db, task, ruling, rulings.get_rejections(db, task))
        if check_entries := by_kind[Check]:
            checks.fold_checks(tables, check_entries)
        for entry, record in by_kind[VerdictRecord]:
            verdicts.store_verdict(tables, entry, record.candidate, record.verdict)
        if tiebreak_entries := by_kind[Value] + by_kind[Answer]:
            tiebreak.fold_values_and_answers(tables, tiebreak_entries)
        vote_entries = by_kind[Vote]
        first_vote = votes.fold_votes(tables, vote_entries) if vote_entries else _TIMESTAMP_MAX
        timestamps = [
            _get_effective_timestamp(entry) for entry in entries if type(entry.body) is not Vote
        ]
        _update_ballot_cache_version(db, timestamps, first_vote)


RANKING_FOLD = RankingFold()


def get_ballot_cache_version(db: sqlite3.Connection) -> int | None:
    """Return a value that changes whenever a ballot may have changed, apart from its votes.

    Return None if nothing may be cached. The value is random rather than a counter, so that a copy
    of this view or a view with a different history is never mistaken for this one.
    """
    row = db.execute("SELECT state FROM judging").fetchone()
    return None if row is None else int(row[0])


_TIMESTAMP_MAX = (1 << 63) - 1
"""The largest timestamp that SQLite can store."""


def _get_effective_timestamp(entry: Entry) -> int:
    """Return the timestamp from which an entry's information about candidates was known."""
    body, at = entry.body, entry.at
    return min(
        max(at, body.made << 16) if isinstance(body, Ruling | Rejection) else at, _TIMESTAMP_MAX
    )


def _update_ballot_cache_version(
    db: sqlite3.Connection, timestamps: Sequence[int], first_vote: int
) -> None:
    """Change the state version after any non-vote entry, or a vote that predates such an entry.

    Only such a vote, or one that replaces it, can affect track records, because it was cast before
    the candidate's outcome was known. Most votes come later and leave the cached weights valid.
    """
    row = db.execute("SELECT last FROM judging").fetchone()
    last = max([row[0] if row else 0, *timestamps])
    if timestamps or first_vote < last:
        db.execute("REPLACE INTO judging VALUES(1, random(), ?)", (last,))
