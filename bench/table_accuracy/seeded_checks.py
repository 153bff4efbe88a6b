"""Checks random rows of seeded tables, and compares waggle's bound with the rows that are wrong."""

from __future__ import annotations

import math
import random
from bisect import bisect_left
from collections.abc import Sequence
from itertools import pairwise
from statistics import median_high

from msgspec import Struct

from bench.decide.tables import format_table
from bench.table_accuracy.review import format_percent
from waggle.agents.tables.spot_checks import (
    RowReview,
    list_rows_to_check,
    order_at_random,
    summarize_spot_checks,
)
from waggle.agents.tables.table_result import DecidedRow

GOAL_COVERAGE = 0.95
TARGET_PERCENT = 5
CHECKS_MAX = 1000
COPIED_PERCENT = 20
DOUBTFUL_PERCENT = 10


class TableKind(Struct, frozen=True):
    """The size and the error rate of some tables, and how many of them are drawn."""

    rows: int
    wrong_percent: int
    tables: int


TABLE_KINDS = (
    TableKind(rows=200, wrong_percent=2, tables=400),
    TableKind(rows=200, wrong_percent=8, tables=400),
    TableKind(rows=200, wrong_percent=25, tables=200),
    TableKind(rows=1000, wrong_percent=2, tables=100),
    TableKind(rows=1000, wrong_percent=8, tables=100),
    TableKind(rows=4000, wrong_percent=2, tables=50),
)


class Reading(Struct, frozen=True):
    """The state of a table after some checks, in rows."""

    bound: float
    """Infinite while waggle states none."""
    wrong: int
    unchecked: int


class SeededReview:
    """A table of decided rows, and a person who notices every error."""

    def __init__(self, kind: TableKind, seed: str, *, starts_with_doubtful: bool) -> None:
        generator = random.Random(f"{seed} {kind.rows} {kind.wrong_percent}")
        copied = kind.rows * COPIED_PERCENT // 100
        tasks = [generator.randbytes(16).hex() for _ in range(kind.rows - copied)]
        weights = [1 / rank for rank in range(1, len(tasks) + 1)]
        copies = generator.choices(tasks, weights, k=copied)
        self._rows = [
            DecidedRow(number=number, status="decided", task=task)
            for number, task in enumerate(tasks + copies, 1)
        ]
        self._wrong = {task for task in tasks if 100 * generator.random() < kind.wrong_percent}
        self._doubtful: set[str] = set()
        if starts_with_doubtful:
            by_doubt = sorted(tasks, key=lambda task: generator.gauss(-(task in self._wrong), 1))
            self._doubtful.update(by_doubt[: len(tasks) * DOUBTFUL_PERCENT // 100])
        order = [row.task for row in list_rows_to_check(self._rows)]
        self.queue = [task for task in order if task not in self._doubtful][:CHECKS_MAX]
        self._wrong_allowed = kind.rows * TARGET_PERCENT // 100
        self._readings: dict[int, Reading] = {}

    def read(self, checks: int) -> Reading:
        """Return the state after the first `checks` rows of the queue."""
        if checks not in self._readings:
            reviewed = self._doubtful.union(self.queue[:checks])
            by_task = dict.fromkeys(reviewed, RowReview.CONFIRMED)
            by_task.update(dict.fromkeys(reviewed & self._wrong, RowReview.CORRECTED))
            reviews = [by_task.get(row.task, RowReview.UNCHECKED) for row in self._rows]
            summary = summarize_spot_checks(self._rows, reviews)
            left = self._wrong - reviewed
            self._readings[checks] = Reading(
                bound=math.inf if summary.wrong_at_most is None else summary.wrong_at_most,
                wrong=sum(row.task in left for row in self._rows),
                unchecked=summary.unchecked,
            )
        return self._readings[checks]

    def _list_stretches(self) -> list[range]:
        """Return the numbers of checks, split wherever one more error counts."""
        places = {task: checks for checks, task in enumerate(self.queue, 1)}
        starts = {0, len(self.queue) + 1}
        checks = 0
        # A copy or a doubtful row counts as soon as the rows before it are checked.
        for row in order_at_random(self._rows):
            if row.task not in self._doubtful:
                checks = max(checks, places.get(row.task, len(self.queue) + 1))
            if row.task in self._wrong:
                starts.add(checks)
        return [range(*ends) for ends in pairwise(sorted(starts))]

    def holds_at_every_check(self) -> bool:
        """Return whether the bound is never below the number of rows that are still wrong."""
        for stretch in self._list_stretches():
            # Between errors the bound only falls, unless it gives way to all unchecked rows.
            for checks in reversed(stretch):
                reading = self.read(checks)
                if reading.bound < reading.wrong:
                    return False
                if reading.bound != reading.unchecked or not reading.wrong:
                    break
        return True

    def count_checks_to_target(self) -> float:
        """Return after how many checks the bound reaches the target, or infinity if it does not."""

        def is_reached(checks: int) -> bool:
            return self.read(checks).bound <= self._wrong_allowed

        for stretch in self._list_stretches():
            if is_reached(stretch[-1]):
                return stretch[bisect_left(stretch, x=True, key=is_reached)]
        return math.inf


def _format_coverage(held: Sequence[bool]) -> list[str]:
    standard_error = math.sqrt(GOAL_COVERAGE * (1 - GOAL_COVERAGE) / len(held))
    share = sum(held) / len(held)
    is_met = share >= GOAL_COVERAGE - 2 * standard_error
    coverage = f"{format_percent(share)} ({sum(held):,} of {len(held):,})"
    return [coverage, "met" if is_met else "**missed**"]


def report_spot_checks(seed: int, tables: int | None) -> str:
    """Return the page's section. `tables` replaces the number of tables of each kind."""
    lines = []
    for starts_with_doubtful, first in ((False, "no"), (True, "yes")):
        all_held = []
        for kind in TABLE_KINDS:
            held = []
            needed = []
            for index in range(tables or kind.tables):
                table_seed = f"{seed} {index}"
                review = SeededReview(kind, table_seed, starts_with_doubtful=starts_with_doubtful)
                held.append(review.holds_at_every_check())
                needed.append(review.count_checks_to_target())
            all_held += held
            median = median_high(needed)
            checks = f"{median:,}" if median <= CHECKS_MAX else f"over {CHECKS_MAX:,}"
            size = [f"{kind.rows:,}", f"{kind.wrong_percent} %"]
            lines.append([first, *size, *_format_coverage(held), checks])
        lines.append([first, "**all**", "", *_format_coverage(all_held), ""])
    header = ["Doubtful rows first", "Rows", "Wrong", "The bound holds at every check", "Goal"]
    table = format_table([*header, f"Median checks to reach {TARGET_PERCENT} %"], lines)
    return f"## Results of spot checks\n\nThe tables are drawn with seed {seed}.\n\n{table}"
