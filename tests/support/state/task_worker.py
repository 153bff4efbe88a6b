"""An agent process that performs random operations on the task set.

Start it with `python task_worker.py JSON`. It prints `ready`, waits for a line on stdin, runs the
commands that agents run, and prints one line of JSON for each acknowledged command.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping
from random import Random

import msgspec

from waggle.base.errors import WaggleError
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.commands.tasks.add import TaskAdded
from waggle.interfaces.commands.tasks.claims import Released, Taken
from waggle.interfaces.commands.tasks.edit_text import TaskWritten
from waggle.interfaces.commands.tasks.listing import TaskRows
from waggle.interfaces.commands.tasks.output import TaskRow

OPERATIONS = ("add", "edit", "edit", "edit", "edit", "take", "take", "release", "done", "remove")
TITLES = ("name the bees", "name all bees", "count the bees", "feed the bees")


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """The agent's name and directory, and how many operations it performs."""

    directory: str
    name: str
    seed: int
    operations: int


def print_line(line: str) -> None:
    os.write(1, f"{line}\n".encode())


class Worker:
    """One agent."""

    def __init__(self, job: Job) -> None:
        self.random = Random(job.seed)
        environ = {**os.environ, "WAGGLE_AGENT": job.name}
        self.context = Context(cwd=job.directory, environ=environ, runtime=system.create_runtime())

    def run_command(self, name: str, **fields: object) -> msgspec.Struct:
        operation = load_command(f"task {name}")
        result: msgspec.Struct = operation.run(self.context, operation.request_type(**fields))
        return result

    def list_tasks(self, **fields: object) -> list[TaskRow]:
        rows = self.run_command("list", limit=0, **fields)
        assert isinstance(rows, TaskRows)
        return rows.tasks

    def pick_task(self) -> str:
        """Pick one of a few tasks, so that agents contend for them."""
        return self.random.choice(sorted(task.id for task in self.list_tasks(all=True))[:12])

    def run_random_step(self) -> dict[str, object]:
        """Perform a random operation and return its outcome. A refused one wrote nothing."""
        name = self.random.choice(OPERATIONS)
        try:
            return {"op": name, **self.perform_operation(name)}
        except WaggleError as error:
            if error.code not in {"invalid", "not_found"}:
                raise
            return {"op": f"{name}: refused"}

    def perform_operation(self, name: str) -> dict[str, object]:
        rng = self.random
        if name == "add":
            added = self.run_command(name, title=rng.choice(TITLES), depends=(self.pick_task(),))
            assert isinstance(added, TaskAdded)
            return {"entry": added.task.id}
        if name == "release":
            claimed = [task.id for task in self.list_tasks(mine=True)]
            released = self.run_command(name, task=rng.choice(claimed or [self.pick_task()]))
            assert isinstance(released, Released)
            return {}
        task, supersedes = self.pick_task(), rng.choice(((), ("all",)))
        if name == "take":
            taken = self.run_command(name, task=task, anyway=rng.random() < 0.2)
            assert isinstance(taken, Taken)
            return {"entry": taken.claim}
        values: Mapping[str, object] = {}
        if name == "edit":
            edits: tuple[Mapping[str, object], ...] = (
                {"title": rng.choice(TITLES)},
                {"priority": rng.randrange(3)},
                {"state": rng.choice(("open", "open", "dropped"))},
                {"note": rng.choice(TITLES)},
            )
            values = rng.choice(edits)
        written = self.run_command(name, task=task, supersedes=supersedes, **values)
        assert isinstance(written, TaskWritten)
        return {"entry": written.entry}


def main() -> None:
    job = msgspec.json.decode(sys.argv[1], type=Job)
    worker = Worker(job)
    worker.context.space.refresh_view()
    print_line("ready")
    sys.stdin.readline()
    for _ in range(job.operations):
        print_line(json.dumps(worker.run_random_step()))
    worker.context.close()


if __name__ == "__main__":
    main()
