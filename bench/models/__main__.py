"""Measure chains of `space.decide` with real models, and update the page. Needs Ollama."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path

from tests.support.ollama import has_ollama

from bench.models.arms import ARMS
from bench.models.measurement import measure_arms
from bench.models.records import RECORDS_FILE, replace_arms
from bench.models.workload import CHAINS, FIRST_SEED
from bench.speed.fixtures import isolate_environment


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench models", description=__doc__)
    parser.add_argument("arms", nargs="*", metavar="ARM", help=f"{', '.join(ARMS)} (default: all)")
    parser.add_argument("--chains", type=int, default=CHAINS, metavar="N")
    parser.add_argument("--seed", type=int, default=FIRST_SEED, help="that of the first chain")
    parser.add_argument(
        "--directory",
        type=Path,
        default=Path.home() / ".cache" / "waggle-models",
        help="for Ollama's files and the finished chains, from which a run continues",
    )
    parser.add_argument("--records", type=Path, default=RECORDS_FILE)
    options = parser.parse_args()
    if unknown := set(options.arms) - set(ARMS):
        parser.error(f"unknown arm {min(unknown)}; choose from {', '.join(ARMS)}")
    if not has_ollama():
        parser.error("Ollama is not installed")
    return options


def main() -> None:
    """Run the requested arms, and save their records."""
    options = parse_options()
    directory = options.directory.resolve()
    isolate_environment(directory)
    seeds = range(options.seed, options.seed + options.chains)
    records = asyncio.run(measure_arms(directory, options.arms or list(ARMS), seeds))
    replace_arms(options.records, records)


if __name__ == "__main__":
    main()
