"""The check that the project's tests work in the sandbox as they do outside it.

Both runs use a temporary copy of the last commit, so neither touches the user's working tree.
"""

from __future__ import annotations

import asyncio
import os
import tempfile

from msgspec import Struct, structs

from waggle.commands.context import Context
from waggle.commands.device.checks.findings import (
    Diagnoses,
    Diagnosis,
    make_note,
    make_ok,
    make_warning,
)
from waggle.commands.test_detection import (
    describe_unrun_checks,
    find_packages,
    propose_test_settings,
)
from waggle.errors import WaggleError
from waggle.sandbox import backend, withheld
from waggle.testrunner.ecosystems.base import Blocker
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.runner import TestEnvironment, TestPlan
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.testrunner.suites import baselines
from waggle.utils.text import format_test_names
from waggle.workqueue.settings import policy
from waggle.worktree import commits, run_dirs

CODE = "sandbox-tests"
LISTED_MAX = 30
"""The most withheld items that are listed if the output points to none of them."""


class TestRequest(Struct, frozen=True, kw_only=True):
    """The tests to run. The project's own commands apply where these are empty."""

    tests: tuple[str, ...]
    setup: str | None
    timeout_s: float


class _Outcome(Struct, frozen=True, kw_only=True):
    """How the setup and the tests ended in one environment."""

    failed_command: str | None = None
    """The first command that failed, or None if all passed."""
    in_setup: bool = False
    timed_out: bool = False
    failing: frozenset[str] = frozenset()
    blocker: Blocker | None = None


def check_sandbox_tests(
    context: Context, test_env: TestEnvironment, request: TestRequest
) -> Diagnoses:
    """Run the tests in the sandbox and, if they fail, outside it. Explain any difference."""
    sandbox = test_env.sandbox
    try:
        commit = commits.resolve_head_commit(context.cwd_repository)
    except WaggleError:  # without a commit there is nothing to test
        return
    request = _fill_in_project_commands(context, request, commit)
    if not request.tests:
        yield make_ok(CODE, "no tests were found to run in the sandbox; --test CMD names them")
        return
    tests, limit = " && ".join(request.tests), f"at most {request.timeout_s:g} s"
    context.emit("testing", f"Running `{tests}` in the sandbox ({limit}; --quick skips this)...")
    inside = _run_in_temporary_copy(context, test_env, request, commit)
    if inside.timed_out:
        yield _report_timeout(inside, request, "in")
    elif inside.failed_command is None and inside.blocker is not None:
        yield make_warning(CODE, f"`{tests}`: {inside.blocker.message}", inside.blocker.next_step)
    elif inside.failed_command is None:
        yield make_ok(CODE, f"`{tests}` passes in the sandbox")
    elif sandbox.policy.services:
        message = (
            f"`{inside.failed_command}` fails in the sandbox. It was not tried outside, where it "
            "could change the data in your own servers"
        )
        next_step = inside.blocker.next_step if inside.blocker else "Run it yourself to compare."
        yield make_warning(CODE, message, next_step)
    else:
        context.emit(
            "testing", f"That failed. Running it in a copy outside the sandbox ({limit})..."
        )
        unconfined = backend.select_sandbox(
            context.repository,
            context.worktrees_dir,
            sandbox.policy,
            context.environ,
            choice="none",
        )
        outside_env = structs.replace(test_env, sandbox=unconfined).with_allowed_hosts(None)
        outside = _run_in_temporary_copy(context, outside_env, request, commit)
        yield _explain_failure(test_env, request, inside, outside)


def check_unrun_checks(context: Context, request: TestRequest) -> Diagnoses:
    """Name the project's checks that the test commands leave out. This runs none of them."""
    tests = tuple(map(context.make_cwd_command_portable, request.tests))
    proposal = propose_test_settings(context, tests or None, request.setup)
    for message, next_step in describe_unrun_checks(proposal):
        yield make_warning("unrun-checks", message, next_step)


def _fill_in_project_commands(context: Context, request: TestRequest, commit: str) -> TestRequest:
    """Return `request` with the commands of .waggle.toml, or else the detected ones."""
    configured = policy.read_policy(context.repository, commit).policy
    setup = context.make_cwd_command_portable(request.setup) if request.setup else configured.setup
    tests = tuple(map(context.make_cwd_command_portable, request.tests)) or configured.tests
    if not tests:
        packages = find_packages(context, context.subdirectory, setup)
        tests = tuple(package.command for package in packages if package.is_run)
    return structs.replace(request, tests=tests, setup=setup)


def _run_in_temporary_copy(
    context: Context, test_env: TestEnvironment, request: TestRequest, commit: str
) -> _Outcome:
    os.makedirs(context.worktrees_dir, exist_ok=True)
    directory = tempfile.mkdtemp(prefix="doctor-", dir=context.worktrees_dir)
    try:
        return context.run_async(_run_setup_and_tests(test_env, request, commit, directory))
    finally:
        run_dirs.remove_run_dir(directory)


async def _run_setup_and_tests(
    test_env: TestEnvironment, request: TestRequest, commit: str, directory: str
) -> _Outcome:
    environments = EnvironmentCache(test_env, request.setup, directory, directory)
    plan = TestPlan(base=commit, commit=commit, tests=request.tests, timeout_s=None)
    try:
        async with asyncio.timeout(request.timeout_s):
            test_env = await environments.prepare(commit)
            test_runs = await baselines.run_baseline(
                test_env, plan, f"{directory}/tests", f"{directory}/log"
            )
    except TimeoutError:
        return _Outcome(failed_command=" && ".join(request.tests), timed_out=True)
    except SetupError as error:
        return _Outcome(failed_command=error.command, in_setup=True, blocker=error.blocker)
    failed = [test_run for test_run in test_runs if test_run.ended.exit]
    blockers = (runner.find_run_blocker(test_env, test_run) for test_run in failed or test_runs)
    return _Outcome(
        failed_command=failed[0].command if failed else None,
        failing=frozenset(name for run in failed if run.results for name in run.results.failing),
        blocker=next(filter(None, blockers), None),
    )


def _report_timeout(outcome: _Outcome, request: TestRequest, where: str) -> Diagnosis:
    message = (
        f"`{outcome.failed_command}` did not finish within {request.timeout_s:g} s {where} the "
        "sandbox"
    )
    return make_note(
        CODE, message, "Allow more time with --timeout S, or pass a faster --test CMD."
    )


def _explain_failure(
    test_env: TestEnvironment, request: TestRequest, inside: _Outcome, outside: _Outcome
) -> Diagnosis:
    """Compare a failure in the sandbox with the outcome outside it."""
    command, blocker = f"`{inside.failed_command}`", inside.blocker
    gets_further = not outside.timed_out and (
        (inside.in_setup and not outside.in_setup)
        or outside.failing < inside.failing
        or (bool(outside.failing) and not inside.failing)
    )
    if outside.failed_command is None or gets_further:
        result = "passes" if outside.failed_command is None else "gets further"
        message = f"{command} fails in the sandbox but {result} outside it"
        blocker = blocker or _list_possible_causes(test_env)
    elif outside.timed_out:
        if blocker is None:
            return _report_timeout(outside, request, "outside")
        message = f"{command} fails in the sandbox, and did not finish in time outside it"
    else:
        message = f"{command} fails on your last commit, both in the sandbox and outside it"
        if inside.failing:
            message += f": {format_test_names(sorted(inside.failing), 3)}"
        if blocker is None:
            return make_note(CODE, message, "Run it yourself to see why, or let a race fix it.")
    return make_warning(CODE, f"{message}: {blocker.message}", blocker.next_step)


def _list_possible_causes(test_env: TestEnvironment) -> Blocker:
    """Name everything that the sandbox withholds, for a failure that points to nothing."""
    general = "Grant a path with --readable PATH or --writable PATH, or a local port with --port N."
    sandbox = test_env.sandbox
    hidden = "tests cannot use your working tree or write outside their own directories"
    if sandbox.capabilities.hides_files:
        hidden = "tests have no network and do not see your other files"
    elif not sandbox.capabilities.confines_writes:
        hidden = "tests run with a different environment"
    items = withheld.find_suspects_in_project(sandbox) or withheld.list_withheld(sandbox)
    if not items:
        return Blocker(message=hidden, next_step=general)
    message, next_step = withheld.format_withheld(items, LISTED_MAX)
    return Blocker(message=f"{hidden}, and {message}", next_step=f"{general} {next_step}")
