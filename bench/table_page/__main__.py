"""Measure what the page of a table costs the server at two sizes, and update the page."""

from __future__ import annotations

import argparse
import asyncio
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import msgspec
from tests.support.web.public import find_form
from tools.sample_table import decide_tickets

from bench.decide.processes import create_project
from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.pages import get_page, write_results
from bench.speed.fixtures import isolate_environment
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import Samples, report_progress

RATIO_MAX = 2
LOADS_PER_ROUND = 5
MEASURES = ("The page", "The page, first after an answer", "A search")


class TableServer:
    """A `waggle web` with one table."""

    def __init__(self, pid: int, link: str, table: str) -> None:
        self._clock = (~pid << 3) | 2  # Linux's clock for the CPU time of another process
        self._link = link
        self._page = f"{link}table/{table}"

    def measure_load(self, query: str = "") -> float:
        """Return the CPU seconds that the server needs for one load of the page."""
        before_s = time.clock_gettime(self._clock)
        response = httpx.get(self._page + query, timeout=None)  # noqa: S113 - a local server
        assert "<article" in response.raise_for_status().text
        return time.clock_gettime(self._clock) - before_s

    def answer_first_row(self) -> None:
        """Submit the form of the first row, and wait until the answer is saved."""
        page = httpx.get(self._page, timeout=None).text  # noqa: S113 - as above
        fields = {**find_form(page, "approve"), "text": "sales"}
        origin = f"http://{httpx.URL(self._link).netloc.decode()}"
        headers = {"Origin": origin, "Accept": "application/json"}
        status = "running"
        while status == "running":
            response = httpx.post(f"{self._link}do/approve", data=fields, headers=headers)
            status = response.json()["status"]
        assert status == "done", response.text

    def measure_round(self) -> tuple[float, ...]:
        """Return the mean CPU seconds of each of MEASURES."""
        loads = []
        for _ in range(LOADS_PER_ROUND):
            self.answer_first_row()
            after_answer = self.measure_load()
            loads.append((self.measure_load(), after_answer, self.measure_load("?find=invoice")))
        return tuple(sum(column) / len(loads) for column in zip(*loads, strict=True))


@contextmanager
def serve_table(work_dir: Path, rows: int) -> Iterator[TableServer]:
    """Label a new table of `rows` tickets, and serve it."""
    project = create_project(work_dir)
    waggle = [sys.executable, "-m", "waggle"]
    subprocess.run([*waggle, "init"], cwd=project, check=True, capture_output=True)
    table = asyncio.run(decide_tickets(project, rows))
    argv = [*waggle, "web", "--json"]
    with subprocess.Popen(argv, cwd=project, stdout=subprocess.PIPE) as server:
        try:
            events = map(msgspec.json.decode, server.stdout or ())
            link = next(event["message"] for event in events if event["event"] == "page")
            yield TableServer(server.pid, link, table)
        finally:
            server.terminate()


def measure_sizes(work_dir: Path, sizes: tuple[int, int], repeats: int) -> str:
    """Return the table of results for a small and a large table."""
    with ExitStack() as stack:
        report_progress("Labelling the tables...")
        servers = [stack.enter_context(serve_table(work_dir, rows)) for rows in sizes]
        for server in servers:
            server.measure_load()  # compiles the templates, and reads the input
        rounds = [[server.measure_round() for server in servers] for _ in range(repeats)]
    lines = []
    for index, title in enumerate(MEASURES):
        small, large = (Samples(tuple(pair[size][index] for pair in rounds)) for size in (0, 1))
        ratio = divide_rounds(large, small)
        goal = [ratio, "", ""] if title == "A search" else format_goal_cells(ratio, RATIO_MAX)
        lines.append([title, small, large, *goal])
    header = ("CPU time of", *(f"{rows:,} rows" for rows in sizes), "Ratio", "Goal", "Met")
    return format_table(header, lines)


def main() -> None:
    """Measure both sizes, print the results, and write them to the page."""
    parser = argparse.ArgumentParser(prog="python -m bench table-page", description=__doc__)
    parser.add_argument("--rows", type=int, default=1000, help="of the small table (default: 1000)")
    parser.add_argument("--repeats", type=int, default=5, help="rounds (default: 5)")
    parser.add_argument("--out", type=Path, default=get_page("table-page"))
    options = parser.parse_args()
    load = os.getloadavg()[0]
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory:
        work_dir = Path(directory)
        isolate_environment(work_dir)
        results = measure_sizes(work_dir, (options.rows, 10 * options.rows), options.repeats)
        machine = "\n".join(format_machine_info(work_dir, load))
    print(results)
    write_results(options.out, f"{results}\n\n{machine}")


if __name__ == "__main__":
    main()
