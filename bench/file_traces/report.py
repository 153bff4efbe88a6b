"""The tables of the results, and the goals that they must meet."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from bench.decide.tables import format_table
from bench.file_traces.replay import Counts
from bench.file_traces.traces import WORKLOADS

Results = Mapping[str, Mapping[str, Counts]]
"""The counts by system and workload."""
SYSTEM_TITLES: Mapping[str, str] = {
    "stamp": "With a stamp",
    "plain": "Without a stamp",
    "union": "git's union merge",
    "crdt": "pycrdt",
}
_ALL = tuple(WORKLOADS)
_WITH_TEAMS = tuple(name for name in WORKLOADS if WORKLOADS[name].teams[0].writers > 1)
_WAGGLE = ("stamp", "plain")


class Figure(Struct, frozen=True):
    """A row of the table: a field of `Counts`, summed over some workloads."""

    title: str
    workloads: Sequence[str]
    field: str
    total_field: str = ""
    """The field that the count is a part of."""
    zero_for: Sequence[str] = ()
    """The systems whose goal is a count of 0."""

    def sum_counts(self, counts: Mapping[str, Counts]) -> Counts:
        """Return the sum of `counts` over this figure's workloads."""
        return sum((counts[name] for name in self.workloads), Counts())

    def format_cell(self, counts: Mapping[str, Counts]) -> str:
        """Return the figure for the `counts` of one system."""
        summed = self.sum_counts(counts)
        cell = f"{getattr(summed, self.field):,}"
        if self.total_field:
            cell += f" of {getattr(summed, self.total_field):,}"
        return cell


FIGURES = (
    Figure("Lines lost in `labels`", ("labels",), "lost", "written"),
    Figure("Of those, not reported", ("labels",), "lost_silently"),
    Figure("Lines lost in all workloads", _ALL, "lost", "written", zero_for=("stamp",)),
    Figure("Of those, lost silently", _ALL, "lost_silently", zero_for=_WAGGLE),
    Figure("Of those, reported", _ALL, "lost_reported"),
    Figure("Reported lines that were removed on purpose", _ALL, "false_alarms", "reported"),
    Figure(
        "Lines overwritten before any scan in `no-daemon`", ("no-daemon",), "overwritten", "written"
    ),
    Figure("Lines written in `log`", ("log",), "written"),
    Figure("Surplus copies of them", ("log",), "surplus"),
    Figure("Surplus copies in all workloads", _ALL, "surplus", zero_for=_WAGGLE),
    Figure("Removals undone in `lone-agent`", ("lone-agent",), "undone", "removed", ("stamp",)),
    Figure("Removals undone in `lone-editor`", ("lone-editor",), "undone", "removed"),
    Figure("Removals undone with several writers", _WITH_TEAMS, "undone", "removed"),
    Figure("Traces whose devices diverged", _ALL, "diverged", "traces", zero_for=_WAGGLE),
)


def format_results(results: Results) -> str:
    """Return the table of all figures, with a column for each system in `results`."""
    systems = [system for system in SYSTEM_TITLES if system in results]
    header = ["Figure", *(SYSTEM_TITLES[system] for system in systems)]
    rows = []
    for figure in FIGURES:
        row = [figure.title]
        for system in systems:
            cell = figure.format_cell(results[system])
            if system in figure.zero_for:
                cell += " (goal: 0)"
            row.append(cell)
        rows.append(row)
    return format_table(header, rows)


def find_missed_goals(results: Results) -> Iterator[str]:
    """Yield a sentence for each goal that a system in `results` missed in a workload."""
    for system, counts in results.items():
        title = SYSTEM_TITLES[system]
        for figure in FIGURES:
            if system not in figure.zero_for:
                continue
            for name in figure.workloads:
                if count := getattr(counts[name], figure.field):
                    yield f"{title}: {figure.field} is {count} in {name}, but the goal is 0."
    for name, counts_with_stamp in results.get("stamp", {}).items():
        # Otherwise a build that ignores the option could meet the goals by luck.
        if unstamped := counts_with_stamp.traces - counts_with_stamp.stamped:
            yield f"{SYSTEM_TITLES['stamp']}: {unstamped} traces of {name} ended without one."
