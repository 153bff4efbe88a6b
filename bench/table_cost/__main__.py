"""Measure what a row of a table costs, beside two peers, and update the page."""

from __future__ import annotations

import argparse
import csv
import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path

from msgspec import Struct
from tests.support.sync.hosts import write_self_signed_certificate

from bench.decide.peers import install_peers
from bench.decide.processes import create_project
from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.decide.workload import read_children_cpu_s
from bench.endpoints.server import MODELS, count_needed_requests, run_label_server
from bench.pages import get_page, write_results
from bench.speed.fixtures import isolate_environment
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import Samples, report_progress

REQUIREMENTS = ("httpx==0.29.0", "openai==3.77.0")
WAYS = {"loop": "Hand-written loop", "sdk": "`openai` SDK", "waggle": "waggle"}
COUNTS = {
    "--rows": (2000, "rows of the table that all ways label"),
    "--large-rows": (20_000, "rows of the table that only waggle labels"),
    "--repeats": (3, "rounds"),
}
_WORDS = ("account", "broken", "charge", "delivery", "error", "invoice", "late", "order", "refund")


class TableCost(Struct, frozen=True, kw_only=True):
    """What one process has used for a table."""

    row_cpu_s: float
    peak_mib: float
    requests: int


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench table-cost", description=__doc__)
    for option, (default, meaning) in COUNTS.items():
        parser.add_argument(
            option, type=int, default=default, metavar="N", help=f"{meaning} (default: {default})"
        )
    parser.add_argument(
        "--peers",
        type=Path,
        default=Path.home() / ".cache" / "waggle-table-peers",
        help="where the peers are installed",
    )
    parser.add_argument("--out", type=Path, default=get_page("table-cost"))
    options = parser.parse_args()
    if min(options.rows, options.large_rows, options.repeats) < 1:
        parser.error("every number must be at least 1")
    return options


def create_table(work_dir: Path, rows: int) -> Path:
    """Return a new repository with a table of `rows` tickets of 30 words."""
    project = create_project(work_dir)
    words = random.Random(0)
    with open(project / "rows.csv", "w", newline="", encoding="utf-8") as file:
        writer = csv.writer(file)
        writer.writerow(["id", "text"])
        for row in range(rows):
            writer.writerow([row, f"row #{row}: {' '.join(words.choices(_WORDS, k=30))}"])
    return project


def label_table(python: str, way: str, project: Path) -> TableCost:
    """Label the table in `project` in a new process, and check every label."""
    certificate = write_self_signed_certificate(project / "server.pem")
    argv = [python, str(Path(__file__).with_name("client.py")), way]
    with run_label_server(certificate, 0) as server:
        environ = {
            "PATH": os.environ["PATH"],
            "HOME": str(project.parent),
            "SSL_CERT_FILE": certificate,
            "OPENAI_BASE_URL": f"https://127.0.0.1:{server.server_port}/v1",
            "OPENAI_API_KEY": "unused",
        }
        before_s = read_children_cpu_s()
        process = subprocess.run(argv, cwd=project, env=environ, capture_output=True, check=False)
        cpu_s = read_children_cpu_s() - before_s
    assert process.returncode == 0, process.stderr.decode()
    with open(project / "labels.csv", newline="", encoding="utf-8") as file:
        labels = [row["answer.label"] for row in csv.DictReader(file)]
    assert labels == [("even", "odd")[row % 2] for row in range(len(labels))]
    report = json.loads(process.stdout)
    row_cpu_s = (cpu_s - report["start_cpu_s"]) / len(labels)
    return TableCost(row_cpu_s=row_cpu_s, peak_mib=report["peak_mib"], requests=server.served)


def measure_rounds(
    pythons: dict[str, str], work_dir: Path, options: argparse.Namespace
) -> dict[str, list[TableCost]]:
    """Return the costs of each way, of waggle's second run, and of its large table."""
    costs: dict[str, list[TableCost]] = {name: [] for name in (*WAYS, "again", "large")}

    def label_new_table(name: str, way: str, rows: int) -> Path:
        project = create_table(work_dir, rows)
        costs[name].append(label_table(pythons[way], way, project))
        assert costs[name][-1].requests == count_needed_requests(rows, len(MODELS))
        return project

    for way in WAYS:
        label_table(pythons[way], way, create_table(work_dir, 2))  # compiles the bytecode
    for number in range(options.repeats):
        report_progress(f"Round {number + 1} of {options.repeats}...")
        projects = {way: label_new_table(way, way, options.rows) for way in WAYS}
        costs["again"].append(label_table(pythons["waggle"], "waggle", projects["waggle"]))
    report_progress("The large table...")
    label_new_table("large", "waggle", options.large_rows)
    return costs


def format_results(costs: dict[str, list[TableCost]], options: argparse.Namespace) -> str:
    """Return the tables of the costs and of the goals."""
    cpu = {name: Samples(tuple(item.row_cpu_s for item in runs)) for name, runs in costs.items()}
    peak = {
        name: Samples(tuple(item.peak_mib for item in runs), "MiB") for name, runs in costs.items()
    }
    titles = {**WAYS, "again": "waggle, again", "large": f"waggle, {options.large_rows:,} rows"}
    cost_rows = [(title, cpu[name], peak[name]) for name, title in titles.items()]
    repeated = sum(item.requests for item in costs["again"])
    sizes = f"{options.large_rows:,} rows against {options.rows:,}"
    goals: dict[str, tuple[Samples | float, float]] = {
        "CPU for a row, against the loop": (divide_rounds(cpu["waggle"], cpu["loop"]), 3),
        "Peak memory, against the SDK": (divide_rounds(peak["waggle"], peak["sdk"]), 2),
        f"{sizes}: CPU for a row": (cpu["large"].median / cpu["waggle"].median, 1.2),
        f"{sizes}: peak memory": (peak["large"].median / peak["waggle"].median, 2),
        "A finished table again: CPU": (divide_rounds(cpu["again"], cpu["waggle"]), 0.15),
    }
    goal_rows = [[title, *format_goal_cells(*goal)] for title, goal in goals.items()]
    goal_rows += [
        ["A finished table again: requests", str(repeated), "0", "no" if repeated else "yes"],
        ["The SDK's CPU, against the loop", str(divide_rounds(cpu["sdk"], cpu["loop"])), "", ""],
    ]
    sizes = (
        f"Medians and ranges of {options.repeats} rounds of {options.rows:,} rows, and one run of "
        f"the large table. Versions: {', '.join(REQUIREMENTS)}."
    )
    parts = [
        sizes,
        format_table(("Way", "CPU for a row", "Peak memory"), cost_rows),
        format_table(("Measure", "Result", "Goal", "Met"), goal_rows),
    ]
    return "\n\n".join(parts)


def main() -> None:
    """Measure all ways, print the results, and write them to the page."""
    options = parse_options()
    pythons = dict.fromkeys(WAYS, install_peers(options.peers.resolve(), REQUIREMENTS))
    pythons["waggle"] = sys.executable
    load = os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        work_dir = Path(directory)
        isolate_environment(work_dir)
        results = format_results(measure_rounds(pythons, work_dir, options), options)
        machine = "\n".join(format_machine_info(work_dir, load))
    print(results)
    write_results(options.out, f"{results}\n\n{machine}")


if __name__ == "__main__":
    main()
