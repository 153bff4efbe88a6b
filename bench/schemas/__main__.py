"""Count the schemas from Pydantic and Zod that waggle applies as those libraries do."""

from __future__ import annotations

import argparse
import json
import subprocess
from pathlib import Path
from typing import Any

from bench.pages import get_page, write_results_section
from bench.schemas import verdicts

CASE_TIMEOUT_S = 30


def read_cases() -> list[dict[str, Any]]:
    lines = Path(__file__).with_name("cases.jsonl").read_text("utf-8").splitlines()
    return [json.loads(line) for line in lines]


def find_miss_with(python: str, case: dict[str, Any]) -> str:
    """Apply `case` with the waggle that is installed for `python`, which may freeze."""
    argv = [python, verdicts.__file__]
    try:
        output = subprocess.check_output(
            argv, input=json.dumps(case), text=True, timeout=CASE_TIMEOUT_S
        )
    except subprocess.TimeoutExpired:
        return f"does not finish in {CASE_TIMEOUT_S} s"
    return output.strip()


def format_section(heading: str, cases: list[dict[str, Any]], misses: list[str]) -> str:
    """Return the results of one version. `misses` has "" for each case that was right."""
    summary = f"{misses.count('')} of {len(cases)} schemas are applied rightly."
    lines = [f"## {heading}", "", summary, "", "| Library | Schema | waggle |", "|---|---|---|"]
    for case, miss in zip(cases, misses, strict=True):
        if miss:
            lines.append(f"| {case['library']} | {case['name']} | {miss} |")
    return "\n".join(lines)


def measure_this_version() -> str:
    cases = read_cases()
    return format_section("This version", cases, [verdicts.find_miss(case) for case in cases])


def measure_other_version(python: str) -> str:
    cases = read_cases()
    version = subprocess.check_output([python, "-m", "waggle", "--version"], text=True).strip()
    return format_section(version, cases, [find_miss_with(python, case) for case in cases])


def main() -> None:
    """Measure one version, and write its section of the page."""
    parser = argparse.ArgumentParser(prog="python -m bench schemas", description=__doc__)
    parser.add_argument("--python", help="measure the waggle that is installed for this Python")
    parser.add_argument("--out", type=Path, default=get_page("schemas"))
    options = parser.parse_args()
    if options.python:
        section = measure_other_version(options.python)
    else:
        section = measure_this_version()
    print(section)
    write_results_section(options.out, section)


if __name__ == "__main__":
    main()
