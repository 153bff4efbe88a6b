"""The report's tables: each row has a figure, its baseline, their ratio, and any goals."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from bench.speed.timing import Samples, format_quantity

_HEADER = ("Measurement", "waggle", "Baseline", "Ratio", "Goal", "Met", "Repetitions")


@dataclass(frozen=True, slots=True, kw_only=True)
class Goal:
    """A limit on the ratio to the baseline, or on the figure itself."""

    limit: float
    of: Literal["ratio", "figure"] = "ratio"
    at_least: bool = False

    def format_limit(self, unit: str) -> str:
        """Return the goal as text."""
        sign = "≥" if self.at_least else "≤"
        return (
            f"{sign} "
            f"{f'{self.limit:g}x' if self.of == 'ratio' else format_quantity(self.limit, unit)}"
        )

    def is_met(self, figure: float, ratio: float | None) -> bool:
        """Return whether the medians are within the limit."""
        value = ratio if self.of == "ratio" else figure
        if value is None:
            raise ValueError("a goal for a ratio needs a baseline")
        return value >= self.limit if self.at_least else value <= self.limit


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One measurement compared with its baseline."""

    label: str
    measured: Samples
    baseline: Samples | None = None
    baseline_label: str = ""
    goals: tuple[Goal, ...] = ()

    @property
    def ratio(self) -> float | None:
        """The measured median divided by the baseline's."""
        if self.baseline is None or not self.baseline.median:
            return None
        return self.measured.median / self.baseline.median

    @property
    def meets_goals(self) -> bool | None:
        """Whether every goal is met; None if there are no goals."""
        if not self.goals:
            return None
        return all(goal.is_met(self.measured.median, self.ratio) for goal in self.goals)

    def format_cells(self) -> tuple[str, ...]:
        """Return the cells of this table row."""
        return (
            self.label,
            str(self.measured),
            f"{self.baseline}: {self.baseline_label}" if self.baseline else "-",
            "-" if self.ratio is None else f"{self.ratio:.2f}x",
            ", ".join(goal.format_limit(self.measured.unit) for goal in self.goals) or "-",
            {True: "yes", False: "**no**", None: "-"}[self.meets_goals],
            str(self.measured.n),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Section:
    """One subject of the report: a description of the setup, and its rows."""

    title: str
    setting: str
    rows: tuple[Row, ...]
    plot: str = ""
    """The file name of a plot next to the report; empty if there is none."""

    def format_markdown(self) -> list[str]:
        """Return the section as lines of Markdown."""
        table = [
            "| " + " | ".join(row) + " |" for row in (_HEADER, *map(Row.format_cells, self.rows))
        ]
        table.insert(1, "|---" * len(_HEADER) + "|")
        plot = ["", f"![{self.title}]({self.plot})"] if self.plot else []
        return [f"## {self.title}", "", self.setting, "", *table, *plot, ""]
