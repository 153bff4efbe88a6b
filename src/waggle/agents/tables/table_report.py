"""The state of each row of a table, the scores of its agents, and the order of review. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import cache, partial
from statistics import fmean
from typing import get_args

from waggle.agents.command_lines import resolve_logged_spec
from waggle.agents.records.query_costs import AgentUsage
from waggle.agents.tables import track_record
from waggle.agents.tables.known_answers import is_same_answer
from waggle.agents.tables.listing import ListedRow, TableListing
from waggle.agents.tables.panel import count_attempts, find_agent_name
from waggle.agents.tables.row_records import RecordedAnswer, RowRecord
from waggle.agents.tables.table_result import (
    AgentScore,
    DecidedRow,
    DecidedTable,
    RowAnswer,
    RowProblem,
    RowStatus,
)
from waggle.agents.tables.track_record import KnownOutcome
from waggle.base.errors import InvalidError
from waggle.base.utils.grouping import group_by
from waggle.core.votes.json_values import decode_json

PROBLEMS_SHOWN_MAX = 3
SETTLED_STATUSES = frozenset({"decided", "approved", "known"})


class TableStanding:
    """The rows of `listing` with their `records`, and the order that the known rows give."""

    def __init__(self, listing: TableListing, records: Mapping[str, RowRecord]) -> None:
        self._listing = listing
        self._records = records
        self._names = list(listing.agents)
        self._get_name = cache(partial(find_agent_name, names=listing.agents))
        self._outcomes = self._list_known_outcomes()
        patterns = track_record.count_patterns(self._outcomes)
        self.order = track_record.select_agents(self._names, patterns, listing.lead)
        """The agents that are asked about a row without a known answer, best first."""
        self.attempts = count_attempts(
            listing.attempts, listing.lead, len(self._names), len(self.order)
        )

    def list_silent_agents(self, row: ListedRow) -> list[str]:
        """Return the agents that have no sample for `row`."""
        record = self._records.get(row.step)
        heard = set(map(self._get_name, record.authors)) if record else set()
        return [name for name in self._names if name not in heard]

    def get_status(self, row: ListedRow) -> RowStatus:
        """Return the status of `row`."""
        record = self._records.get(row.step)
        if row.known is not None:
            return "known"
        if record and record.chosen:
            return "approved" if record.is_approved else "decided"
        if record and record.attempts_needed > self.attempts:
            has_leader = any(answer.is_viable for answer in record.answers)
            return "open" if has_leader else "failed"
        return "failed" if row.problem else "pending"

    # --- known rows ------------------------------------------------------------------------------

    def _list_known_outcomes(self) -> list[KnownOutcome]:
        outcomes = {}
        for row in self._listing.rows:
            record = self._records.get(row.step)
            if row.known is None or record is None or not record.authors:
                continue
            # An agent that has yet to be asked must not count as wrong.
            if row.problem or not self.list_silent_agents(row):
                outcomes[row.step, row.known] = self._build_outcome(row.known, record)
        return list(outcomes.values())

    def _build_outcome(self, known: str, record: RowRecord) -> KnownOutcome:
        given = {author: item.candidate for item in record.answers for author in item.authors}
        samples: dict[str, list[str]] = {}
        for author in sorted(record.authors, key=lambda name: (len(name), name)):  # 9 before 10
            samples.setdefault(self._get_name(author), []).append(given.get(author, ""))
        right = (item.candidate for item in self._list_right_answers(known, record))
        return KnownOutcome(samples, frozenset(right))

    def _list_right_answers(self, known: str, record: RowRecord) -> list[RecordedAnswer]:
        fields = self._listing.compared_fields
        return [
            answer
            for answer in record.answers
            if is_same_answer(known, answer.value, fields, schema=self._listing.schema)
        ]

    # --- the report ------------------------------------------------------------------------------

    def build_report(self, usages: Sequence[AgentUsage]) -> DecidedTable:
        """Return the whole table. `usages` are those of all of its runs."""
        listing = self._listing
        rows = tuple(self._build_row(number, row) for number, row in enumerate(listing.rows, 1))
        counts = Counter(row.status for row in rows)
        return DecidedTable(
            name=listing.name,
            question=listing.question,
            source=listing.source,
            counts={status: counts[status] for status in get_args(RowStatus)},
            scored=len(self._outcomes),
            agents=self._score_agents(rows, usages),
            estimate=track_record.estimate_accuracy(
                self._outcomes, self._names, listing.lead, listing.attempts
            ),
            has_schema=bool(listing.schema),
            has_other_evidence=listing.has_other_evidence,
            problems=_list_commonest_problems(rows),
            tokens=_sum_reported(usage.tokens for usage in usages),
            cost_microusd=_sum_reported(usage.cost_microusd for usage in usages),
            is_complete=all(map(_is_settled, rows[: listing.limit])),
            rows=rows,
        )

    def _build_row(self, number: int, row: ListedRow) -> DecidedRow:
        status = self.get_status(row)
        record = self._records.get(row.step)
        answers = self._list_answers(record) if record else ()
        value = None
        votes = 0
        if row.known is not None:
            value = decode_json(row.known)
            right = self._list_right_answers(row.known, record) if record else ()
            votes = sum(len(answer.authors) for answer in right)
        elif status in {"decided", "approved", "open"}:
            value = answers[0].value
            votes = len(answers[0].agents)
        return DecidedRow(
            number=number,
            status=status,
            value=value,
            votes=votes,
            samples=len(record.authors) if record else 0,
            answers=answers,
            task=record.task if record else "",
            problem=_explain_problem(status, row, record),
        )

    def _list_answers(self, record: RowRecord) -> tuple[RowAnswer, ...]:
        answers = {}
        for item in record.answers:
            if item.is_viable or item.candidate == record.chosen:
                answers[item.candidate] = RowAnswer(
                    value=decode_json(item.value),
                    candidate=item.candidate,
                    agents=tuple(map(self._get_name, item.authors)),
                    confidence=round(fmean(item.confidences)) if item.confidences else None,
                )
        backers = {candidate: answer.agents for candidate, answer in answers.items()}
        first = record.chosen or track_record.find_leader(backers, self.order)
        return tuple(sorted(answers.values(), key=lambda answer: answer.candidate != first))

    def _score_agents(
        self, rows: Sequence[DecidedRow], usages: Sequence[AgentUsage]
    ) -> tuple[AgentScore, ...]:
        right = Counter(name for item in self._outcomes for name in item.list_right_agents())
        compared: Counter[str] = Counter()
        agreed: Counter[str] = Counter()
        for listed, row in zip(self._listing.rows, rows, strict=True):
            if row.status in {"decided", "approved"}:
                compared.update(set(map(self._get_name, self._records[listed.step].authors)))
                agreed.update(set(row.answers[0].agents))
        usages_by_name = group_by(usages, read_usage_name)
        left_out = [name for name in self._names if name not in self.order]
        left_out.sort(key=lambda name: -right[name])
        scores = []
        for name in (*self.order, *left_out):
            own = usages_by_name.get(name, [])
            score = AgentScore(
                name=name,
                is_asked=name not in left_out,
                right=right[name],
                unanswered=sum(name not in item.samples for item in self._outcomes),
                compared=compared[name],
                agreed=agreed[name],
                tokens=_sum_reported(usage.tokens for usage in own),
                cost_microusd=_sum_reported(usage.cost_microusd for usage in own),
            )
            scores.append(score)
        return tuple(scores)


def read_usage_name(usage: AgentUsage) -> str:
    """Return the name of the agent that has caused `usage`."""
    try:
        return resolve_logged_spec(usage.command).name
    except InvalidError:  # another device can record anything
        return usage.command


def _sum_reported(values: Iterable[int | None]) -> int | None:
    """Return the sum of `values`, or None if none is known. Unknown is not zero."""
    reported = [value for value in values if value is not None]
    return sum(reported) if reported else None


def _is_settled(row: DecidedRow) -> bool:
    return row.status in SETTLED_STATUSES and not row.problem


def _explain_problem(status: RowStatus, row: ListedRow, record: RowRecord | None) -> str:
    if status == "known" and row.step and row.problem:
        return f"not every agent could be scored on it: {row.problem}"
    if status != "failed":
        return ""
    if row.problem:
        return row.problem
    if record and record.problem and not record.answers:
        return f"no sample can count: {record.problem}"
    return "every answer has failed the check, or was voted down or rejected"


def _list_commonest_problems(rows: Sequence[DecidedRow]) -> tuple[RowProblem, ...]:
    failed = group_by((row for row in rows if row.problem), lambda row: row.problem)
    problems = [
        RowProblem(problem=problem, rows=len(group), first=group[0].number)
        for problem, group in failed.items()
    ]
    problems.sort(key=lambda item: -item.rows)
    return tuple(problems[:PROBLEMS_SHOWN_MAX])


def list_rows_to_review(rows: Iterable[DecidedRow]) -> list[DecidedRow]:
    """Return the rows that a person can settle, the most doubtful first. Equal rows appear once."""
    by_task: dict[str, DecidedRow] = {}
    for row in rows:
        if row.task and row.status in {"open", "failed", "decided"}:
            by_task.setdefault(row.task, row)
    return sorted(by_task.values(), key=_rank_doubt)


def _rank_doubt(row: DecidedRow) -> tuple[bool, bool, int]:
    is_unanimous = row.status == "decided" and row.votes == row.samples
    # An agent that states no confidence has given no reason to trust it more.
    confidence = row.answers[0].confidence if row.answers else None
    return row.status == "decided", is_unanimous, confidence or 0
