"""`remark`: a result goes back to the agent that made it, with what a person wants changed."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec.structs import replace

from waggle.agents import clients, joining, race, remarked, signals
from waggle.base.errors import FAILED, WaggleError
from waggle.base.shape import Shape
from waggle.base.words import few, printable, short
from waggle.choice import candidates
from waggle.choice.ballot import Standing
from waggle.choice.candidates import CandidateOrigin
from waggle.choice.rules import has_failed
from waggle.choice.verdicts import REASON_CHARS_MAX, format_verdict
from waggle.git.locate import Repository
from waggle.log.entry import called
from waggle.ops.call import Call, Durable
from waggle.ops.choice import ranking, shapes
from waggle.ops.choice.shapes import CandidateShape
from waggle.ops.operation import arg, operation, opt
from waggle.ops.race import entering
from waggle.ops.race.entering import RaceRequest
from waggle.ops.race.race import carry_out, test_envs
from waggle.ops.work.alone import carry_out_alone, give_up
from waggle.state.remarks import Remark, sent_back
from waggle.state.runs import Run, RunPlan, RunStatus, runs
from waggle.state.tasks import Task
from waggle.view.trust import believed
from waggle.worktree import commits
from waggle.worktree.change import patch, size

ROWS_SHOWN = 12
"""So many changed lines are shown; of more it is told how many there are."""


class SentBack(Shape, frozen=True, kw_only=True):
    """What came of a result that was sent back."""

    task: str
    remarks: list[str]
    """The remarks, by their ids."""
    agent: str
    """Under which name its agent went on."""
    status: RunStatus
    note: str
    """Why there is no new result, or what to know of it."""
    result: CandidateShape | None
    """The new one."""
    before: CandidateShape
    """The one that was sent back."""
    changed: str
    """How much differs between the two, as `1 file, +2 -2`."""
    files: list[str]
    """Which files differ."""
    lines: list[str]
    """The changed lines, with a sign before each; empty where there are many."""
    passed: bool
    """Whether the new one passes all tests."""
    worked: bool
    """Whether `waggle work` made the old one: then the new one counts once it is approved."""
    durable: Durable = Durable()


def _show(result: SentBack) -> Iterator[str]:
    task = short(result.task)
    if result.result is None:
        said = f": {printable(result.note, 400)}" if result.note else ""
        yield f"no new result of {printable(result.agent, 40)} ({result.status}){said}"
        if result.status == "paused" and not result.worked:
            yield f"`waggle race --resume --task {task}` sends it back to work"
        else:
            yield f"`waggle show {task}` tells what it printed"
        return
    new, old = result.result, result.before
    names = shapes.named((new, old))
    where = few(result.files, 3)
    yield f"{names[new.id]} changed {where} against {names[old.id]} ({result.changed})"
    yield from (f"  {printable(row)}" for row in result.lines)
    wide = max(map(len, names.values()))
    for one in (new, old):
        yield f"  {names[one.id]:<{wide}}  {one.tested}"
    if new.verdict is not None:
        yield f"  {printable(format_verdict(new.verdict), REASON_CHARS_MAX)}"
    yield from (f"  beware: {printable(flag)}" for flag in new.flags[:2])
    yield f"next: `waggle diff {short(new.id)}` shows all that it changes,"
    if result.worked:
        yield f"      `waggle approve {short(new.id)}` lets it count in the place of the old one"
    else:
        yield f"      `waggle apply {short(new.id)}` puts it into your files"


@operation(
    "remark",
    example='waggle remark claude "good, but rename this" --at ferry/fares.py:12',
    show=_show,
    writes=True,
    tells="race",
    status=lambda result: 0 if result.passed else FAILED,
    not_in_race="an agent in a race starts none",
)
def remark(
    call: Call,
    result: Annotated[str, arg("RESULT", "its agent's name, or its id")],
    text: Annotated[tuple[str, ...], arg("TEXT...", "what is to change; each is one remark")],
    *,
    at: Annotated[
        tuple[str, ...],
        opt("the file, or line of it, that the first, second ... TEXT is about", "PATH[:LINE]"),
    ] = (),
    agent: Annotated[
        str | None, opt("let another agent do it: a client or a command line", "CMD")
    ] = None,
) -> SentBack:
    """Send a result back to its agent with remarks; what it makes of them stands beside the old.

    The agent goes on from the result's files and, where its client can, with its conversation.
    """
    entry = call.candidate(result, newest_race=True)
    task = call.task(candidates.task_of(call.space.fresh(), entry))
    joining.need_own(call.space, task, or_trusted=True)
    old = ranking.standing(call, entry)
    ranking.need_here(call.space, old)
    ranking.need_base(call.space, task)
    made = candidates.origin(call.space.fresh(), entry)
    if made.commit is None:
        raise WaggleError(
            "invalid",
            f"{short(entry)} is no change of files",
            "Only results that are commits go back to their agents; nothing was started.",
        )
    _need_trusted(call, made.author)
    spec = _agent(call, task, entry, agent)
    said = _remarks(call, task, entry, made, text, at)
    if made.worked or not race.is_under_way(call.space, task.id):
        with race.held(call.space, task.id):  # so that none of those it gives up is under way
            give_up(call, task)
    slot = _sent(call, said, joining.next_run(call.space, task.id, spec), made)
    if made.worked:
        carry_out_alone(call, task, entry, slot)
    elif not _joined(call, task, slot):
        request = entering.as_before(call, task, RaceRequest())
        carry_out(call, task, request, test_envs(call, request), (slot,))[0].clear()
    return _result(call, task, entry, slot)


def _need_trusted(call: Call, author: str) -> None:
    """Raise `not_allowed` where an agent would obey files of a device that nobody here trusts."""
    device = author.partition("/")[0]
    if device not in believed(call.space.fresh(), call.space.replica):
        raise WaggleError(
            "not_allowed",
            f"{called(author)} made this result, on a device that you do not trust: no agent of "
            "yours goes on from its files",
            f"`waggle members trust {device[:8]} --operator --reason TEXT`, if that is yours.",
        )


def _agent(call: Call, task: Task, entry: str, named: str | None) -> str:
    """The command line that goes on from a result; raise `environment` where there is none here."""
    base = task.body.base or ""
    if named is not None:
        spec = joining.anchored(named, call.repository, base, call.cwd)
    else:
        run = remarked.maker(call.space, task.id, entry)
        if run is None:
            author = candidates.origin(call.space.fresh(), entry).author
            is_here = author.startswith(f"{call.space.replica}/")
            who = called(author, call.space.replica)
            why = "was not started by waggle" if is_here else "works on another device"
            raise WaggleError(
                "environment",
                f"{who}, who made this result, {why}: there is no agent to send it back to",
                "Repeat it with `--agent CMD`: that one is told the task, the change and your "
                "remark. Nothing was started.",
            )
        spec = clients.for_here(run.command)
    entering.must_start(call, [spec], base)
    return spec


# --- what is remarked ----------------------------------------------------------------------------


def _remarks(
    call: Call,
    task: Task,
    entry: str,
    made: CandidateOrigin,
    text: Sequence[str],
    at: Sequence[str],
) -> list[Remark]:
    """The remarks, each on its place, for a run that is not planned yet."""
    if not text or not all(map(str.strip, text)) or len(at) > len(text):
        what = "more places than remarks" if len(at) > len(text) > 0 else "no remark"
        raise WaggleError(
            "usage",
            f"there is {what}; nothing was started",
            'Say what is to change: `waggle remark claude "rename this" --at ferry/fares.py:12`.',
        )
    places = [_place(call, made, one) for one in (*at, *[""] * (len(text) - len(at)))]
    return [
        Remark(task=task.id, candidate=entry, text=words, path=path, line=line, slot=1)
        for words, (path, line) in zip(text, places, strict=True)
    ]


def _place(call: Call, made: CandidateOrigin, words: str) -> tuple[str | None, int | None]:
    """File and line that `--at` names, as the result has them; raise `not_found`."""
    if not words:
        return None, None
    found = re.fullmatch(r"(.+):([0-9]{1,9})", words, re.DOTALL)
    for path, line in ((words, None), (found[1], int(found[2])) if found else (words, None)):
        for whole in dict.fromkeys((os.path.join(call.folder, path), path)):
            named, repository = os.path.normpath(whole), call.repository
            if line is None and any(
                commits.holds(repository, one, named) for one in (made.commit, made.base)
            ):
                return named, None
            if line and remarked.line_of(repository, made.commit or "", named, line) is not None:
                return named, line
    raise WaggleError(
        "not_found",
        f"the result has no {printable(words)}; nothing was started",
        "Name a file from the top of the repository, and a line as the result has it: "
        "`waggle diff RESULT` shows what it changes.",
    )


def _sent(call: Call, said: Sequence[Remark], plan: RunPlan, made: CandidateOrigin) -> int:
    """Write remarks down with the run that goes on with them; give its slot.

    For a repeated key that is the first call's.
    """
    before = call.first_write
    if before is not None:
        return call.recorded(before, Remark).slot
    if made.worked:
        plan = replace(plan, base=made.base)
    first, *more = (replace(one, slot=plan.slot) for one in said)
    call.append(first, *more, plan)
    return plan.slot


# --- beside others that are at work --------------------------------------------------------------


def _joined(call: Call, task: Task, slot: int) -> bool:
    """Let the race that runs on this task carry out a run; tell whether it did, when it has."""
    space = call.space
    if not race.is_under_way(space, task.id):
        return False
    signals.ask(space, task.id, "begin", slot)
    call.tell("going_on", "others are still at work: it joins them, where their race runs", task.id)
    try:
        return call.run(_awaited(call, task, slot))
    except (KeyboardInterrupt, asyncio.CancelledError) as error:
        name = next(
            one.name for one in runs(space.fresh(), task.id, space.replica) if one.slot == slot
        )
        raise WaggleError(
            "interrupted",
            f"{name} goes on, though nobody waits for it here",
            f"`waggle show {short(task.id)}` tells what comes of it, `waggle stop "
            f"{short(task.id)} --agent {name}` stops it.",
        ) from error


async def _awaited(call: Call, task: Task, slot: int) -> bool:
    """Wait until a run has ended and is tested, or the race is over that was asked to see to it."""
    space = call.space
    while True:
        is_over = not race.is_under_way(space, task.id)  # asked first: it may end meanwhile
        run = _run(call, task, slot)
        if not run.waits and not race.unchecked(space, task, run):
            return True
        if is_over:
            return False
        await asyncio.sleep(signals.LOOK_S)


def _run(call: Call, task: Task, slot: int) -> Run:
    found = runs(call.space.fresh(), task.id, call.space.replica)
    return next(one for one in found if one.slot == slot)


# --- what comes of it ----------------------------------------------------------------------------


def _result(call: Call, task: Task, entry: str, slot: int) -> SentBack:
    space, repository = call.space, call.repository
    run = _run(call, task, slot)
    ballot = ranking.ballot_of(space, task.id)
    old, new = ballot.of(entry), ballot.of(run.candidate) if run.candidate else None
    said = sent_back(space.fresh(), task.id, space.replica, slot)
    changed, files, lines = "", list[str](), list[str]()
    if new is not None and new.commit and old.commit:
        changed = size(repository, old.commit, new.commit)
        files = [one.path for one in commits.file_changes(repository, old.commit, new.commit)]
        lines = _changed_lines(repository, old.commit, new.commit)
    is_worked = bool(candidates.origin(space.fresh(), entry).worked)
    return SentBack(
        task=task.id,
        remarks=[one.id for one in said],
        agent=run.name,
        status=run.status or "unfinished",
        note=run.note,
        result=shapes.candidate_shape(new) if new else None,
        before=shapes.candidate_shape(old),
        changed=changed,
        files=[commits.readable(one) for one in files],
        lines=lines,
        passed=new is not None and _has_passed(new, is_worked=is_worked),
        worked=is_worked,
    )


def _has_passed(candidate: Standing, *, is_worked: bool) -> bool:
    verdict = candidate.verdict
    if is_worked and verdict is not None:  # the queue excuses tests that fail on the target
        return verdict.is_accepted or verdict.awaits_review
    return not has_failed(candidate)


def _changed_lines(repository: Repository, old: str, new: str) -> list[str]:
    """The lines that differ, where they are few enough to be read at once."""
    rows = patch(repository, old, new).decode(errors="replace").split("\n")
    inside, found = False, []
    for row in rows:
        inside = row.startswith("@@ ") or (inside and not row.startswith("diff --git "))
        if inside and row[:1] in {"+", "-"}:
            found.append(row)
    return found if len(found) <= ROWS_SHOWN else []
