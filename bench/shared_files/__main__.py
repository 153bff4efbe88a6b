"""Have agents and a person edit one MEMORY.md on two devices, and count the lost lines.

    python -m bench shared-files [--minutes 60] [--seed N] [--install DIR] [--out PAGE]
                                 [--keep DIR]

Fails if a line is lost that no save accounts for, or if more than 2 in 1,000 are lost.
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
from bench.clients.model import ScriptedModel
from bench.clients.settings import configure_clients
from bench.pages import get_page, write_results
from bench.shared_files import agents, person
from bench.shared_files.devices import Devices
from bench.shared_files.notes import EditRecord, Verdict, create_initial_text

PAUSE_S = (5.0, 22.0)
PERSON = "person"
AGENTS = ("one", "two")


class EditingSession:
    """The writers that run concurrently until the time is up."""

    def __init__(
        self, directory: Path, programs: Path, account: EditRecord, minutes: float
    ) -> None:
        self.directory, self.programs, self.account = directory, programs, account
        self.devices = Devices(directory, text := create_initial_text(account))
        account.record_edit("begin", "", text)
        self._started = time.monotonic()
        self._deadline = self._started + 60 * minutes

    def run(self) -> str:
        """Run all writers and return the final text."""
        script = agents.Script(self.account)
        with (
            self.devices.run_daemons(),
            ScriptedModel(script) as model,
            ThreadPoolExecutor() as pool,
        ):
            futures = [pool.submit(self._run_agent, writer, model) for writer in AGENTS]
            futures.append(pool.submit(self._run_person))
            for future in futures:
                future.result()
            return self.devices.wait_until_settled()

    def _run_agent(self, writer: str, model: ScriptedModel) -> None:
        client_environ = configure_clients(
            self.directory / f"home-{writer}", model.get_scenario_url("repair")
        )
        environ = {**client_environ, "PATH": f"{self.programs}:/usr/bin:/bin", "IS_SANDBOX": "1"}
        while self._pause_before_turn():
            clone = self.account.random.choice(self.devices.clones)
            self._try_turn(partial(agents.run_turn, self.account, writer, clone, environ))

    def _run_person(self) -> None:
        scratch_dir = self.directory / "aside"
        scratch_dir.mkdir()
        while self._pause_before_turn():
            clone = self.account.random.choice(self.devices.clones)
            file = clone / agents.FILE
            self._try_turn(partial(person.run_turn, self.account, PERSON, file, scratch_dir))

    def _try_turn(self, turn: Callable[[], None]) -> None:
        """Run one turn. If it fails, report that and continue."""
        try:
            turn()
        except (OSError, RuntimeError, subprocess.SubprocessError) as error:
            print(
                f"a turn failed after {time.monotonic() - self._started:.0f} s: {error!r}",
                flush=True,
            )

    def _pause_before_turn(self) -> bool:
        """Sleep for a random time, and return whether there is time for another turn."""
        time.sleep(self.account.random.uniform(*PAUSE_S))
        return time.monotonic() < self._deadline


def format_table(minutes: float, account: EditRecord, verdict: Verdict) -> str:
    """Return the results as a Markdown table."""
    by_agents = sum(account.turns[writer] for writer in AGENTS)
    lost = f"{len(verdict.lost)} of {verdict.written}"
    return (
        "| minutes | turns of two Claude Code agents | turns in vim, nano and sed | lines lost "
        f"|\n|---|---|---|---|\n| {minutes:g} | {by_agents} | {account.turns[PERSON]} | {lost} |"
    )


def main() -> None:
    """Run the benchmark, print the results, and exit with an error if they are too poor."""
    parser = argparse.ArgumentParser(prog="python -m bench shared-files", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=time.time_ns() % 1_000_000)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--out", type=Path, default=get_page("shared-files"), help="the page")
    parser.add_argument("--keep", type=Path, help="a new directory in which to keep all files")
    options = parser.parse_args()
    programs = install("claude", options.install)
    with tempfile.TemporaryDirectory(prefix="wg-hour-") as work:
        account = EditRecord(options.seed)
        session = EditingSession(options.keep or Path(work), programs, account, options.minutes)
        text = session.run()
        verdict = account.evaluate(text)
        histories = session.devices.trace_lines([*verdict.lost, *verdict.doubled, *verdict.back])
    for name in ("lost", "doubled", "back"):
        for mark in getattr(verdict, name):
            print(f"{name}: {mark} by {account.written[mark]}, {histories[mark] or 'in no save'}")
    result_table = format_table(options.minutes, account, verdict)
    print(f"seed {options.seed}\n{result_table}")
    write_results(options.out, result_table)
    unexplained = [mark for mark in verdict.lost if not histories[mark].startswith("went")]
    sys.exit(bool(unexplained) or 1000 * len(verdict.lost) > 2 * verdict.written)


if __name__ == "__main__":
    main()
