"""The exam: a task's tests on a candidate, on a clean layout in a box, recorded as checks.

A candidate may not write its own exam: only its work lies over the base's (layout.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import platform
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.files import read_note, write_private
from waggle.base.process import digest_of, last_lines
from waggle.box import ignored, mounts, running
from waggle.box.running import ProcessEnd
from waggle.box.starting import Box
from waggle.choice.checks import FAILING_MAX, Check
from waggle.exam import layout, portable, reporting, results, single_tests
from waggle.exam.blockers import find_blocker
from waggle.exam.ecosystems.ecosystem import Blocker
from waggle.exam.layout import TestLayout
from waggle.exam.output import TestOutput, read_summary
from waggle.exam.reporting import Way
from waggle.exam.results import Results, TestComparison
from waggle.git.locate import Repository
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state.tasks import WorkPaths
from waggle.store.journal import Written
from waggle.worktree import commits, folders
from waggle.worktree.folders import Worktree

TEST_S = 900.0
"""How long one run of a test may take where no limit was given."""
SHARED_FILES = 3000
"""From so many files on, exams share one layout of the base."""
_REHEARSED = "rehearsed"
SUMMED_LINES = 20_000
"""So much of an output is read for what it says of single tests."""
VOID = 125
"""The status of an exam that ended well, though its single tests or its controls say otherwise."""
LESS: Mapping[Way, str] = {
    "witnesses": "suits no control tests: a test runner that lets all pass would not be noticed",
    "bare": "forbids what tells of single tests: its status and what it prints are what counts",
}
"""What a person has to know of a command that gets less than others."""
CHECKER = Agent(name="waggle-race")
"""Who records a race's checks: no author, so they count."""


class TestPlan(Struct, frozen=True, kw_only=True):
    """What a candidate is examined with."""

    base: str
    commit: str
    tests: tuple[str, ...]
    results: tuple[str, ...] = ()
    """Globs of reports that the tests write by themselves."""
    timeout_s: float | None
    bounds: WorkPaths = WorkPaths()
    """What the task's owner says of work."""
    shown: tuple[str, ...] = ()
    """What these tests need of the user's folders, and agents never see."""
    ways: Mapping[str, Way] = {}
    """What commands are given that do not suit what all others get."""
    files: Mapping[str, bytes] = {}
    """What is laid over the layout in the end, by path."""


class TestRun(Struct, frozen=True, kw_only=True):
    """The outcome of one test on one candidate, before it is recorded."""

    command: str
    ended: ProcessEnd
    log: str
    way: Way = "controls"
    results: Results | None = None
    """How its single tests ended, where anything tells."""
    unsteady: tuple[str, ...] = ()
    """Tests that failed by coin toss: held against nobody."""
    laid: TestLayout | None = None
    """What it was laid out from."""
    begun: bool = False
    """Whether a runner was started that tells of every single test."""
    marked_invalid: bool = False
    """Whether the command exited with 0, and `examine` replaced that status with VOID."""


class BaseRun(Struct, frozen=True, kw_only=True):
    """What became of a command on the base."""

    exit: int
    way: Way
    results: Results | None
    idle: bool = False
    """Whether its runner found no test to run."""


class TestEnvironment(Struct, frozen=True, kw_only=True):
    """Where tests run: each in a folder of its own, laid out and lent to as agents' are."""

    repository: Repository
    box: Box
    environ: Mapping[str, str]
    prepared: Worktree | None = None
    """Where set-up has worked."""
    beneath: Worktree | None = None
    """A layout of the base in which nobody works, and which shows through those of exams."""

    @property
    def home(self) -> str:
        return self.environ.get("HOME") or os.path.expanduser("~")


async def set_up(env: TestEnvironment, command: str, base: str, folder: str, log: str) -> Worktree:
    """Run a set-up command on the base, with network; what it makes is lent to all others.

    Raises `failed` where it does not end well.
    """
    done, kept = f"{folder}.done", folders.existing(folder, base)
    if kept is not None and os.path.exists(done):  # noqa: ASYNC240 - a look at one file
        return kept
    tree = await laid_out(env, folder, base)
    ended = await run(env, tree, command, log, None, network=True)
    if ended.exit:
        raise WaggleError(
            "failed",
            f"the set-up {command!r} ended with status {ended.exit}; no agent was started",
            f"Read its output, {log}, correct --setup, and race again.",
        )
    with open(done, "wb"):  # noqa: ASYNC230 - the same
        return tree


async def shared(env: TestEnvironment, base: str, folder: str) -> TestEnvironment:
    """The environment with one layout of the base for all exams, where that saves much."""
    if not env.box.overlays or not await asyncio.to_thread(_is_large, env.repository, base):
        return env
    tree = folders.existing(folder, base)
    loan = mounts.loan_of(tree) if tree else None
    if loan is None or loan.prepared != env.prepared:  # a layout carries its set-up
        tree = await laid_out(env, folder, base)
    return msgspec.structs.replace(env, beneath=tree)


def _is_large(repository: Repository, base: str) -> bool:
    """Tell whether a layout takes long; a sparse one has only some of its files."""
    is_sparse = folders.settings_of(repository).get("core.sparsecheckout") == "true"
    return not is_sparse and len(commits.files_of(repository, base)) >= SHARED_FILES


async def run_tests(
    env: TestEnvironment,
    plan: TestPlan,
    folder: str,
    logs: str,
    begins: Callable[[str], None] = lambda _command: None,
) -> list[TestRun]:
    """Run every test on a fresh layout of the commit, which is gone afterwards.

    `begins` is told of each command before it runs.
    """
    repository = env.repository
    laid = await asyncio.to_thread(
        layout.lay_out, repository, plan.base, plan.commit, plan.bounds, plan.tests, env.environ
    )
    # What one command installs, the next one may need: `tidy` does not know of other layouts.
    over = env.beneath if len(plan.tests) == 1 else None
    tree = await laid_out(env, folder, laid.commit, over)
    try:
        files = await asyncio.to_thread(commits.files_of, repository, plan.base)
        test_runs = []
        for number, test in enumerate(plan.tests, 1):
            if number > 1:
                await asyncio.to_thread(folders.tidy, repository, tree)
            if plan.files:
                await asyncio.to_thread(folders.lay_over, repository, tree, plan.files)
            begins(test)
            test_run = await _test(env, tree, plan, test, f"{logs}-test-{number}.log", files)
            test_runs.append(msgspec.structs.replace(test_run, laid=laid))
        if plan.commit == plan.base:  # what tests make where no agent was is no agent's work
            await asyncio.to_thread(ignored.note, repository, tree, f"{logs}.made")
        return test_runs
    finally:
        await asyncio.to_thread(folders.remove, folder)


async def _test(
    env: TestEnvironment, tree: Worktree, plan: TestPlan, test: str, log: str, files: Sequence[str]
) -> TestRun:
    """Run one test in its layout; what becomes of each single test is told by the runner."""
    way = plan.ways.get(test, "controls")
    kit = await asyncio.to_thread(reporting.pack, env.box, tree, files, way, plan.results)
    given = await asyncio.to_thread(reporting.prepare, kit, env.environ, way)
    command = reporting.adapt(test)
    ended = await run(env, tree, command, log, plan.timeout_s, shown=plan.shown, given=given)
    said, output = await asyncio.to_thread(reporting.read, kit), last_lines(log, SUMMED_LINES)
    if said is None:
        said = read_summary(output)
    if reporting.is_upset(kit, output):
        said = msgspec.structs.replace(said or Results(), controls=False)
    begun = reporting.has_begun(kit)
    test_run = TestRun(command=test, ended=ended, log=log, way=way, results=said, begun=begun)
    if ended.timed_out:
        remark(test_run, f"it did not end within {plan.timeout_s:g} s; --timeout gives it more")
    return test_run


async def laid_out(
    env: TestEnvironment,
    folder: str,
    commit: str,
    over: Worktree | None = None,
    *,
    withheld: Sequence[str] = (),
) -> Worktree:
    """Lay a commit out in a new folder, or over another layout, with all that is lent to a run."""
    running.end_orphans(f"{folder}.process")
    await asyncio.to_thread(folders.remove, folder)  # a killed race's
    tree = await asyncio.to_thread(
        folders.add, env.repository, folder, commit, plain=True, over=over
    )
    lend_over = env.box.lend_over
    if over is None or lend_over is None:
        await asyncio.to_thread(env.box.lend, tree, env.prepared, withheld)
    else:
        await asyncio.to_thread(lend_over, tree, over)
    return tree


async def run(
    env: TestEnvironment,
    tree: Worktree,
    command: str,
    log: str,
    limit_s: float | None,
    *,
    shown: Sequence[str] = (),
    network: bool = False,
    given: Mapping[str, str] | None = None,
) -> ProcessEnd:
    """Run a command in a layout, to its end or that of its time; `given` are more variables."""
    with contextlib.suppress(FileNotFoundError):  # an earlier, unfinished exam's
        os.remove(log)
    # What is tested is an agent's work: it may not rule either (see store/operator.py).
    variables = {**env.environ, **(given or {}), "WAGGLE_RUN": "exam"}
    words = running.shell(portable.here(command, env.home))
    start = env.box.enter(tree, words, variables, network=network, shown=shown)
    note = f"{tree.folder}.process"
    started = await running.start(
        start.argv, cwd=start.cwd, env=start.env, stdin=b"", log=log, note=note
    )
    ended = await running.wait(started, limit_s, note, log)
    running.forget(note)
    if ended.timed_out:
        return ProcessEnd(exit=124, timed_out=True, duration_ms=ended.duration_ms)
    return ended


async def rehearse(env: TestEnvironment, plan: TestPlan, folder: str, logs: str) -> list[TestRun]:
    """Run the tests on the base, each command with as much as its project suits."""
    test_runs = {one.command: one for one in await run_tests(env, plan, folder, logs)}
    while less := {one.command: way for one in test_runs.values() if (way := _less(one))}:
        plan = msgspec.structs.replace(plan, tests=tuple(less), ways=less)
        logs = f"{logs}-again"
        test_runs.update({one.command: one for one in await run_tests(env, plan, folder, logs)})
    return list(test_runs.values())


def _less(test_run: TestRun) -> Way | None:
    """The next way for a command whose project does not suit this one."""
    if test_run.results and test_run.results.controls is False:
        return "witnesses" if test_run.way == "controls" else None
    told = test_run.results is not None and test_run.results.outcomes
    if test_run.way == "bare" or told:
        return None
    if not test_run.ended.exit:  # a runner ended before its tests, by what is to tell of them
        return "bare" if test_run.begun else None
    return "bare" if reporting.is_named(last_lines(test_run.log, SUMMED_LINES)) else None


async def examine(
    known: Mapping[str, BaseRun],
    env: TestEnvironment,
    plan: TestPlan,
    folder: str,
    logs: str,
    begins: Callable[[str], None] = lambda _command: None,
) -> list[TestRun]:
    """Run the tests and hold the outcome against what is known of the base.

    What breaks something is tested once more. Raises `environment` where the tests cannot run here.
    """
    plan = msgspec.structs.replace(plan, ways={key: one.way for key, one in known.items()})
    test_runs = await run_tests(env, plan, folder, logs, begins)
    await _need_runnable(env, plan, folder, logs, test_runs)
    doubted = tuple(one.command for one in test_runs if _is_doubted(known.get(one.command), one))
    if doubted:
        plan = msgspec.structs.replace(plan, tests=doubted)
        for again in await run_tests(env, plan, folder, f"{logs}-again", begins):
            n = next(n for n, one in enumerate(test_runs) if one.command == again.command)
            test_runs[n] = _steadied(known[again.command], test_runs[n], again)
    test_runs = [await excuse_canary_failure(env, plan, folder, logs, one) for one in test_runs]
    return [_judged(known.get(one.command), one) for one in test_runs]


def blocker_of(env: TestEnvironment, test_run: TestRun) -> Blocker | None:
    """What kept a command from testing the project here, if anything did."""
    output, top = last_lines(test_run.log, SUMMED_LINES), env.repository.work_tree or ""
    status, single = test_run.ended.exit, test_run.results
    return find_blocker(
        test_run.command, status, output, top, env.environ, single=single, begun=test_run.begun
    )


async def _need_runnable(
    env: TestEnvironment, plan: TestPlan, folder: str, logs: str, test_runs: Iterable[TestRun]
) -> None:
    """Raise `environment` where what hinders a result's tests hinders the base's, too.

    Whoever tests it from a shell without the project's tools would fail it for good.
    """

    def stopped(some: Iterable[TestRun]) -> list[tuple[str, Blocker]]:
        found = [(one.command, blocker_of(env, one)) for one in some if one.ended.exit]
        return [(command, why) for command, why in found if why and why.stops]

    if commands := tuple(command for command, _ in stopped(test_runs)):
        base = msgspec.structs.replace(plan, commit=plan.base, tests=commands)
        for _, why in stopped(await run_tests(env, base, f"{folder}-base", f"{logs}-base")):
            raise WaggleError(
                "environment",
                f"the tests cannot run here, so they tell nothing of the result: {why.words}",
                why.next_step,
            )


async def excuse_canary_failure(
    env: TestEnvironment, plan: TestPlan, folder: str, logs: str, test_run: TestRun
) -> TestRun:
    """Let a command end as it does without controls, where nothing but these may have failed.

    Some runners (borp) count the control that has to fail. That it did is known by now.
    """
    if not _fails_by_controls_alone(test_run):
        return test_run
    test = test_run.command
    bare = msgspec.structs.replace(plan, tests=(test,), ways={test: "witnesses"})
    (again,) = await run_tests(env, bare, folder, f"{logs}-bare")
    if again.ended.exit or (again.results and again.results.fails):
        return test_run
    remark(test_run, "it ends well without the control that has to fail, which it counts")
    return msgspec.structs.replace(test_run, ended=again.ended)


def _fails_by_controls_alone(test_run: TestRun) -> bool:
    said, ended = test_run.results, test_run.ended
    if test_run.way != "controls" or said is None or not ended.exit or ended.timed_out:
        return False
    return said.controls is True and bool(said.outcomes) and not said.fails


def _is_doubted(base: BaseRun | None, test_run: TestRun) -> bool:
    """Tell whether a test may have failed by coin toss."""
    if base is None or base.results is None or test_run.ended.timed_out:
        return False
    compared = results.compare(base.results, test_run.results)
    return bool(compared.broken) and not compared.void


def _steadied(base: BaseRun, first: TestRun, again: TestRun) -> TestRun:
    """Second run without what broke in one of both alone."""
    if not (base.results and first.results and again.results and again.results.outcomes):
        return again
    said, unsteady = results.steadied(base.results, first.results, again.results)
    if unsteady:
        remark(again, f"failed once and passed once, so held against nobody: {', '.join(unsteady)}")
    return msgspec.structs.replace(again, results=said, unsteady=unsteady)


def _judged(base: BaseRun | None, test_run: TestRun) -> TestRun:
    """Let an exam fail whose command ended well though its single tests did not."""
    why = _void(base, test_run) if base else None
    if why is None:
        return test_run
    remark(test_run, why)
    ended = msgspec.structs.replace(test_run.ended, exit=test_run.ended.exit or VOID)
    return msgspec.structs.replace(test_run, ended=ended, marked_invalid=not test_run.ended.exit)


def _void(base: BaseRun, test_run: TestRun) -> str | None:
    """Why an exam is no proof of anything, if so."""
    mine, passed = test_run.results, not test_run.ended.exit
    compared = results.compare(base.results, mine) if base.results else TestComparison()
    if compared.void and (passed or (mine and mine.controls is False)):
        return "void, the controls that ran on the base did not run, or not as they must"
    if passed and compared.gone:
        return f"void, {compared.gone} tests that ran on the base did not run"
    if passed and mine and mine.outcomes and mine.fails and (base.exit or compared.breaks):
        return f"void, {mine.fails} tests failed though the command ended well"
    return None


def remark(test_run: TestRun, words: str) -> None:
    """Add to a test's output what waggle has to say of it."""
    with open(test_run.log, "a", encoding="utf-8") as file:
        file.write(f"\nwaggle: {words}\n")


def record(
    space: LocalSpace,
    task: str,
    candidate: str,
    test_run: TestRun,
    *,
    by: Agent = CHECKER,
    key: str | None = None,
    own: bool = True,
    kept_back: str | None = None,
) -> Written:
    """Record one test's outcome as a check; its output stays on this device.

    `own` tells whether it is one of the task's own tests, and so an exam. Of one that is kept back
    only counts are told, under the name that is given.
    """
    digest = digest_of(test_run.log)
    mine, base = test_run.results, known_of(space, task).get(test_run.command)
    compared = results.compare(base.results, mine) if base and base.results else TestComparison()
    if mine and mine.outcomes and own:
        before = base.results if base and base.results else Results()
        single_tests.keep(
            space, candidate, task, test_run.command, before, mine, is_kept_back=bool(kept_back)
        )
    names = mine.failing[:FAILING_MAX] if mine and not kept_back else ()
    laid = test_run.laid or TestLayout(commit="")
    body = Check(
        candidate=candidate,
        command=kept_back or test_run.command,
        environment=_environment(),
        exit=test_run.ended.exit,
        duration_ms=test_run.ended.duration_ms,
        digest=None if kept_back else digest,
        exam=own,
        tests=mine.tests if mine else None,
        fails=mine.fails if mine else 0,
        failing=tuple(name for name in names if not space.suspects(name, place="name")),
        mends=compared.mends,
        breaks=compared.breaks,
        breaks_edited=min(compared.breaks, layout.in_tests(compared.broken, laid.edited_tests)),
        taken_back=layout.told(laid.taken_back),
        edited_tests=layout.told(laid.edited_tests),
    )
    return space.append(Draft(body=body, key=key), by)


def rehearsed(space: LocalSpace, task: str, test_runs: Iterable[TestRun]) -> None:
    """Keep what the tests said of the base, to hold candidates against."""
    said = {
        one.command: BaseRun(
            exit=one.ended.exit, way=one.way, results=one.results, idle=_is_idle(one)
        )
        for one in test_runs
    }
    write_private(space.notes(task, _REHEARSED), msgspec.json.encode(said).decode())


def _is_idle(test_run: TestRun) -> bool:
    text = last_lines(test_run.log, SUMMED_LINES)
    return TestOutput(
        command=test_run.command, text=text, single=test_run.results, begun=test_run.begun
    ).is_idle


def ran_none(space: LocalSpace, task: str) -> bool:
    """Tell whether no command of a task's found a test to run on the base."""
    known = known_of(space, task).values()
    return bool(known) and all(one.idle for one in known)


def was_rehearsed(space: LocalSpace, task: str) -> bool:
    """Tell whether the tests were run on the base; no agent starts before."""
    return os.path.exists(space.notes(task, _REHEARSED))


def forget(space: LocalSpace, task: str) -> None:
    """Have the tests run on the base once more: they are others now."""
    with contextlib.suppress(FileNotFoundError):  # they never ran there
        os.remove(space.notes(task, _REHEARSED))


def known_of(space: LocalSpace, task: str) -> dict[str, BaseRun]:
    """What became of each command on the base."""
    return read_note(space.notes(task, _REHEARSED), dict[str, BaseRun]) or {}


def _environment() -> str:
    system, machine = platform.system().lower(), platform.machine().lower()
    return f"{system}-{machine}-py{sys.version_info.major}.{sys.version_info.minor}"
