"""Compare agents that keep their own logs with agents that use a coordinator.

     python -m bench coordination [--nights 100] [--data DIR] [--real] [--out FILE]

Writes the article and its plots. Results that need real workers, etcd or recorded attempts are
stored in `measured.json` and measured again only on request. With fewer runs than the default, the
article's claims are not checked.
"""

from __future__ import annotations

import argparse
import random
import tempfile
from pathlib import Path

import msgspec

from bench.coordination import article, plots, raft, real
from bench.coordination.attempts import AttemptPool, draw_attempt_pool, read_recorded_attempts
from bench.coordination.figures import (
    CHECKS,
    MORE_CUTS,
    NIGHTS,
    ROWS,
    Estimate,
    Simulations,
    compute_figures,
)
from bench.coordination.protocols import SERVER
from bench.pages import get_page, write_results
from bench.speed.timing import report_progress
from waggle import __version__

MEASURED = Path(__file__).with_name("measured.json")
OUT = get_page("coordination")
SEED = 1


def measure_real_systems(measured: article.Measured, pool: AttemptPool) -> None:
    """Validate the model with real programs. This takes about an hour."""
    with tempfile.TemporaryDirectory(prefix="waggle-bet-") as name:
        directory = Path(name)
        measured.raft = raft.measure_raft(directory / "etcd")
        measured.real = [
            real.run_real_workers(directory / f"night-{cut}-{number}", pool, seed, cut)
            for cut in real.CUTS
            for number, seed in enumerate(real.SEEDS)
        ]


def simulate_recorded_attempts(directory: Path, nights: int) -> dict[str, Estimate]:
    """Simulate `nights` queue runs with recorded attempts."""
    simulations = Simulations(read_recorded_attempts(directory), nights)
    return {
        "append": simulations.estimate_correct(cut=0.2),
        "server": simulations.estimate_correct(cut=0.2, protocol=SERVER),
    }


def write_article(out: Path, measured: article.Measured, pool: AttemptPool, count: int) -> None:
    """Run all simulations, and write the article and its plots."""
    nights = Simulations(pool, count)
    facts = article.Facts(
        model=compute_figures(nights),
        measured=measured,
    )
    tables = {
        "protocols": article.format_protocol_table(nights),
        "real": article.format_validation_table(measured.real),
        "rates": article.format_rate_table(),
    }
    template = article.TEXT.read_text("utf-8")
    text = article.render_article(template, facts, tables, count, checked=count >= NIGHTS)
    write_results(out, text)
    lines = {
        ", ".join(protocol.name for protocol in group): [
            nights.estimate_correct(protocol=group[0], cut=cut) for cut in MORE_CUTS
        ]
        for group in ROWS
        if not group[0].merge_s
    }
    plots.write_outage_plot(out.with_name("coordination-outages.svg"), MORE_CUTS, lines)
    bars = {
        name: (nights.estimate_correct(checks=checks), nights.estimate_wrong(checks=checks))
        for name, checks in CHECKS.items()
    }
    plots.write_checks_plot(out.with_name("coordination-checks.svg"), bars)


def main() -> None:
    """Take the requested measurements, run the simulations and write the article."""
    parser = argparse.ArgumentParser(
        prog="python -m bench coordination",
        description="Compare append-only logs with coordination protocols.",
    )
    parser.add_argument("--nights", type=int, default=NIGHTS)
    parser.add_argument(
        "--data", type=Path, help="a directory with recorded attempts (attempts.csv.gz)"
    )
    parser.add_argument("--real", action="store_true", help="also run real workers and etcd")
    parser.add_argument("--out", type=Path, default=OUT)
    options = parser.parse_args()
    if options.nights < NIGHTS and options.out == OUT:
        parser.error(
            f"fewer than {NIGHTS} runs are inconclusive; pass --out to write them elsewhere"
        )
    measured = msgspec.json.decode(MEASURED.read_bytes(), type=article.Measured)
    pool = draw_attempt_pool(random.Random(SEED))
    if options.data:
        measured.recorded = simulate_recorded_attempts(options.data, options.nights)
        measured.recorded_version = __version__
    if options.real:
        measure_real_systems(measured, pool)
        measured.real_version = __version__
    if options.data or options.real:
        MEASURED.write_bytes(msgspec.json.format(msgspec.json.encode(measured), indent=1) + b"\n")
    report_progress(
        f"simulating {options.nights} queue runs for each setting; this takes a few minutes"
    )
    write_article(options.out, measured, pool, options.nights)


if __name__ == "__main__":
    main()
