"""`approve` and `reject`: the operator's decisions on candidates."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Annotated

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import counted, few, printable, quoted, short
from waggle.choice import candidates, rulings
from waggle.choice.rulings import Rejection
from waggle.choice.verdicts import Verdict
from waggle.log import statements
from waggle.ops.call import Call, Durable
from waggle.ops.choice import last_shown, ranking
from waggle.ops.choice.applying import leading
from waggle.ops.choice.choosing import Ruled, find_landed_rival, format_landed_rival, sign_ruling
from waggle.ops.operation import ReasonOpt, arg, operation
from waggle.ops.refreshing import refresh_snapshot, take_snapshot
from waggle.ops.verdict_text import format_with_reason
from waggle.state.fields import result
from waggle.state.task_kinds import TaskEdit
from waggle.state.tasks import fields_of
from waggle.work import last_look

if TYPE_CHECKING:
    from waggle.work.picture import Picture

TITLE_BYTES_MAX = 120


class Decision(Shape, frozen=True, kw_only=True):
    """A candidate that was approved or rejected, and what that means for its task."""

    candidate: str
    task: str
    title: str
    agent: str
    verdict: Verdict | None
    state: str | None = None
    """The task's state in the queue now; None if the queue did not make the candidate."""
    why: str = ""
    waits_for: tuple[str, ...] = ()
    landed: str | None = None
    """Another candidate of the task, which has landed and stays until it is rejected."""


def _describe_decision(call: Call, candidate: str, picture: Picture | None) -> Decision:
    standing = ranking.standing(call, candidate)
    task = call.task(candidates.task_of(call.space.fresh(), candidate))
    queued = picture.tasks.get(task.id) if picture and _is_queued(call, candidate) else None
    return Decision(
        candidate=candidate,
        task=task.id,
        title=task.body.title,
        agent=standing.name,
        verdict=standing.verdict,
        state=queued.state if queued else None,
        why=queued.why if queued else "",
        waits_for=queued.waits_for if queued else (),
        landed=find_landed_rival(call, task.id, candidate),
    )


def _format_decision(verb: str, decision: Decision) -> str:
    task = f"task {short(decision.task)} {quoted(decision.title, TITLE_BYTES_MAX)}"
    return f"{verb} {short(decision.candidate)} by {printable(decision.agent, 40)} for {task}"


def _is_queued(call: Call, candidate: str) -> bool:
    """Return whether a worker made `candidate`."""
    return bool(candidates.origin(call.space.fresh(), candidate).worked)


# --- approve -------------------------------------------------------------------------------------


class Approvals(Ruled, frozen=True, kw_only=True):
    """The candidates that were approved; the fields of a ruling describe the first one."""

    approved: list[Decision]
    released: list[str]
    """Tasks that were finished and held, and are on `waggle/next` now."""
    in_review: int = 0
    """How many candidates still wait for approval."""
    to_land: int = 0
    """How many candidates `waggle land` would land now."""


def _show_approvals(result: Approvals) -> Iterator[str]:
    for decision in result.approved:
        yield _format_decision("approved", decision)
        if decision.landed:
            yield f"  {format_landed_rival(decision.landed)}"
        if decision.state == "waiting" and decision.waits_for:
            yield f"  it waits for task {few([short(task) for task in decision.waits_for], 5)}"
        elif decision.state not in {None, "done"}:
            heading = f"  it is not on waggle/next; its task is {decision.state}"
            yield from format_with_reason(heading, decision.why)
    if all(decision.state is None for decision in result.approved):
        return
    yield f"released {counted(len(result.released), 'held dependent')}"
    if result.in_review:
        yield f"{counted(result.in_review, 'candidate')} still in review: `waggle next`"
    if result.to_land:
        yield f"next: `waggle land` lands {counted(result.to_land, 'candidate')}"


@operation(
    "approve",
    example='waggle approve 8c1d22aa 3fa2b1c0 --reason "the new expectations are right"',
    show=_show_approvals,
    writes=True,
    not_in_race="only the operator approves",
)
def approve(
    call: Call,
    result: Annotated[
        tuple[str, ...],
        arg("RESULT...", "candidate ids or agent names; a task id means its candidate in review"),
    ],
    *,
    reason: ReasonOpt = "",
) -> Approvals:
    """Approve candidates as the operator, all or none, and release the tasks held behind them.

    This runs no agent and no test. It also undoes a rejection.
    """
    if not result:
        raise WaggleError("usage", "no candidate is named", "Name one: `waggle next` lists them.")
    key = call.operator_key()
    chosen, before = _resolve_approvals(call, result)
    bodies = [sign_ruling(call, key, task, candidate, reason) for task, candidate in chosen.items()]
    written, _ = call.append(*bodies)
    call.space.seal()
    for task, candidate in chosen.items():
        last_shown.note(call, task, candidate)
    after = refresh_snapshot(call)
    decisions = [_describe_decision(call, candidate, after) for candidate in chosen.values()]
    return Approvals(
        ruling=written.id,
        task=decisions[0].task,
        title=decisions[0].title,
        candidate=decisions[0].candidate,
        landed=decisions[0].landed,
        durable=Durable(frame=True),
        approved=decisions,
        released=_list_released(before, after, chosen) if before and after else [],
        in_review=sum(task.state == "review" for task in after.tasks.values()) if after else 0,
        to_land=len(after.branch.results) if after else 0,
    )


def _resolve_approvals(call: Call, names: Sequence[str]) -> tuple[dict[str, str], Picture | None]:
    """Return the candidate to approve for each task, and a snapshot if the queue is involved."""
    chosen: dict[str, str] = {}
    picture = None
    for name in names:
        task, candidate = call.task_or_candidate(name)
        ballot = ranking.ballot_of(call.space, task.id)
        if picture is None and any(_is_queued(call, rival.id) for rival in ballot.standings):
            picture = take_snapshot(call)
        candidate = candidate or _find_in_review(call, task.id, picture)
        if picture is not None:
            _refuse_outdated(picture, candidate)
        if chosen.setdefault(task.id, candidate) != candidate:
            raise WaggleError(
                "invalid",
                f"{short(chosen[task.id])} and {short(candidate)} are both candidates of task"
                f" {short(task.id)}, which can accept only one",
                "Nothing was approved. Repeat the command with one of them.",
            )
    return chosen, picture


def _find_in_review(call: Call, task: str, picture: Picture | None) -> str:
    """Return the candidate of `task` that is in review; raise `not_found` or `ambiguous`."""
    ballot = ranking.ballot_of(call.space, task)
    if picture is not None and task in picture.tasks:
        results = picture.work.results
        current = results.get(picture.tasks[task].result or "")
        if current is not None and current.awaits_review:
            return current.id
        if current is None:  # It may conflict, which `_refuse_outdated` explains.
            waiting = [
                made for made in results.values() if made.task == task and made.awaits_review
            ]
            if waiting:
                return max(waiting, key=lambda made: made.at).id
    in_review = [
        rival.id
        for rival in ballot.current
        if rival.verdict and rival.verdict.awaits_review and rival.rejected is None
        if not rival.ruled and not _is_queued(call, rival.id)
    ]
    if len(in_review) == 1:
        return in_review[0]
    if not in_review and ballot.rulings and ballot.rulings[0].candidate:
        return ballot.rulings[0].candidate  # Repeating an approval changes nothing.
    raise WaggleError(
        "ambiguous" if in_review else "not_found",
        f"task {short(task)} has several candidates in review: {few([*map(short, in_review)], 10)}"
        if in_review
        else f"task {short(task)} has no candidate in review",
        f"Nothing was approved. Name a candidate's id: `waggle show {short(task)}` lists them.",
    )


def _refuse_outdated(picture: Picture, candidate: str) -> None:
    """Raise `invalid` if `candidate` conflicts with accepted work or has been rebased."""
    work = picture.work
    old = work.results.get(candidate)
    if old is None or old.breaks or old.task not in picture.tasks:
        return  # Approval is how the operator clears the blame for failing branch tests.
    scheduled = picture.tasks[old.task]
    conflict = picture.review_branch.unfit.get(candidate)
    was_rebased = any(attempt.refits == candidate for attempt in work.attempts)
    if conflict is None and (not was_rebased or scheduled.result == candidate):
        return
    name, task = short(candidate), short(old.task)
    replacement = work.results.get(scheduled.result or "")
    if replacement is not None and replacement.id != candidate:
        new = short(replacement.id)
        step = (
            f"Read `waggle show {new}`, then run `waggle approve {new}`."
            if replacement.awaits_review
            else f"{new} needs no approval: see `waggle show {new}`."
        )
        message = f"{name} is outdated: candidate {new} replaces it for task {task}"
        raise WaggleError("invalid", message, f"Nothing was approved. {step}")
    if conflict is None:
        return
    step = "The rebase is still to come: `waggle work` has an agent do it. Approve its candidate."
    if scheduled.state == "failed":
        step = (
            f"No agent could rebase it: `waggle task edit {task} --note TEXT` allows new attempts."
        )
    raise WaggleError(
        "invalid",
        f"{name} of task {task} conflicts with other work and needs a rebase: {conflict}",
        f"Nothing was approved. {step}",
    )


def _list_released(before: Picture, after: Picture, approved: Collection[str]) -> list[str]:
    """Return the tasks that were held in `before` and are done in `after`."""
    return [
        task
        for task, scheduled in before.tasks.items()
        if scheduled.state == "waiting" and task not in approved
        if task in after.tasks and after.tasks[task].state == "done"
    ]


# --- reject --------------------------------------------------------------------------------------


class Rejected(Shape, frozen=True, kw_only=True):
    """The results that do not count any more."""

    results: list[str]
    instead: dict[str, str | None]
    """By task, the result that leads now; None where none is left."""
    landed: list[str] = msgspec.field(default_factory=list)
    """Those that have landed: the next landing takes them back."""
    durable: Durable = Durable()
    rejected: list[Decision] = msgspec.field(default_factory=list)


def _show_rejected(result: Rejected) -> Iterator[str]:
    for decision in result.rejected:
        yield _format_decision("rejected", decision)
        yield f"  {_format_consequence(decision, result.instead)}"
    if result.landed:
        names = few(list(map(short, result.landed)), 3)
        yield f"`waggle land` takes {names} out of the target again"
    yield f"to undo this: `waggle approve {short(result.results[0])}`"


def _format_consequence(decision: Decision, instead: Mapping[str, str | None]) -> str:
    """Say what becomes of the task of a rejected candidate."""
    if decision.state == "failed":
        edit = f"waggle task edit {short(decision.task)} --note TEXT"
        return f"the task has no attempts left: `{edit}` allows new ones"
    leader = instead[decision.task]
    if decision.state in {"ready", "running"} or (decision.state == "waiting" and not leader):
        return "`waggle work` will retry the task, and its agent will be given your reason"
    return f"{short(leader)} leads now" if leader else "no passing candidate is left"


@operation(
    "reject",
    example='waggle reject 8c1d22aa --reason "ids must be text"',
    show=_show_rejected,
    writes=True,
    not_in_race="only the operator rejects",
)
def reject(
    call: Call,
    results: Annotated[
        tuple[str, ...],
        arg(
            "RESULT...", "candidate ids; a task id means the one that the queue uses, or its leader"
        ),
    ],
    *,
    reason: ReasonOpt,
) -> Rejected:
    """Reject candidates as the operator: the next best one takes over, or the task is retried."""
    space = call.space
    key = call.operator_key()
    if not results:
        raise WaggleError("usage", "no result is named", "Name one: `waggle choose` lists them.")
    bodies = []
    for one in dict.fromkeys(_resolve_rejection(call, words) for words in results):
        task = candidates.task_of(space.fresh(), one)
        made = space.next_operator_time(rulings.latest_on(space.fresh(), task))
        bare = Rejection(
            task=task, candidate=one, reason=reason, made=made, operator="", signature=""
        )
        bodies.append(statements.sign(key, bare, bare.said(space.name)))
    rejected, named = {body.candidate for body in bodies}, {body.task for body in bodies}
    reopened = [_reopened(space.fresh(), task, rejected) for task in sorted(named)]
    there = {last_look.result_of(space.store_dir, task, landed=True) for task in named}
    call.append(*bodies, *filter(None, reopened))
    space.seal()
    picture = refresh_snapshot(call)
    instead = {}
    for task in dict.fromkeys(body.task for body in bodies):
        winner = ranking.outcome_of(space, task).winner
        instead[task] = winner.id if winner else None
    return Rejected(
        results=[body.candidate for body in bodies],
        instead=instead,
        landed=sorted(rejected & there),
        durable=Durable(frame=True),
        rejected=[_describe_decision(call, body.candidate, picture) for body in bodies],
    )


def _reopened(db: sqlite3.Connection, task: str, rejected: Collection[str]) -> TaskEdit | None:
    """Edit that opens a task again that was done by one of these results."""
    said = fields_of(db, task)
    if result(said) not in rejected:
        return None
    return TaskEdit(task=task, over=tuple(one.id for one in said["state"].heads), state="open")


def _resolve_rejection(call: Call, name: str) -> str:
    """Return the candidate that `name` means; for a task, the one that `status` shows."""
    task, candidate = call.task_or_candidate(name)
    if candidate is not None:
        return candidate
    seen = last_look.find_task(call.space.store_dir, task.id)
    return (seen.result if seen else None) or leading(call, task).id
