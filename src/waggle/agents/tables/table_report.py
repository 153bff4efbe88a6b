"""The state of each row of a table, the scores of its agents, and the order of review. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import cache, partial
from statistics import fmean, mode
from typing import get_args

from msgspec.structs import replace

from waggle.agents.command_lines import resolve_logged_spec
from waggle.agents.records.query_costs import AgentUsage
from waggle.agents.tables import track_record
from waggle.agents.tables.answer_classes import list_answer_classes, list_classes
from waggle.agents.tables.known_answers import is_same_answer
from waggle.agents.tables.left_out_agents import list_kept_out
from waggle.agents.tables.listing import ListedRow, TableListing
from waggle.agents.tables.panel import count_attempts, find_agent_name
from waggle.agents.tables.row_records import NEVER, RecordedAnswer, RowRecord
from waggle.agents.tables.run_costs import sum_usages
from waggle.agents.tables.spot_checks import RowReview, summarize_spot_checks
from waggle.agents.tables.table_result import (
    AgentScore,
    DecidedRow,
    DecidedTable,
    RowAnswer,
    RowProblem,
    RowStatus,
)
from waggle.agents.tables.track_record import KnownOutcome
from waggle.agents.tables.unusable_replies import UnusableReply, list_unspent
from waggle.base.errors import InvalidError
from waggle.base.utils.grouping import group_by
from waggle.base.utils.text import join_sentences, sanitize_line
from waggle.core.votes.answer_rule import Terms
from waggle.core.votes.conclusions import normalize_value
from waggle.core.votes.json_values import decode_json
from waggle.core.votes.record_fields import list_record_fields
from waggle.core.winners.malformed_reasons import describe_unusable, explain_malformed

PROBLEMS_SHOWN_MAX = 3
SETTLED_STATUSES = frozenset({"decided", "approved", "known"})
_UNSETTLED = {
    "disputed": "with conflicting decisions by people",
    "open": "open",
    "failed": "failed",
    "pending": "pending",
}
"""How a report names the rows of another file that are not settled."""


class TableStanding:
    """The rows of `listing` with their `records`, and the order that the known rows give."""

    def __init__(self, listing: TableListing, records: Mapping[str, RowRecord]) -> None:
        self._listing = listing
        self._records = records
        self.names = [name for name in listing.agents if name not in listing.dropped]
        """The agents that are asked about a known row."""
        self._get_name = cache(partial(find_agent_name, names=listing.agents))
        self.outcomes = self._list_known_outcomes()
        self._kept_out = list_kept_out(listing, self.outcomes)
        patterns = track_record.count_patterns(self.outcomes)
        self.order = track_record.select_agents(self.names, patterns, listing.lead, self._kept_out)
        """The agents that are asked about any other row, best first."""
        self.attempts = self.count_attempts(self.order)

    @property
    def is_scored(self) -> bool:
        """Whether all agents have answered a known row."""
        return bool(self.outcomes)

    def count_attempts(self, asked: Sequence[str]) -> int:
        """Return the most samples for a row on which the agents `asked` take turns."""
        listing = self._listing
        return count_attempts(listing.attempts, listing.lead, len(listing.agents), len(asked))

    def needs_scoring(self, row: ListedRow) -> bool:
        """Return whether `row` is known, and lacks a sample for the scores or the estimate."""
        if row.known is None or not row.step:
            return False
        record = self._records.get(row.step)
        if record is None:
            return True
        spent = set(record.authors) - list_unspent(record.unusable, self._listing)
        if not set(map(self._get_name, spent)).issuperset(self.names):
            return True
        return 0 < self._count_needed_attempts(record) <= self.count_attempts(self.names)

    def _count_needed_attempts(self, record: RowRecord) -> int:
        if not (record.unusable and 0 < record.attempts_needed < NEVER):
            return record.attempts_needed
        return record.attempts_needed - len(list_unspent(record.unusable, self._listing))

    def get_status(self, row: ListedRow) -> RowStatus:
        """Return the status of `row`."""
        record = self._records.get(row.step)
        if row.known is not None and self._has_other_fields(record):
            return "known"
        if record and record.chosen:
            return "approved" if record.is_approved else "decided"
        if record and self._count_needed_attempts(record) > self.attempts:
            has_leader = any(answer.is_viable for answer in record.answers)
            return "open" if has_leader else "failed"
        return "failed" if row.problem else "pending"

    def _list_unusable(self, record: RowRecord | None) -> list[UnusableReply]:
        """Return the replies in `record` that cannot count, unless their options have changed."""
        if record is None:
            return []
        return [item for item in record.unusable if not item.is_outdated(self._listing.options)]

    # --- known rows ------------------------------------------------------------------------------

    def _has_other_fields(self, record: RowRecord | None) -> bool:
        """Return whether the vote has settled what the known answer of a row leaves open."""
        listing = self._listing
        if not listing.voted_fields or (record and record.chosen):
            return True
        if record is None or listing.has_other_evidence:  # only a choice has passed the check
            return False
        backers = self._list_backers_of_other_fields(record)
        return track_record.has_lead(map(len, backers.values()), listing.lead)

    def _list_backers_of_other_fields(self, record: RowRecord) -> dict[str, list[str]]:
        backers: dict[str, list[str]] = {}
        for answer in record.answers:
            if answer.is_viable:
                own = backers.setdefault(self._read_other_fields(answer), [])
                own += map(self._get_name, answer.authors)
        return backers

    def _read_other_fields(self, answer: RecordedAnswer) -> str:
        value = decode_json(answer.value)
        if isinstance(value, dict):
            value = {name: value.get(name) for name in self._listing.voted_fields}
        return normalize_value(value, (), self._listing.schema)

    def _complete_known_answer(self, known: str, record: RowRecord | None) -> object:
        """Return the value of `known`, with the leading values of a record's other fields."""
        value = decode_json(known)
        if record is None or not (self._listing.known_field and isinstance(value, dict)):
            return value
        # A field that does not count, such as a reason, fits only the answer that it came with.
        options = self._list_right_answers(known, record)
        if self._listing.voted_fields:
            backers = self._list_backers_of_other_fields(record)
            leader = track_record.find_leader(backers, self.order)
            answers = (*options, *record.answers)
            options = [item for item in answers if self._read_other_fields(item) == leader]
            options = [
                item for item in record.answers if item.candidate == record.chosen
            ] or options
        others = decode_json(options[0].value) if options else None
        return {**others, **value} if isinstance(others, dict) else value

    def _list_known_outcomes(self) -> list[KnownOutcome]:
        outcomes = {}
        for row in (*self._listing.rows, *self._listing.remembered):
            record = self._records.get(row.step)
            if row.known is None or record is None or not record.authors:
                continue
            # An agent that has yet to be asked must not count as wrong.
            if row.problem or set(map(self._get_name, record.authors)).issuperset(self.names):
                outcomes[row.step, row.known] = self._build_outcome(row.step, row.known, record)
        return list(outcomes.values())

    def _build_outcome(self, step: str, known: str, record: RowRecord) -> KnownOutcome:
        given = {author: item.candidate for item in record.answers for author in item.authors}
        unusable = {reply.author for reply in self._list_unusable(record)}
        outdated = {reply.author for reply in record.unusable} - unusable
        authors = [author for author in record.authors if author not in outdated]
        authors.sort(key=lambda name: (len(name), name))  # 9 before 10
        by_agent = group_by(authors, self._get_name)
        return KnownOutcome(
            samples={name: [given.get(item, "") for item in own] for name, own in by_agent.items()},
            right=frozenset(item.candidate for item in self._list_right_answers(known, record)),
            unusable=frozenset(name for name, own in by_agent.items() if own[0] in unusable),
            classes=list_answer_classes(known),
            step=step,
        )

    def list_voters(self, outcome: KnownOutcome) -> set[str]:
        """Return the agents that would vote on the row of `outcome` if it were not known."""
        terms = Terms(lead=self._listing.lead, attempts=self.attempts)
        vote = track_record.replay_vote(outcome.samples, self.order, terms)
        return {name for names in vote.backers.values() for name in names}

    def _is_approval_overruled(self, row: ListedRow) -> bool:
        record = self._records.get(row.step)
        if row.known is None or record is None or not record.is_approved:
            return False
        return self._contradicts(row.known, record)

    def _contradicts(self, known: str, record: RowRecord) -> bool:
        """Return whether the chosen answer of `record` is another than the `known` one."""
        right = self._list_right_answers(known, record)
        return all(answer.candidate != record.chosen for answer in right)

    def list_contradicted_rows(self, earlier: Iterable[ListedRow]) -> list[int]:
        """Return the numbers of the rows on which the vote differs from an `earlier` known one."""
        known = {row.step: row.known for row in earlier if row.known is not None}
        numbers = []
        for index, row in enumerate(self._listing.rows):
            is_voted = row.step in known and self.get_status(row) == "decided"
            if is_voted and self._contradicts(known[row.step], self._records[row.step]):
                numbers.append(self._listing.get_shown_number(index))
        return numbers

    def _list_right_answers(self, known: str, record: RowRecord) -> list[RecordedAnswer]:
        fields = self._listing.compared_fields
        return [
            answer
            for answer in record.answers
            if is_same_answer(known, answer.value, fields, schema=self._listing.schema)
        ]

    # --- the report ------------------------------------------------------------------------------

    def build_report(self, usages: Sequence[AgentUsage], ignored: Sequence[str]) -> DecidedTable:
        """Return the whole table, with the `usages` of all runs and the `ignored` decisions."""
        listing = self._listing
        rows = tuple(self._build_row(number, row) for number, row in enumerate(listing.rows, 1))
        counts = Counter(row.status for row in rows)
        results = track_record.replay_known_rows(
            self.outcomes, self.names, listing.lead, listing.attempts, self._kept_out
        )
        classes = list_classes(listing.schema, listing.compared_fields) if results else []
        scores = track_record.score_classes(classes, self.outcomes, results)
        scored_classes = {score.name for score in scores}
        missing = tuple(name for name in classes if name not in scored_classes)
        overruled = (n for n, row in enumerate(listing.rows) if self._is_approval_overruled(row))
        estimate = track_record.estimate_accuracy(results)
        steps = (listing.rows[row.number - 1].step for row in rows if row.status == "decided")
        decided = [self._records[step] for step in steps]
        off_order = sum(not self._follows_order(record) for record in decided) if estimate else 0
        # The vote may be wrong on every row of a missing class, however many there are.
        if missing or 0 < off_order == len(decided):
            estimate = None
        total = sum_usages(usages)
        return DecidedTable(
            name=listing.name,
            question=listing.question,
            source=listing.source,
            counts={status: counts[status] for status in get_args(RowStatus)},
            scored=len(self.outcomes),
            agents=self._score_agents(rows, usages),
            estimate=estimate,
            decided_otherwise=off_order,
            has_schema=bool(listing.schema),
            has_other_evidence=listing.has_other_evidence,
            problems=_list_commonest_problems(listing, rows),
            tokens=total.tokens,
            cost_microusd=total.cost_microusd,
            unpriced=total.unpriced,
            is_complete=all(map(_is_settled, rows[: listing.limit])),
            classes=scores,
            missing_classes=missing,
            scores_from=listing.remembered_source,
            overruled_approvals=tuple(map(listing.get_shown_number, overruled)),
            ignored_decisions=(*ignored, *self._list_disputes()),
            earlier_inputs=tuple(self._describe_earlier_inputs()),
            self_agreed=sum(record.has_self_agreement for record in decided),
            agreed_without_order=sum(record.has_ignored_order for record in decided),
            scored_field=self._find_scored_field(),
            spot_checks=summarize_spot_checks(rows, list(map(self._get_review, listing.rows))),
            unaskable=sum(row.status == "failed" and not row.task for row in rows),
            rows=rows,
        )

    def _find_scored_field(self) -> str:
        listing = self._listing
        if listing.remembered:  # such a run has only the compared fields of the earlier one
            is_partial = len(listing.compared_fields) == 1 < len(list_record_fields(listing.schema))
            return listing.compared_fields[0] if is_partial else ""
        return listing.known_field if listing.voted_fields else ""

    def _get_review(self, row: ListedRow) -> RowReview:
        """Return what a person has said about the answer of `row`."""
        record = self._records.get(row.step)
        # A known answer for one field says nothing about the other fields that count.
        is_known = row.known is not None and not self._listing.voted_fields
        is_approved = record is not None and record.is_approved
        # Where people contradict each other, nobody knows whether the output is right.
        if record and (record.dispute or self._is_approval_overruled(row)):
            return RowReview.REJECTED if record.was_decided else RowReview.UNSETTLED
        # Rows that the models had got wrong stay among the checks, or those would show no error.
        if self._is_partly_known(row) and not (record and self._was_wrong(row, record)):
            return RowReview.PARTLY_KNOWN
        if record is None or not record.was_decided:
            return RowReview.SETTLED if is_known or is_approved else RowReview.UNSETTLED
        is_wrong = self._was_wrong(row, record)
        if is_known or is_approved:
            return RowReview.CORRECTED if is_wrong else RowReview.CONFIRMED
        return RowReview.REJECTED if is_wrong else RowReview.UNCHECKED

    def _was_wrong(self, row: ListedRow, record: RowRecord) -> bool:
        """Return whether the models have decided `row`, and a person has said otherwise."""
        is_contradicted = row.known is not None and self._contradicts(row.known, record)
        return record.was_decided and (record.is_overruled or is_contradicted)

    def _is_partly_known(self, row: ListedRow) -> bool:
        if not self._listing.voted_fields or self.get_status(row) != "known":
            return False
        record = self._records.get(row.step)
        return not (record and record.is_approved) or self._is_approval_overruled(row)

    def _list_disputes(self) -> list[str]:
        sentences: dict[str, str] = {}
        for index, row in enumerate(self._listing.rows):
            record = self._records.get(row.step)
            if record and record.dispute:
                number = self._listing.get_shown_number(index)
                sentences.setdefault(
                    row.step,
                    f"The approved answer of row {number} is in question. {record.dispute}",
                )
        return list(sentences.values())

    def _describe_earlier_inputs(self) -> list[str]:
        sentences = []
        disputed = {step for step, record in self._records.items() if record.dispute}
        for item in self._listing.earlier_inputs:
            counts = Counter(
                "disputed" if row.step in disputed else self.get_status(row) for row in item.rows
            )
            left = [f"{counts[key]:,} {words}" for key, words in _UNSETTLED.items() if counts[key]]
            if left:
                name = item.out if item.source == self._listing.source else item.source
                sentences.append(
                    f"Another file of this table, {sanitize_line(name)}, still has rows "
                    f"without a settled answer ({', '.join(left)})."
                )
        return sentences

    def _follows_order(self, record: RowRecord) -> bool:
        """Return whether `record` has the samples that the vote would ask for now."""
        spent = set(record.authors) - list_unspent(record.unusable, self._listing)
        asked = set(map(self._get_name, spent)).intersection(self.order)
        return asked.issuperset(self.order[: max(len(asked), self._listing.lead)])

    def _build_row(self, number: int, row: ListedRow) -> DecidedRow:
        status = self.get_status(row)
        record = self._records.get(row.step)
        answers = self._list_answers(record) if record else ()
        value = None
        votes = 0
        if row.known is not None:
            value = self._complete_known_answer(row.known, record)
            right = self._list_right_answers(row.known, record) if record else ()
            votes = sum(len(answer.authors) for answer in right)
            if record and status == "open":  # it is open because of the other fields
                votes = max(map(len, self._list_backers_of_other_fields(record).values()))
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
            problem=self._explain_problem(status, row, record),
            sheet_row=row.sheet_row,
            is_partly_known=self._is_partly_known(row),
        )

    def _explain_problem(self, status: RowStatus, row: ListedRow, record: RowRecord | None) -> str:
        if status == "known" and row.step and row.problem:
            return join_sentences(
                "Not every model has answered this known row, so the models' scores are "
                "incomplete.",
                row.problem,
            )
        if status == "open" and (unusable := self._list_unusable(record)):
            name = self._get_name(unusable[0].author)
            return describe_unusable(f"a reply from {name}", unusable[0].reason)
        if status != "failed":
            return ""
        if row.problem:
            return row.problem
        if record and record.unusable and not record.answers:
            commonest = mode(reply.reason for reply in record.unusable)
            return describe_unusable("any of the models' replies", commonest)
        return (
            "Every answer to the row failed the check (`--check`), was voted down, or was "
            "rejected by a person."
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
                    explanation=item.explanation,
                )
        if len(answers) == 1:  # as on most rows
            return tuple(answers.values())
        backers = {candidate: answer.agents for candidate, answer in answers.items()}
        first = record.chosen or track_record.find_leader(backers, self.order)
        return tuple(sorted(answers.values(), key=lambda answer: answer.candidate != first))

    def _score_agents(
        self, rows: Sequence[DecidedRow], usages: Sequence[AgentUsage]
    ) -> tuple[AgentScore, ...]:
        right = Counter(name for item in self.outcomes for name in item.list_right_agents())
        # Updating a Counter for each row is slower than counting the names at the end.
        compared: list[str] = []
        agreed: list[str] = []
        disputed: list[str] = []
        for listed, row in zip(self._listing.rows, rows, strict=True):
            if row.status == "open" and len(row.answers) > 1:
                disputed += {name for answer in row.answers for name in answer.agents}
            elif row.status in {"decided", "approved"}:
                record = self._records[listed.step]
                usable = set(record.authors).difference(item.author for item in record.unusable)
                compared += set(map(self._get_name, usable))
                agreed += set(row.answers[0].agents)
        records = map(self._records.get, self._listing.list_present_steps())
        replies = (item for record in records for item in self._list_unusable(record))
        unusable = group_by(replies, lambda reply: self._get_name(reply.author))
        usages_by_name = group_by(usages, read_usage_name)
        left_out = [name for name in self._listing.agents if name not in self.order]
        left_out.sort(key=lambda name: -right[name])
        scores = []
        for name in (*self.order, *left_out):
            usage = sum_usages(usages_by_name.get(name, []))
            reasons = [reply.reason for reply in unusable.get(name, [])]
            score = AgentScore(
                name=name,
                is_asked=name not in left_out,
                right=right[name],
                unanswered=sum(name not in item.samples for item in self.outcomes),
                compared=compared.count(name),
                agreed=agreed.count(name),
                disputed=disputed.count(name),
                tokens=usage.tokens,
                cost_microusd=usage.cost_microusd,
                unpriced=usage.unpriced,
                unusable=sum(name in item.unusable for item in self.outcomes),
                unusable_replies=len(reasons),
                problem=explain_malformed(mode(sorted(reasons))) if reasons else "",
            )
            if name in left_out and name in self._kept_out:
                earlier = self._listing.left_out[name]
                score = replace(score, left_out_on=len(earlier.steps), left_out_in=earlier.source)
            scores.append(score)
        return tuple(scores)


def read_usage_name(usage: AgentUsage) -> str:
    """Return the name of the agent that has caused `usage`."""
    try:
        return resolve_logged_spec(usage.command).name
    except InvalidError:  # another device can record anything
        return usage.command


def _is_settled(row: DecidedRow) -> bool:
    return row.status in SETTLED_STATUSES and not row.problem


def _list_commonest_problems(
    listing: TableListing, rows: Sequence[DecidedRow]
) -> tuple[RowProblem, ...]:
    failed = group_by((row for row in rows if row.problem), lambda row: row.problem)
    problems = [
        RowProblem(
            problem=problem, rows=len(group), first=listing.get_shown_number(group[0].number - 1)
        )
        for problem, group in failed.items()
    ]
    problems.sort(key=lambda item: -item.rows)
    return tuple(problems[:PROBLEMS_SHOWN_MAX])


def list_rows_to_review(rows: Iterable[DecidedRow]) -> list[DecidedRow]:
    """Return the rows that a person can settle, the most doubtful first. Equal rows appear once."""
    by_task: dict[str, DecidedRow] = {}
    for row in rows:
        if row.task and (row.status in {"open", "failed", "decided"} or row.is_partly_known):
            by_task.setdefault(row.task, row)
    return sorted(by_task.values(), key=_rank_doubt)


def _rank_doubt(row: DecidedRow) -> tuple[bool, bool, bool, int]:
    is_unanimous = row.status == "decided" and row.votes == row.samples
    # An agent that states no confidence has given no reason to trust it more.
    confidence = row.answers[0].confidence if row.answers else None
    return row.status == "decided", row.is_partly_known, is_unanimous, confidence or 0
