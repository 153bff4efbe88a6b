"""Measure waggle's speed.

    python -m bench speed [--out docs/benchmarks/speed.md] [--work DIR]
    python -m bench speed --quick --out FILE

This writes the results, with their plots in the same directory.
`--quick` uses small sizes that only show that everything runs.
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from pathlib import Path

from bench.pages import get_page, write_results
from bench.speed import (
    appending,
    check_overhead,
    commands,
    contention,
    fixtures,
    machine_info,
    once_effects,
    pack_size,
    plots,
    race_overhead,
    ranking_reads,
    rebuild,
    scaling,
    shared_state,
    sync,
    vote_logs,
    web_ui,
)
from bench.speed.child import ROOT
from bench.speed.sizes import FULL, QUICK, Sizes
from bench.speed.table import Section

_QUICK_WARNING = "These are small sizes that only show that everything runs."
OUT = get_page("speed")


def run_benchmarks(sizes: Sizes, work: Path, out: Path) -> list[Section]:
    """Run all measurements in new directories under `work`, and save the plots next to `out`."""
    appends, packs = (part.measure(sizes, work) for part in (appending, pack_size))
    steps = vote_logs.build_vote_logs(sizes, work)
    rebuilds, times = rebuild.measure(sizes, steps)
    choices, reads = ranking_reads.measure(sizes, steps, work)
    read = next(step for step in steps if step.votes == sizes.goal_vote_count)
    processes = commands.measure(sizes, read, work)
    test_runs = [
        part.measure(sizes, work) for part in (check_overhead, race_overhead, scaling, web_ui)
    ]
    syncs = sync.measure(sizes, steps, work)
    states = shared_state.measure(sizes, work)
    effects = [part.measure(sizes, work) for part in (once_effects, contention)]
    counts = [step.votes for step in steps]
    axes = ("votes in the log", "time to read a ranking, ms")
    plots.draw_plot(out.with_name(choices.plot), counts, reads, scale=1e-3, axes=axes)
    axes = ("committed entries", "time to rebuild the view, s")
    plots.draw_plot(out.with_name(rebuilds.plot), counts, times, scale=1.0, axes=axes)
    return [appends, choices, rebuilds, packs, processes, *test_runs, *syncs, *states, *effects]


def summarize_goals(sections: list[Section]) -> list[str]:
    """Return lines that say how many goals were met and which were missed."""
    judged = [row for section in sections for row in section.rows if row.goals]
    missed = [row.label for row in judged if not row.meets_goals]
    headline = f"{len(judged) - len(missed)} of {len(judged)} rows with a goal met it."
    return [headline, *(["", "Missed:", "", *(f"- {label}" for label in missed)] if missed else [])]


def main() -> None:
    """Run the measurements, then write and print the document."""
    parser = argparse.ArgumentParser(
        prog="python -m bench speed", description="Measure waggle's speed."
    )
    parser.add_argument("--quick", action="store_true", help="use small sizes (requires --out)")
    parser.add_argument(
        "--out", type=Path, help="output document (default: docs/benchmarks/speed.md)"
    )
    parser.add_argument(
        "--work",
        type=Path,
        default=ROOT / "build",
        help=(
            "directory for test repositories, on a local disk rather than in memory (default: "
            "build/)"
        ),
    )
    options = parser.parse_args()
    if options.quick and options.out is None:
        parser.error("--quick results are not worth documenting; choose another file with --out")
    out: Path = (options.out or OUT).resolve()
    started, load = time.monotonic(), os.getloadavg()[0]
    for directory in (out.parent, options.work):
        directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=options.work) as name:
        work = Path(name).resolve()
        fixtures.isolate_environment(work)
        sections = run_benchmarks(QUICK if options.quick else FULL, work, out)
        machine = machine_info.format_machine_info(work, load)
    command = "python -m bench speed --quick" if options.quick else "python -m bench speed"
    provenance = f"Measured with `{command}` in {time.monotonic() - started:.0f} s."
    warning = [_QUICK_WARNING, ""] if options.quick else []
    head = [provenance, "", *warning, *machine, "", *summarize_goals(sections), ""]
    text = "\n".join([*head, *(line for section in sections for line in section.format_markdown())])
    write_results(out, text)
    print(text)


if __name__ == "__main__":
    main()
