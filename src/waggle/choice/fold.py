"""The fold of the choice: what each of its kinds means for the others.

Its tables are CRDTs: `candidate`, `ruling`, `given` and `answer` grow or keep the latest, `vote`
keeps a voter's last and first vote, `checked` two bits that only rise. Whatever comes first, a
candidate, the votes on it or a ruling: in the end the rows are the same.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from waggle.choice import candidates, checks, question, rulings, verdicts, votes
from waggle.choice.candidates import Brought, Candidate
from waggle.choice.checks import Check
from waggle.choice.question import Answer, Value
from waggle.choice.rulings import Rejection, Ruling
from waggle.choice.verdicts import VerdictRecord
from waggle.choice.votes import Vote
from waggle.log.entry import Body, Entry
from waggle.view.view import Tables

_OWNERS = (candidates, votes, checks, rulings, question, verdicts)
_SCHEMA = """
CREATE TABLE judging(only INTEGER PRIMARY KEY, state INTEGER NOT NULL, last INTEGER NOT NULL);
"""
VEIL = """
CREATE TEMP VIEW judging AS SELECT * FROM main.judging WHERE 0;
"""
"""Agents in a race share a program, yet not what they see: nothing that one reads is kept for the
next; see faces/guest.py."""


class ChoiceFold:
    """The fold of the choice; see view/view.py for what a fold promises."""

    name = "choice"
    version = 16
    kinds: tuple[type[Body], ...] = (
        Candidate,
        Brought,
        Vote,
        Check,
        Ruling,
        Rejection,
        Value,
        Answer,
        VerdictRecord,
    )
    schema = "".join(owner.SCHEMA for owner in _OWNERS) + _SCHEMA
    digests: Mapping[str, str] = {
        name: query for owner in _OWNERS for name, query in owner.DIGESTS.items()
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        db, ruled = tables.db, set[str]()
        said: dict[type[Body], list[tuple[Entry, Any]]] = defaultdict(list)
        for entry in entries:
            said[type(entry.body)].append((entry, entry.body))
        if made := said[Ruling] + said[Rejection]:
            ruled = rulings.fold(tables, made)
        if published := said[Candidate]:
            added = candidates.fold(tables, published)
            for one in added:
                votes.count(db, one.number, one.author)
            ruled |= rulings.spoken_of(db, {one.task for one in added})
        for task in ruled:
            last = next(iter(rulings.of_task(db, task)), None)
            word = None if last is None else (last.candidate, last.made)
            candidates.judge(db, task, word, rulings.rejections(db, task))
        if ran := said[Check]:
            checks.fold(tables, ran)
        for entry, record in said[VerdictRecord]:
            verdicts.store_verdict(tables, entry, record.candidate, record.verdict)
        if asked := said[Value] + said[Answer]:
            question.fold(tables, asked)
        cast = said[Vote]
        first = votes.fold(tables, cast) if cast else _LAST
        judged = [_known(entry) for entry in entries if type(entry.body) is not Vote]
        _note(db, judged, first)


CHOICE_FOLD = ChoiceFold()


def state(db: sqlite3.Connection) -> int | None:
    """What changes whenever something came that may move a ballot, votes on it excepted.

    None where nothing that was read may be kept. It is drawn, not counted, so that no other past of
    this view, and no copy of it, is taken for this one.
    """
    row = db.execute("SELECT state FROM judging").fetchone()
    return None if row is None else int(row[0])


_LAST = (1 << 63) - 1
"""The largest stamp that SQLite can keep."""


def _known(entry: Entry) -> int:
    """Stamp since when what an entry says of candidates is known."""
    body, at = entry.body, entry.at
    return min(max(at, body.made << 16) if isinstance(body, Ruling | Rejection) else at, _LAST)


def _note(db: sqlite3.Connection, judged: Sequence[int], first_vote: int) -> None:
    """Note what may move a ballot: all but votes, and votes that are older than any of that.

    Only such a vote, or one that replaces such a vote, may belong to records: it was cast before it
    was known what became of its candidate. Most come afterwards, and leave what was weighed.
    """
    row = db.execute("SELECT last FROM judging").fetchone()
    last = max([row[0] if row else 0, *judged])
    if judged or first_vote < last:
        db.execute("REPLACE INTO judging VALUES(1, random(), ?)", (last,))
