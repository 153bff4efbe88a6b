"""Formats the tables of results."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from bench.speed.timing import Samples


def format_table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a Markdown table."""
    lines = [_format_row(header), "|" + "---|" * len(header)]
    lines.extend(map(_format_row, rows))
    return "\n".join(lines)


def _format_row(cells: Sequence[object]) -> str:
    return "| " + " | ".join(map(str, cells)) + " |"


def divide_rounds(measured: Samples, baseline: Samples) -> Samples:
    """Return the ratio within each round, in which the machine's speed is most alike."""
    pairs = zip(measured.values, baseline.values, strict=True)
    return Samples(tuple(value / base for value, base in pairs), "times")


def format_goal_cells(ratio: Samples | float, limit: float) -> list[str]:
    """Return the cells for `ratio`, for its `limit`, and for whether its median keeps to that."""
    if not isinstance(ratio, Samples):
        ratio = Samples((ratio,), "times")
    return [str(ratio), f"at most {limit}", "yes" if ratio.median <= limit else "no"]
