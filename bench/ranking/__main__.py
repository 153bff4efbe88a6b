"""Replay recorded answers through waggle's vote weights and others, and write the benchmark.

  python -m bench ranking --data DIR [--out FILE] [--seed N] [--draws N]

Methods that need extra packages are skipped if those are not installed.
"""

from __future__ import annotations

import argparse
import importlib.util
import os
import statistics
import textwrap
from collections.abc import Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import cache
from pathlib import Path
from random import Random

from bench.pages import get_page, write_results
from bench.ranking.replay import (
    Method,
    Table,
    compute_accuracy,
    draw_poll,
    load,
    score_by_best_record,
    score_by_plurality,
    score_by_voter_weights,
)

DRAWS = 5
POOLS = (
    "any strength", "alike", "hard tasks", "half hidden copies", "a third lie",
    "lie after a good record", "half new",
)  # fmt: skip
SOURCE_COUNTS = (3, 5, 10, 20)
KNOWN_OUTCOME_COUNTS = (0, 5, 30, 300)
DETAILED_OUTCOME_COUNT = 30
"""The second table shows the accuracy for this many known outcomes."""
OURS, PLURALITY, UNSUPERVISED = "waggle", "most votes", "Dawid-Skene"
_HEAD = """\
The data has the answers of {models} models to {questions} questions. Each cell uses {draws} draws
of voters and tasks.{left_out}

## Lead over the best alternative

Each cell is waggle's lead, in percentage points with a 95 % interval, over whichever alternative
turned out best for that cell. The columns give the number of known outcomes. Bold means that
waggle is behind by more than the interval. {summary}
"""

_QUICK_RUN_NOTE = " Dawid-Skene was left out of this quick run."

Shares = Mapping[str, float]
Cells = Mapping[tuple[str, int, int], Sequence[Shares]]


def list_methods(*, quick: bool = False) -> dict[str, Method]:
    """Return the ranking methods whose packages are installed. `quick` omits the slow ones."""
    results: dict[str, Method] = {
        OURS: score_by_voter_weights,
        PLURALITY: score_by_plurality,
        "best record": score_by_best_record,
    }
    if importlib.util.find_spec("crowdkit"):
        from bench.ranking import baselines

        results["fitted weights"] = baselines.fit_logistic_weights
        if not quick:
            results[UNSUPERVISED] = results["Dawid-Skene with known answers"] = (
                baselines.dawid_skene
            )
    return results


@cache
def _load_table(directory: Path) -> Table:
    return load(directory)


def measure(job: tuple[Path, str, int, str, bool]) -> Mapping[int, Shares] | None:
    """Draw one sample, and return each method's accuracy by the number of known answers."""
    directory, pool, k, seed, quick = job
    poll = draw_poll(_load_table(directory), pool, k, Random(seed))
    if poll is None:
        return None
    results: dict[int, dict[str, float]] = {truths: {} for truths in KNOWN_OUTCOME_COUNTS}
    done: dict[tuple[Method, int], float] = {}
    for name, method in list_methods(quick=quick).items():
        for truths in KNOWN_OUTCOME_COUNTS:
            known = 0 if name in {PLURALITY, UNSUPERVISED} else truths
            if (method, known) not in done:
                done[method, known] = compute_accuracy(poll, method(poll, known))
            results[truths][name] = done[method, known]
    return results


def replay(directory: Path, draws: int, seed: int, *, quick: bool) -> Cells:
    """Measure every cell, using all cores."""
    jobs = [
        (directory, pool, k, f"{seed}/{pool}/{k}/{number}", quick)
        for pool in POOLS
        for k in SOURCE_COUNTS
        for number in range(draws)
    ]
    cells: dict[tuple[str, int, int], list[Shares]] = {}
    with ProcessPoolExecutor(os.cpu_count()) as workers:
        for (_, pool, k, *_), results in zip(jobs, workers.map(measure, jobs), strict=True):
            for truths, shares in (results or {}).items():
                cells.setdefault((pool, k, truths), []).append(shares)
    return cells


def compute_lead(shares: Sequence[Shares]) -> tuple[float, float]:
    """Return the lead over the best other method and half its 95 % interval, in points."""
    others = [name for name in shares[0] if name != OURS]
    best_other = max(others, key=lambda name: statistics.mean(item[name] for item in shares))
    leads = [100 * (item[OURS] - item[best_other]) for item in shares]
    degrees_of_freedom = len(leads) - 1
    # Student's t quantile, expanded around the normal one (Abramowitz and Stegun, 26.7.5).
    z = 1.96
    factor = (
        z
        + (z**3 + z) / (4 * degrees_of_freedom)
        + (5 * z**5 + 16 * z**3 + 3 * z) / (96 * degrees_of_freedom**2)
    )
    return statistics.mean(leads), factor * statistics.stdev(leads) / len(leads) ** 0.5


def format_tables(cells: Cells) -> list[str]:
    """Return the table of leads, and the accuracies behind one of its columns."""
    names = list(next(iter(cells.values()))[0])
    leads = [
        f"| Scenario, voters | {' | '.join(map(str, KNOWN_OUTCOME_COUNTS))} |",
        "|---" * (len(KNOWN_OUTCOME_COUNTS) + 1) + "|",
    ]
    figures = [f"| Scenario, voters | {' | '.join(names)} |", "|---" * (len(names) + 1) + "|"]
    for pool, k in dict.fromkeys((pool, k) for pool, k, _ in cells):
        row = []
        for truths in KNOWN_OUTCOME_COUNTS:
            mean, half = compute_lead(cells[pool, k, truths])
            mark = "**" if mean + half < 0 else ""
            row.append(f"{mark}{mean:+.1f} ± {half:.1f}{mark}")
        leads.append(f"| {pool}, {k} | {' | '.join(row)} |")
        shares = cells[pool, k, DETAILED_OUTCOME_COUNT]
        means = [f"{100 * statistics.mean(item[name] for item in shares):.1f}" for name in names]
        figures.append(f"| {pool}, {k} | {' | '.join(means)} |")
    return [
        *leads,
        "",
        f"## Accuracy with {DETAILED_OUTCOME_COUNT} known outcomes, in percent",
        "",
        *figures,
    ]


def _format_summary(cells: Cells) -> str:
    leads = [compute_lead(shares) for shares in cells.values()]
    behind = sum(mean < 0 for mean, _ in leads)
    surely = sum(mean + half < 0 for mean, half in leads)
    return (
        f"waggle's mean is behind in {behind} of {len(cells)} cells, and by more than the "
        f"interval in {surely}."
    )


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the benchmark and write its page."""
    parser = argparse.ArgumentParser(prog="python -m bench ranking", description=__doc__)
    parser.add_argument(
        "--data", required=True, type=Path, help="directory that contains answers.csv.gz"
    )
    parser.add_argument("--out", default=get_page("ranking"), type=Path)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--draws", type=int, default=DRAWS, help="at least 2")
    about = "skip Dawid-Skene, which takes most of the time"
    parser.add_argument("--quick", action="store_true", help=about)
    options = parser.parse_args(arguments)
    cells = replay(options.data, options.draws, options.seed, quick=options.quick)
    table = _load_table(options.data)
    head = _HEAD.format(
        draws=options.draws,
        models=len(table.answers),
        questions=len(table.right),
        summary=_format_summary(cells),
        left_out=_QUICK_RUN_NOTE if options.quick else "",
    )
    parts = [textwrap.fill(part, 100, break_on_hyphens=False) for part in head.split("\n\n")]
    text = "\n".join(["\n\n".join(parts), "", *format_tables(cells)])
    write_results(options.out, text)
    print(text)


if __name__ == "__main__":
    main()
