"""The `check` command, which runs a task's tests on a candidate in a separate worktree."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.task_verdicts import HIDDEN_TESTS_FAIL, TaskJudge
from waggle.commands import sandbox_options
from waggle.commands.context import Context, Durable
from waggle.commands.operation import CANDIDATE, Arg, CandidateArg, Tool, operation, opt
from waggle.commands.results import lookup
from waggle.errors import EXIT_FAILED, WaggleError
from waggle.ranking import candidates
from waggle.ranking.ballot import Standing
from waggle.ranking.checks import Check
from waggle.ranking.verdicts import REASON_CHARS_MAX, Verdict, format_verdict
from waggle.state.tasks import Task, find_task, read_allowed_and_denied_globs
from waggle.testrunner import baselines, differential, recording
from waggle.testrunner.gate import record_verdict
from waggle.testrunner.runner import TestPlan, TestRun
from waggle.testrunner.settings import DEFAULT_TEST_TIMEOUT_S
from waggle.utils.model import Model
from waggle.utils.text import sanitize_line, shorten_id
from waggle.workqueue import leaderboard
from waggle.worktree import run_dirs


class Checked(Model, frozen=True, kw_only=True):
    """The results of the test commands."""

    candidate: str
    own: bool
    """Whether the caller wrote the candidate. An author's checks do not affect the ranking."""
    checks: list[CheckShape]
    counts: bool = True
    """Whether the check affects the ranking. Only the task's own tests do; others are advisory."""
    verdict: Verdict | None = None
    """The candidate's verdict. It is decided again when the check runs all of the task's tests."""
    durable: Durable = Durable()


class CheckShape(Model, frozen=True, kw_only=True):
    """One recorded check."""

    id: str
    command: str
    exit: int
    duration_ms: int
    log: str


def _format_checks(result: Checked) -> Iterator[str]:
    for check in result.checks:
        status = "passed" if check.exit == 0 else f"failed (exit {check.exit})"
        yield f"{status} in {check.duration_ms} ms: {check.command}"
        if check.exit:
            yield f"  output: {check.log}"
    if result.verdict is not None:
        yield sanitize_line(format_verdict(result.verdict), REASON_CHARS_MAX)
    if result.own:
        yield (
            "this is your own candidate, so the check does not affect its rank; another agent's "
            "would"
        )
    elif not result.counts:
        yield "advisory only: the ranking uses the task's own tests; omit --test to run them"


def _find_exit_status(result: Checked) -> int:
    was_judged_failed = result.counts and result.verdict and result.verdict.kind == "failed"
    return EXIT_FAILED if was_judged_failed or any(check.exit for check in result.checks) else 0


@operation(
    "check",
    example='waggle check 8c1d22aa --test "python -m pytest -q"',
    show=_format_checks,
    progress_style="progress",
    writes=True,
    status=_find_exit_status,
    tool=Tool(
        "Run tests on a candidate in a clean worktree and record the result. Can be slow.",
        arguments=(
            CANDIDATE,
            Arg("test", "a subset of the task's tests; default all", name="tests"),
            Arg("timeout", "seconds per command"),
        ),
    ),
    race_refusal="the race tests every candidate, including yours after you exit",
)
def check(
    context: Context,
    candidate: CandidateArg,
    *,
    test: Annotated[
        tuple[str, ...], opt("the test command (default: the task's tests)", "CMD")
    ] = (),
    results: Annotated[
        tuple[str, ...],
        opt(
            "glob of the JUnit XML or TAP reports that the tests write (default: the task's)",
            "GLOB",
        ),
    ] = (),
    setup: Annotated[
        str | None,
        opt(
            "command to run once before the tests, with network access (default: the task's)", "CMD"
        ),
    ] = None,
    timeout: Annotated[
        float | None, opt("timeout in seconds for each command", "S", minimum=0.001)
    ] = None,
) -> Checked:
    """Test a candidate and record the result.

    The tests run in a clean worktree. Checking your own candidate does not affect its rank.
    """
    space = context.space
    candidate = context.resolve_candidate(candidate, newest=True)
    task = find_task(space.refresh_view(), candidates.get_task_id(space.refresh_view(), candidate))
    selected = lookup.load_candidate(context, candidate)
    tests = _select_test_commands(
        context, task, candidate, tuple(map(context.make_cwd_command_portable, test))
    )
    if selected.commit is None or selected.base is None:
        raise WaggleError(
            "invalid",
            "cannot test this candidate: it is not a commit",
            "Use `waggle vote` instead.",
        )
    leaderboard.require_candidate_files(space, selected)
    test_plan = TestPlan(
        base=task.body.base or selected.base,  # The base that a candidate declares is untrusted.
        commit=selected.commit,
        tests=tests,
        work_paths=read_allowed_and_denied_globs(space.refresh_view(), task),
        report_globs=context.make_globs_root_relative(results) or task.body.results,
        timeout_s=timeout or task.body.timeout_s or DEFAULT_TEST_TIMEOUT_S,
    )
    is_own = selected.author == context.writer
    # A worker has judged its candidate by the queue's tests, and that verdict stands.
    is_from_queue = candidates.get_origin(space.refresh_view(), candidate).worked
    decides = (
        not is_own and not is_from_queue and timeout is None and {*tests} == {*task.body.tests}
    )
    request = _CheckRequest(
        task=task,
        candidate=selected,
        plan=test_plan,
        setup=setup and context.make_cwd_command_portable(setup),
        checks_answers=context.is_task_from_this_device(task) and not test,
        decides=decides,
    )
    # Any test can be made to fail with a custom timeout, so such a run is only advisory.
    return _run_and_record_tests(context, request, task.body.tests if timeout is None else ())


def _run_and_record_tests(
    context: Context, request: _CheckRequest, task_tests: Sequence[str]
) -> Checked:
    """Run the tests and record them. Only the commands in `task_tests` affect the ranking."""
    candidate = request.candidate
    directory = tempfile.mkdtemp(prefix="check-", dir=context.worktrees_dir)
    try:
        test_runs, verdict = context.run_async(_run_tests(context, request, directory))
    finally:
        run_dirs.remove_run_dir(directory)
    if verdict is not None:
        record_verdict(context.space, candidate.id, verdict)
    checks = [
        _record_test_run(context, request.task.id, candidate.id, test_run, index, task_tests)
        for index, test_run in enumerate(test_runs)
    ]
    is_own = candidate.author == context.writer
    return Checked(
        candidate=candidate.id,
        own=is_own,
        checks=checks,
        counts=not is_own and any(recorded.command in task_tests for recorded in checks),
        verdict=verdict or candidate.verdict,
    )


def _select_test_commands(
    context: Context, task: Task, candidate: str, test: tuple[str, ...]
) -> tuple[str, ...]:
    """Return the commands to run: `test`, or else the task's. Raise if they may not run here."""
    task_tests = task.body.tests if context.is_task_from_this_device(task) else ()
    if not context.may_specify_programs and not set(test) <= set(task_tests):
        raise WaggleError(
            "not_allowed",
            "over MCP, `check` can only run a task's own tests, and only for this device's tasks",
            "Omit `tests`. The operator can allow other commands with `mcp_commands = true` in "
            ".git/waggle/config.toml.",
        )
    tests = test or task_tests
    if not tests:
        raise WaggleError(
            "usage",
            "there is no test command: the task has none, or it comes from another device, whose "
            "commands are not run automatically",
            f"Specify one with `waggle check {shorten_id(candidate)} --test 'CMD'`."
            if context.may_specify_programs
            else f"Review it with `waggle diff {shorten_id(candidate)}` and vote instead.",
        )
    return tests


class _CheckRequest(Struct, frozen=True, kw_only=True):
    task: Task
    candidate: Standing
    plan: TestPlan
    setup: str | None
    checks_answers: bool
    """Whether the candidate is also checked against the task's answered questions."""
    decides: bool
    """Whether this check gives the candidate a new verdict."""


async def _run_tests(
    context: Context, request: _CheckRequest, directory: str
) -> tuple[list[TestRun], Verdict | None]:
    """Run the tests in the sandbox, and compute a verdict if the request calls for one."""
    task, plan, candidate = request.task, request.plan, request.candidate

    def report_start(command: str) -> None:
        context.emit("checking", f"running {command}", task.id)

    environments = sandbox_options.build_environment_cache(context, task, directory, request.setup)
    judge = TaskJudge(context.space, task.id, environments, plan, directory)
    test_env = await judge.find_test_environment(plan.commit, await environments.prepare(plan.base))
    worktree, baseline_cache = (
        os.path.join(directory, "candidate"),
        baselines.load_baseline(context.space, task.id),
    )
    logs = context.space.get_run_path(task.id, candidate.id[:12])
    os.makedirs(os.path.dirname(logs), exist_ok=True)
    test_runs = await baselines.run_against_baseline(
        baseline_cache, test_env, plan, worktree, logs, report_start
    )
    if request.checks_answers:
        await differential.rerun_answered_questions(
            test_env, context.space, task, candidate.author, f"{worktree}-asked"
        )
    if not request.decides:
        return test_runs, None
    outcome = judge.read_agent_outcome(candidate.id, candidate.author)
    if candidate.verdict and candidate.verdict.reason == HIDDEN_TESTS_FAIL:  # not rerun here
        outcome = replace(outcome, rejection=HIDDEN_TESTS_FAIL)
    return test_runs, await judge.judge_commit(plan.commit, test_runs, outcome)


def _record_test_run(
    context: Context,
    task: str,
    candidate: str,
    test_run: TestRun,
    number: int,
    task_tests: Sequence[str],
) -> CheckShape:
    """Record one test run. It affects the ranking only if its command is in `task_tests`."""
    written = recording.record_check(
        context.space,
        task,
        candidate,
        test_run,
        by=context.agent,
        key=context.get_stored_idempotency_key(str(number)),
        is_task_test=test_run.command in task_tests,
    )
    body = context.read_recorded_body(written, Check)
    return CheckShape(
        id=written.id,
        command=body.command,
        exit=body.exit,
        duration_ms=body.duration_ms,
        log=test_run.log,
    )
