"""Random task entries over few tasks, so that they often conflict."""

from __future__ import annotations

from random import Random
from typing import Protocol

from msgspec import UNSET

from waggle.core.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.task_entries import (
    FIELDS,
    TaskAdd,
    TaskBound,
    TaskEdit,
    TaskRemove,
    TaskTerms,
)

UNKNOWN_ID = "ef" * 32
TITLES = ("make the parser accept comments", "the parser accepts no comments", "ship it")
LABELS = ("ui", "db", "slow")
TERMS = (
    TaskTerms(),
    TaskTerms(attempts=3),
    TaskTerms(wants_answer=True),
    TaskTerms(wants_answer=True, attempts=8, lead=2),
    TaskTerms(lead=2),  # not valid
)


class GeneratorState(Protocol):
    """The state of a world that these generators need."""

    random: Random
    tasks: list[str]
    edits: list[str]
    claims: list[str]


def choose_ids(world: GeneratorState, ids: list[str], most: int = 3) -> tuple[str, ...]:
    """Return a few ids, sometimes including an unknown one."""
    known = [*ids[-6:], UNKNOWN_ID]
    return tuple(world.random.sample(known, world.random.randrange(min(most, len(known)) + 1)))


def choose_task(world: GeneratorState) -> str:
    """Return a task id, sometimes an unknown one."""
    return world.random.choice([*world.tasks[-4:], *world.tasks, UNKNOWN_ID])


def add(world: GeneratorState) -> TaskAdd:
    """Return a task, sometimes a duplicate, with unordered labels and dependencies."""
    rng = world.random
    return TaskAdd(
        title=rng.choice((*TITLES, f"task {rng.randrange(3)}")),
        file_seq=rng.choice(("", "", "143")),
        priority=rng.choice((5, 5, 0, 9)),
        labels=tuple(rng.choices(LABELS, k=rng.randrange(3))),
        depends=choose_ids(world, world.tasks, 2),
        unknown_depends=rng.choice(((), (), ("114",))),
        review=rng.random() < 0.2,
        assignee=rng.choice(("", "", "codex")),
    )


def edit(world: GeneratorState) -> TaskEdit:
    """Return an edit of one or more fields that supersedes some earlier edits."""
    rng = world.random
    target = choose_task(world)
    fields = rng.sample(FIELDS, k=2)
    return TaskEdit(
        task=target,
        over=(*choose_ids(world, world.edits), *((target,) if rng.random() < 0.6 else ())),
        title=rng.choice(TITLES) if "title" in fields else UNSET,
        priority=rng.randrange(3) if "priority" in fields else UNSET,
        labels=tuple(rng.choices(LABELS, k=2)) if "labels" in fields else UNSET,
        depends=choose_ids(world, world.tasks) if "depends" in fields else UNSET,
        unknown_depends=rng.choice(((), (), ("114", "T7"))),
        lost_depends=rng.choice(((), (), ("114",))),
        state=rng.choice(("open", "done", "done", "dropped")) if "state" in fields else UNSET,
        note=rng.choice(("", "half of it")) if "note" in fields else UNSET,
        review=rng.random() < 0.5 if "review" in fields else UNSET,
        assignee=rng.choice(("", "claude")) if "assignee" in fields else UNSET,
        terms=rng.choice(TERMS) if "terms" in fields else UNSET,
        result=rng.choice((None, None, UNKNOWN_ID)),
    )


def bound(world: GeneratorState) -> TaskBound:
    """Return a new set of bounds for a task, written on any device."""
    rng = world.random
    globs = ((), ("setup.py",), ("ci/**", "Makefile"))
    return TaskBound(
        task=choose_task(world),
        work=rng.choice(globs),
        closed=rng.choice(globs),
        tests=rng.choice(((), ("make check",))),
    )


def remove(world: GeneratorState) -> TaskRemove:
    """Return a removal that saw some of the edits."""
    return TaskRemove(task=choose_task(world), over=choose_ids(world, world.edits, 6))


def claim(world: GeneratorState) -> TaskClaim:
    """Return a claim, sometimes one that takes over from others."""
    over = choose_ids(world, world.claims) if world.random.random() < 0.4 else ()
    return TaskClaim(
        task=choose_task(world),
        lease_s=world.random.choice((1, 60)),
        over=over,
        is_place=world.random.random() < 0.2,
    )


def renew(world: GeneratorState) -> TaskRenew:
    """Return a renewal of any claim, including another agent's."""
    return TaskRenew(claim=world.random.choice([*world.claims, UNKNOWN_ID]), lease_s=120)


def release(world: GeneratorState) -> TaskRelease:
    """Return a release of some claims, including other agents'."""
    return TaskRelease(claims=choose_ids(world, world.claims))
