"""Have agents and a person edit one MEMORY.md on two devices, and count lost lines and refusals.

Without a stamp, the run fails if a line is lost that no save accounts for, or if more than 2 in
1,000 are lost. With one, it fails on any lost line, any edit that is refused although no other
writer changed a line, and any turn that is not completed.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from bench.clients.install import install
from bench.pages import get_page, write_results_rows
from bench.shared_files import person, report
from bench.shared_files.agents import AgentTurn, choose_edit_kinds
from bench.shared_files.client import run_client
from bench.shared_files.devices import FILE, Devices
from bench.shared_files.notes import EditRecord, create_initial_text
from bench.shared_files.report import AGENTS, PERSON

PAUSE_S = (5.0, 22.0)


class EditingSession:
    """The writers that run concurrently until the time is up."""

    def __init__(
        self, directory: Path, programs: Path, account: EditRecord, *, stamp: bool
    ) -> None:
        self.directory = directory
        self.programs = programs
        self.account = account
        text = create_initial_text(account)
        self.devices = Devices(directory, text, stamp=stamp)
        account.record_edit("begin", "", text)
        self._started = time.monotonic()

    def run(self, minutes: float, *, with_person: bool) -> str:
        """Run all writers for `minutes`, and return the final text."""
        turns = [partial(self._run_agent_turn, writer) for writer in AGENTS]
        if with_person:
            turns.append(partial(self._run_person_turn))
        with self.devices.run_daemons(), ThreadPoolExecutor() as pool:
            deadline = time.monotonic() + 60 * minutes
            futures = [pool.submit(self._repeat_turn, turn, deadline) for turn in turns]
            for future in futures:
                future.result()
            return self.devices.wait_until_settled()

    def _repeat_turn(self, run_turn: Callable[[Path], None], deadline: float) -> None:
        """Run turns on random devices until `deadline`. If one fails, report that and continue."""
        while True:
            time.sleep(self.account.random.uniform(*PAUSE_S))
            if time.monotonic() >= deadline:
                return
            try:
                run_turn(self.account.random.choice(self.devices.clones))
            except (OSError, RuntimeError, subprocess.SubprocessError) as error:
                self.account.count_outcome("failed_turn")
                elapsed_s = time.monotonic() - self._started
                print(f"a turn failed after {elapsed_s:.0f} s: {error!r}", flush=True)

    def _run_agent_turn(self, writer: str, clone: Path) -> None:
        with run_client(self.programs, self.directory / f"home-{writer}", clone) as client:
            turn = AgentTurn(self.account, writer, clone / FILE, client)
            turn.run(choose_edit_kinds(self.account))

    def _run_person_turn(self, clone: Path) -> None:
        scratch_dir = self.directory / "aside"
        scratch_dir.mkdir(exist_ok=True)
        person.run_turn(self.account, PERSON, clone / FILE, scratch_dir)


def parse_options() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(prog="python -m bench shared-files", description=__doc__)
    parser.add_argument("--stamp", action="store_true", help="share the file with a stamp")
    parser.add_argument("--agents-only", action="store_true", help="leave out the person")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=time.time_ns() % 1_000_000)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--out", type=Path, default=get_page("shared-files"), help="the page")
    parser.add_argument("--keep", type=Path, help="a new directory in which to keep all files")
    return parser.parse_args()


def main() -> None:
    """Run the benchmark, print the results, and exit with an error if they are too poor."""
    options = parse_options()
    programs = install("claude", options.install)
    account = EditRecord(options.seed)
    with tempfile.TemporaryDirectory(prefix="wg-hour-") as work:
        session = EditingSession(options.keep or Path(work), programs, account, stamp=options.stamp)
        text = session.run(options.minutes, with_person=not options.agents_only)
        verdict = account.evaluate(text)
        histories = session.devices.trace_lines([*verdict.lost, *verdict.doubled, *verdict.back])
    for name in ("lost", "doubled", "back"):
        for mark in getattr(verdict, name):
            print(f"{name}: {mark} by {account.written[mark]}, {histories[mark] or 'in no save'}")
    writers = "Agents" if options.agents_only else "Agents and a person"
    if options.stamp:
        title = f"{writers}, with a stamp"
        failures = report.find_failures_with_stamp(account, verdict)
    else:
        title = f"{writers}, without a stamp"
        failures = report.find_failures_without_stamp(verdict, histories)
    table = report.format_run(title, options.minutes, account, verdict)
    print(f"seed {options.seed}\n{table}")
    write_results_rows(options.out, table)
    if message := "\n".join(failures):
        sys.exit(message)


if __name__ == "__main__":
    main()
