"""`task list`, `task ready` and `task show`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import msgspec

from waggle.base.shape import Shape
from waggle.base.words import printable, short, when_ms
from waggle.choice import candidates
from waggle.choice.verdicts import Verdict
from waggle.log.entry import called
from waggle.ops.call import Call
from waggle.ops.operation import TASK, Arg, LimitOpt, TaskArg, Tool, operation, opt
from waggle.ops.task import shapes
from waggle.ops.verdict_text import format_question, format_verdict_lines, format_with_reason
from waggle.state import claims, cycles, task_lists, tasks
from waggle.state import fields as task_fields
from waggle.state.similar import Similar, similar
from waggle.state.task_kinds import State
from waggle.state.task_lists import Needed
from waggle.state.tasks import Task
from waggle.view.trust import believed
from waggle.work import last_look

if TYPE_CHECKING:
    from waggle.choice.ballot import Standing

LabelOpt = Annotated[tuple[str, ...], opt("only tasks with this label", "LABEL")]


class TaskRows(Shape, frozen=True, kw_only=True):
    """Tasks, the most urgent first, then the oldest."""

    tasks: list[shapes.TaskRow]
    cycles: list[tuple[str, ...]]
    """Open tasks that wait for one another in a circle; none of them gets ready."""
    lost: list[shapes.Lost]
    """Claims of the caller's that lost to another agent's."""
    more: bool
    """Whether there are others, beyond the limit."""


def _show_list(result: TaskRows) -> Iterator[str]:
    if not result.tasks:
        yield "no such task; see all: waggle task list --all"
    yield from _show_rows(result)


@operation(
    "task list",
    example="waggle task list --label parser --all",
    show=_show_list,
    reads=True,
    personal=True,
    tool=Tool(
        "List tasks, most urgent first: state, who holds a claim, what they wait for.",
        takes=(
            Arg("state"),
            Arg("label", "only with all these", name="labels"),
            Arg("mine", "only those you claimed"),
            Arg("conflicts", "only those with fields at odds"),
            Arg("limit", "how many; default 20"),
        ),
        name="tasks",
    ),
    in_race="freely",
)
def task_list(
    call: Call,
    *,
    state: Annotated[State, opt("only tasks in this state")] = "open",
    label: LabelOpt = (),
    mine: Annotated[bool, opt("only tasks that you claimed, whatever their state")] = False,
    conflicts: Annotated[bool, opt("only tasks with a conflict, whatever their state")] = False,
    all_: Annotated[bool, opt("tasks in every state, removed ones too")] = False,
    limit: LimitOpt = 20,
) -> TaskRows:
    """List tasks with how they stand: open ones, the most urgent first."""
    db = call.space.fresh()
    if mine:  # the latest claim first
        claimed = tasks.some(db, dict.fromkeys(claim.task for claim in shapes.own_claims(call)))
        found = [task for task in claimed if set(label) <= set(task.body.labels)]
    else:
        found = task_lists.listed(
            db,
            limit + 1 if limit else -1,
            state=None if all_ or conflicts else state,
            labels=label,
            conflicts=conflicts,
            removed=all_,
        )
    return _rows(call, found, limit)


def _rows(call: Call, found: list[Task], limit: int) -> TaskRows:
    """Up to `limit` of the tasks that were found, which may be one more; 0 for all."""
    return TaskRows(
        tasks=shapes.rows(call, found[: limit or None]),
        more=0 < limit < len(found),
        cycles=cycles.found(call.space.fresh()),
        lost=shapes.lost(call),
    )


def _show_rows(result: TaskRows) -> Iterator[str]:
    for one in result.tasks:
        yield from shapes.show_row(one)
    if result.more:
        yield "there are more: --limit 0"
    for circle in result.cycles:
        yield f"waiting in a circle: {shapes.way_round(circle)}"
    yield from shapes.show_lost(result.lost)


def _show_ready(result: TaskRows) -> Iterator[str]:
    if not result.tasks:
        yield "no task is ready; see what the others wait for: waggle task list"
    yield from _show_rows(result)


@operation(
    "task ready",
    example="waggle task ready --limit 5",
    show=_show_ready,
    reads=True,
    personal=True,
    in_race="freely",
)
def task_ready(call: Call, *, label: LabelOpt = (), limit: LimitOpt = 20) -> TaskRows:
    """List the tasks to work on: open, waiting for no other, claimed by nobody."""
    now_ms = call.outside.now_ms()
    found = task_lists.ready(call.space.fresh(), now_ms, limit + 1 if limit else -1, label)
    return _rows(call, found, limit)


class ClaimShape(Shape, frozen=True, kw_only=True):
    """A claim that holds; the first one wins."""

    id: str
    by: str
    until: str


class TaskDetail(Shape, frozen=True, kw_only=True):
    """A task with everything that is known of it."""

    task: shapes.TaskRow
    prompt: str
    note: str
    result: str | None
    """The candidate that came out of the work, where one was named."""
    conflicts: list[shapes.ConflictShape]
    claims: list[ClaimShape]
    needs: list[Needed]
    dependents: list[str]
    cycle: tuple[str, ...]
    """The way on which it waits for itself; empty where it does not."""
    similar: list[Similar] = msgspec.field(default_factory=list)
    queue_state: str | None = None
    """Its state when the queue was last seen here, such as `review` or `needs_input`."""
    queue_reason: str = ""
    """The reason for that state, or its agent's question."""
    best_candidate: str | None = None
    """The candidate that the queue uses, or else the one that ranks first by the default rule."""
    verdict: Verdict | None = None
    """That candidate's verdict."""
    approved: bool = False
    """Whether the operator approved that candidate."""


def _show_progress(result: TaskDetail) -> Iterator[str]:
    if result.queue_state == "needs_input":
        yield "its agent asks:"
        yield from format_question(result.task.id, result.queue_reason)
        return
    if result.queue_state in {"review", "failed"}:
        heading = "in review" if result.queue_state == "review" else "failed"
        yield from format_with_reason(heading, result.queue_reason)
    if result.best_candidate and result.verdict:
        first, *evidence = format_verdict_lines(result.verdict, accepted=result.approved)
        yield f"candidate {short(result.best_candidate)}: {first}"
        yield from (f"  {line}" for line in evidence)


def _show_detail(result: TaskDetail) -> Iterator[str]:
    yield from shapes.show_row(result.task)
    for name, text in (("prompt", result.prompt), ("note", result.note)):
        if text and text != result.task.title:
            yield from (f"{name}: {printable(line)}" for line in text.splitlines())
    if result.result and not (result.verdict and result.result == result.best_candidate):
        yield f"result: candidate {short(result.result)}"
    yield from _show_progress(result)
    for claim in result.claims[1:]:
        yield f"also claimed by {called(claim.by)}: lost to {called(result.claims[0].by)}"
    for one in result.needs:
        yield f"depends on {short(one.id)} ({one.state})"
    if result.dependents:
        yield f"waited for by {' '.join(short(entry) for entry in result.dependents)}"
    if result.cycle:
        yield f"waits for itself: {shapes.way_round(result.cycle)}"
    yield from shapes.show_conflicts(result.conflicts)
    yield from shapes.show_similar(result.similar)
    yield f"to write over all this: --supersedes {result.task.seen}"


@operation(
    "task show",
    example="waggle task show 3fa2b1c0",
    show=_show_detail,
    reads=True,
    personal=True,
    tool=Tool("Show a task: assignment, conflicts, claims, what it waits for.", takes=(TASK,)),
    in_race="freely",
)
def task_show(call: Call, task: TaskArg = None) -> TaskDetail:
    """Show a task: its fields, conflicts, claims, what it waits for and what waits for it."""
    db, wanted = call.space.fresh(), call.task(task)
    fields = tasks.fields_of(db, wanted.id)
    held = claims.claims(db, wanted.id, call.outside.now_ms())
    seen = None if call.racing else last_look.find_task(call.space.store_dir, wanted.id)
    best = _find_best(call, wanted.id, (seen and seen.result) or task_fields.result(fields))
    return TaskDetail(
        task=shapes.row(call, wanted),
        prompt=wanted.prompt,
        note=str(fields["note"].shown.said),
        result=task_fields.result(fields),
        conflicts=shapes.at_odds(fields),
        claims=[ClaimShape(id=one.id, by=one.by, until=when_ms(one.ends_ms)) for one in held],
        needs=task_lists.needed(db, wanted.id),
        dependents=task_lists.dependents(db, wanted.id),
        cycle=cycles.through(db, wanted.id),
        similar=similar(db, wanted.body.title, (wanted.at, wanted.id)),
        queue_state=seen.state if seen else None,
        queue_reason=seen.why if seen else "",
        best_candidate=best.id if best else None,
        verdict=best.verdict if best else None,
        approved=bool(best and best.ruled > 0 and best.rejected is None),
    )


def _find_best(call: Call, task: str, used: str | None) -> Standing | None:
    """Return the candidate `used` for `task`, or else the first that is not rejected."""
    if not candidates.has_any(call.space.fresh(), task):
        return None
    from waggle.choice import ballot, outcome, rules  # slow to load, and lists do not need them

    db, here = call.space.fresh(), call.space.replica
    found = ballot.read(db, task, believed(db, here), here)
    places = outcome.choose(found, outcome.parse(rules.DEFAULT)).places
    ranked = [place.candidate for place in places]
    ranked.sort(key=lambda standing: standing.id != used)
    return next((standing for standing in ranked if standing.rejected is None), None)
