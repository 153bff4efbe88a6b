"""`check`: a task's tests on a result, in a worktree of its own."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.task_verdicts import HIDDEN_TESTS_FAIL, TaskJudge
from waggle.base.errors import FAILED, WaggleError
from waggle.base.shape import Shape
from waggle.base.words import printable, short
from waggle.choice import candidates
from waggle.choice.ballot import Standing
from waggle.choice.checks import Check
from waggle.choice.verdicts import REASON_CHARS_MAX, Verdict, format_verdict
from waggle.exam import asking, exam
from waggle.exam.ecosystems.project import Project
from waggle.exam.exam import TEST_S, TestPlan, TestRun
from waggle.exam.gate import record_verdict
from waggle.exam.project import after, build_options, find_tests_near
from waggle.exam.typed import run_in
from waggle.ops import boxes
from waggle.ops.call import Call, Durable
from waggle.ops.choice import ranking
from waggle.ops.operation import CANDIDATE, Arg, CandidateArg, Tool, operation, opt
from waggle.state.tasks import Task, bounds_of, find_task
from waggle.worktree import folders


def own_tests(call: Call, near: str = "", setup: str | None = None) -> tuple[str, ...]:
    """Use the project's own test command, and say so.

    `near` is a folder whose tests come first, `setup` the command that prepares them.
    """
    top = call.repository.work_tree
    folder, found = find_tests_near(top, near, call.environ) if top else ("", None)
    if top is None or found is None:
        what = "no tests were found here, so no result will be tested; name some with --test"
        call.tell("warning", what)
        return ()
    command = run_in(folder, after(setup, found.command))
    call.tell("tests", found.why, command=command)
    project = Project(os.path.join(top, folder), call.environ)
    if build := build_options(project, found.command):
        what = "compiled parts are tested as they are built now; where agents change them, name"
        call.tell("warning", f"{what} {build}")
    return (call.shared(command),)


class Checked(Shape, frozen=True, kw_only=True):
    """What the tests said."""

    candidate: str
    own: bool
    """Whether the caller made the candidate: its own checks count for nothing in a choice."""
    checks: list[CheckShape]
    counts: bool = True
    """Whether it decides: the task's own tests do, any other command is an opinion."""
    verdict: Verdict | None = None
    """The candidate's verdict. It is decided again when the check runs all of the task's tests."""
    durable: Durable = Durable()


class CheckShape(Shape, frozen=True, kw_only=True):
    """One recorded check."""

    id: str
    command: str
    exit: int
    duration_ms: int
    log: str


def _show_checked(result: Checked) -> Iterator[str]:
    for check in result.checks:
        word = "passed" if check.exit == 0 else f"failed (exit {check.exit})"
        yield f"{word} in {check.duration_ms} ms: {check.command}"
        if check.exit:
            yield f"  its output: {check.log}"
    if result.verdict is not None:
        yield printable(format_verdict(result.verdict), REASON_CHARS_MAX)
    if result.own:
        yield "this candidate is your own, so the check counts for nothing; another agent's does"
    elif not result.counts:
        yield "an opinion: it decides nothing, as the task's own tests do; without --test they run"


def _find_exit_status(result: Checked) -> int:
    was_judged_failed = result.counts and result.verdict and result.verdict.kind == "failed"
    return FAILED if was_judged_failed or any(check.exit for check in result.checks) else 0


@operation(
    "check",
    example='waggle check 8c1d22aa --test "python -m pytest -q"',
    show=_show_checked,
    tells="progress",
    writes=True,
    status=_find_exit_status,
    tool=Tool(
        "Run tests on a candidate in a clean worktree and record the outcome. Takes a while.",
        takes=(
            CANDIDATE,
            Arg("test", "some of the task's tests; default all", name="tests"),
            Arg("timeout", "seconds for each"),
        ),
    ),
    not_in_race="the race tests every result itself, yours too when you have ended",
)
def check(
    call: Call,
    candidate: CandidateArg,
    *,
    test: Annotated[tuple[str, ...], opt("the command; default: the task's own tests", "CMD")] = (),
    results: Annotated[
        tuple[str, ...],
        opt("a glob of reports that tests write, JUnit XML or TAP; default: the task's", "GLOB"),
    ] = (),
    setup: Annotated[
        str | None,
        opt("a command that prepares tests, run once, with network; default: the task's", "CMD"),
    ] = None,
    timeout: Annotated[float | None, opt("seconds for each command", "S", least=0.001)] = None,
) -> Checked:
    """Run tests on a candidate in a clean worktree and record the outcome.

    On your own candidate it counts for nothing.
    """
    space = call.space
    candidate = call.candidate(candidate, newest=True)
    task = find_task(space.fresh(), candidates.task_of(space.fresh(), candidate))
    standing = ranking.standing(call, candidate)
    tests = _select_commands(call, task, candidate, tuple(map(call.typed, test)))
    if standing.commit is None or standing.base is None:
        raise WaggleError("invalid", "only a commit can be checked by a command", "Vote instead.")
    ranking.need_here(space, standing)
    test_plan = TestPlan(
        base=task.body.base or standing.base,  # what a candidate states may be anything
        commit=standing.commit,
        tests=tests,
        bounds=bounds_of(space.fresh(), task),
        results=call.globs(results) or task.body.results,
        timeout_s=timeout or task.body.timeout_s or TEST_S,
    )
    mine = standing.author == call.writer
    # A worker has judged its candidate by the queue's tests, and that verdict stands.
    is_worked = candidates.origin(space.fresh(), candidate).worked
    decides = not mine and not is_worked and timeout is None and {*tests} == {*task.body.tests}
    request = _CheckRequest(
        task=task,
        candidate=standing,
        plan=test_plan,
        setup=setup and call.typed(setup),
        asks=call.owns(task) and not test,
        decides=decides,
    )
    folder = tempfile.mkdtemp(prefix="check-", dir=call.worktrees)
    try:
        test_runs, verdict = call.run(_run_tests(call, request, folder))
    finally:
        folders.remove(folder)
    if verdict is not None:
        record_verdict(space, candidate, verdict)
    # Under a limit of the caller's own anything fails: that is no exam.
    exams = task.body.tests if timeout is None else ()
    checks = [
        _recorded(call, task.id, candidate, test_run, n, exams)
        for n, test_run in enumerate(test_runs)
    ]
    counts = not mine and any(one.command in exams for one in checks)
    verdict = verdict or standing.verdict
    return Checked(candidate=candidate, own=mine, checks=checks, counts=counts, verdict=verdict)


def _select_commands(
    call: Call, task: Task, candidate: str, test: tuple[str, ...]
) -> tuple[str, ...]:
    """Return the commands to run: `test`, or else the task's. Raise if they may not run here."""
    given = task.body.tests if call.owns(task) else ()
    if not call.may_command and not set(test) <= set(given):
        raise WaggleError(
            "not_allowed",
            "over MCP `check` runs a task's own tests alone, and those of this device's tasks",
            "Leave `tests` out. The operator allows other commands: `mcp_commands = true` in"
            " .git/waggle/config.toml.",
        )
    tests = test or given
    if not tests:
        raise WaggleError(
            "usage",
            "no command to check with: the task has no tests, or another device's, which are not "
            "run by themselves",
            f"Give one: `waggle check {short(candidate)} --test 'CMD'`."
            if call.may_command
            else f"Read it with `waggle diff {short(candidate)}`, and vote.",
        )
    return tests


class _CheckRequest(Struct, frozen=True, kw_only=True):
    task: Task
    candidate: Standing
    plan: TestPlan
    setup: str | None
    asks: bool
    """Whether the candidate is also held to the answered questions of its task."""
    decides: bool
    """Whether this check gives the candidate a new verdict."""


async def _run_tests(
    call: Call, request: _CheckRequest, folder: str
) -> tuple[list[TestRun], Verdict | None]:
    """Run the tests in the sandbox, and judge the candidate if the request decides."""
    task, plan, candidate = request.task, request.plan, request.candidate

    def begins(command: str) -> None:
        call.tell("checking", f"running {command}", task.id)

    environments = boxes.build_environments(call, task, folder, request.setup)
    judge = TaskJudge(call.space, task.id, environments, plan, folder)
    test_env = await judge.find_environment(plan.commit, await environments.prepare(plan.base))
    place, known = os.path.join(folder, "candidate"), exam.known_of(call.space, task.id)
    logs = call.space.notes(task.id, candidate.id[:12])
    os.makedirs(os.path.dirname(logs), exist_ok=True)
    test_runs = await exam.examine(known, test_env, plan, place, logs, begins)
    if request.asks:
        await asking.ask_again(test_env, call.space, task, candidate.author, f"{place}-asked")
    if not request.decides:
        return test_runs, None
    outcome = judge.read_agent_outcome(candidate.id, candidate.author)
    if candidate.verdict and candidate.verdict.reason == HIDDEN_TESTS_FAIL:  # not rerun here
        outcome = replace(outcome, rejection=HIDDEN_TESTS_FAIL)
    return test_runs, await judge.judge(plan.commit, test_runs, outcome)


def _recorded(
    call: Call, task: str, candidate: str, test_run: TestRun, number: int, exams: Sequence[str]
) -> CheckShape:
    """Record what came of one command; it is evidence where it is one of the task's own `exams`."""
    written = exam.record(
        call.space,
        task,
        candidate,
        test_run,
        by=call.by,
        key=call.own_key(str(number)),
        own=test_run.command in exams,
    )
    body = call.recorded(written, Check)
    return CheckShape(
        id=written.id,
        command=body.command,
        exit=body.exit,
        duration_ms=body.duration_ms,
        log=test_run.log,
    )
