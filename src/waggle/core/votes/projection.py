"""The fold that applies candidates, votes, checks and rulings to the view.

Its tables are CRDTs. `candidate`, `ruling`, `given` and `answer` only grow or keep the latest
value, `vote` keeps each voter's first and last vote, and `checked` keeps two monotonic flags. The
rows converge whether a candidate, its votes or a ruling arrives first.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.view.view import Tables
from waggle.core.votes import (
    briefings,
    candidates,
    checks,
    comparisons,
    question_records,
    rulings,
    tiebreak,
    verdicts,
    votes,
)
from waggle.core.votes.candidates import AttachedCommits, Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.comparisons import Comparison
from waggle.core.votes.question_records import BallotRequest, JudgeAnnouncement
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.tiebreak import Answer, Value
from waggle.core.votes.verdicts import VerdictRecord
from waggle.core.votes.votes import Vote

_TABLE_MODULES = (
    candidates,
    votes,
    checks,
    rulings,
    tiebreak,
    verdicts,
    comparisons,
    briefings,
    question_records,
)


class RankingFold:
    """The fold for ranking entries. See view/folds.py for the contract of a fold."""

    name = "choice"
    version = 26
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
        Comparison,
        BallotRequest,
        JudgeAnnouncement,
    )
    schema = "".join(owner.SCHEMA for owner in _TABLE_MODULES)
    digest_queries_by_table: Mapping[str, str] = {
        name: query for owner in _TABLE_MODULES for name, query in owner.DIGESTS.items()
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        db = tables.db
        by_kind: dict[type[Body], list[tuple[Entry, Any]]] = defaultdict(list)
        counted_choices = []
        for entry in entries:
            body = entry.body
            if isinstance(body, Vote) and question_records.is_counted_choice(entry, body):
                counted_choices.append((entry, body))
            else:
                by_kind[type(body)].append((entry, body))
        decided_tasks = rulings.fold_rulings(tables, by_kind[Ruling] + by_kind[Rejection])
        added = candidates.fold_candidates(tables, by_kind[Candidate])
        for candidate in added:
            votes.activate_pending_votes(db, candidate.number, candidate.author)
        if added:
            tasks = {candidate.task for candidate in added}
            decided_tasks |= rulings.filter_tasks_with_decisions(db, tasks)
        for task in decided_tasks:
            rulings.apply_passed_on_rulings(db, task)
            ruling = None
            if in_force := rulings.list_for_task(db, task):
                ruling = in_force[0].candidate, in_force[0].made
            candidates.mark_candidates_by_ruling(db, task, ruling, rulings.get_rejections(db, task))
        checks.fold_checks(tables, by_kind[Check])
        for entry, record in by_kind[VerdictRecord]:
            verdicts.store_verdict(tables, entry, record.candidate, record.verdict)
        comparisons.fold_comparisons(tables, by_kind[Comparison])
        tiebreak.fold_values_and_answers(tables, by_kind[Value] + by_kind[Answer])
        if by_kind[Vote]:
            votes.fold_votes(tables, by_kind[Vote])
        briefings.fold_reports(tables, by_kind[Candidate])
        briefings.fold_reviews(tables, by_kind[Vote])
        question_records.fold_requests(db, by_kind[BallotRequest])
        question_records.fold_announcements(db, by_kind[JudgeAnnouncement])
        question_records.fold_counted_choices(db, counted_choices)


RANKING_FOLD = RankingFold()
