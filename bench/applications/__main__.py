"""Submit a correct and a breaking change to small applications, and count the wrong outcomes.

Also counts the suite runs of six tasks, and simulates flaky tests.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Mapping
from typing import get_args

from bench.applications import flaky, suite_runs
from bench.applications.catalog import load_applications
from bench.applications.trials import Outcome, Result, measure_application
from bench.applications.workspace import PARENT
from bench.pages import get_page, write_results_section
from bench.replay.history import BenchmarkError
from bench.replay.table import GOAL_HEADER, format_goal, format_share_goal, format_table
from bench.speed.machine_info import format_machine_info

PARTS = ("projects", "suite-runs", "flaky")
VERIFIED_SHARE_MAX = 0.02
HELD_SHARE_MAX = 0.10


def format_projects(results: Mapping[str, tuple[Result, Result]]) -> str:
    """Return the tables for the correct and the breaking change of each project."""
    applications = load_applications()
    correct = [pair[0].outcome for pair in results.values()]
    breaking = [pair[1].outcome for pair in results.values()]
    goals = [
        format_share_goal("breaking changes that land", breaking.count("landed"), len(results), 0),
        format_share_goal("correct changes that fail", correct.count("failed"), len(results), 0),
    ]
    outcomes = get_args(Outcome)
    totals = [
        (name, *(counted.count(outcome) for outcome in outcomes))
        for name, counted in (("correct", correct), ("breaking", breaking))
    ]
    rows = [
        (
            f"`{name}`", applications[name].about,
            ", ".join(f"`{item}`" for item in dict.fromkeys(good.applied + bad.applied)),
            good.outcome.replace("failed", "**failed**"),
            bad.outcome.replace("landed", "**landed**"),
        )
        for name, (good, bad) in results.items()
    ]  # fmt: skip
    header = ("project", "set-up", "proposed and applied", "correct change", "breaking change")
    tables = [
        format_table("Goals", GOAL_HEADER, goals),
        format_table("Outcomes", ("change", *outcomes), totals),
        format_table("Each project", header, rows),
    ]
    return "\n".join(["## Results for the projects\n", *tables])


def measure_suite_runs() -> str:
    """Count the suite runs of six tasks, and return the table."""
    full, partial = suite_runs.count_suite_runs()
    limit = suite_runs.FULL_RUNS_MAX
    rows = [
        format_goal("full suite runs", f"at most {limit}", str(full), met=full <= limit),
        ("runs of some test files", "none", partial, ""),
    ]
    return "## Results for six tasks\n\n" + format_table("Suite runs", GOAL_HEADER, rows)


def measure_flaky_tests() -> str:
    """Run the simulation, and return the tables."""
    errors = {item: flaky.measure_errors(item) for item in (*flaky.INDEPENDENT, *flaky.IN_BURSTS)}
    limits: list[tuple[str, flaky.Change, float]] = [
        ("verified without a test", "no test", VERIFIED_SHARE_MAX),
        ("correct but held", "with test", HELD_SHARE_MAX),
    ]
    goals = []
    for suffix, scenarios in (("", flaky.INDEPENDENT), (", in bursts", flaky.IN_BURSTS)):
        for label, change, limit in limits:
            worst = max(errors[scenario][change] for scenario in scenarios)
            goal, measured = f"under {limit:.0%}", f"up to {worst:.1%}"
            goals.append(format_goal(label + suffix, goal, measured, met=worst < limit))
    header = (
        "flaky tests", "each fails in a full run", "and alone", "verified without a test",
        "correct but held", "breaking, accepted", "order-dependent, accepted",
        "intermittent, accepted",
    )  # fmt: skip
    rows = [
        (
            scenario.flaky_tests, f"{scenario.failure_rate:.0%}",
            f"{scenario.failure_rate_alone:.0%}", *(f"{share:.1%}" for share in shares.values()),
        )
        for scenario, shares in errors.items()
    ]  # fmt: skip
    tables = [format_table("Limits", GOAL_HEADER, goals), format_table("Scenarios", header, rows)]
    return "\n".join(["## Results for flaky tests\n", *tables])


def main() -> int:
    """Measure and print each part, and write it to the page. Return 1 if a goal is missed."""
    applications = load_applications()
    parser = argparse.ArgumentParser(prog="python -m bench applications", description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", metavar="PROJECT", help="measure only these, and write nothing")
    add("--part", choices=PARTS, help="measure and write only this part of the page")
    add("--keep", action="store_true", help="keep each project's directory, with its `log`")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - applications.keys():
        parser.error(f"no project is called {min(unknown)}; choose from {', '.join(applications)}")

    def measure_projects() -> str:
        machine = format_machine_info(PARENT, os.getloadavg()[0])
        results = {
            name: measure_application(name, applications[name], keep=arguments.keep)
            for name in arguments.names or applications
        }
        return "\n".join([format_projects(results), "### Machine\n", *machine])

    parts = zip(PARTS, (measure_projects, measure_suite_runs, measure_flaky_tests), strict=True)
    only = "projects" if arguments.names else arguments.part
    status = 0
    for name, measure in parts:
        if only not in (None, name):
            continue
        try:
            section = measure()
        except BenchmarkError as error:
            parser.exit(2, f"The part {name} was not measured: {error}\n")
        print(section)
        if not arguments.names:
            write_results_section(get_page("applications"), section)
        if "**missed**" in section:
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
