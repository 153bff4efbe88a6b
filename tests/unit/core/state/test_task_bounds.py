"""A task's `--work` and `--protect` globs: the owner's latest entry wins in any arrival order."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from itertools import permutations

from tests.support.state.task_replica import AGENTS, Replica

from waggle.core.log.format.entry import Body, Entry
from waggle.core.state.task_entries import TaskAdd, TaskBound
from waggle.core.state.tasks import Task, WorkPaths, find_task, read_allowed_and_denied_globs

A_TASK = "aa" * 32
IDS = (A_TASK, *(f"{n:064x}" for n in range(1, 9)))
OWNER, OTHER_DEVICE = "0" * 32, "1" * 32


def fold_every_permutation(
    *rows: tuple[str, Body],
    read: Callable[[sqlite3.Connection, Task], object] = read_allowed_and_denied_globs,
) -> set[object]:
    """Return the outcomes of folding these `(replica, body)` entries in every order."""
    entries = [
        Entry(id=entry, replica=by, seq=at, at=at, by=AGENTS[0], body=body)
        for at, (entry, (by, body)) in enumerate(zip(IDS, rows, strict=False), 1)
    ]
    outcomes: set[object] = set()
    for order in permutations(entries):
        replica = Replica(0)
        for entry in order:
            replica.receive([entry])
        outcomes.add(read(replica.view.db, find_task(replica.view.db, A_TASK)))
        replica.close()
    return outcomes


def test_only_the_owner_can_set_the_globs() -> None:
    add = OWNER, TaskAdd(title="t", work=("a",), closed=("b",))
    foreign_bound = OTHER_DEVICE, TaskBound(task=A_TASK, work=("**",))
    assert fold_every_permutation(add, foreign_bound) == {WorkPaths(opened=("a",), closed=("b",))}
    first, last = ((OWNER, TaskBound(task=A_TASK, work=(glob,))) for glob in "cd")
    assert fold_every_permutation(add, first, last, foreign_bound) == {WorkPaths(opened=("d",))}


def test_task_from_an_earlier_version_keeps_its_meaning() -> None:
    """In those versions, `protect` replaced the default, so all other files could be changed."""
    old = OWNER, TaskAdd(title="t", protect=("*.txt",))
    assert fold_every_permutation(old) == {WorkPaths(opened=("**",), closed=("*.txt",))}


def test_only_the_owner_can_fill_in_unset_fields_and_not_change_others() -> None:
    add = OWNER, TaskAdd(title="t", setup="make")
    foreign_bound = OTHER_DEVICE, TaskBound(task=A_TASK, tests=("evil",))
    owner_bound = (
        OWNER,
        TaskBound(task=A_TASK, tests=("pytest",), setup="other", results=("*.tap",)),
    )
    assert fold_every_permutation(add, foreign_bound, read=get_task_commands) == {((), "make", ())}
    assert fold_every_permutation(add, owner_bound, foreign_bound, read=get_task_commands) == {
        (("pytest",), "make", ("*.tap",))
    }


def get_task_commands(_db: sqlite3.Connection, task: Task) -> tuple[object, ...]:
    """Return a task's tests, setup command and report globs."""
    return task.body.tests, task.body.setup, task.body.results
