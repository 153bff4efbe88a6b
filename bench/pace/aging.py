"""Repeat the log entries and the commit of a repository's only task: `python aging.py COUNT`."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from typing import Any

from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY

BATCH_TASKS = 500
Row = dict[str, Any]


def _run_git(*args: str, data: str = "") -> str:
    return subprocess.check_output(["git", *args], input=data, text=True)


def _read_task_entries() -> list[Row]:
    segments = _run_git("rev-list", "--first-parent", "--reverse", "--glob=refs/waggle/main/*")
    files = [row for item in segments.split() for row in _run_git("ls-tree", item).splitlines()]
    lines = _run_git("show", *(row.split()[2] for row in files if "entries" in row))
    rows: list[Row] = list(map(json.loads, lines.splitlines()))
    rows.remove(next(row for row in rows if row["kind"] == "tree.check"))  # the baseline
    return rows


def _replace_ids(text: str, new_ids: dict[str, str]) -> bytes:
    return re.sub("[0-9a-f]{64}", lambda old: new_ids.get(old[0], old[0]), text).encode()


def _copy_task(space: LocalSpace, rows: list[Row], count: int) -> list[str]:
    """Append `count` copies of the entries in `rows`, and return their candidates."""
    first = {name: value for row in reversed(rows) for name, value in row.items()}
    old_ids = {
        "task.add": first["task"],
        "task.claim": first["claims"][0],
        "candidate.publish": first["candidate"],
    }
    copies: list[dict[str, str]] = [{} for _ in range(count)]
    for row in rows:
        body = json.dumps({name: row[name] for name in row.keys() - {"at", "by", "kind", "key"}})
        decode = space.updater.decoders[row["kind"]]
        drafts = [Draft(body=decode(_replace_ids(body, new_ids))) for new_ids in copies]
        written = space.append_all(drafts, Agent(**row["by"]))
        for new_ids, entry in zip(copies, written, strict=True):
            new_ids[old_ids.get(row["kind"], "")] = entry.id
    return [new_ids[first["candidate"]] for new_ids in copies]


def _land(candidates: list[str]) -> None:
    tip, time_s = _run_git("log", "-1", "--format=%H %ct", "main").split()
    stream = f"reset refs/heads/main\nfrom {tip}\n"
    for at_s, candidate in enumerate(candidates, int(time_s) + 1):
        message = f"Task\n\nWaggle-Agent: agent\nWaggle-Result: {candidate}\n"
        stream += f"commit refs/heads/main\ncommitter A <a@example.invalid> {at_s} +0000\n"
        stream += f"data {len(message)}\n{message}\n"
    _run_git("fast-import", "--quiet", data=stream)


def main() -> None:
    """Add the landed tasks to the repository in the current directory."""
    count = int(sys.argv[1])
    rows = _read_task_entries()
    repository = find_repository(".", os.environ)
    with LocalSpace(repository, "main", REGISTRY, system.create_runtime()) as space:
        for done in range(0, count, BATCH_TASKS):
            _land(_copy_task(space, rows, min(BATCH_TASKS, count - done)))


if __name__ == "__main__":
    main()
