"""What `work`, `next`, `land` and `status` show of the branch and its tasks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from waggle.base.shape import Shape
from waggle.base.words import clock, counted, few, printable, short
from waggle.log.entry import called
from waggle.space import LocalSpace
from waggle.work.picture import Picture

SHOWN_MAX = 10
STATES = ("failed", "needs_input", "review", "running", "ready", "waiting", "done", "dropped")


class TaskStanding(Shape, frozen=True, kw_only=True):
    """How a task stands."""

    task: str
    title: str
    state: str
    why: str
    """What it waits for, who works on it, or why it or its last attempt failed."""
    result: str | None
    agent: str | None
    """Who made the result."""
    base: str | None = None
    """The commit that the result was made on, and what changed since is the result."""
    commit: str | None = None
    stands_on: tuple[str, ...] = ()
    """Of a task on the branch: those there that it depends on."""


class NotFitting(Shape, frozen=True, kw_only=True):
    """A result that would count, and why it does not stand on the branch."""

    result: str
    task: str
    title: str
    why: str


class BranchShape(Shape, frozen=True, kw_only=True):
    """The branch: what would land, and whether it passes."""

    onto: str
    """The target's name."""
    base: str
    tip: str
    tested: bool
    """Whether all of it passed the tests together."""
    results: list[TaskStanding]
    """What would land, in order."""
    taken_back: list[str]
    """Results that have landed and that it reverses."""
    unfit: list[NotFitting]
    stuck: str
    tasks: list[TaskStanding]
    """All tasks but those that are done and those that were dropped."""
    counts: dict[str, int]
    """Tasks by state."""


def branch_shape(space: LocalSpace, picture: Picture) -> BranchShape:
    work, branch, found = picture.work, picture.branch, picture.tasks

    placed = [work.results[one].task for one in branch.results]

    def shape(task: str) -> TaskStanding:
        one = found[task]
        why = one.why
        if one.state == "running":
            why = called(one.why, space.replica)
        elif one.state == "ready" and one.ready_ms > space.outside.now_ms():
            why = f"again at {clock(one.ready_ms)}: {why}"
        elif one.state == "waiting" and not why:
            names = [work.tasks[other].title for other in one.waits_for if other in work.tasks]
            why = f"for {few(names, 3)}"
        made = work.results.get(one.result or "")
        return TaskStanding(
            task=task,
            title=work.tasks[task].title,
            state=one.state,
            why=why,
            result=one.result,
            agent=called(made.author, space.replica) if made else None,
            base=made.base if made else None,
            commit=made.commit if made else None,
            stands_on=tuple(one for one in work.tasks[task].depends if one in placed),
        )

    counts = Counter[str](one.state for one in found.values())
    open_ones = [task for task, one in found.items() if one.state not in {"done", "dropped"}]
    open_ones.sort(key=lambda task: (STATES.index(found[task].state), work.tasks[task].at))
    return BranchShape(
        onto=picture.target.name,
        base=picture.target.commit,
        tip=picture.tip,
        tested=picture.is_tested,
        results=[shape(task) for task in placed],
        taken_back=list(branch.taken_back),
        unfit=[
            NotFitting(
                result=entry,
                task=work.results[entry].task,
                title=work.tasks[work.results[entry].task].title,
                why=why,
            )
            for entry, why in branch.unfit.items()
            if found[work.results[entry].task].state != "done"
        ],
        stuck=branch.stuck,
        tasks=[shape(task) for task in open_ones],
        counts={state: counts[state] for state in STATES if counts[state]},
    )


def show_branch(shape: BranchShape) -> Iterator[str]:
    """Say what would land, and what waits."""
    many = len(shape.results)
    tested = "tested together: they pass" if shape.tested else "not tested together yet"
    if many or shape.taken_back:
        yield f"{counted(many, 'result')} on waggle/next, {tested}"
    elif not shape.stuck:
        yield f"nothing to land: {shape.onto} has all that counts"
    for one in shape.results[-SHOWN_MAX:]:
        yield f"  {short(one.result or '')}  {printable(one.title, 60)}  ({one.agent})"
    if many > SHOWN_MAX:
        yield f"  and {many - SHOWN_MAX} before these"
    if shape.taken_back:
        yield f"taken back: {few([short(one) for one in shape.taken_back], 5)}"
    if shape.stuck:
        yield f"nothing can land: {shape.stuck}"
    for lost in shape.unfit[:SHOWN_MAX]:
        yield f"does not fit: {short(lost.result)} {printable(lost.title, 50)}: {lost.why}"
    yield from show_tasks(shape)


def show_tasks(shape: BranchShape) -> Iterator[str]:
    """Say how the tasks stand that are not done."""
    yield ", ".join(f"{many} {state}" for state, many in shape.counts.items()) or "no tasks"
    for one in shape.tasks[:SHOWN_MAX]:
        why = f": {printable(one.why, 100)}" if one.why else ""
        yield f"{one.state:<8} {short(one.task)}  {printable(one.title, 50)}{why}"
    if len(shape.tasks) > SHOWN_MAX:
        yield f"and {len(shape.tasks) - SHOWN_MAX} more: `waggle next --json` has all"
