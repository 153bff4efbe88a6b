"""What the last look at the branch showed, for commands that lay nothing themselves.

A look costs git some work; `status` and `choose` answer at once, from this note.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.files import read_note, write_note

_NOTE = "branch.json"


class SeenTask(Struct, frozen=True, kw_only=True):
    """How a task stood."""

    state: str
    why: str = ""
    result: str | None = None
    waits_for: tuple[str, ...] = ()


class LastLook(Struct, frozen=True, kw_only=True):
    """How the branch stood."""

    at_ms: int
    onto: str
    base: str
    """The target's commit."""
    tips: tuple[str, ...]
    """The branch's commits on it."""
    tested: bool
    results: tuple[str, ...] = ()
    """What would land, in order."""
    landed: int = 0
    unfit: Mapping[str, str] = {}
    stuck: str = ""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on the branch and are excused because the target fails them too."""
    tasks: Mapping[str, SeenTask] = {}


def keep(store_dir: str, seen: LastLook) -> None:
    """Keep that until the next look."""
    write_note(os.path.join(store_dir, _NOTE), msgspec.json.encode(seen))


def has_landed(store_dir: str, tip: str) -> None:
    """Note that all of the branch is on its target now."""
    before = last(store_dir)
    if before is not None:
        landed = before.landed + len(before.results)
        now = replace(before, base=tip, tips=(), tested=True, results=(), landed=landed)
        keep(store_dir, now)


def last(store_dir: str) -> LastLook | None:
    """What the last look showed; None where there was none."""
    return read_note(os.path.join(store_dir, _NOTE), LastLook)


def find_task(store_dir: str, task: str) -> SeenTask | None:
    """Return the state of `task` in the last snapshot, or None if it was not part of one."""
    seen = last(store_dir)
    return seen.tasks.get(task) if seen else None


def read_version(store_dir: str) -> int:
    """Return a number that changes whenever a snapshot is stored."""
    try:
        return os.stat(os.path.join(store_dir, _NOTE)).st_mtime_ns
    except FileNotFoundError:
        return 0


def result_of(store_dir: str, task: str, *, landed: bool = False) -> str | None:
    """The result that stands on the branch for a task, as last seen, or that has `landed`."""
    seen = last(store_dir)
    found = seen.tasks.get(task) if seen else None
    if seen is None or found is None or found.state != "done":
        return None
    return None if landed and found.result in seen.results else found.result
