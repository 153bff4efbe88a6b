"""`next` and `land`: what stands on the branch, and how it gets onto yours."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import few, printable, short
from waggle.choice import candidates
from waggle.git.locate import Repository
from waggle.git.program import Git
from waggle.log.entry import called
from waggle.ops.branch.exchanging import exchange
from waggle.ops.branch.shapes import BranchShape, branch_shape, show_branch
from waggle.ops.call import Call
from waggle.ops.choice import ranking
from waggle.ops.choice.checking import own_tests
from waggle.ops.files.with_result import with_result
from waggle.ops.operation import arg, operation, opt
from waggle.ops.work.suites import open_tests
from waggle.space import Draft
from waggle.state.branch import TreeCheck
from waggle.state.tasks import Task
from waggle.work import last_look, policy, target
from waggle.work.branch import step_of
from waggle.work.laying import Collision, Layer, MemoryTree, NewCommit, write
from waggle.work.model import Work
from waggle.work.picture import Picture, look
from waggle.work.reading import read_work
from waggle.work.target import Target, WorkSettings
from waggle.work.testing import tell_failing
from waggle.worktree import commits


def settings(call: Call) -> WorkSettings:
    """What workers were started with here; else the project's own tests, and keep that."""
    store_dir = call.repository.store_dir
    found = target.settings_of(store_dir)
    if found is None:
        onto = target.find(call.repository, "", call.environ)
        asked_for = policy.read(call.repository, onto.commit).policy
        tests = tuple(map(call.shared, asked_for.tests)) or own_tests(call, setup=asked_for.setup)
        found = WorkSettings(tests=tests, setup=asked_for.setup)
        target.keep_settings(store_dir, found)
    return found


def picture_of(call: Call, onto: str = "") -> Picture:
    """Lay the branch anew from what is here; `waggle/next` shows it."""
    known = settings(call)
    layer = Layer(call.repository)
    picture = look(call.space, layer, onto or known.onto, known.tests, call.environ)
    # The target may ask for more by now than when workers were started.
    rules = policy.read(call.repository, picture.target.commit).policy
    asked_for = tuple(map(call.shared, rules.tests))
    if not {*asked_for} <= {*known.tests}:
        tests = tuple(dict.fromkeys([*asked_for, *known.tests]))
        known = replace(known, tests=tests, setup=known.setup or rules.setup)
        target.keep_settings(call.repository.store_dir, known)
        picture = look(call.space, layer, onto or known.onto, tests, call.environ)
    return picture


@operation("next", example="waggle next", show=show_branch)
def next_(
    call: Call,
    onto: Annotated[
        str | None, arg("[BRANCH]", "the branch to land on; default: `work`'s, or the remote's")
    ] = None,
) -> BranchShape:
    """Show the branch `waggle/next`: what would land, what does not fit, what waits."""
    return branch_shape(call.space, picture_of(call, onto or ""))


# --- landing -------------------------------------------------------------------------------------


class Landed(Shape, frozen=True, kw_only=True):
    """What was moved where."""

    branch: str
    commit: str
    before: str | None
    """Where the branch stood; None for a new one."""
    results: list[str]
    text: str
    """What a pull request could say."""
    pushed: bool
    """Whether a remote has it; else it is in this repository alone."""
    taken_back: tuple[str, ...] = ()
    """Results that had landed, were rejected since, and are reversed."""


def _show_landed(result: Landed) -> Iterator[str]:
    many = f"{len(result.results)} result{'s' * (len(result.results) != 1)}"
    if result.before is None:
        where = "pushed" if result.pushed else "made here"
        yield f"branch {result.branch} {where}: {many} at {result.commit[:12]}"
        yield "text for its pull request:"
        yield ""
        yield from result.text.splitlines()
        return
    if result.before == result.commit:
        yield f"{result.branch} has all that counts"
        return
    many += f", {few(list(map(short, result.taken_back)), 3)} taken back" * bool(result.taken_back)
    yield f"{result.branch} moved to {result.commit[:12]}, as it was tested: {many}"
    if result.pushed:
        yield f"`git pull` brings it into your files; {result.before[:12]} is where it stood"


@operation(
    "land",
    example="waggle land",
    show=_show_landed,
    tells="progress",
    not_in_race="what lands is decided by a person",
)
def land(
    call: Call,
    what: Annotated[
        str | None, arg("[BRANCH|RESULT]", "the branch to move; with --as, what to put on it")
    ] = None,
    *,
    as_: Annotated[
        str | None, opt("push it as a branch of this name, for a pull request", "NAME")
    ] = None,
) -> Landed:
    """Move your branch to exactly what was tested, or not at all.

    With `--as NAME`, a new branch gets one result, or all, and the text for a pull request.
    """
    if as_ is not None:
        return _put_on(call, as_, what)
    exchange(call, {})  # what was rejected on another device must not land
    picture = picture_of(call, what or "")
    before, name = picture.target.commit, picture.target.name
    if picture.branch.stuck:
        raise WaggleError(
            "failed",
            f"nothing landed: {picture.branch.stuck}",
            "Take it out by hand (`git revert`), or approve the result again.",
        )
    if picture.branch.placed:
        if not picture.is_tested:
            _need_passing(call, settings(call), before, picture.tip, len(picture.branch.placed))
        target.move(call.repository, picture.target, picture.tip, call.environ)
        last_look.has_landed(call.repository.store_dir, picture.tip)
        for one in picture.branch.results:
            with_result(call, one)
    return Landed(
        branch=name,
        commit=picture.tip,
        before=before,
        results=list(picture.branch.results),
        text="",
        pushed=picture.target.remote is not None,
        taken_back=picture.branch.taken_back,
    )


def _need_passing(call: Call, known: WorkSettings, onto: str, tip: str, many: int) -> None:
    """Run the tests on what is to land; raise `failed` where they fail."""
    if not known.tests:
        return
    call.tell("testing", f"{many} result{'s' * (many != 1)} on the branch")
    check = call.run(_tested(call, onto, tip, known))
    call.space.append(Draft(body=check), call.by)
    if check.exit:
        raise WaggleError(
            "failed",
            f"nothing landed: {tell_failing(check.failing)} on the branch",
            "`waggle work` finds the result that does it; `waggle reject RESULT` takes one out.",
        )


async def _tested(call: Call, onto: str, tip: str, known: WorkSettings) -> TreeCheck:
    tests = await open_tests(call, known, onto, "land")
    return await tests.of_branch(onto, tip)


def land_result(call: Call, task: Task, entry: str) -> Landed:
    """Put a race's result onto the branch that the user stands on, as it was tested.

    Where that branch has moved since the race began, it is tested anew.
    """
    repository = call.repository
    ref = Git(repository.git_dir).text("symbolic-ref", "--quiet", "HEAD", ok=(0, 1, 128))
    if not ref:
        raise WaggleError(
            "environment",
            "you stand on no branch, so there is none to land on",
            "`waggle apply` puts the result into your files.",
        )
    before, tests = commits.head_commit(repository), task.body.tests
    tip = _laid(read_work(call.space, tests), repository, before, [entry])
    if before != task.body.base:
        _need_passing(call, WorkSettings(tests=tests, setup=task.body.setup), before, tip, 1)
    name = ref.removeprefix("refs/heads/")
    target.move(
        repository, Target(name=name, remote=None, ref=ref, commit=before), tip, call.environ
    )
    with_result(call, entry)
    return Landed(branch=name, commit=tip, before=before, results=[entry], text="", pushed=False)


# --- on a branch of its own ----------------------------------------------------------------------


def _put_on(call: Call, name: str, what: str | None) -> Landed:
    """Put one result with what it stands on, or all that stands on the branch, on a new branch."""
    repository, ref = call.repository, f"refs/heads/{name}"
    git = commits.main_git(repository)
    if git.call("check-ref-format", ref, ok=(0, 1))[0]:
        raise WaggleError("invalid", f"{name!r} is no name for a branch", "Nothing was made.")
    picture = picture_of(call)
    if what is None:
        tip, results = picture.tip, list(picture.branch.results)
    else:
        entry = call.candidate(what)
        results = [*_needed(picture, entry), entry]
        tip = _laid(picture.work, repository, picture.target.commit, results)
    there = git.text("rev-parse", "--verify", "--quiet", ref, ok=(0, 1, 128))
    if there and there != tip:
        raise WaggleError(
            "would_lose",
            f"there is a branch {name} already, at {there[:12]}; it was not touched",
            "Name another one.",
        )
    git.run("update-ref", ref, tip)
    remote = picture.target.remote
    if remote is not None:
        trouble = target.push(repository, remote, {ref: tip}, call.environ)
        if trouble is not None:
            raise WaggleError(
                "unreachable",
                f"branch {name} is here, but {remote} did not take it: {trouble.text}",
                f"Push it yourself: `git push {remote} {name}`.",
            )
    return Landed(
        branch=name,
        commit=tip,
        before=None,
        results=results,
        text=_text(call, results),
        pushed=remote is not None,
    )


def _needed(picture: Picture, entry: str) -> list[str]:
    """Results that one stands on and that the target does not have, in their order."""
    work, branch = picture.work, picture.branch
    need, todo = set[str](), [work.results[entry].task] if entry in work.results else []
    while todo:
        task = work.tasks.get(todo.pop())
        for one in task.depends if task else ():
            if one not in need:
                need.add(one)
                todo.append(one)
    return [one for one in branch.results if work.results[one].task in need]


def _laid(work: Work, repository: Repository, onto: str, results: Sequence[str]) -> str:
    """The commit with these results on another one."""
    laid = Layer(repository).onto(onto)
    steps: list[NewCommit] = []
    for entry in results:
        step = _step(work, entry, laid)
        if step is not None:
            steps.append(step)
    written = write(repository, onto, steps)
    return written[-1].commit if written else onto


def _step(work: Work, entry: str, laid: MemoryTree) -> NewCommit | None:
    one = work.results.get(entry)
    if one is None:
        raise WaggleError(
            "not_found",
            f"{short(entry)} is no change of files, or comes from a device that you do not trust",
            "See `waggle show`; `waggle members trust` lets a device's results count.",
        )
    changes = laid.lay(one.base, one.commit)
    if isinstance(changes, Collision):
        raise WaggleError(
            "failed",
            f"{short(entry)} does not fit onto the target any more: {few(changes.paths, 5)}",
            "Nothing was made. `waggle work` lets an agent fit it in.",
        )
    return step_of(work.tasks[one.task], one, changes) if changes else None


def _text(call: Call, results: Sequence[str]) -> str:
    """The text for a pull request: what was done, by whom, and why these results."""
    rows = []
    for entry in results:
        task = call.task(candidates.task_of(call.space.fresh(), entry))
        found = ranking.outcome_of(call.space, task.id)
        author = next(
            (one.candidate.author for one in found.places if one.candidate.id == entry), ""
        )
        rows.append(f"## {printable(task.body.title, 200)}\n")
        if task.body.prompt:
            rows.append(f"{task.body.prompt}\n")
        who = f"{short(entry)} by {called(author, call.space.replica)}"
        rivals = len(found.places) - 1
        rows.append(f"{who}; {rivals} other result{'s' * (rivals != 1)}. {found.said}.\n")
    return "\n".join(rows)
