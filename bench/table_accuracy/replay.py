"""Feeds the recorded answers of a panel to the pure functions that decide a table."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import fmean

from msgspec import Struct

from bench.table_accuracy.recordings import Panel, RecordedReply, Recordings
from waggle.agents.steps.step_request import DEFAULT_LEAD
from waggle.agents.tables import track_record
from waggle.agents.tables.panel import count_attempts
from waggle.agents.tables.table_result import AccuracyEstimate, DecidedRow, RowAnswer
from waggle.core.votes.answer_rule import Terms


class ReplayedTable(Struct, frozen=True):
    """What a table does with its known rows, and then with the others."""

    order: Sequence[str]
    estimate: AccuracyEstimate | None
    rows: Sequence[DecidedRow]
    """The rows without a known answer."""


def replay_table(recordings: Recordings, panel: Panel) -> ReplayedTable:
    """Return the table of `panel`, whose known rows select the models."""
    outcomes = []
    for question in panel.known:
        samples = _list_samples(recordings.replies[question], panel.models)
        right = frozenset({recordings.right_answers[question]})
        outcomes.append(track_record.KnownOutcome(samples, right))
    patterns = track_record.count_patterns(outcomes)
    order = track_record.select_agents(panel.models, patterns, DEFAULT_LEAD)
    results = track_record.replay_known_rows(outcomes, panel.models, DEFAULT_LEAD, None)
    estimate = track_record.estimate_accuracy(results)
    return ReplayedTable(order, estimate, replay_rows(recordings, panel, order))


def replay_rows(recordings: Recordings, panel: Panel, order: Sequence[str]) -> list[DecidedRow]:
    """Return the other rows of `panel`, if the models in `order` are asked about them."""
    attempts = count_attempts(None, DEFAULT_LEAD, len(panel.models), len(order))
    terms = Terms(lead=DEFAULT_LEAD, attempts=attempts)
    return [
        _replay_row(number, recordings.replies[question], order, terms)
        for number, question in enumerate(panel.others, len(panel.known) + 1)
    ]


def _replay_row(
    number: int, replies: Mapping[str, RecordedReply], order: Sequence[str], terms: Terms
) -> DecidedRow:
    vote = track_record.replay_vote(_list_samples(replies, order), order, terms)
    leader = track_record.find_leader(vote.backers, order)
    task = str(number)  # a row without a task of its own is not listed for review
    if leader is None:
        return DecidedRow(number=number, status="failed", samples=vote.samples, task=task)
    backers = tuple(vote.backers[leader])
    confidence = _average_confidence([replies[model] for model in backers])
    return DecidedRow(
        number=number,
        status="decided" if vote.is_decided else "open",
        value=leader,
        votes=len(backers),
        samples=vote.samples,
        answers=(RowAnswer(value=leader, candidate=leader, agents=backers, confidence=confidence),),
        task=task,
    )


def _list_samples(
    replies: Mapping[str, RecordedReply], models: Sequence[str]
) -> dict[str, list[str]]:
    return {model: [replies[model].answer] for model in models}


def _average_confidence(replies: Sequence[RecordedReply]) -> int | None:
    stated = [reply.confidence for reply in replies if reply.confidence is not None]
    return round(fmean(stated)) if stated else None
