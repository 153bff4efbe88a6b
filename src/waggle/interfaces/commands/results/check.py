"""The `check` command, which runs a task's tests on a candidate in a separate worktree."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated

from waggle.agents.reviews.rechecks import check_answers, recheck_candidate
from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, shorten_id
from waggle.core.log.journal.journal import Written
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes import candidates
from waggle.core.votes.answer_choice import is_answer
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.checks import Check
from waggle.core.votes.verdicts import Verdict
from waggle.core.winners import leaderboard
from waggle.core.winners.operator_decisions import require_well_formed
from waggle.interfaces.commands.context import Context, Durable
from waggle.interfaces.commands.operation import CANDIDATE, Arg, CandidateArg, Tool, operation, opt
from waggle.interfaces.commands.output.verdict_text import (
    format_idle_files,
    format_verdict_sentences,
)
from waggle.interfaces.commands.results import lookup
from waggle.interfaces.commands.results.ci_steps import update_task_ci_steps
from waggle.interfaces.commands.results.task_tests import compare_with_rivals
from waggle.interfaces.commands.tasks import places
from waggle.interfaces.commands.tasks.answer_checks import check_conclusions
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.testrunner.runs.runner import TestRun
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.workqueue.decisions.selection import refuse_text
from waggle.workqueue.settings.task_suite import build_task_suite


class Checked(Model, frozen=True, kw_only=True):
    """The results of the test commands."""

    candidate: str
    """The id of the candidate."""
    own: bool
    """Whether the caller wrote the candidate. An author's checks do not affect the ranking."""
    checks: list[CheckShape]
    """The result of each command."""
    counts: bool = True
    """Whether the check affects the ranking. Only the task's own tests do; others are advisory."""
    verdict: Verdict | None = None
    """The candidate's verdict. It is decided again when the check runs all of the task's tests."""
    durable: Durable = Durable()
    """Where the write has been stored."""
    question: str = ""
    """For an answer, whether its question is now decided, or what that waits for."""


class CheckShape(Model, frozen=True, kw_only=True):
    """One recorded check."""

    id: str
    """The id of the check's entry."""
    command: str
    """The test command."""
    exit: int
    """Its exit status."""
    duration_ms: int
    """How long the command ran, in milliseconds."""
    log: str
    """The path of the full output."""
    skipped: int = 0
    """The number of tests that it skipped, as far as the runner reports it."""


def _format_checks(result: Checked) -> Iterator[str]:
    for check in result.checks:
        status = "passed" if check.exit == 0 else f"failed (exit {check.exit})"
        if check.skipped:
            status += f" with {format_count(check.skipped, 'test')} skipped"
        yield f"{status} in {check.duration_ms} ms: {check.command}"
        if check.exit:
            yield f"  output: {check.log}"
    if result.verdict is not None:
        yield format_verdict_sentences(result.verdict)
        yield from format_idle_files(result.verdict)
    if result.question:
        yield result.question
    if result.own:
        yield (
            "This is your own candidate, so this test run does not affect its rank. The task's "
            "own tests would if another agent ran them."
        )
    elif not result.counts:
        yield (
            "This test run is advisory only, and does not affect the ranking. Only the task's own "
            "tests with their usual time limit do. If the task has any, omit --test and --timeout "
            "to run them."
        )


def _find_exit_status(result: Checked) -> int:
    verdict = result.verdict if result.counts else None
    was_judged_failed = verdict and (verdict.kind == "failed" or verdict.is_untested)
    return EXIT_FAILED if was_judged_failed or any(check.exit for check in result.checks) else 0


@operation(
    "check",
    example='waggle check 8c1d22aa --test "python -m pytest -q"',
    show=_format_checks,
    progress_style="progress",
    writes=True,
    status=_find_exit_status,
    tool=Tool(
        "Run and record a candidate's tests or check. Can be slow.",
        arguments=(
            CANDIDATE,
            Arg("test", "some of the task's; default all", name="tests"),
            Arg("timeout", "seconds each"),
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

    The tests run in a clean checkout, and the result counts for the ranking unless the candidate is
    your own. For an answer, this runs the command that its question was given with --check.
    """
    space = context.space
    candidate = context.resolve_candidate(candidate, newest=True)
    task = find_task(space.refresh_view(), candidates.get_task_id(space.refresh_view(), candidate))
    selected = lookup.load_candidate(context, candidate)
    if task.body.check and is_answer(selected) and not (test or results or setup):
        return _check_answer(context, task, selected, timeout)
    if task.body.wants_answer:
        refuse_text(selected, "nothing was checked")
    tests = tuple(map(context.make_cwd_command_portable, test))
    _require_allowed_commands(context, task, tests)
    if not tests:
        update_task_ci_steps(context, task)
    with ScratchDir(context.worktrees_dir).use_temporarily() as directory:
        suite = build_task_suite(
            context.checkout,
            context.space,
            task,
            directory,
            tests=tests,
            setup=setup and context.make_cwd_command_portable(setup),
            results=context.make_globs_root_relative(results),
            timeout_s=timeout,
        )
        _require_test_commands(context, candidate, suite.commands)
        _require_commit(context, selected)
        # Any test can be made to fail with a custom timeout, so such a run is only advisory.
        ranked_commands = task.body.tests if timeout is None else ()
        result = context.run_async(_run_check(context, suite, task, selected, ranked_commands))
        if context.is_task_from_this_device(task) and not test:
            context.run_async(check_answers(suite, task, selected))
            compare_with_rivals(context, suite, task)
        return result


def _check_answer(
    context: Context, task: Task, answer: BallotCandidate, timeout_s: float | None
) -> Checked:
    """Run the question's own check on `answer`, and let the rule decide with that outcome."""
    require_well_formed(context.space, answer.id, "Nothing was checked.")
    (run,) = check_conclusions(context, task, [answer], timeout_s)
    places.let_rule_decide(context, task.id)
    shape = CheckShape(
        id=run.entry,
        command=run.body.command,
        exit=run.body.exit,
        duration_ms=run.body.duration_ms,
        log=run.log,
    )
    question = places.describe_question_state(context, task.id)
    return Checked(candidate=answer.id, own=False, checks=[shape], question=question)


def _require_allowed_commands(context: Context, task: Task, tests: Sequence[str]) -> None:
    task_tests = task.body.tests if context.is_task_from_this_device(task) else ()
    if not context.may_specify_programs and not set(tests) <= set(task_tests):
        raise WaggleError(
            "not_allowed",
            "over MCP, `check` can only run a task's own tests, and only for this device's tasks",
            "Omit `tests`. The operator can allow other commands with `mcp_commands = true` in "
            ".git/waggle/config.toml.",
        )


def _require_test_commands(context: Context, candidate: str, commands: Sequence[str]) -> None:
    if not commands:
        raise WaggleError(
            "usage",
            "nothing was tested, because there is no test command to run. Either the task has "
            "none, or it was added on another device, and waggle does not run another device's "
            "commands unasked",
            f"Specify one with `waggle check {shorten_id(candidate)} --test 'CMD'`."
            if context.may_specify_programs
            else f"Review it with `waggle diff {shorten_id(candidate)}` and vote instead.",
        )


def _require_commit(context: Context, candidate: BallotCandidate) -> None:
    if candidate.commit is None or candidate.base is None:
        raise WaggleError(
            "invalid",
            "cannot test this candidate, because it is not a commit but a text or a set of files",
            "Read it, and give your opinion with `waggle vote` instead.",
        )
    leaderboard.require_candidate_files(context.space, candidate)


async def _run_check(
    context: Context,
    suite: SuiteRunner,
    task: Task,
    candidate: BallotCandidate,
    ranked_commands: Sequence[str],
) -> Checked:
    is_own = candidate.author == context.writer

    def build_key(number: int) -> str | None:
        return context.get_stored_idempotency_key(str(number - 1))

    for command in suite.commands:
        context.emit("checking", f"running {command}", task.id)
    runs, verdict = await recheck_candidate(
        suite, task, candidate, ranked_commands, context.agent, build_key, is_own=is_own
    )
    checks = [_describe_check(context, *pair) for pair in runs]
    if any(recorded.exit for recorded in checks):
        sandbox = suite.environments.base_env.sandbox
        if masks := sandbox.describe_masks(has_options=False):
            context.emit("warning", masks, task.id)
    return Checked(
        candidate=candidate.id,
        own=is_own,
        checks=checks,
        counts=not is_own and any(recorded.command in ranked_commands for recorded in checks),
        verdict=verdict,
    )


def _describe_check(context: Context, written: Written, test_run: TestRun) -> CheckShape:
    body = context.read_recorded_body(written, Check)
    return CheckShape(
        id=written.id,
        command=body.command,
        exit=body.exit,
        duration_ms=body.duration_ms,
        log=test_run.log,
        skipped=test_run.results.count_skipped() if test_run.results else 0,
    )
