"""The workloads, and the traces of who reads and writes when. No trace depends on the system."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from random import Random
from typing import Literal

from msgspec import Struct

Style = Literal["bullet", "label", "log"]
"""List items, list items that often begin with the same label, or long lines without a marker."""
Habit = Literal["rewrite", "careless", "editor", "tool", "append"]
"""How a writer works.

rewrite   reads, thinks, and writes the whole file in place
careless  does the same, but sometimes drops a comment such as the stamp
editor    thinks, replaces the file by a rename, and often keeps its buffer for the next edit
tool      reads and replaces the file immediately, like `sed -i`
append    adds a line without reading, like `>>`
"""
THINK_S_MAX = 120
_THINKING_HABITS = ("rewrite", "careless", "editor")
_FIRST_TURN_S = (10, 40)
_PAUSE_S = (5, 60)
_WRITE_DELAY_S = 1e-4
"""Orders a write after its read even if the writer does not think."""


class Team(Struct, frozen=True):
    """The number of writers, and of the devices that they are spread over."""

    writers: int
    devices: int


class Workload(Struct, frozen=True, kw_only=True):
    """A kind of file and its writers. Each seed gives one trace for each team."""

    style: Style
    habits: Sequence[Habit]
    """The habit of each writer. A small team has only the first ones."""
    teams: Sequence[Team] = (Team(2, 2), Team(4, 2), Team(6, 3))
    has_daemon: bool = True
    duration_s: int = 600


_MIXED: Sequence[Habit] = ("rewrite", "rewrite", "editor", "append", "tool", "rewrite")
_ALONE = (Team(1, 1),) * 3
WORKLOADS: Mapping[str, Workload] = {
    "bullets": Workload(style="bullet", habits=_MIXED),
    "labels": Workload(style="label", habits=_MIXED),
    "log": Workload(style="log", habits=("append",) * 6, duration_s=150),
    "no-daemon": Workload(style="bullet", habits=_MIXED, has_daemon=False),
    "careless": Workload(style="label", habits=("careless",) * 6),
    "lone-agent": Workload(style="label", habits=("rewrite",), teams=_ALONE, duration_s=1200),
    "lone-editor": Workload(style="label", habits=("editor",), teams=_ALONE, duration_s=1200),
}


class Event(Struct, frozen=True, order=True):
    """A read or a write of the file. Events are ordered by time."""

    at_s: float
    writer: int
    action: Literal["read", "write"]
    edit_seed: float = 0
    """Selects the edit that a write makes."""


class Trace(Struct, frozen=True, kw_only=True):
    """Everything that the writers of one team do."""

    workload: Workload
    team: Team
    seed: int
    """Selects the initial text."""
    events: Sequence[Event]


def generate_traces(workload: Workload, seed: int) -> Iterator[Trace]:
    """Yield the trace of each team of `workload`."""
    for number, team in enumerate(workload.teams):
        random = Random(seed * 10 + number)
        events: list[Event] = []
        for writer in range(team.writers):
            events += _generate_events(random, workload, writer)
        yield Trace(workload=workload, team=team, seed=seed, events=sorted(events))


def _generate_events(random: Random, workload: Workload, writer: int) -> Iterator[Event]:
    habit = workload.habits[writer]
    at_s = random.uniform(*_FIRST_TURN_S)
    while at_s < workload.duration_s:
        think_s = 0.0
        if habit in _THINKING_HABITS:
            think_s = min(THINK_S_MAX, random.lognormvariate(2.3, 0.9))
        may_keep_buffer = habit == "editor" and at_s >= _FIRST_TURN_S[1] + 1
        if not may_keep_buffer or random.random() < 0.5:
            yield Event(at_s, writer, "read")
        yield Event(at_s + think_s + _WRITE_DELAY_S, writer, "write", random.random())
        at_s += think_s + random.uniform(*_PAUSE_S)
