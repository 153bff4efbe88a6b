"""Simulates a day on two devices, with people editing QUEUE.md and agents running commands.

People check off, add, annotate, reword and reorder lines. Agents claim, finish and add tasks. In
between, the files are rendered, imported and copied to the other device. At the end every task must
exist exactly once, every finished task must be done, and no text may be lost.
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from tests.support.soak import IS_SOAK

from waggle.base.errors import WaggleError
from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.taskfile.import_tasks import import_queue_file
from waggle.interfaces.commands.taskfile.render import render
from waggle.interfaces.commands.tasks.add import TaskAddRequest, task_add
from waggle.interfaces.commands.tasks.claims import task_take
from waggle.interfaces.commands.tasks.edit import task_done

if TYPE_CHECKING:
    from tests.conftest import World

STEPS = 120
SEEDS = 40 if IS_SOAK else 1
TASK = re.compile(r"(?m)^(?:- )(?=\[seq:).*\b(t\d+)\b.*$")


def parse_task_name(line: str) -> str:
    match = re.search(r"\bt\d+\b", line)
    assert match, line
    return match[0]


class Simulation:
    """Two devices with one task file each, and a record of what people and agents did."""

    def __init__(self, world: World, seed: int) -> None:
        self.world, self.rng = world, random.Random(seed)
        self.spaces = [world.open_space("one"), world.open_space("two")]
        self.pages = [Path(item.repository.work_tree or "", "STATUS.md") for item in self.spaces]
        self.last_rendered = ["", ""]
        """Each file as it was last rendered."""
        self.name_counter = 0
        self.tasks: set[str] = set()
        self.done: set[str] = set()
        self.deleted: set[str] = set()
        self.words: set[str] = set()
        self.notes: list[set[str]] = [set(), set()]
        self.history: list[str] = []

    def make_name(self, kind: str) -> str:
        self.name_counter += 1
        return f"{kind}{self.name_counter}"

    def make_context(self, device: int, agent: str = "ann") -> Context:
        self.world.clock.advance_ms(1000)
        directory = str(self.pages[device].parent)
        space = self.spaces[device]
        call = Context(cwd=directory, environ={}, runtime=space.runtime, acting=agent)
        call.use_already_open_space(space)
        return call

    # --- people --------------------------------------------------------------------------------

    def edit_file(self, device: int) -> None:
        lines = self.pages[device].read_text().split("\n")
        rows = [number for number, line in enumerate(lines) if TASK.match(line)]
        action = self.rng.choice(
            (
                self.check_off_task,
                self.add_task_line,
                self.reword_task,
                self.swap_lines,
                self.add_note,
                self.delete_line,
            )
        )
        if rows or action in {self.add_task_line, self.add_note}:
            self.history.append(f"{device}: {action.__name__}: {action(device, lines, rows)}")
            self.pages[device].write_text("\n".join(lines))

    def check_off_task(self, _device: int, lines: list[str], rows: list[int]) -> str:
        row = self.rng.choice(rows)
        lines[row] = lines[row].replace("- ", "- [x] ", 1)
        name = parse_task_name(lines[row])
        self.done.add(name)
        return name

    def add_task_line(self, _device: int, lines: list[str], rows: list[int]) -> str:
        name = self.make_name("t")
        self.tasks.add(name)
        lines.insert(self.rng.choice([*rows, len(lines)]), f"- {name} feed the bees")
        return name

    def reword_task(self, _device: int, lines: list[str], rows: list[int]) -> str:
        """Append a word to a task, on the same line or on a Markdown continuation line."""
        row, word = self.rng.choice(rows), self.make_name("w")
        self.words.add(word)
        lines[row] += self.rng.choice((" ", "\n  ")) + word
        return lines[row]

    def swap_lines(self, _device: int, lines: list[str], rows: list[int]) -> str:
        first, second = self.rng.choice(rows), self.rng.choice(rows)
        lines[first], lines[second] = lines[second], lines[first]
        return ""

    def add_note(self, device: int, lines: list[str], rows: list[int]) -> str:
        name = self.make_name("n")
        if rows and self.rng.random() < 0.5:
            lines.insert(self.rng.choice(rows) + 1, f"  - {name}: mind the queen")
        else:
            lines += ["", f"Remember {name}.", ""]
        self.notes[device].add(name)
        return name

    def delete_line(self, _device: int, lines: list[str], rows: list[int]) -> str:
        row = self.rng.choice(rows)
        if row + 1 < len(lines) and lines[row + 1].startswith("  "):
            return "nothing: it has notes"
        line = lines.pop(row)
        name = parse_task_name(line)
        self.deleted.add(name)
        self.words -= tokenize(line)
        return name

    # --- agents --------------------------------------------------------------------------------

    def run_agent_command(self, device: int) -> None:
        call = self.make_context(device, self.rng.choice(("bob", "eve")))
        open_tasks = [
            item
            for item in tasks.list_visible_tasks(call.space.refresh_view())
            if item.state == "open" and item.visible
        ]
        kind = self.rng.choice(("add", "take", "done"))
        self.history.append(f"{device}: agent: {kind}")
        if kind == "add" or not open_tasks:
            name = self.make_name("t")
            self.tasks.add(name)
            task_add(call, TaskAddRequest(title=f"{name} count the bees"))
        elif kind == "take":
            task_take(call, self.rng.choice(open_tasks).id)
        else:
            task = self.rng.choice(open_tasks)
            task_done(call, task.id)
            self.done.add(task.body.title.split()[0])

    # --- task files -------------------------------------------------------------------------------

    def import_file(self, device: int) -> None:
        imported = import_queue_file(self.make_context(device), str(self.pages[device]), ())
        self.history.append(f"{device}: import: {imported}")
        assert imported.rendered
        self.last_rendered[device] = self.pages[device].read_text()

    def render_file(self, device: int) -> None:
        """Render the file, importing it instead if it has edits."""
        try:
            render(self.make_context(device), str(self.pages[device]))
            self.last_rendered[device] = self.pages[device].read_text()
        except WaggleError as error:
            if error.code != "would_lose":
                raise
            self.import_file(device)

    def sync(self, _device: int) -> None:
        for into, source in ((0, 1), (1, 0)):
            self.spaces[source].commit_journal()
            self.world.fetch_logs(self.spaces[into], self.spaces[source])
        self.history.append("sync")

    def copy_file(self, device: int) -> None:
        """Copy the file to the other device as git would, with edits that are already imported."""
        other, page = 1 - device, self.pages[device].read_text()
        if self.pages[other].read_text() == self.last_rendered[other]:
            self.import_file(device)
            self.sync(device)
            self.pages[other].write_text(page)
            self.notes[other] = set(self.notes[device])
            self.history.append(f"{device}: copy")


def tokenize(text: str) -> set[str]:
    return set(re.findall(r"\w+", text))


def group_visible_tasks(space: LocalSpace) -> dict[str, list[tasks.Task]]:
    by_name: dict[str, list[tasks.Task]] = {}
    for task in tasks.list_visible_tasks(space.refresh_view()):
        if task.visible:
            by_name.setdefault(task.body.title.split()[0], []).append(task)
    return by_name


@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_task_or_word_is_lost_or_duplicated(seed: int, world: World) -> None:
    day = Simulation(world, seed)
    day.render_file(0)
    day.render_file(1)
    moves: list[Callable[[int], None]] = (
        [day.edit_file] * 5
        + [day.run_agent_command] * 3
        + [day.render_file, day.import_file, day.sync, day.copy_file]
    )
    for _ in range(STEPS):
        day.rng.choice(moves)(day.rng.randrange(2))
    for device in (0, 1):
        day.import_file(device)
    day.sync(0)
    story, pages = "\n".join(day.history), [item.read_text() for item in day.pages]
    for device, space in enumerate(day.spaces):
        day.render_file(device)
        by_name = group_visible_tasks(space)
        assert [name for name, same_name in by_name.items() if len(same_name) > 1] == [], story
        assert day.tasks - by_name.keys() <= day.deleted, story
        assert by_name.keys() <= day.tasks, story
        assert {name for name, (item,) in by_name.items() if item.state != "done"}.isdisjoint(
            day.done
        ), story
        page = day.pages[device].read_text()
        assert [note for note in day.notes[device] if note not in tokenize(page)] == [], (
            story + page
        )
        logged = (
            link.line
            for item in space.updater.get_log_ends()
            for link in space.get_accepted_entries().iter_links(item)
        )
        surviving = set().union(
            *(tokenize(line.decode()) for line in logged), *map(tokenize, pages)
        )
        assert day.words <= surviving, story
