"""Compares what the known rows of the cities' table predicted with what its other rows show."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from bench.decide.tables import format_table
from bench.table_accuracy.cities import City
from bench.table_accuracy.labeling import Labeling
from bench.table_accuracy.review import (
    REVIEWED_PERCENT,
    compute_wrong_after_random_review,
    compute_wrong_after_review,
    format_percent,
)
from waggle.agents.tables.table_report import list_rows_to_review
from waggle.agents.tables.table_result import DecidedRow, DecidedTable

COMMONEST_CONFIDENCES_SHOWN = 3


class ScoredTable:
    """`table`, with the right answer of each row from `cities`."""

    def __init__(self, table: DecidedTable, cities: Sequence[City]) -> None:
        self._table = table
        self._cities = cities
        self._others = [row for row in table.rows if row.status != "known"]

    def format_predictions(self) -> str:
        """Return a table of each prediction beside its outcome."""
        header = ["", f"The {self._table.scored} known rows", f"The {len(self._others)} others"]
        return format_table(header, self._iter_predictions())

    def format_review(self) -> str:
        """Return a table of the share of the other rows that is wrong, before and after review."""
        errors = [not self._is_right(row) for row in list_rows_to_review(self._others)]
        header = [
            "Wrong before review",
            f"After the most doubtful {REVIEWED_PERCENT} %",
            f"After a random {REVIEWED_PERCENT} %",
        ]
        shares = [
            sum(errors) / len(errors),
            compute_wrong_after_review(errors),
            compute_wrong_after_random_review(errors),
        ]
        return format_table(header, [[format_percent(share) for share in shares]])

    def _iter_predictions(self) -> Iterator[list[str]]:
        scored = self._table.scored
        others = self._others
        for agent in self._table.agents:
            right = sum(agent.name in self._list_right_agents(row) for row in others)
            cells = [_format_share(agent.right, scored), _format_share(right, len(others))]
            yield [f"Right: `{agent.name}`", *cells]
        estimate = self._table.estimate
        assert estimate is not None, "the models agree on no known row"
        decided = [row for row in others if row.status == "decided"]
        cells = [_format_share(estimate.decided, scored), _format_share(len(decided), len(others))]
        yield ["Decided", *cells]
        interval = (
            f"95 % interval {format_percent(estimate.low)} to {format_percent(estimate.high)}"
        )
        expected = f"{_format_share(estimate.right, estimate.decided)}, {interval}"
        yield ["Right among the decided", expected, self._format_right(decided)]
        open_rows = [row for row in others if row.status == "open"]
        yield ["Right among the open, by their leader", "", self._format_right(open_rows)]
        yield ["Right among all", "", self._format_right(others)]

    def _format_right(self, rows: Sequence[DecidedRow]) -> str:
        return _format_share(sum(map(self._is_right, rows)), len(rows))

    def _is_right(self, row: DecidedRow) -> bool:
        return bool(row.value == self._cities[row.number - 1].continent)

    def _list_right_agents(self, row: DecidedRow) -> list[str]:
        continent = self._cities[row.number - 1].continent
        right = (answer for answer in row.answers if answer.value == continent)
        return [agent for answer in right for agent in answer.agents]


def format_confidences(labeling: Labeling) -> str:
    """Return a table of how often each model stated a confidence, and which."""
    rows = []
    for agent, confidences in labeling.confidences.items():
        stated = Counter(value for value in confidences if value is not None)
        commonest = stated.most_common(COMMONEST_CONFIDENCES_SHOWN)
        values = ", ".join(f"{value} ({count})" for value, count in commonest)
        rows.append([f"`{agent}`", _format_share(stated.total(), len(labeling.table.rows)), values])
    header = ["Model", "Rows with a confidence from 0 to 100", "Commonest values (rows)"]
    return format_table(header, rows)


def _format_share(part: int, whole: int) -> str:
    if not whole:
        return "none"
    return f"{format_percent(part / whole)} ({part} of {whole})"
