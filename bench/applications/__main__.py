"""Count the applications with a step of CI that waggle neither runs nor names.

Also counts the suite runs of six tasks, and simulates flaky tests.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.applications import ci_steps, flaky, suite_runs
from bench.decide.tables import format_table
from bench.errors import BenchmarkError
from bench.pages import get_page, write_results_section

PARTS = ("ci-steps", "suite-runs", "flaky")
VERIFIED_SHARE_MAX = 0.02
NOT_ACCEPTED_SHARE_MAX = 0.10
HELD_SHARE_MAX = 0.10


class PartReport(NamedTuple):
    """A part's section of the page, and whether its figures show a regression."""

    section: str
    has_regressed: bool


def measure_ci_steps(checkouts: Sequence[Path]) -> PartReport:
    """Print each step that `init` is silent about, for an audit, and return the tables."""
    rows: list[tuple[object, ...]] = []
    totals = Counter[str]()
    losing = 0
    for checkout in checkouts:
        name = checkout.resolve().name.replace("+", "/")
        commit, states = ci_steps.measure_checkout(checkout)
        for step, state in states:
            if state != "named":
                print(state, name, step.file, step.job, repr(step.text), sep="\t")
        counts = Counter(state for _, state in states)
        totals += counts
        losing += "lost" in counts
        rows.append((name, commit, *(counts[state] for state in ci_steps.STATES)))
    rows.append(("total", "", *(totals[state] for state in ci_steps.STATES)))
    summary = (
        f"{losing} of {len(checkouts)} applications have a step that is neither run nor named."
    )
    table = format_table(("application", "commit", *ci_steps.STATES), rows)
    return PartReport(f"## Results for the steps of CI\n\n{summary}\n\n{table}", losing > 0)


def measure_suite_runs() -> PartReport:
    """Count the suite runs of six tasks, and return the table."""
    full, partial = suite_runs.count_suite_runs()
    rows = [("full suite runs", full), ("runs of some test files", partial)]
    table = format_table(("What", "Count"), rows)
    return PartReport(f"## Results for six tasks\n\n{table}", full > suite_runs.FULL_RUNS_MAX)


def measure_flaky_tests() -> PartReport:
    """Run the simulation, and return the tables."""
    errors = {item: flaky.measure_errors(item) for item in (*flaky.INDEPENDENT, *flaky.IN_BURSTS)}
    holds = {scenario: flaky.measure_holds(scenario) for scenario in errors}
    has_regressed = any(
        errors[scenario]["no test"] >= VERIFIED_SHARE_MAX
        or errors[scenario]["with test"] >= NOT_ACCEPTED_SHARE_MAX
        or holds[scenario][1] > HELD_SHARE_MAX
        for scenario in flaky.INDEPENDENT
    )
    header = (
        "flaky tests", "each fails in a full run", "and alone", "verified without a test",
        "correct, not accepted", "breaking, accepted", "order-dependent, accepted",
        "intermittent, accepted", "idle new test, verified", "flaky new test, verified",
        "correct, held: first change", f"correct, held: first {flaky.QUEUE_LENGTH} changes",
    )  # fmt: skip
    rows = [
        (
            scenario.flaky_tests, f"{scenario.failure_rate:.0%}",
            f"{scenario.failure_rate_alone:.0%}",
            *(f"{share:.1%}" for share in (*shares.values(), *holds[scenario])),
        )
        for scenario, shares in errors.items()
    ]  # fmt: skip
    table = format_table(header, rows)
    return PartReport(f"## Results for flaky tests\n\n{table}", has_regressed)


def main() -> int:
    """Measure and print one part. Return 1 if it shows a regression."""
    parser = argparse.ArgumentParser(prog="python -m bench applications", description=__doc__)
    add = parser.add_argument
    add("checkouts", nargs="*", type=Path, metavar="CHECKOUT", help="an application's repository")
    add("--part", choices=PARTS, default=PARTS[0], help="the part to measure")
    add("--write", action="store_true", help="write the result to the page")
    arguments = parser.parse_args()
    if bool(arguments.checkouts) != (arguments.part == PARTS[0]):
        parser.error("pass either the checkouts of applications, or another --part")
    measures = (
        partial(measure_ci_steps, arguments.checkouts),
        measure_suite_runs,
        measure_flaky_tests,
    )
    try:
        section, has_regressed = measures[PARTS.index(arguments.part)]()
    except BenchmarkError as error:
        parser.exit(2, f"The part {arguments.part} was not measured: {error}\n")
    print(section)
    if arguments.write:
        write_results_section(get_page("applications"), section)
    return int(has_regressed)


if __name__ == "__main__":
    sys.exit(main())
