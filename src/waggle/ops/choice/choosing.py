"""`choose`, `ruling` and `show`: what serves the person who decides."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Annotated, TypedDict

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import printable, quoted, short, when
from waggle.choice import candidates, rulings, votes
from waggle.choice.ballot import Standing
from waggle.choice.outcome import Outcome
from waggle.choice.rulings import Ruling
from waggle.log import statements
from waggle.log.entry import called
from waggle.ops.call import Call, Durable
from waggle.ops.choice import last_shown, ranking, shapes
from waggle.ops.choice.review_diff import ReviewDiff, format_review_diff, list_review_diffs
from waggle.ops.operation import TASK, Arg, RacedTaskArg, ReasonOpt, Tool, arg, operation, opt
from waggle.ops.refreshing import refresh_snapshot
from waggle.state.remarks import place_of, remarks
from waggle.state.runs import Run, RunStatus, checkpoints, runs
from waggle.state.tasks import Task
from waggle.work import last_look
from waggle.worktree.change import Obeyed, obeyed_in

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def choice_of(
    call: Call, task: Task, found: Outcome, *, what_if: bool = False, top: int | None = None
) -> shapes.Choice:
    """Outcome, cut to the first `top` places, with all that there is to say of it."""
    winner = found.winner
    places = [
        shapes.PlaceShape(
            rank=place.rank,
            candidate=shapes.candidate_shape(place.candidate),
            by=place.by,
            why=place.why,
        )
        for place in found.places[: top or None]
    ]
    against = votes.against(call.space.fresh(), winner.id) if winner else ()
    return shapes.Choice(
        task=task.id,
        title=task.body.title,
        status=found.status,
        rule=found.rule,
        what_if=what_if,
        winner=shapes.candidate_shape(winner) if winner else None,
        rivals=[
            place.candidate for place in places if winner is None or place.candidate.id != winner.id
        ],
        places=places,
        why=[f"{place.by}: {place.why}" for place in places if place.why],
        said=found.said,
        disagreed=[
            called(voter, call.space.replica) + (f": {printable(reason)}" if reason else "")
            for voter, reason in against
        ],
        obeyed=obeyed_of(call, winner),
    )


def obeyed_of(call: Call, one: Standing | None) -> list[Obeyed]:
    """What the user's own tools would obey or run of a candidate."""
    if one is None or one.commit is None:
        return []
    try:
        return obeyed_in(call.repository, one.base, one.commit)
    except WaggleError:
        return []  # its commit is not here, or has no end: `apply` and `diff` say so


@operation(
    "choose",
    example="waggle choose 3f2a91c4 --top 3",
    show=shapes.show_choice,
    reads=True,
    tool=Tool(
        "See which candidate wins, why, its rivals and who disagreed.",
        takes=(TASK, Arg("rule", "try another rule"), Arg("top", "first places only")),
    ),
    in_race="results",
)
def choose(
    call: Call,
    task: RacedTaskArg = None,
    *,
    rule: Annotated[str | None, opt("another rule than the task's (what if)", "RULE")] = None,
    top: Annotated[int | None, opt("only the first K places", "K", least=1)] = None,
    final: Annotated[
        bool, opt("settle it for all devices, as the operator: whoever is first; needs the ledger")
    ] = False,
) -> shapes.Choice:
    """Show which candidate is chosen, why, its rivals, and who disagreed."""
    wanted = call.task(task, results=True)
    found = ranking.outcome_of(call.space, wanted.id, rule)
    if final:
        _settle(call, wanted, found.winner)
        found = ranking.outcome_of(call.space, wanted.id)
    choice = choice_of(call, wanted, found, what_if=rule is not None, top=top)
    notes = []
    if not wanted.visible and task is None:
        remove = call.command(f"task remove {short(wanted.id)}")
        notes.append(f"a device that you do not trust removed this task; `{remove}` does it here")
    if found.winner is not None and rule is None:
        last_shown.note(call, wanted.id, found.winner.id)
    if found.winner is not None and found.winner.exams.doubted:
        resume = call.spell(f"waggle race --resume --task {short(wanted.id)}")
        notes.append(f"`{resume}` checks whoever leads for memorised answers")
    return msgspec.structs.replace(choice, notes=notes)


def _settle(call: Call, task: Task, winner: Standing | None) -> None:
    """Rule for a task's winner, or for the one that another device settled on before."""
    from waggle.ledger import opening
    from waggle.ledger.ledger import BeatenError

    if winner is None:
        raise WaggleError(
            "not_found", "no candidate leads, so there is nothing to settle", "See `waggle choose`."
        )
    key = call.operator_key()
    chosen = winner.id
    try:
        opening.find(call.space).put(f"final/{task.id}", chosen.encode(), None)
    except BeatenError as beaten:
        chosen = (beaten.now or b"").decode()
        try:
            call.candidate(chosen)
        except WaggleError as error:
            raise WaggleError(
                "behind",
                f"another device settled on candidate {short(chosen)}, which is not here yet",
                "Run `waggle sync`, then repeat the command.",
            ) from error
    rule(call, key, task.id, chosen, "settled for all devices")


class Ruled(Shape, frozen=True, kw_only=True):
    """The ruling that was made."""

    ruling: str
    task: str
    candidate: str | None
    landed: str | None = None
    """Another result of the task, which has landed and stays until it is rejected."""
    durable: Durable = Durable()
    title: str = ""
    """The task's title."""


def show_ruled(result: Ruled) -> Iterator[str]:
    what = short(result.candidate) if result.candidate else "none of the candidates"
    yield f"ruled for {what}; it beats every rule"
    yield f"this decides task {short(result.task)} {quoted(result.title, 120)}"
    if result.landed:
        yield format_landed_rival(result.landed)


def format_landed_rival(candidate: str) -> str:
    """Say that a ruling does not remove a `candidate` that has landed."""
    name = short(candidate)
    return f"{name} has landed and stays until you `waggle reject {name} --reason TEXT`"


@operation(
    "ruling",
    example='waggle ruling 3f2a91c4 8c1d22aa --reason "the only one that keeps the API"',
    show=show_ruled,
    writes=True,
    not_in_race="only the operator rules",
)
def ruling(
    call: Call,
    task: Annotated[str, arg("TASK", "the task")],
    candidate: Annotated[str, arg("CANDIDATE", "the candidate, or `none`")],
    *,
    reason: ReasonOpt = "",
) -> Ruled:
    """Decide as the operator, signed with your key. Beats every rule."""
    key = call.operator_key()
    wanted = call.task(task)
    chosen = None if candidate == "none" else call.candidate(candidate, wanted.id)
    if chosen is not None and candidates.task_of(call.space.fresh(), chosen) != wanted.id:
        raise WaggleError(
            "invalid", "that candidate is not one of this task's", "See `waggle show TASK`."
        )
    ruled = rule(call, key, wanted.id, chosen, reason)
    if ruled.candidate is not None:
        last_shown.note(call, ruled.task, ruled.candidate)
    return ruled


def rule(
    call: Call, key: Ed25519PrivateKey, task: str, candidate: str | None, reason: str
) -> Ruled:
    """Sign a ruling for a candidate, or for none, and append it."""
    written, body = call.append(sign_ruling(call, key, task, candidate, reason))
    call.space.seal()
    landed = find_landed_rival(call, task, body.candidate)
    refresh_snapshot(call)
    return Ruled(
        ruling=written.id,
        task=body.task,
        title=call.task(body.task).body.title,
        candidate=body.candidate,
        landed=landed,
        durable=Durable(frame=True),
    )


def sign_ruling(
    call: Call, key: Ed25519PrivateKey, task: str, candidate: str | None, reason: str
) -> Ruling:
    """Return a ruling on `task` for `candidate`, or for none, signed with `key`."""
    space = call.space
    unsigned = Ruling(
        task=task,
        candidate=candidate,
        reason=reason,
        made=space.next_operator_time(rulings.latest_on(space.fresh(), task)),
        operator="",
        signature="",
    )
    return statements.sign(key, unsigned, unsigned.said(space.name))


def find_landed_rival(call: Call, task: str, candidate: str | None) -> str | None:
    """Return the candidate of `task` that has landed, unless that is `candidate`."""
    landed = last_look.result_of(call.space.store_dir, task, landed=True)
    return landed if landed != candidate else None


# --- show ----------------------------------------------------------------------------------------

NAMED_MAX = 20
"""Of how many candidates it is told what the user's tools would obey: each takes a look in git."""


class CheckpointShape(Shape, frozen=True, kw_only=True):
    """The latest checkpoint of a run."""

    run: str
    commit: str
    n: int
    size: int


class ShownRun(TypedDict):
    """How one run ended, as a plain dictionary."""

    slot: int
    agent: str
    status: RunStatus
    exit: int | None
    duration_ms: int
    candidate: str | None
    note: str
    log: str | None


class MadeRemark(Shape, frozen=True, kw_only=True):
    """What somebody wanted changed of a result, with which it went back to its agent."""

    id: str
    candidate: str
    by: str
    text: str
    path: str | None
    """The file that it is about; None: all of the result."""
    line: int | None
    at: str


class Shown(Shape, frozen=True, kw_only=True):
    """A task with its candidates and runs."""

    task: str
    title: str
    prompt: str
    base: str | None
    candidates: list[shapes.CandidateShape]
    runs: list[ShownRun]
    checkpoints: list[CheckpointShape]
    failures: list[shapes.FailedCheck] = msgspec.field(default_factory=list)
    """What tests that failed have said."""
    obeyed: dict[str, list[Obeyed]] = msgspec.field(default_factory=dict)
    """What the user's own tools would obey or run, by candidate."""
    remarks: list[MadeRemark] = msgspec.field(default_factory=list)
    """With what its results went back to their agents, the earliest first."""
    in_review: list[ReviewDiff] = msgspec.field(default_factory=list)
    """The candidates that wait for approval, with their changes to test files."""
    review_reason: str = ""
    """Why the queue holds a candidate of this task in review."""


def _show_candidate(result: Shown, one: shapes.CandidateShape) -> Iterator[str]:
    author = printable(one.author or "(hidden)", 40)
    yield f"  {short(one.id)}  {author:<20} {one.tested}"
    yield from (f"      {row}" for row in shapes.show_verdict(one, brief=False))
    if one.summary:
        yield f"      {quoted(one.summary, shapes.SAID_MAX)}"
    for said in (said for said in result.remarks if said.candidate == one.id):
        place = f" at {printable(place_of(said.path, said.line))}" if said.path else ""
        yield f"      {said.by} remarked{place}: {quoted(said.text, shapes.SAID_MAX)}"
    yield from (f"      ! {printable(flag)}" for flag in one.flags)
    yield from (f"      {row}" for row in shapes.show_taken_back(one))
    yield from (f"      {row}" for row in shapes.show_obeyed(result.obeyed.get(one.id, ())))
    failed = [failure for failure in result.failures if failure.candidate == one.id]
    if one.verdict and one.verdict.already_failing and one.verdict.kind != "failed":
        failed = []  # The verdict has named these tests, which do not count against it.
    yield from shapes.show_failures(failed, "      ")
    for diff in (diff for diff in result.in_review if diff.candidate == one.id):
        yield from (f"      {row}" for row in format_review_diff(diff))


def _show_shown(result: Shown) -> Iterator[str]:
    yield f"task {short(result.task)}  {printable(result.title)}"
    if result.prompt != result.title:
        yield from (f"  {printable(row)}" for row in result.prompt.splitlines()[:20])
    reasons = {one.verdict.reason for one in result.candidates if one.verdict}
    if result.review_reason and result.review_reason not in reasons:
        yield f"in review: {printable(result.review_reason, 2000)}"
    for one in result.candidates:
        yield from _show_candidate(result, one)
    for run in result.runs:
        note = f": {printable(str(run['note']), 120)}" if run["note"] else ""
        yield f"  run {run['slot']}  {run['agent']:<20} {run['status']}{note}"
        if run["log"]:
            yield f"      what it printed: {run['log']}"
    for saved in result.checkpoints:
        yield f"  checkpoint {saved.n} of {saved.run}: {saved.size} bytes, {saved.commit[:12]}"


@operation(
    "show",
    example="waggle show 3f2a91c4 --blind",
    show=_show_shown,
    reads=True,
    tool=Tool(
        "See a task's candidates blindly: no authors, models or votes.",
        takes=(Arg("id", "task or candidate id; default your newest with results"),),
        name="candidates",
        fixed=(("blind", True),),
        hidden=("runs", "checkpoints", "failures", "remarks", "in_review", "review_reason"),
        depth=1,
    ),
    in_race="results",
)
def show(
    call: Call,
    id_: Annotated[
        str | None,
        arg(
            "[TASK|CANDIDATE]",
            "a task or candidate, or an agent's name; default your newest task with results",
        ),
    ] = None,
    *,
    blind: Annotated[bool, opt("hide authors, claims and votes, to judge the work alone")] = False,
) -> Shown:
    """Show a task with its candidates, runs and checkpoints, or one candidate."""
    db, (task, wanted) = call.space.fresh(), call.task_or_candidate(id_, newest=True)
    every = ranking.ballot_of(call.space, task.id).standings
    standings = [one for one in every if wanted in (None, one.id)]
    # Runs and checkpoints bear the names of agents.
    listed, saved = ([], []) if blind else (runs(db, task.id), checkpoints(db, task.id))
    own = runs(db, task.id, call.space.replica)
    logs = {run.slot: call.space.notes(task.id, f"{run.label}.log") for run in own}
    seen = last_look.find_task(call.space.store_dir, task.id)
    in_review = [] if blind else list_review_diffs(call, standings, seen)
    return Shown(
        task=task.id,
        title=task.body.title,
        prompt=task.prompt,
        base=task.body.base,
        candidates=[shapes.candidate_shape(one, blind=blind) for one in standings],
        runs=[_run_shape(run, logs.get(run.slot) if run in own else None) for run in listed],
        checkpoints=[
            CheckpointShape(run=one.run, commit=one.commit, n=one.n, size=one.size) for one in saved
        ],
        failures=[]
        if blind
        else shapes.failures(call, task.id, [one.id for one in standings if one.exams.failed]),
        obeyed={one.id: found for one in standings[:NAMED_MAX] if (found := obeyed_of(call, one))},
        remarks=[] if blind else _remarks(call, task, {one.id for one in standings}),
        in_review=in_review,
        review_reason=seen.why if in_review and seen and seen.state == "review" else "",
    )


def _remarks(call: Call, task: Task, on: Collection[str]) -> list[MadeRemark]:
    return [
        MadeRemark(
            id=one.id,
            candidate=one.candidate,
            by=called(one.by, call.space.replica),
            text=one.text,
            path=one.path,
            line=one.line,
            at=when(one.at),
        )
        for one in remarks(call.space.fresh(), task.id)
        if one.candidate in on
    ]


def _run_shape(run: Run, log: str | None) -> ShownRun:
    return {
        "slot": run.slot,
        "agent": run.name,
        "status": run.status or "unfinished",
        "exit": run.exit,
        "duration_ms": run.duration_ms,
        "candidate": run.candidate,
        "note": run.note,
        "log": log if log and os.path.exists(log) else None,
    }
