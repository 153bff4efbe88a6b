"""Draws the report's two plots as SVG."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import matplotlib as mpl
from matplotlib.figure import Figure

from bench.speed.table import Row
from bench.speed.timing import Samples


def draw_plot(
    path: Path, counts: Sequence[int], rows: Sequence[Row], *, scale: float, axes: tuple[str, str]
) -> None:
    """Plot medians and their ranges against `counts`, on logarithmic axes.

    `axes` holds the two axis labels. Times are shown as multiples of `scale` seconds.
    """
    # Omit the date and fix the ids, so that equal figures give identical files.
    with mpl.rc_context({"svg.hashsalt": "waggle", "svg.fonttype": "none"}):
        figure = Figure(figsize=(6.4, 3.6), layout="constrained")
        plot = figure.add_subplot()
        lines: list[tuple[str, list[Samples], str]] = [
            ("waggle", [row.measured for row in rows], "o-"),
            (
                rows[0].baseline_label.replace("`", ""),
                [row.baseline for row in rows if row.baseline],
                "s--",
            ),
        ]
        for label, samples, style in lines:
            medians = [series.median / scale for series in samples]
            below = [(series.median - min(series.values)) / scale for series in samples]
            above = [(max(series.values) - series.median) / scale for series in samples]
            plot.errorbar(counts, medians, (below, above), fmt=style, capsize=3, label=label)
        plot.set(xscale="log", yscale="log", xlabel=axes[0], ylabel=axes[1])
        plot.grid(visible=True, alpha=0.3)
        plot.legend()
        figure.savefig(path, format="svg", metadata={"Date": None})
