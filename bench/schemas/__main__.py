"""Count the schemas from Pydantic and Zod that waggle applies as those libraries do."""

from __future__ import annotations

import argparse
import json
from pathlib import Path
from typing import Any

from bench.decide.tables import format_table
from bench.pages import get_page, write_results
from bench.schemas import verdicts


def read_cases() -> list[dict[str, Any]]:
    lines = Path(__file__).with_name("cases.jsonl").read_text("utf-8").splitlines()
    return [json.loads(line) for line in lines]


def measure_cases() -> str:
    """Return how many cases waggle applies rightly, and a table of the others."""
    cases = read_cases()
    misses = [(case["library"], case["name"], verdicts.find_miss(case)) for case in cases]
    rows = [(library, name, miss) for library, name, miss in misses if miss]
    summary = f"{len(cases) - len(rows)} of {len(cases)} schemas are applied rightly."
    return f"{summary}\n\n{format_table(('Library', 'Schema', 'Difference'), rows)}"


def main() -> None:
    """Apply every case, and write the page."""
    parser = argparse.ArgumentParser(prog="python -m bench schemas", description=__doc__)
    parser.add_argument("--out", type=Path, default=get_page("schemas"))
    options = parser.parse_args()
    results = measure_cases()
    print(results)
    write_results(options.out, results)


if __name__ == "__main__":
    main()
