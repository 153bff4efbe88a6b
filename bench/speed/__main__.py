"""Measure the cost of commands, appends and a large log: `python -m bench speed [--quick]`."""

from __future__ import annotations

import argparse
import json
import os
import random
import resource
import sys
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from bench.pages import ROOT, get_page, write_results
from bench.speed import fixtures
from bench.speed.commands import WAGGLE, run_process
from bench.speed.machine_info import format_machine_info
from bench.speed.timing import Samples, make_timer, measure_alternately, report_progress
from waggle.core.log.space import Draft
from waggle.core.votes.votes import Vote

CANDIDATES, VOTER_GROUPS = 50, 20
HANDSHAKE = {
    "jsonrpc": "2.0", "id": 1, "method": "initialize",
    "params": {"protocolVersion": "2025-11-25", "clientInfo": {"name": "bench"}},
}  # fmt: skip


def measure_cpu_s(argv: Sequence[str | Path], directory: Path, stdin: str = "") -> float:
    """Run a program, and return the processor time of it and its children."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    run_process(argv, directory, stdin=stdin)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def create_voted_store(directory: Path, voters: int) -> fixtures.Poll:
    """Create a store with one task, in which each voter has voted on every candidate."""
    with fixtures.open_space(fixtures.create_repository(directory)) as space:
        poll = fixtures.create_poll(space, 1, CANDIDATES, voters, VOTER_GROUPS)
        for votes in poll.iter_rounds(random.Random(1)):
            space.write(votes)
        space.commit_journal()
        space.refresh_view()
    return poll


def measure_large_log(store: Path) -> Iterator[tuple[str, float]]:
    """Yield the processor time of each command that reads the whole log of `store`."""
    hub, device = store.with_name("hub.git"), store.with_name("device")
    fixtures.run_git(store.parent, "init", "--quiet", "--bare", hub.name)
    for directory in (store, fixtures.create_repository(device)):
        fixtures.run_git(directory, "remote", "add", "origin", str(hub))
        run_process((WAGGLE, "init", "--remote", "origin"), directory)
    run_process((WAGGLE, "sync"), store)
    yield "`waggle verify`", measure_cpu_s((WAGGLE, "verify"), store)
    yield "`waggle rebuild`", measure_cpu_s((WAGGLE, "rebuild"), store)
    first_read_s = sum(measure_cpu_s((WAGGLE, name), device) for name in ("sync", "tasks"))
    yield "`waggle sync` and the first read on a new device", first_read_s


def measure_commands(store: Path, poll: fixtures.Poll, repetitions: int) -> dict[str, Samples]:
    """Return the processor time of small commands, and of starting Python for comparison."""
    measure = partial(measure_cpu_s, directory=store)
    timers = {
        '`python -c "import sqlite3"`': partial(measure, (sys.executable, "-c", "import sqlite3")),
        "`waggle task list`": partial(measure, (WAGGLE, "task", "list")),
        "`waggle vote`": partial(measure, (WAGGLE, "vote", poll.candidates[0][0], "--up")),
        "`waggle choose`": partial(measure, (WAGGLE, "choose", poll.tasks[0])),
    }
    return dict(zip(timers, measure_alternately(repetitions, *timers.values()), strict=True))


def measure_mcp(store: Path, repetitions: int) -> dict[str, Samples]:
    """Return the processor time of an MCP handshake, and of importing the official SDK."""
    server, sdk = measure_alternately(
        repetitions,
        partial(measure_cpu_s, (WAGGLE, "mcp"), store, json.dumps(HANDSHAKE) + "\n"),
        partial(measure_cpu_s, (sys.executable, "-c", "import mcp"), store),
    )
    return {"`waggle mcp`: start, handshake and exit": server, '`python -c "import mcp"`': sdk}


def measure_appends(store: Path, poll: fixtures.Poll, repetitions: int) -> dict[str, Samples]:
    """Return the elapsed time of a durable append, and of a plain insert of the same bytes."""
    vote = Vote(candidate=poll.candidates[0][0], score=100)
    plain = fixtures.PlainSqlite(store.with_name("plain.db"))
    line = fixtures.encode_vote(fixtures.ANN, vote).encoded
    with fixtures.open_space(store) as space:
        append, insert = measure_alternately(
            repetitions,
            make_timer(partial(space.append, Draft(body=vote), fixtures.ANN)),
            make_timer(partial(plain.insert, line)),
        )
    plain.db.close()
    return {"One durable append in a running process": append, "One durable SQLite insert": insert}


def format_section(title: str, unit: str, rows: dict[str, Samples]) -> str:
    """Return a heading and a table with one figure for each row."""
    lines = (f"| {label} | {samples} | {samples.n} |" for label, samples in rows.items())
    return "\n".join([f"## {title}", "", f"| | {unit} | Runs |", "|---|---|---|", *lines])


def main() -> None:
    """Run the measurements, print them and update the page."""
    parser = argparse.ArgumentParser(
        prog="python -m bench speed", description="Measure commands, appends and a large log."
    )
    parser.add_argument(
        "--quick", action="store_true", help="use small sizes, and leave the page unchanged"
    )
    is_quick, load = parser.parse_args().quick, os.getloadavg()[0]
    voters, commands, starts, appends = (2, 1, 1, 1) if is_quick else (2_000, 9, 3, 200)
    (ROOT / "build").mkdir(exist_ok=True)  # /tmp may be in memory, where durable writes are free
    with tempfile.TemporaryDirectory(prefix="bench-", dir=ROOT / "build") as name:
        work_dir, store = Path(name), Path(name, "store")
        fixtures.isolate_environment(work_dir)
        report_progress(f"writing {voters * CANDIDATES:,} votes")
        poll = create_voted_store(store, voters)
        large_log = {label: Samples((seconds,)) for label, seconds in measure_large_log(store)}
        sections = [
            "\n".join(format_machine_info(work_dir, load)),
            format_section("Commands", "CPU time", measure_commands(store, poll, commands)),
            format_section("MCP", "CPU time", measure_mcp(store, starts)),
            format_section("Appending", "Elapsed time", measure_appends(store, poll, appends)),
            format_section(f"A log of {voters * CANDIDATES:,} votes", "CPU time", large_log),
        ]
    text = "\n\n".join(sections)
    print(text)
    if not is_quick:
        write_results(get_page("speed"), text)


if __name__ == "__main__":
    main()
