"""A cache of the last snapshot, for commands that do not rebuild the branch themselves.

Rebuilding the branch needs git, so `status` and `choose` read this file to answer immediately.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.utils.files import read_cache_file, write_cache_file

_CACHE_FILE = "branch.json"


class CachedTask(Struct, frozen=True, kw_only=True, gc=False):
    """The state of a task in the last snapshot."""

    state: str
    why: str = ""
    result: str | None = None
    waits_for: tuple[str, ...] = ()


class CachedStatus(Struct, frozen=True, kw_only=True):
    """The state of the integration branch in the last snapshot."""

    at_ms: int
    onto: str
    base: str
    """The target's commit."""
    tips: tuple[str, ...]
    """The branch's commits on top of the target."""
    tested: bool
    results: tuple[str, ...] = ()
    """What would land, in order."""
    landed: int = 0
    unfit: Mapping[str, str] = {}
    stuck: str = ""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on the branch and are excused because the target fails them too."""
    tested_on: tuple[str, ...] = ()
    """The devices on which the tip passed."""
    needs_local_test: bool = False
    """Whether all of them are invited workers."""
    flaky_tests: tuple[str, ...] = ()
    tasks: Mapping[str, CachedTask] = {}


def select_races_outside_queue(
    races: Iterable[str], states: Mapping[str, str], tasks_to_land: Collection[str]
) -> list[str]:
    """Return the tasks among `races` that the queue has nothing to do with.

    A race claims its task, which then looks like a running one. The task enters the queue only if
    that claim ends while it is open, or if one of its candidates is approved.
    """
    outside = {"running", "done", "dropped"}
    return sorted(
        task for task in races if states.get(task) in outside and task not in tasks_to_land
    )


def save_status(store_dir: str, status: CachedStatus) -> None:
    """Store `status` until the next refresh."""
    write_cache_file(os.path.join(store_dir, _CACHE_FILE), msgspec.json.encode(status))


def mark_branch_landed(store_dir: str, tip: str) -> None:
    """Record that the whole branch has landed on the target."""
    previous = load_status(store_dir)
    if previous is not None:
        landed = previous.landed + len(previous.results)
        updated = replace(previous, base=tip, tips=(), tested=True, results=(), landed=landed)
        save_status(store_dir, updated)


def load_status(store_dir: str) -> CachedStatus | None:
    """Return the cached status, or None if there is none."""
    return read_cache_file(os.path.join(store_dir, _CACHE_FILE), CachedStatus)


def find_task(store_dir: str, task: str) -> CachedTask | None:
    """Return the state of `task` in the last snapshot, or None if it was not part of one."""
    status = load_status(store_dir)
    return status.tasks.get(task) if status else None


def read_change_token(store_dir: str) -> int:
    """Return a number that changes whenever a snapshot is stored."""
    try:
        return os.stat(os.path.join(store_dir, _CACHE_FILE)).st_mtime_ns
    except FileNotFoundError:
        return 0


def find_accepted_candidate(store_dir: str, task: str, *, landed: bool = False) -> str | None:
    """Return a finished task's candidate. If `landed` is set, return it only if it has landed."""
    status = load_status(store_dir)
    cached_task = status.tasks.get(task) if status else None
    if status is None or cached_task is None or cached_task.state != "done":
        return None
    return None if landed and cached_task.result in status.results else cached_task.result
