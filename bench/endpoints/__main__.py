"""Measure what https and a rate limit cost a batch of steps, and update the page."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct
from tests.support.sync.hosts import write_self_signed_certificate

from bench.decide.processes import create_project
from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.endpoints.server import MODELS, count_needed_requests, run_label_server
from bench.pages import get_page, write_results
from bench.speed.fixtures import isolate_environment
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import Samples

COUNTS = {
    "--cpu-rows": (200, "steps of each batch whose CPU time is measured"),
    "--repeats": (3, "rounds of those batches"),
}


class BatchPlan(NamedTuple):
    """The size of a batch, and the requests that its server allows in a second."""

    rows: int
    at_a_time: int = 32
    limit: int = 0
    models: int = len(MODELS)


LIMITED_BATCHES = (BatchPlan(250, limit=25), BatchPlan(300, at_a_time=300, limit=10, models=1))


class BatchRun(Struct, frozen=True, kw_only=True):
    """What the client and the server have observed of one batch."""

    failed: int
    cpu_s: float
    refused_share: float
    elapsed_s: float


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench endpoints", description=__doc__)
    for option, (default, meaning) in COUNTS.items():
        parser.add_argument(
            option, type=int, default=default, metavar="N", help=f"{meaning} (default: {default})"
        )
    parser.add_argument(
        "--batch",
        type=int,
        nargs=4,
        action="append",
        metavar=("STEPS", "AT_A_TIME", "LIMIT", "MODELS"),
        help="a batch of 1 or 3 MODELS under LIMIT requests a second; repeatable",
    )
    parser.add_argument("--out", type=Path, default=get_page("endpoints"))
    options = parser.parse_args()
    options.batch = [BatchPlan(*numbers) for numbers in options.batch or LIMITED_BATCHES]
    if min(options.cpu_rows, options.repeats, *map(min, options.batch)) < 1:
        parser.error("every number must be at least 1")
    if any(plan.models not in {1, len(MODELS)} for plan in options.batch):
        parser.error("a --batch needs 1 or 3 models")
    if any(count_needed_requests(plan.rows, plan.models) <= plan.limit for plan in options.batch):
        parser.error("a --batch has too few steps to reach its limit")
    return options


def run_batch(work_dir: Path, scheme: str, plan: BatchPlan) -> BatchRun:
    """Decide the steps of `plan` in a new process and repository."""
    rows, at_a_time, limit, models = plan
    project = create_project(work_dir)
    certificate = write_self_signed_certificate(work_dir / "server.pem")
    argv = [sys.executable, str(Path(__file__).with_name("batch.py")), str(rows), str(at_a_time)]
    argv += MODELS[:models]
    with run_label_server(certificate if scheme == "https" else None, limit) as server:
        environ = {
            "PATH": os.environ["PATH"],
            "HOME": str(work_dir),
            "CURL_CA_BUNDLE": certificate,
            "OPENAI_BASE_URL": f"{scheme}://127.0.0.1:{server.server_port}/v1",
        }
        process = subprocess.run(argv, cwd=project, env=environ, capture_output=True, check=False)
        elapsed_s = time.monotonic() - server.first_request_s
    assert process.returncode == 0, process.stderr.decode()
    report = json.loads(process.stdout)
    if not (limit and report["failed"]):
        assert (report["failed"], server.served) == (0, count_needed_requests(rows, models))
    refused_share = server.refused / (server.refused + server.served)
    return BatchRun(**report, refused_share=refused_share, elapsed_s=elapsed_s)


def measure_cpu(work_dir: Path, rows: int, repeats: int) -> list[list[str]]:
    """Return the table's rows for the CPU time of a step."""
    run_batch(work_dir, "https", BatchPlan(1))  # compiles the bytecode
    step_s: dict[str, list[float]] = {"http": [], "https": []}
    for _ in range(repeats):
        for scheme, values in step_s.items():
            values.append(run_batch(work_dir, scheme, BatchPlan(rows)).cpu_s / rows)
    plain = Samples(tuple(step_s["http"]), "s")
    secure = Samples(tuple(step_s["https"]), "s")
    return [
        ["CPU of a step over http", str(plain), "", ""],
        ["CPU of a step over https", str(secure), "", ""],
        ["https against http", *format_goal_cells(divide_rounds(secure, plain), 1.3)],
    ]


def measure_limit(work_dir: Path, plan: BatchPlan) -> list[list[str]]:
    """Return the table's rows for a batch under a rate limit."""
    run = run_batch(work_dir, "https", plan)
    rows, at_a_time, limit, models = plan
    ideal_s = (count_needed_requests(rows, models) - limit) / limit
    time_cells = format_goal_cells(run.elapsed_s / ideal_s, 1.15)
    if run.failed:  # giving up is no way to be fast
        time_cells = ["did not finish", time_cells[1], "no"]
    title = f"{rows} steps, {at_a_time} at a time, {limit} requests a second, models: {models}"
    refused = f"{100 * run.refused_share:.1f} %"
    return [
        [f"**{title}**", "", "", ""],
        ["Steps that fail", f"{run.failed} of {rows}", "0", "no" if run.failed else "yes"],
        ["Requests refused", refused, "at most 5 %", "no" if run.refused_share > 0.05 else "yes"],
        ["Time against the ideal", *time_cells],
    ]


def main() -> None:
    """Run the batches, print their table, and write the page."""
    options = parse_options()
    load = os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        work_dir = Path(directory)
        isolate_environment(work_dir)
        rows = measure_cpu(work_dir, options.cpu_rows, options.repeats)
        for batch in options.batch:
            rows += measure_limit(work_dir, batch)
        machine = "\n".join(format_machine_info(work_dir, load))
    sizes = f"CPU time is from {options.repeats} x {options.cpu_rows} steps."
    table = format_table(["Measure", "Result", "Goal", "Met"], rows)
    results = f"{sizes}\n\n{table}\n\n{machine}"
    print(results)
    write_results(options.out, results)


if __name__ == "__main__":
    main()
