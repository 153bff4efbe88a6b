"""Race the real coding clients against a scripted model, and write bench/clients/README.md.

    python -m bench clients [--install DIR] [--client NAME]... [--repairs] [--out FILE]

Each client is installed once, in its own directory, and started with its unmodified preset or
through the Agent Client Protocol. The model fixes a bug using the client's own tools, and then
simulates each kind of failure. Rows that are not measured keep their previous values: other
clients, and the failures if --repairs is given.
"""

from __future__ import annotations

import argparse
import re
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from msgspec import Struct

from bench.clients import answers, modes, review_limit
from bench.clients.install import PACKAGE_BY_AGENT, PACKAGES, install
from bench.clients.model import ScriptedModel
from bench.clients.race import (
    RepairResult,
    SampleProject,
    capture_failure_line,
    create_sample_project,
    measure_repair,
    measure_resume,
)
from bench.decide.tables import format_table
from bench.pages import get_page, write_results_rows

FAILURE_SCENARIOS: Mapping[str, str] = {
    "key": "wrong key",
    "limit": "usage limit",
    "credit": "no credit",
    "overload": "overloaded model",
    "silence": "unresponsive model",
    "cut": "dropped connection",
}
"""The failure scenarios and their titles."""
_REPAIRS_HEADER = (
    "Client", "Version", "Fixed the bug", "Ran the test", "Also without a sandbox", "Tokens",
    "Cost", "Model", "Resumes its conversation after a kill",
)  # fmt: skip
_FAILURES_HEADER = ("Client", *map(str.capitalize, FAILURE_SCENARIOS.values()))
CONCURRENCY = 8
"""Clients spend most of a failure scenario waiting."""


class ClientReport(Struct, frozen=True, kw_only=True):
    """The results for one client."""

    client: str
    repair: RepairResult
    unsandboxed: RepairResult
    """The same without a sandbox, where a client needs permission to run other commands."""
    resumed: bool | None
    """Whether it resumed its conversation after its race was killed."""
    screens: Mapping[str, str]


def measure_clients(
    programs: Mapping[str, Path], work: Path, failures: Iterable[str]
) -> list[ClientReport]:
    """Have each client fix the bug in turn, then run all of them in each failure scenario."""
    with ScriptedModel() as model, ThreadPoolExecutor(CONCURRENCY) as pool:

        def create_scenario_project(client: str, scenario: str, label: str = "") -> SampleProject:
            name = re.sub(r"\W+", "-", client)
            return create_sample_project(
                work / f"{name}-{label or scenario}",
                programs[client],
                model.get_scenario_url(scenario),
            )

        def measure_failure(client: str, failure: str) -> str:
            screen_text = capture_failure_line(client, create_scenario_project(client, failure))
            print(f"{client}, {FAILURE_SCENARIOS[failure]}: {screen_text}", flush=True)
            return screen_text

        repairs = {}
        for client in programs:
            repairs[client] = (
                measure_repair(client, create_scenario_project(client, "repair")),
                measure_repair(
                    client, create_scenario_project(client, "repair", "unsandboxed"), "--no-sandbox"
                ),
                measure_resume(client, create_scenario_project(client, "pause1"), model),
            )
            print(f"{client}: {repairs[client]}", flush=True)
        failing = {
            client: {failure: pool.submit(measure_failure, client, failure) for failure in failures}
            for client in programs
        }
        return [
            ClientReport(
                client=client,
                repair=sandboxed,
                unsandboxed=unsandboxed,
                resumed=resumed,
                screens={failure: future.result() for failure, future in failing[client].items()},
            )
            for client, (sandboxed, unsandboxed, resumed) in repairs.items()
        ]


def write_reports(page: Path, reports: Sequence[ClientReport]) -> None:
    """Write the rows of `reports` to `page`, which keeps those that were not measured."""
    repairs = [_escape_cells(_build_cells(report)) for report in reports]
    write_results_rows(page, format_table(_REPAIRS_HEADER, repairs))
    failures = [_escape_cells(_build_failure_cells(report)) for report in reports if report.screens]
    if failures:
        table = format_table(_FAILURES_HEADER, failures)
        write_results_rows(page, table, heading="## Model errors")


def _build_failure_cells(report: ClientReport) -> Sequence[str]:
    cells = [_summarize_failure(report.screens[failure]) for failure in FAILURE_SCENARIOS]
    return (report.client, *cells)


def _summarize_failure(line: str) -> str:
    """Return the kind of pause that waggle's `line` reports. Any other line is kept whole."""
    outcome = line.partition(" ")[2]
    if outcome.startswith("paused until "):
        return "paused until reset"
    if outcome.startswith("paused: no answer from its model"):
        return "paused after the timeout"
    if outcome.startswith("paused: "):
        return "paused"
    return line


def _build_cells(report: ClientReport) -> Sequence[str]:
    repair_result = report.repair
    cost = (
        None if repair_result.cost_microusd is None else f"${repair_result.cost_microusd / 1e6:.4f}"
    )
    return (
        report.client,
        PACKAGES[PACKAGE_BY_AGENT[report.client]].version,
        "yes" if repair_result.repaired else f"no: {repair_result.status_text}",
        "yes" if repair_result.tested else "no",
        "yes" if report.unsandboxed.repaired and report.unsandboxed.tested else "no",
        *(str(value or "-") for value in (repair_result.tokens, cost, repair_result.model)),
        {True: "yes", False: "no", None: "not tried"}[report.resumed],
    )


def _escape_cells(cells: Sequence[str]) -> list[str]:
    return [cell.replace("|", r"\|") for cell in cells]


def main() -> None:
    """Install the clients, race them, and write the page."""
    parser = argparse.ArgumentParser(prog="python -m bench clients", description=__doc__)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--client", action="append", choices=list(PACKAGE_BY_AGENT))
    parser.add_argument("--repairs", action="store_true", help="skip the failure scenarios")
    parser.add_argument("--out", type=Path, default=get_page("clients"))
    args = parser.parse_args()
    programs = {
        client: install(PACKAGE_BY_AGENT[client], args.install)
        for client in args.client or PACKAGE_BY_AGENT
    }
    with tempfile.TemporaryDirectory(prefix="waggle-clients-") as work:
        reports = measure_clients(programs, Path(work), () if args.repairs else FAILURE_SCENARIOS)
    write_reports(args.out, reports)
    if not (args.client or args.repairs):
        modes.write_section(programs, args.out)
        review_limit.write_section(programs, args.out)
        answers.write_section(programs, args.out)
    print(f"wrote {args.out}")


if __name__ == "__main__":
    main()
