"""Race the real coding clients against a scripted model, and write docs/CLIENTS.md.

    python -m bench.clients [--install FOLDER] [--client NAME]... [--repairs] [--out FILE]

Each client is installed once, into a folder of its own, and started by its preset as it is, or by
the Agent Client Protocol. The model repairs a bug through the client's own tools; then it makes
each kind of trouble. What is not tried stays as it is: other clients, and troubles with --repairs.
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

from bench.clients import memory, skill, work_queue
from bench.clients.installed import LEFT_OUT, PACKAGES, TRIED, install
from bench.clients.model import Model
from bench.clients.racing import Place, Repair, place, repair, resume, screen

ROOT = Path(__file__).resolve().parents[2]
TROUBLES: Mapping[str, str] = {
    "key": "wrong key",
    "limit": "usage limit",
    "credit": "no credit",
    "overload": "overloaded model",
    "silence": "silent model",
    "cut": "connection cut",
}
"""Scenes, and what they are called."""
_HOW = (
    "Written by `make clients`. Each client was installed from its registry and raced by its name"
    " alone (`waggle race PROMPT --agent NAME --test TEST`), or by the"
    " [Agent Client Protocol](https://agentclientprotocol.com) (`acp:`), against a scripted model"
    " on the same machine, which repaired a bug through the client's own tools."
)
_HEAD = (
    "| client | version | repaired the bug | ran the test | and without a box | tokens | cost"
    " | model | remembers after a kill |"
)
AT_ONCE = 8
"""Clients in trouble mostly wait."""


class Tried(Struct, frozen=True, kw_only=True):
    """What came of one client."""

    client: str
    repair: Repair
    unboxed: Repair
    """The same without a box, where a client asks before it runs what it was not allowed."""
    resumed: bool | None
    """Whether it knew its conversation after its race was killed."""
    screens: Mapping[str, str]


def try_all(programs: Mapping[str, Path], work: Path, troubles: Iterable[str]) -> list[Tried]:
    """Let each client repair the bug, by itself; then let all of them fail in every way."""
    with Model() as model, ThreadPoolExecutor(AT_ONCE) as pool:

        def meet(client: str, scene: str, at: str = "") -> Place:
            name = re.sub(r"\W+", "-", client)
            return place(work / f"{name}-{at or scene}", programs[client], model.scene(scene))

        def fail(client: str, trouble: str) -> str:
            said = screen(client, meet(client, trouble))
            print(f"{client}, {TROUBLES[trouble]}: {said}", flush=True)
            return said

        made = {}
        for client in programs:
            made[client] = (
                repair(client, meet(client, "repair")),
                repair(client, meet(client, "repair", "unboxed"), "--no-box"),
                resume(client, meet(client, "pause1"), model),
            )
            print(f"{client}: {made[client]}", flush=True)
        failing = {
            client: {trouble: pool.submit(fail, client, trouble) for trouble in troubles}
            for client in programs
        }
        return [
            Tried(
                client=client,
                repair=boxed,
                unboxed=unboxed,
                resumed=resumed,
                screens={trouble: said.result() for trouble, said in failing[client].items()},
            )
            for client, (boxed, unboxed, resumed) in made.items()
        ]


def document(tried: Sequence[Tried], missing: Mapping[str, str], before: str) -> str:
    """Give the page, with the rows that it had `before` of all that was not tried."""
    kept = _rows(before)
    lines = ["# Clients", "", _HOW, "", _HEAD, "|---|---|---|---|---|---|---|---|---|"]
    lines += _merged(kept.get("# Clients", {}), {one.client: _row(_cells(one)) for one in tried})
    lines += ["", *(f"Not tried: {client}: {why}." for client, why in missing.items())]
    lines += ["", "## What the screen says when the model cannot work", ""]
    for trouble, words in TROUBLES.items():
        heading = f"### {words[0].upper()}{words[1:]}"
        said = {one.client: one.screens[trouble] for one in tried if trouble in one.screens}
        rows = {client: _row((client, words)) for client, words in said.items()}
        lines += [heading, "", "| client | screen |", "|---|---|"]
        lines += [*_merged(kept.get(heading, {}), rows), ""]
    _, mark, others = before.partition("<!--")
    return "\n".join([*lines, f"{mark}{others}"])


def _cells(one: Tried) -> Sequence[str]:
    made = one.repair
    cost = None if made.cost_microusd is None else f"${made.cost_microusd / 1e6:.4f}"
    return (
        one.client,
        PACKAGES[TRIED[one.client]].version,
        "yes" if made.repaired else f"no: {made.says}",
        "yes" if made.tested else "no",
        "yes" if one.unboxed.repaired and one.unboxed.tested else "no",
        *(str(value or "-") for value in (made.tokens, cost, made.model)),
        {True: "yes", False: "no", None: "not tried"}[one.resumed],
    )


def _row(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cell.replace('|', chr(92) + '|') for cell in cells)} |"


def _rows(page: str) -> dict[str, dict[str, str]]:
    """The rows of a page's tables, by heading and client."""
    found: dict[str, dict[str, str]] = {}
    heading = ""
    for line in page.splitlines():
        if line.startswith("#"):
            heading = line
        client = line.removeprefix("| ").partition(" |")[0]
        if line.startswith("| ") and client in TRIED:
            found.setdefault(heading, {})[client] = line
    return found


def _merged(before: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    rows = {**before, **now}
    return [rows[client] for client in TRIED if client in rows]


def main() -> None:
    """Install, race, write."""
    parser = argparse.ArgumentParser(prog="python -m bench.clients", description=__doc__)
    parser.add_argument("--install", type=Path, default=Path.home() / ".cache" / "waggle-clients")
    parser.add_argument("--client", action="append", choices=list(TRIED))
    parser.add_argument("--repairs", action="store_true", help="make no trouble")
    parser.add_argument("--out", type=Path, default=ROOT / "docs" / "CLIENTS.md")
    given = parser.parse_args()
    missing, programs = dict(LEFT_OUT), {}
    for client in given.client or TRIED:
        try:
            programs[client] = install(TRIED[client], given.install)
        except subprocess.CalledProcessError as error:
            missing[client] = f"its installation failed ({error})"
    with tempfile.TemporaryDirectory(prefix="waggle-clients-") as work:
        tried = try_all(programs, Path(work), () if given.repairs else TROUBLES)
    before = given.out.read_text(encoding="utf-8") if given.out.exists() else ""
    given.out.write_text(document(tried, missing, before), encoding="utf-8")
    if not (given.client or given.repairs):
        skill.write(programs, given.out)
        memory.write(programs["claude"], given.out)
        work_queue.write_section(programs, given.out)
    print(f"wrote {given.out}")


if __name__ == "__main__":
    main()
