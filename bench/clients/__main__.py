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
import subprocess
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from msgspec import Struct

from bench.clients import (
    answers,
    draft,
    memory,
    modes,
    pair_review,
    review_limit,
    skill,
    steering,
    work_queue,
)
from bench.clients.install import PACKAGE_BY_AGENT, PACKAGES, UNTESTED, install
from bench.clients.model import ScriptedModel
from bench.clients.race import (
    RepairResult,
    SampleProject,
    capture_failure_line,
    create_sample_project,
    measure_repair,
    measure_resume,
)
from bench.pages import get_page, read_results, write_results

FAILURE_SCENARIOS: Mapping[str, str] = {
    "key": "wrong key",
    "limit": "usage limit",
    "credit": "no credit",
    "overload": "overloaded model",
    "silence": "unresponsive model",
    "cut": "dropped connection",
}
"""The failure scenarios and their titles."""
_TABLE_HEADER = (
    "| Client | Version | Fixed the bug | Ran the test | Also without a sandbox | Tokens | Cost "
    "| Model | Resumes its conversation after a kill |"
)
_ERRORS_INTRODUCTION = (
    "The model fails in six ways, and the benchmark prints what waggle reports. A run that is "
    "*paused* can be resumed; *until reset* means that waggle also read when the limit ends."
)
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


def render_results(reports: Sequence[ClientReport], missing: Mapping[str, str], before: str) -> str:
    """Return the results, keeping the rows from `before` for everything that was not measured."""
    old_rows = _parse_rows(before)
    lines = [_TABLE_HEADER, "|---|---|---|---|---|---|---|---|---|"]
    lines += _merge_rows(
        old_rows.get("", {}),
        {report.client: _format_row(_build_cells(report)) for report in reports},
    )
    lines += ["", *(f"Not tested: {client}, {reason}." for client, reason in missing.items())]
    lines += ["", "## Model errors", "", _ERRORS_INTRODUCTION, ""]
    lines.append(_format_row(("Client", *map(str.capitalize, FAILURE_SCENARIOS.values()))))
    lines.append("|---" * (len(FAILURE_SCENARIOS) + 1) + "|")
    failure_rows = {report.client: _format_failures(report) for report in reports if report.screens}
    lines += [*_merge_rows(old_rows.get("## Model errors", {}), failure_rows), ""]
    _, heading, other_sections = before.partition("\n## Model errors\n")[2].partition("\n## ")
    return ("\n".join(lines) + heading + other_sections).strip()


def _format_failures(report: ClientReport) -> str:
    cells = [_summarize_failure(report.screens[failure]) for failure in FAILURE_SCENARIOS]
    return _format_row((report.client, *cells))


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


def _format_row(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cell.replace('|', chr(92) + '|') for cell in cells)} |"


def _parse_rows(page: str) -> dict[str, dict[str, str]]:
    """Return the rows of a page's tables, by heading and client."""
    rows: dict[str, dict[str, str]] = {}
    heading = ""
    for line in page.splitlines():
        if line.startswith("#"):
            heading = line
        client = line.removeprefix("| ").partition(" |")[0]
        if line.startswith("| ") and client in PACKAGE_BY_AGENT:
            rows.setdefault(heading, {})[client] = line
    return rows


def _merge_rows(before: Mapping[str, str], current: Mapping[str, str]) -> list[str]:
    rows = {**before, **current}
    return [rows[client] for client in PACKAGE_BY_AGENT if client in rows]


def main() -> None:
    """Install the clients, race them, and write the page."""
    parser = argparse.ArgumentParser(prog="python -m bench clients", description=__doc__)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--client", action="append", choices=list(PACKAGE_BY_AGENT))
    parser.add_argument("--repairs", action="store_true", help="skip the failure scenarios")
    parser.add_argument("--out", type=Path, default=get_page("clients"))
    args = parser.parse_args()
    missing, programs = dict(UNTESTED), {}
    for client in args.client or PACKAGE_BY_AGENT:
        try:
            programs[client] = install(PACKAGE_BY_AGENT[client], args.install)
        except subprocess.CalledProcessError as error:
            missing[client] = f"whose installation failed ({error})"
    with tempfile.TemporaryDirectory(prefix="waggle-clients-") as work:
        reports = measure_clients(programs, Path(work), () if args.repairs else FAILURE_SCENARIOS)
    write_results(args.out, render_results(reports, missing, read_results(args.out)))
    if not (args.client or args.repairs):
        modes.write_section(programs, args.out)
        skill.write_section(programs, args.out)
        memory.write_section(programs["claude"], args.out)
        work_queue.write_section(programs, args.out)
        review_limit.write_section(programs, args.out)
        pair_review.write_section(programs, args.out)
        steering.write_section(programs, args.out)
        answers.write_section(programs, args.out)
        draft.write_section(programs, args.out)
    print(f"wrote {args.out}")


if __name__ == "__main__":
    main()
