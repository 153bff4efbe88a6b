"""`next` and `land`: what stands on the branch, and how it gets onto yours."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.shape import Shape
from waggle.base.words import counted, few, printable, short
from waggle.choice.verdicts import format_verdict
from waggle.exam.environments import EnvironmentCache
from waggle.exam.verdict import format_failing
from waggle.git.locate import Repository
from waggle.git.program import Git
from waggle.ops import boxes
from waggle.ops.branch.exchanging import exchange
from waggle.ops.branch.pull_request_text import build_pull_request_text, summarize_tests
from waggle.ops.branch.shapes import BranchShape, branch_shape, show_branch
from waggle.ops.branch.suites import open_tests
from waggle.ops.call import Call
from waggle.ops.choice.checking import own_tests
from waggle.ops.files.with_result import with_result
from waggle.ops.operation import arg, operation, opt
from waggle.space import Draft
from waggle.state.branch import TreeCheck
from waggle.state.branch import checks as tree_checks
from waggle.state.tasks import Task
from waggle.view.trust import believed
from waggle.work import last_look, policy, target
from waggle.work.blame import find_shortfall
from waggle.work.branch import step_of
from waggle.work.git_policy import requires_signature
from waggle.work.landing import apply_git_policy, land_commits
from waggle.work.laying import Collision, Layer, MemoryTree, NewCommit, write
from waggle.work.model import TaskResult, Work
from waggle.work.picture import Picture, look
from waggle.work.pull_request_branch import check_branch_name, find_own_branch, update_branch
from waggle.work.reading import read_work, tests_digest
from waggle.work.target import Target, WorkSettings
from waggle.worktree import commits

_FIND_CULPRIT = "`waggle work` finds the candidate at fault; `waggle reject ID` takes one out."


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
    signed: bool = False
    """Whether the commits were signed, as `commit.gpgsign` requires."""
    tested: bool = True
    """False if the project has no test command."""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on `commit` and are excused because the target failed them too."""
    awaiting_review: int = 0
    """How many candidates stay behind because they wait for review."""


def _show_landed(result: Landed) -> Iterator[str]:
    changes = counted(len(result.results), "candidate")
    if result.taken_back:
        changes += f", {few(list(map(short, result.taken_back)), 3)} reverted"
    if result.signed:
        changes += ", signed"
    if result.text:
        action = "pushed" if result.pushed else "created here"
        if result.before is not None:
            action = "is up to date" if result.before == result.commit else "updated"
        yield f"Branch {result.branch} {action} at {result.commit[:12]}: {changes}."
    elif result.before == result.commit:
        yield f"Nothing to land: {result.branch} is up to date, so nothing was pushed."
    else:
        before = (result.before or "")[:12]
        yield f"{result.branch} moved from {before} to {result.commit[:12]}: {changes}."
        yield summarize_tests(result.already_failing, tested=result.tested)
        if result.pushed:
            yield "Run `git pull` to update your checkout."
    if result.awaiting_review:
        waiting = counted(result.awaiting_review, "candidate")
        yield f"Still waiting for review: {waiting}. See `waggle status`."
    if result.text:
        yield from ("Text for its pull request:", "", *result.text.splitlines())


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
    no_verify: Annotated[bool, opt("skip your commit hooks")] = False,
) -> Landed:
    """Move your branch to exactly what was tested, or not at all.

    The commits pass your commit hooks, and are signed and signed off if git is set up for that.
    With `--as NAME`, a branch gets one candidate, or all, and the text for a pull request.
    """
    if as_ is not None:
        check_branch_name(call.repository, as_)
    exchange(call, {})  # what was rejected on another device must not land
    if as_ is not None:
        return _push_branch(call, as_, what, run_hooks=not no_verify)
    picture = _take_tested_picture(call, what or "")
    if not picture.branch.placed:
        return _report_nothing(picture)
    commit = _move_target(
        call, picture.target, picture.tip, settings(call), run_hooks=not no_verify
    )
    last_look.has_landed(call.repository.store_dir, commit)
    for candidate in picture.branch.results:
        with_result(call, candidate)
    return replace(_report_branch(call, picture), commit=commit)


def _report_branch(call: Call, picture: Picture) -> Landed:
    """Describe a landing of the whole branch in `picture` with its own commit ids."""
    return replace(
        _report_nothing(picture),
        commit=picture.tip,
        results=list(picture.branch.results),
        taken_back=picture.branch.taken_back,
        signed=requires_signature(call.repository, call.environ),
        tested=bool(settings(call).tests),
    )


def _report_nothing(picture: Picture) -> Landed:
    return Landed(
        branch=picture.target.name,
        commit=picture.target.commit,
        before=picture.target.commit,
        results=[],
        text="",
        pushed=picture.target.remote is not None,
        already_failing=picture.already_failing,
        awaiting_review=_count_awaiting_review(picture),
    )


def _count_awaiting_review(picture: Picture, included: Sequence[str] = ()) -> int:
    """Count the open tasks with a candidate in review, apart from those of `included`."""
    work = picture.work
    tasks = {candidate.task for candidate in work.results.values() if candidate.awaits_review}
    tasks -= {*picture.branch.taken, *(work.results[candidate].task for candidate in included)}
    return sum(task in work.tasks and not work.tasks[task].dropped for task in tasks)


def _take_tested_picture(call: Call, onto: str) -> Picture:
    """Return a picture whose branch may land, testing it first if necessary."""
    picture = picture_of(call, onto)
    _check_landable(picture)
    if not picture.branch.placed or picture.is_tested or not settings(call).tests:
        return picture
    _run_tests(call, settings(call), picture.target.commit, picture.tip, picture.branch.results)
    # A passing run is not enough: the fold also compares the number of tests.
    exchange(call, {})
    fresh = picture_of(call, onto)
    _check_landable(fresh)
    if fresh.is_tested:
        return fresh
    if fresh.tip != picture.tip:
        raise WaggleError(
            "busy",
            f"nothing landed: {fresh.target.name} or the queue changed while the tests ran",
            "Repeat the command to test the branch as it is now.",
        )
    raise WaggleError(
        "failed",
        "nothing landed: the branch runs fewer tests than the target and its candidates add up to",
        _FIND_CULPRIT,
    )


def _check_landable(picture: Picture) -> None:
    if picture.branch.stuck:
        raise WaggleError(
            "failed",
            f"nothing landed: {picture.branch.stuck}",
            "Take it out by hand (`git revert`), or approve the result again.",
        )
    for candidate in picture.branch.results:
        _check_accepted(picture.work.results[candidate])


def _check_accepted(candidate: TaskResult) -> None:
    """Raise `failed` if the verdict is against `candidate` and the operator has not approved it."""
    if candidate.approved or candidate.verdict is None or candidate.verdict.is_accepted:
        return
    name, verdict = short(candidate.id), printable(format_verdict(candidate.verdict), 300)
    raise WaggleError(
        "failed",
        f"nothing landed: candidate {name} is not accepted ({verdict})",
        f"Read `waggle diff {name}`, run `waggle approve {name}` or"
        f" `waggle reject {name} --reason TEXT`, then `waggle land`.",
    )


def _run_tests(
    call: Call, known: WorkSettings, base: str, tip: str, candidates: Sequence[str]
) -> None:
    """Test `tip` against `base` and record the outcome. Raise `failed` if the tests fail."""

    async def test_tip() -> TreeCheck:
        tests = await open_tests(call, known, base, "land")
        return await tests.of_branch(base, tip)

    call.tell("testing", f"{counted(len(candidates), 'candidate')} on the branch")
    check = call.run(test_tip())
    call.space.append(Draft(body=check), call.by)
    if check.exit:
        raise WaggleError(
            "failed",
            f"nothing landed: {format_failing(check.failing)} on the branch",
            _FIND_CULPRIT,
        )


def _open_environments(call: Call, known: WorkSettings) -> tuple[EnvironmentCache, str]:
    """Return the environments for commit hooks, and the directory in which these run."""
    folder = os.path.join(call.worktrees, call.space.replica[:12], "land")
    environments = EnvironmentCache(
        boxes.test_env(call, boxes.BoxOptions()),
        known.setup,
        folder,
        call.space.notes("land"),
        lambda message: call.tell("testing", message),
    )
    return environments, folder


def _move_target(
    call: Call, onto: Target, tip: str, known: WorkSettings, *, run_hooks: bool = True
) -> str:
    environments, folder = _open_environments(call, known)
    return call.run(
        land_commits(
            environments.base_env,
            onto,
            tip,
            call.environ,
            folder,
            environments=environments,
            run_hooks=run_hooks,
        )
    )


def land_result(call: Call, task: Task, entry: str) -> Landed:
    """Land a race's candidate on the user's current branch, retesting it if that has moved."""
    repository = call.repository
    ref = Git(repository.git_dir).text("symbolic-ref", "--quiet", "HEAD", ok=(0, 1, 128))
    if not ref:
        raise WaggleError(
            "environment",
            "you stand on no branch, so there is none to land on",
            "`waggle apply` puts the result into your files.",
        )
    known = WorkSettings(tests=task.body.tests, setup=task.body.setup)
    before, work = commits.head_commit(repository), read_work(call.space, known.tests)
    tip = _laid(work, repository, before, [entry])
    _check_accepted(work.results[entry])
    if before != task.body.base and known.tests:
        _run_tests(call, known, before, tip, [entry])
    name = ref.removeprefix("refs/heads/")
    commit = _move_target(call, Target(name=name, remote=None, ref=ref, commit=before), tip, known)
    with_result(call, entry)
    return Landed(branch=name, commit=commit, before=before, results=[entry], text="", pushed=False)


# --- on a branch of its own ----------------------------------------------------------------------


def _push_branch(call: Call, name: str, what: str | None, *, run_hooks: bool) -> Landed:
    """Put the candidate `what` with its dependencies, or else all of them, on the branch `name`."""
    repository = call.repository
    if what is None:
        picture = _take_tested_picture(call, "")
        planned = _report_branch(call, picture)
    else:
        picture = picture_of(call)
        planned = _select_candidate(call, picture, call.candidate(what))
    if planned.commit == picture.target.commit:
        return replace(_report_nothing(picture), pushed=False)
    branch = find_own_branch(repository, picture.target, name, planned.commit, call.environ)
    environments, folder = _open_environments(call, settings(call))
    commit = call.run(
        apply_git_policy(
            environments.base_env,
            picture.target.commit,
            planned.commit,
            call.environ,
            folder,
            environments=environments,
            run_hooks=run_hooks,
            previous_tip=branch.commit,
        )
    )
    summary = summarize_tests(planned.already_failing, tested=planned.tested)
    text = build_pull_request_text(call, picture.work, planned.results, planned.taken_back, summary)
    update_branch(repository, branch, commit, call.environ)
    return replace(planned, branch=name, commit=commit, before=branch.commit, text=text)


def _select_candidate(call: Call, picture: Picture, candidate: str) -> Landed:
    """Merge `candidate` and its dependencies onto the target, and test that tree if necessary."""
    if candidate in picture.branch.landed:
        return _report_nothing(picture)
    repository, base, known = call.repository, picture.target.commit, settings(call)
    candidates = [*_needed(picture.with_review(), candidate), candidate]
    tip = _laid(picture.work, repository, base, candidates)
    tree = commits.tree_of(repository, tip)
    if known.tests and tree not in picture.work.passing:
        _run_tests(call, known, base, tip, candidates)
    work = read_work(call.space, known.tests)
    if shortfall := find_shortfall(work, picture.trees[0], tree, candidates):
        raise WaggleError(
            "failed",
            f"nothing was pushed: {shortfall} with {short(candidate)} on {picture.target.name}",
            "A test may shadow another of the same name. `waggle work` lets an agent rebase it.",
        )
    db = call.space.fresh()
    checks = tree_checks(db, tests_digest(known.tests), believed(db, call.space.replica))
    passed = [check for check in checks if check.tree == tree and not check.exit]
    return replace(
        _report_branch(call, picture),
        commit=tip,
        results=candidates,
        taken_back=(),
        already_failing=tuple(dict.fromkeys(name for check in passed for name in check.failing)),
        awaiting_review=_count_awaiting_review(picture, candidates),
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
