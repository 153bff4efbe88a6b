"""Markdown formatting for the reference pages."""

from __future__ import annotations

from collections.abc import Iterable, Sequence


def format_table(headings: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table with the given `headings` and `rows`, without a final newline."""
    return "\n".join(map(_format_row, [headings, ["---"] * len(headings), *rows]))


def _format_row(cells: Sequence[object]) -> str:
    return "| " + " | ".join(str(cell).replace("|", "\\|") for cell in cells) + " |"
