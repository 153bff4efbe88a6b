"""Label a table of cities with two real models, and update the page. Needs Ollama."""

from __future__ import annotations

import argparse
from pathlib import Path

from tests.support.ollama import has_ollama

from bench.pages import get_page, write_results_section
from bench.speed.fixtures import isolate_environment
from bench.table_accuracy.cities import CITIES_PER_CONTINENT, CONTINENTS, draw_cities
from bench.table_accuracy.labeling import label_cities
from bench.table_accuracy.predictions import ScoredTable, format_confidences

ROWS_MAX = CITIES_PER_CONTINENT * len(CONTINENTS)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench table-models", description=__doc__)
    parser.add_argument("--known", type=int, default=100, help="known rows (default: 100)")
    parser.add_argument("--others", type=int, default=200, help="other rows (default: 200)")
    parser.add_argument(
        "--directory",
        type=Path,
        default=Path.home() / ".cache" / "waggle-table-models",
        help="for Ollama's files and the table, from which a run continues",
    )
    parser.add_argument("--out", type=Path, default=get_page("table-models"))
    options = parser.parse_args()
    if min(options.known, options.others) < 1:
        parser.error("--known and --others must be at least 1")
    if options.known + options.others > ROWS_MAX:
        parser.error(f"--known and --others must add up to at most {ROWS_MAX}")
    if not has_ollama():
        parser.error("Ollama is not installed")
    return options


def main() -> None:
    """Label the cities, print the predictions beside the outcome, and write the page."""
    options = parse_options()
    directory = options.directory.resolve()
    isolate_environment(directory)
    cities = draw_cities()[: options.known + options.others]
    labeling = label_cities(directory, cities, options.known)
    scored = ScoredTable(labeling.table, cities)
    tables = [scored.format_predictions(), scored.format_review(), format_confidences(labeling)]
    section = "\n\n".join(["## Results with real models", *tables])
    print(section)
    write_results_section(options.out, section)


if __name__ == "__main__":
    main()
