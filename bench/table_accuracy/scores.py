"""Scores replayed panels, and formats their means."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from statistics import fmean, stdev

from msgspec import Struct

from bench.decide.tables import format_table
from bench.table_accuracy.recordings import Panel, RecordedReply, Recordings
from bench.table_accuracy.replay import replay_rows, replay_table
from bench.table_accuracy.review import (
    REVIEWED_PERCENT,
    compute_wrong_after_random_review,
    compute_wrong_after_review,
    format_percent,
)
from waggle.agents.tables.table_report import list_rows_to_review
from waggle.agents.tables.table_result import AccuracyEstimate, DecidedRow

GOAL_POINTS_BEHIND_MAX = 0.5
GOAL_SAMPLES_MAX = 2.4


class PanelScore(Struct, frozen=True, kw_only=True):
    """The figures of one panel. Shares are of the rows without a known answer."""

    right_in_turn: float
    samples_in_turn: float
    right: float
    samples: float
    samples_with_known: float
    best_right: float
    decided: float
    right_if_decided: float
    is_covered: bool
    wrong_after_review: float
    wrong_after_random_review: float
    best_wrong_after_review: float
    best_wrong_after_random_review: float


def score_panel(recordings: Recordings, panel: Panel) -> PanelScore:
    """Replay `panel` in turn and by record, and compare it with its best model."""
    questions = [*panel.known, *panel.others]

    def list_errors(rows: Sequence[DecidedRow]) -> list[bool]:
        return [row.value != recordings.right_answers[questions[row.number - 1]] for row in rows]

    in_turn = replay_rows(recordings, panel, panel.models)
    table = replay_table(recordings, panel)
    errors = list_errors(list_rows_to_review(table.rows))
    decided_errors = list_errors([row for row in table.rows if row.status == "decided"])
    right_if_decided = 1 - fmean(decided_errors)
    best_errors = _list_best_model_errors(recordings, panel)
    samples = sum(row.samples for row in table.rows)
    known_samples = len(panel.known) * len(panel.models)
    return PanelScore(
        right_in_turn=1 - fmean(list_errors(in_turn)),
        samples_in_turn=fmean(row.samples for row in in_turn),
        right=1 - fmean(errors),
        samples=samples / len(panel.others),
        samples_with_known=(samples + known_samples) / len(panel.others),
        best_right=1 - fmean(best_errors),
        decided=len(decided_errors) / len(panel.others),
        right_if_decided=right_if_decided,
        is_covered=_is_covered(right_if_decided, table.estimate),
        wrong_after_review=compute_wrong_after_review(errors),
        wrong_after_random_review=compute_wrong_after_random_review(errors),
        best_wrong_after_review=compute_wrong_after_review(best_errors),
        best_wrong_after_random_review=compute_wrong_after_random_review(best_errors),
    )


def _is_covered(accuracy: float, estimate: AccuracyEstimate | None) -> bool:
    return estimate is not None and estimate.low <= accuracy <= estimate.high


def _list_best_model_errors(recordings: Recordings, panel: Panel) -> list[bool]:
    """Return whether the best model is wrong on each row, its least confident one first."""
    best = min(panel.models, key=recordings.ranking.index)
    replies = {question: recordings.replies[question][best] for question in panel.others}
    order = sorted(replies, key=lambda question: _rank_confidence(replies[question]))
    return [replies[question].answer != recordings.right_answers[question] for question in order]


def _rank_confidence(reply: RecordedReply) -> tuple[bool, int]:
    return bool(reply.answer), reply.confidence or 0


def format_scores(scores_by_kind: Mapping[str, Sequence[PanelScore]]) -> str:
    """Return a table with a column for each kind of panel."""
    columns = [_format_column(scores) for scores in scores_by_kind.values()]
    rows = ([label, *(column[label] for column in columns)] for label in columns[0])
    return format_table(["", *scores_by_kind], rows)


def _format_column(scores: Sequence[PanelScore]) -> dict[str, str]:
    def average(field: str) -> float:
        return fmean(getattr(score, field) for score in scores)

    def format_share(field: str) -> str:
        return format_percent(average(field))

    gains = [100 * (score.right - score.best_right) for score in scores]
    standard_error = stdev(gains) / math.sqrt(len(gains))
    is_met = -fmean(gains) <= GOAL_POINTS_BEHIND_MAX and average("samples") <= GOAL_SAMPLES_MAX
    close_panels = sum(-gain <= GOAL_POINTS_BEHIND_MAX for gain in gains)
    covered_panels = sum(score.is_covered for score in scores)
    reviewed = f"Wrong after reviewing {REVIEWED_PERCENT} %"
    return {
        "Right in turn": format_share("right_in_turn"),
        "Right by record": format_share("right"),
        "Right with the best model, in hindsight": format_share("best_right"),
        "By record minus the best model, in points": f"{fmean(gains):+.2f} ± {standard_error:.2f}",
        "Samples a row in turn": f"{average('samples_in_turn'):.2f}",
        "Samples a row by record": f"{average('samples'):.2f}",
        "The same with the known rows' samples": f"{average('samples_with_known'):.2f}",
        "**Goal**": "met" if is_met else "**missed**",
        f"Panels at most {GOAL_POINTS_BEHIND_MAX} points behind": (
            f"{close_panels} of {len(scores)}"
        ),
        "The worst panel, in points": f"{min(gains):+.1f}",
        "Decided": format_share("decided"),
        "Right among the decided": format_share("right_if_decided"),
        "Panels whose 95 % interval covers that": f"{covered_panels} of {len(scores)}",
        f"{reviewed}, most doubtful first": format_share("wrong_after_review"),
        "The same at random": format_share("wrong_after_random_review"),
        "The same for the best model, by its confidence": format_share("best_wrong_after_review"),
        "The same for the best model, at random": format_share("best_wrong_after_random_review"),
    }
