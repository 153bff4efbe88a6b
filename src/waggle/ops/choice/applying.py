"""`diff` and `apply`: what a candidate changes, and that very change in the user's files."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Literal

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import few, printable, quoted, short, spelled
from waggle.choice import candidates
from waggle.choice.ballot import Standing
from waggle.git.program import EMPTY_TREE
from waggle.ops.call import Call
from waggle.ops.choice import last_shown, ranking
from waggle.ops.choice.ranking import standing
from waggle.ops.choice.shapes import show_obeyed
from waggle.ops.files.with_result import with_result
from waggle.ops.operation import CANDIDATE, Arg, Tool, arg, operation, opt
from waggle.ops.task.tasks import EditRequest, task_done, task_edit
from waggle.sharing.offered import difference
from waggle.state import tasks
from waggle.state.runs import runs
from waggle.state.tasks import Task
from waggle.work import last_look
from waggle.worktree import applied
from waggle.worktree.applied import AppliedRecord
from waggle.worktree.apply import apply as put
from waggle.worktree.change import Obeyed, obeyed_in, patch, summary


class Difference(Shape, frozen=True, kw_only=True):
    """A change as a unified diff."""

    candidate: str
    against: str
    diff: str
    """To the byte: its characters in `encoding` are the bytes of the diff."""
    encoding: Literal["utf-8", "latin-1"] = "utf-8"
    obeyed: list[Obeyed] = msgspec.field(default_factory=list)
    """What the user's own tools would obey or run."""
    shared: str = ""
    """What its author wrote in shared files: that comes in with it."""


def leading(call: Call, task: Task) -> Standing:
    """Candidate that leads; raise `not_found` where there is none, or not here."""
    found = ranking.outcome_of(call.space, task.id)
    if found.winner is not None:
        ranking.need_here(call.space, found.winner)
        return found.winner
    seen = last_look.find_task(call.space.store_dir, task.id)
    if seen is not None and seen.result is not None:  # The queue excuses tests that already fail.
        queued = standing(call, seen.result)
        if queued.rejected is None:
            ranking.need_here(call.space, queued)
            return queued
    if not found.places:
        raise WaggleError(
            "not_found",
            f"there is no result yet for task {short(task.id)}, {quoted(task.body.title, 60)}",
            "`waggle tasks` lists the others; name one of them.",
        )
    nearest = short(found.places[0].candidate.id)
    raise WaggleError(
        "not_found",
        printable(found.said, 300),
        f"`waggle diff {nearest}` shows the nearest one's change, `waggle apply {nearest}` takes it"
        " all the same.",
    )


def _show_diff(result: Difference) -> Iterator[str]:
    yield from show_obeyed(result.obeyed)
    if result.shared:
        yield "! what comes to shared files stands at the end"
    if not result.diff:
        yield "no difference"
        return
    text = result.diff.encode(result.encoding).decode(errors="surrogateescape") + result.shared
    rows = text.removesuffix("\n").split("\n")
    spelt = [spelled(row) for row in rows]
    # Line ends of Windows are seen, too, but mean nothing.
    if any(new != old and new != f"{old[:-1]}\\r" for new, old in zip(spelt, rows, strict=True)):
        yield "! characters that are not seen are spelled out, as in \\x1b and \\u202e"
    yield from spelt


@operation(
    "diff",
    example="waggle diff claude codex",
    show=_show_diff,
    reads=True,
    prints="diff",
    tool=Tool(
        "Read what a candidate changes.",
        takes=(CANDIDATE, Arg("other", "to compare with")),
    ),
    in_race="results",
)
def diff(
    call: Call,
    candidate: Annotated[
        str | None,
        arg(
            "[TASK|CANDIDATE]",
            "its agent's name, or an id; a task's or by default: the one that leads",
        ),
    ] = None,
    other: Annotated[str | None, arg("[CANDIDATE]", "another candidate to compare with")] = None,
    *,
    stat: Annotated[bool, opt("only how much changes in which file")] = False,
    text: Annotated[bool, opt("show pictures and archives as text, too")] = False,
) -> Difference:
    """Show what a candidate changes, against its base or another candidate."""
    wanted, named = call.task_or_candidate(candidate, newest=True)
    one = standing(call, named) if named else leading(call, wanted)
    task = candidates.task_of(call.space.fresh(), one.id)
    if not named:
        last_shown.note(call, task, one.id)
    rival = standing(call, other, task) if other else None
    ranking.need_here(call.space, one, rival)
    made = files_of(call, one)
    against = files_of(call, rival) if rival else one.base
    if made is None:
        words = msgspec.json.decode(one.content)
        return Difference(candidate=one.id, against="nothing", diff=str(words or ""))
    raw = (
        summary(call.repository, against, made)
        if stat
        else patch(call.repository, against, made, text=text)
    )
    encoding: Literal["utf-8", "latin-1"] = "utf-8"
    try:
        words = raw.decode()
    except UnicodeDecodeError:
        words, encoding = raw.decode("latin-1"), "latin-1"
    return Difference(
        candidate=one.id,
        against=against or "nothing",
        diff=words,
        encoding=encoding,
        obeyed=obeyed_in(call.repository, against, made),
        shared="" if rival else difference(call.space, one.id),
    )


def files_of(call: Call, one: Standing) -> str | None:
    """The commit or the tree that a candidate's files are in; None for a text.

    Raises `not_found` where the files are not here yet.
    """
    if one.commit or not isinstance(msgspec.json.decode(one.content), list):
        return one.commit
    folder = call.space.folding.reading.carried(one.author.partition("/")[0], one.at)
    if folder is None:
        raise WaggleError(
            "not_found", f"the files of {one.name}'s result are not here yet", "Run `waggle sync`."
        )
    return call.space.objects.git.text("rev-parse", folder)


# --- apply ---------------------------------------------------------------------------------------

NAMED_MAX = 20
"""How many files are named on the screen; `--json` has them all."""


class AppliedShape(Shape, frozen=True, kw_only=True):
    """What was put into the work tree, or taken back."""

    task: str
    candidate: str
    author: str
    paths: list[str]
    """What was changed; empty where everything was as asked already."""
    undone: bool = False
    submodules: list[str] = msgspec.field(default_factory=list)
    """Submodules that the candidate has at another commit; they were left alone."""
    flags: tuple[str, ...] = ()
    obeyed: list[Obeyed] = msgspec.field(default_factory=list)
    closed: bool = False
    """Whether the task was called done for it, or open again."""
    conflicts: list[str] = msgspec.field(default_factory=list)
    """Files in which both versions of some lines stand, between marks."""
    shared: list[str] = msgspec.field(default_factory=list)
    """Shared files that its author changed, too: these changes come and go with it."""


def _show(result: AppliedShape) -> Iterator[str]:
    work = f"{printable(result.author, 60)}'s work"
    if result.undone:
        yield f"took {work} back: {few(result.paths, NAMED_MAX) or 'no file'}"
        if result.shared:
            yield f"and what it wrote in {few(result.shared, NAMED_MAX)}"
        if result.closed:
            yield "its task is open again"
        return
    if result.paths:
        yield f"applied {work}: {few(result.paths, NAMED_MAX)}"
    elif not result.submodules:
        yield f"{work} is applied already: nothing was changed"
        return
    if result.shared:
        yield f"and what it wrote in shared files: {few(result.shared, NAMED_MAX)}"
    yield from (f"! {printable(flag)}" for flag in result.flags)
    yield from show_obeyed(result.obeyed)
    if result.conflicts:
        yield f"! both versions stand, marked, in {few(result.conflicts, NAMED_MAX)}: choose there"
    for path in result.submodules:
        yield f"! submodule {printable(path)} stays as it is: the candidate has another commit"
    yield f"this is candidate {short(result.candidate)} of task {short(result.task)}"
    yield "nothing was committed: `git status` shows it, `waggle apply --undo` takes it back"


@operation(
    "apply",
    example="waggle apply --candidate claude",
    show=_show,
    not_in_race="your work tree is your own result",
)
def apply(
    call: Call,
    task: Annotated[
        str | None,
        arg(
            "[TASK|CANDIDATE]",
            "a task, a candidate, or an agent's name; default WAGGLE_TASK, your newest",
        ),
    ] = None,
    *,
    candidate: Annotated[
        str | None, opt("this one instead of the winner: its agent's name, or an id", "CANDIDATE")
    ] = None,
    undo: Annotated[bool, opt("take back exactly what was applied last")] = False,
    yes: Annotated[bool, opt("agree to files that your own tools obey or run")] = False,
    merge: Annotated[
        bool, opt("where you changed the same lines, put both there, marked as git marks them")
    ] = False,
) -> AppliedShape:
    """Put the winner into your work tree, uncommitted.

    All of it goes in, or nothing where that would lose changes of yours. The race's task is
    done with it. Where another leads than you were shown, you are asked first, or told.
    """
    if undo:
        return _undo(call, task)
    one, notes = _wanted(call, task, candidate)
    if one.commit is None:
        raise WaggleError(
            "invalid",
            "only a change of files can be applied, and this is a text",
            f"Read it: `waggle diff {short(one.id)}`.",
        )
    ranking.need_here(call.space, one)
    task = candidates.task_of(call.space.fresh(), one.id)
    base = one.base or EMPTY_TREE  # the task was added before the first commit
    found = obeyed_in(call.repository, base, one.commit)

    def agree(paths: list[str]) -> None:
        asked = [file for file in found if file.asks and file.path in paths]
        if asked and not yes:
            _ask(call, asked, one)

    record = AppliedRecord(task=task, candidate=one.id, author=one.name)
    done = put(call.repository, base, one.commit, record, agree, marking=merge)
    closed = None if done.record is None else _close(call, task, one.id)
    if closed is not None and done.record is not None:
        applied.close(done.record, closed)
    return AppliedShape(
        task=task,
        candidate=one.id,
        author=one.name,
        paths=done.paths,
        submodules=done.submodules,
        flags=(*notes, *one.flags),
        obeyed=[file for file in found if file.path in done.paths],
        closed=closed is not None,
        conflicts=done.met,
        shared=with_result(call, one.id) if done.record else [],
    )


def _wanted(
    call: Call, task: str | None, candidate: str | None
) -> tuple[Standing, tuple[str, ...]]:
    """Candidate to apply, and what the caller should know of it."""
    if candidate:
        chosen = call.candidate(candidate, task and call.task(task).id, newest_race=True)
        return standing(call, chosen), ()
    found, named = call.task_or_candidate(task)
    if named:
        return standing(call, named), ()
    leader = leading(call, found)
    shown = last_shown.before(call, ranking.ballot_of(call.space, found.id), leader)
    if shown is None:
        return leader, ()
    words = f"{leader.name}'s result leads now, and you were shown {shown.name}'s"
    other = f"`waggle apply {short(shown.id)}` takes {shown.name}'s"
    if call.attended and not call.agree(f"{words}. Apply {leader.name}'s?"):
        raise WaggleError(
            "ambiguous", words, f"Nothing was changed. {other}, `waggle choose` tells why."
        )
    return leader, (f"{words}: {other}",)


def _ask(call: Call, found: list[Obeyed], one: Standing) -> None:
    """Raise `not_allowed` unless the person at the terminal agrees to these files."""
    rows = "\n".join(f"  {file.path}: {file.why}" for file in found)
    if not call.agree(
        f"{one.name} changes files that act by being there:\n{rows}\nApply them, too?"
    ):
        named = "; ".join(f"{file.path}: {file.why}" for file in found)
        raise WaggleError(
            "not_allowed",
            f"it changes files that act by being there: {named}",
            f"Nothing was changed. Read them in `waggle diff {short(one.id)}`; "
            f"`waggle apply {short(one.id)} --yes` applies them, too.",
        )


def _close(call: Call, task: str, candidate: str) -> str | None:
    """Call a race of this device done; give the entry. Others' tasks are theirs to close."""
    db, replica = call.space.fresh(), call.space.replica
    found = tasks.find_task(db, task)
    own = call.owns(found) and runs(db, task, replica)
    if not own or found.state != "open":
        return None
    task_done(call, task, result=candidate)
    return tasks.fields_of(call.space.fresh(), task)["state"].shown.id


def _undo(call: Call, task: str | None) -> AppliedShape:
    found, named = call.task_or_candidate(task, newest=True) if task else (None, None)
    with applied.records(call.repository) as folder:
        last = applied.latest(folder, found.id if found else None, named)
        if last is None:
            raise WaggleError(
                "not_found", "nothing that was applied here is left to take back", "See `git diff`."
            )
        record = applied.read(last)
        paths = applied.undo(call.repository, last)
    return AppliedShape(
        task=record.task,
        candidate=record.candidate,
        author=record.author,
        paths=paths,
        undone=True,
        closed=_reopen(call, record),
        shared=with_result(call, record.candidate, back=True),
    )


def _reopen(call: Call, record: AppliedRecord) -> bool:
    """Open a task again that was done by this; whatever was said of it since stands."""
    db = call.space.fresh()
    if record.closed is None or not tasks.some(db, [record.task]):  # of another space
        return False
    if tasks.fields_of(db, record.task)["state"].shown.id != record.closed:
        return False
    task_edit(call, EditRequest(task=record.task, state="open"))
    return True
