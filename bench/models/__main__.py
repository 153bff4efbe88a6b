"""Measure chains of `space.decide` with real models, and update the page. Needs Ollama."""

from __future__ import annotations

import argparse
import asyncio
import sys
from pathlib import Path

from tests.support.ollama import has_ollama

from bench.models.arms import ARMS
from bench.models.measurement import measure_arms
from bench.models.records import RECORDS_FILE, read_records, replace_arms
from bench.models.replay import find_differences, list_voted_steps
from bench.models.scores import format_scores
from bench.models.workload import CHAINS, FIRST_SEED
from bench.pages import get_page, replace_results_block
from bench.speed.fixtures import isolate_environment
from waggle import __version__


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench models", description=__doc__)
    parser.add_argument("arms", nargs="*", metavar="ARM", help=f"{', '.join(ARMS)} (default: all)")
    parser.add_argument(
        "--chains", type=int, default=CHAINS, metavar="N", help=f"default: {CHAINS}"
    )
    parser.add_argument("--seed", type=int, default=FIRST_SEED, help="that of the first chain")
    parser.add_argument(
        "--directory",
        type=Path,
        default=Path.home() / ".cache" / "waggle-models",
        help="for Ollama's files and the finished chains, from which a run continues",
    )
    parser.add_argument(
        "--records", type=Path, default=RECORDS_FILE, help="keeps the replies of every arm"
    )
    parser.add_argument(
        "--recorded", action="store_true", help="ask no model, and only score the records"
    )
    parser.add_argument("--out", type=Path, default=get_page("models"))
    options = parser.parse_args()
    if unknown := set(options.arms) - set(ARMS):
        parser.error(f"unknown arm {min(unknown)}; choose from {', '.join(ARMS)}")
    if options.chains < 1:
        parser.error("--chains must be at least 1")
    if options.recorded and not options.records.is_file():
        parser.error(f"{options.records} does not exist")
    if not (options.recorded or has_ollama()):
        parser.error("Ollama is not installed; --recorded needs none")
    return options


def report_records(path: Path) -> str:
    """Return the results for the records in `path`. Exit if `decide` differs from the loop."""
    records = read_records(path)
    try:
        table = format_scores(records)
    except ValueError as error:
        sys.exit(f"The page was not changed: {error}. The records are in {path}.")
    voted = list_voted_steps(records)
    if differences := asyncio.run(find_differences(voted)):
        sys.exit("\n".join(["The page was not changed, because these steps differ:", *differences]))
    if not voted:
        return table
    open_count = sum(step.record.chosen is None for step in voted)
    return (
        f"{table}\n\nFed the same replies, `decide` of waggle {__version__} and a plain loop agree "
        f"on all {len(voted)} steps with a lead of 2, of which {open_count} stay open."
    )


def main() -> None:
    """Run the requested arms, print the results of all recorded arms, and write the page."""
    options = parse_options()
    directory = options.directory.resolve()
    isolate_environment(directory)
    if not options.recorded:
        seeds = range(options.seed, options.seed + options.chains)
        records = asyncio.run(measure_arms(directory, options.arms or list(ARMS), seeds))
        replace_arms(options.records, records)
    results = report_records(options.records)
    print(results)
    replace_results_block(options.out, results)


if __name__ == "__main__":
    main()
