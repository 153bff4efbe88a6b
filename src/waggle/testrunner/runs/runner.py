"""Run a task's tests on a candidate in a clean, sandboxed checkout.

A candidate must not control its own test run, so only its work is applied to the base
(checkout.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.utils.files import remove_if_present
from waggle.base.utils.parsing import InputLimitError
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.user_dirs import get_home_dir
from waggle.core.state.tasks import WorkPaths
from waggle.isolation.clients.pricing import SpendingLimits
from waggle.isolation.sandbox import ignored_files, mounts, process
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.network.hosts import AllowList
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.sandbox.project_variables import add_variables
from waggle.isolation.sandbox.services.run import ServiceRun
from waggle.isolation.sandbox.withheld import (
    find_suspects,
    find_suspects_in_project,
    format_withheld,
)
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.isolation.worktree.run_refs import RunTarget
from waggle.testrunner.changes import checkout
from waggle.testrunner.changes.checkout import TestCommit
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.base import Blocker
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.reporter_env import TestOutcome, read_report_file
from waggle.testrunner.runs import command_paths, reporting, shared_ports
from waggle.testrunner.runs.build_cache import BuildCache
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX, read_results
from waggle.testrunner.runs.environment_errors import find_blocker
from waggle.testrunner.runs.output_parser import TestOutput
from waggle.testrunner.runs.read_observer import ReadObserver
from waggle.testrunner.runs.reads import FileReads, IgnoredFileUse
from waggle.testrunner.runs.reporting import ReportingMode
from waggle.testrunner.runs.reporting.junit import write_start_marker
from waggle.testrunner.runs.results import TestResults

RUN_ID_BYTES = 6
INVALID_RUN_STATUS = 125
"""The exit status of a run that exited with 0 although its reports do not support that."""
_SAVE_NETWORK_COUNTERS = (
    'cat /proc/net/snmp 2>/dev/null >"$0"; "$@"; status=$?; '
    'cat /proc/net/snmp 2>/dev/null >>"$0"; exit $status'
)
"""Saves a private network's counters around a command. Waiting for services raises them too."""
_OVERLAY_RENAME_ERROR = re.compile(r"\bEXDEV\b|cross-device link")
"""An overlay cannot rename a directory of its lower layer. The tested code is not to blame."""
_ATTEMPT_FAILS = re.compile(rb"^Tcp:(?: -?\d+){6} (\d{1,18}) ", re.MULTILINE)


class TestPlan(Struct, frozen=True, kw_only=True):
    """The tests to run on a candidate, and how to run them."""

    base: str
    commit: str
    tests: tuple[str, ...]
    report_globs: tuple[str, ...] = ()
    """Globs of the reports that the tests write themselves."""
    timeout_s: float | None
    work_paths: WorkPaths = WorkPaths()
    """The paths that the task explicitly opens to candidates or protects from them."""
    hidden_mounts: tuple[str, ...] = ()
    """The user's directories that these tests need and that agents never see."""
    reporting_modes: Mapping[str, ReportingMode] = {}
    """The reporting mode of each command that does not tolerate the default."""
    files: Mapping[str, bytes] = {}
    """Files to write over the checkout before the tests run, by path."""
    only_tests: tuple[str, ...] = ()
    """The names of the tests to run. A runner that cannot select tests runs all of them."""
    records_artifacts: bool = False
    """Whether to record which ignored files the tests create. Those are not an agent's work."""
    watches_ignored_files: bool = False
    """Whether to record which of the user's ignored files the tests read."""


class TestRun(Struct, frozen=True, kw_only=True):
    """The outcome of one test command on one candidate, before it is recorded."""

    command: str
    ended: ProcessEnd
    log: str
    exited_with_zero: bool = False
    """Whether the command itself did. In `ended`, INVALID_RUN_STATUS may have replaced that."""
    reporting_mode: ReportingMode = reporting.WITH_CANARIES
    results: TestResults | None = None
    """The outcomes of its test cases, if any were reported."""
    flaky: tuple[str, ...] = ()
    """Flaky tests, which do not count against the candidate."""
    failed_again: tuple[str, ...] = ()
    """Those of them that failed more than once."""
    passed_alone: tuple[str, ...] = ()
    """The failing tests that passed when they were rerun on their own."""
    test_commit: TestCommit | None = None
    """The commit that was checked out."""
    reporter_started: bool = False
    """Whether a runner that reports every test case was started."""
    reads: FileReads | None = None
    """The files that the command read, or None if that could not be observed."""
    ignored_use: IgnoredFileUse | None = None
    """The untracked paths that it relied on, if the plan asked for that."""
    failed_connections: int = 0
    """How many of its TCP connections failed. They are counted only in a private network."""
    interruption: str = ""
    """What the machine may have done to it, even when it was repeated; see interruptions.py."""
    repeated_after: str = ""
    """The interruption of the earlier run that this one replaces."""

    @property
    def outcomes(self) -> Mapping[str, TestOutcome]:
        """The outcome of each test, if the command reported test names."""
        return self.results.outcomes if self.results else {}


class TestEnvironment(Struct, frozen=True, kw_only=True):
    """Where tests run. Each run gets its own directory, checked out and mounted like an agent's."""

    repository: Repository
    sandbox: Sandbox
    environ: Mapping[str, str]
    target: RunTarget = RunTarget()
    prepared: Worktree | None = None
    """The checkout in which the setup command ran."""
    shared_checkout: Worktree | None = None
    """An unmodified checkout to layer test runs over. Their reads then cannot be observed."""
    build_cache: BuildCache | None = None
    """The baseline's compiled dependencies, of which each test run gets a copy."""
    now_ms: Callable[[], int] = lambda: 0
    """The wall clock, which tells when a client's login expires."""
    entropy: Callable[[int], bytes] = bytes
    """Returns that many random bytes, for the ids and passwords of services."""
    warn: Callable[[str], None] = lambda _message: None
    """Tells the user about a problem that does not end a run."""
    request_timeout_s: float | None = None
    """How long an endpoint that judges or reviews here may take for one reply."""
    own_commit: str = ""
    """The unchanged commit, which is the user's own code. Programs may reach its mirrors."""
    on_denied: Callable[[Sequence[str]], None] = lambda _hosts: None
    """Gets the hosts that an agent or a setup was denied, in the thread of the event loop."""
    budget: SpendingLimits = SpendingLimits()
    """What the agents that run here may spend."""

    @property
    def home(self) -> str:
        return get_home_dir(self.environ)

    def with_allowed_hosts(self, allowed_hosts: tuple[str, ...] | None) -> TestEnvironment:
        """Return this environment with another network allow-list, or with none."""
        policy = msgspec.structs.replace(self.sandbox.policy, allowed_hosts=allowed_hosts)
        return msgspec.structs.replace(self, sandbox=self.sandbox.with_policy(policy))


def is_worth_layering(env: TestEnvironment, base: str, files_min: int) -> bool:
    """Return whether the sandbox has overlays, and a checkout of `base` has `files_min` files."""
    return (
        env.sandbox.supports_overlays
        and len(checkout.read_tree_entries(env.repository, base)) >= files_min
        and run_dirs.read_git_config(env.repository).get("core.sparsecheckout") != "true"
    )


async def run_tests(
    env: TestEnvironment,
    plan: TestPlan,
    directory: str,
    logs: str,
    on_command_start: Callable[[str], None] = lambda _command: None,
) -> list[TestRun]:
    """Run every test command in a fresh checkout of the commit, and remove it afterwards.

    `on_command_start` is called with each command before it runs.
    """
    run_once = partial(_run_tests_once, env, plan, directory, logs, on_command_start)
    test_runs = await shared_ports.run_without_collisions(env.sandbox, run_once, _read_run_outputs)
    if env.shared_checkout and any(
        has_failed and _OVERLAY_RENAME_ERROR.search(output)
        for output, has_failed in _read_run_outputs(test_runs)
    ):
        unlayered = msgspec.structs.replace(env, shared_checkout=None)
        return await run_tests(unlayered, plan, directory, logs, on_command_start)
    return test_runs


def _read_run_outputs(test_runs: Sequence[TestRun]) -> list[tuple[str, bool]]:
    return [
        (read_last_lines(test_run.log, OUTPUT_LINES_MAX), bool(test_run.ended.exit))
        for test_run in test_runs
    ]


async def _run_tests_once(
    env: TestEnvironment,
    plan: TestPlan,
    directory: str,
    logs: str,
    on_command_start: Callable[[str], None],
) -> list[TestRun]:
    repository = env.repository
    test_commit = await asyncio.to_thread(
        checkout.build_test_commit,
        repository,
        plan.base,
        plan.commit,
        plan.work_paths,
        plan.tests,
        env.environ,
    )
    tree = await check_out_commit(env, directory, test_commit.commit, env.shared_checkout)
    try:
        files = list(await asyncio.to_thread(checkout.read_tree_entries, repository, plan.base))
        tracked = await asyncio.to_thread(checkout.read_tree_entries, repository, tree.base)
        observer = await asyncio.to_thread(ReadObserver, tree, tracked, repository.work_tree)
        test_runs = []
        for number, test in enumerate(plan.tests, 1):
            if number > 1:
                await asyncio.to_thread(run_dirs.reset_worktree, repository, tree)
            if plan.files:
                await asyncio.to_thread(_overwrite_files, repository, tree, plan.files)
            on_command_start(test)
            if plan.watches_ignored_files:
                await asyncio.to_thread(observer.watch_ignored_files)
            test_run = await _run_test_command(
                env, tree, plan, test, f"{logs}-test-{number}.log", files, observer
            )
            if plan.watches_ignored_files:
                ignored_use = await asyncio.to_thread(observer.collect_ignored_use)
                test_run = msgspec.structs.replace(test_run, ignored_use=ignored_use)
            test_runs.append(msgspec.structs.replace(test_run, test_commit=test_commit))
        if plan.records_artifacts:
            await asyncio.to_thread(
                ignored_files.write_test_artifact_patterns, repository, tree, f"{logs}.made"
            )
        if env.build_cache and not plan.files:
            await asyncio.to_thread(env.build_cache.save_from, env.sandbox, tree)
        await asyncio.to_thread(env.sandbox.finish_test_run, tree)
        return test_runs
    finally:
        await asyncio.to_thread(run_dirs.remove_run_dir, directory)


def _overwrite_files(repository: Repository, tree: Worktree, files: Mapping[str, bytes]) -> None:
    """Write `files` over the checkout. Those below a mount go into the run's own layer of it."""
    run_dirs.overwrite_files(repository, tree, files)
    provisions = mounts.read_provisions(tree) or mounts.Provisions()
    prefixes = tuple(f"{mount}/" for mount in provisions.mounts)
    if mounted := {path: data for path, data in files.items() if f"{path}/".startswith(prefixes)}:
        layer = mounts.get_overlay_upper_dir(tree, "tree")
        run_dirs.overwrite_files(repository, tree, mounted, layer)


async def _run_test_command(
    env: TestEnvironment,
    tree: Worktree,
    plan: TestPlan,
    test: str,
    log: str,
    files: Sequence[str],
    observer: ReadObserver,
) -> TestRun:
    """Run one test command in its checkout, and collect the test cases that its runner reports."""
    mode = plan.reporting_modes.get(test, reporting.WITH_CANARIES)
    reporter_env = await asyncio.to_thread(
        reporting.create_reporter_env, env.sandbox, tree, files, mode, plan.report_globs
    )
    reporter_env = msgspec.structs.replace(reporter_env, only_tests=plan.only_tests)
    reporter_variables = await asyncio.to_thread(
        reporting.install_reporters, reporter_env, env.environ, mode
    )
    if env.build_cache:  # after the canaries, which change only a crate's tests
        await asyncio.to_thread(env.build_cache.restore_into, env.sandbox, tree, plan.files)
    command = await prepare_test_command(env, tree, reporting.preserve_reporters(test))
    counters = os.path.join(reporter_env.report_dir, "network-counters")
    is_private = env.sandbox.has_own_ports
    save_counters = (
        "sh",
        "-c",
        _SAVE_NETWORK_COUNTERS,
        env.sandbox.to_sandbox_path(tree, counters),
    )
    has_successor = test != plan.tests[-1]
    report_dir = reporter_env.report_dir if has_successor else None
    await asyncio.to_thread(observer.watch_for_build, report_dir)
    await asyncio.to_thread(observer.start_command)
    write_start_marker(reporter_env)  # again, or a report that the observer touched would look new
    process_end = await run_in_sandbox(
        env,
        tree,
        command,
        log,
        plan.timeout_s,
        hidden_mounts=plan.hidden_mounts,
        extra_env={**reporter_variables, **_build_test_variables(reporter_env.report_dir)},
        wrapper=save_counters if is_private else (),
    )
    reads = await asyncio.to_thread(observer.collect_reads)
    reported = await asyncio.to_thread(read_results, reporter_env, log, process_end.exit)
    exited_with_zero = process_end.exit == 0
    if exited_with_zero and reported and (reported.refusal or reported.incomplete):
        process_end = msgspec.structs.replace(process_end, exit=INVALID_RUN_STATUS)
    reporter_started = reporting.has_reporter_started(reporter_env)
    test_run = TestRun(
        command=test,
        ended=process_end,
        log=log,
        exited_with_zero=exited_with_zero,
        reporting_mode=mode,
        results=reported,
        reporter_started=reporter_started,
        reads=reads,
        failed_connections=_count_failed_connections(counters),
    )
    _log_problems(test_run, plan)
    return test_run


def _log_problems(test_run: TestRun, plan: TestPlan) -> None:
    """Add to the log of `test_run` why its results do not count."""
    reported = test_run.results
    if reported and reported.refusal:
        append_log_message(test_run, reported.refusal)
    if test_run.ended.timed_out:
        append_log_message(
            test_run,
            f"the command timed out after {plan.timeout_s:g} s; raise the limit with --timeout or "
            "`test_timeout` in .waggle.toml",
        )
    elif reported and reported.incomplete:
        append_log_message(test_run, f"the tests did not finish: {reported.incomplete}")


def _count_failed_connections(counters_path: str) -> int:
    with contextlib.suppress(InputLimitError):  # a test replaced the file
        if counts := _ATTEMPT_FAILS.findall(read_report_file(counters_path)):
            return int(counts[-1]) - int(counts[0])
    return 0


def _build_test_variables(report_dir: str) -> dict[str, str]:
    """Return the variables that the run with the randomly named `report_dir` gets.

    Without `CI`, some runners watch for changes or reuse the developer's server. The id is short
    and alphanumeric, so that it can be part of the name of a database or container.
    """
    run_id = blake2b(os.fsencode(report_dir), digest_size=RUN_ID_BYTES).hexdigest()
    return {"CI": "true", "WAGGLE_RUN_ID": run_id}


async def prepare_test_command(env: TestEnvironment, tree: Worktree, command: str) -> str:
    """Return `command` such that it tests `tree` and not the original. Raise `environment`."""
    command = command_paths.expand_home_in_command(command, env.home)
    return await asyncio.to_thread(env.sandbox.prepare_test_command, tree, command)


async def check_out_commit(
    env: TestEnvironment,
    directory: str,
    commit: str,
    lower_checkout: Worktree | None = None,
    *,
    withheld: Sequence[str] = (),
) -> Worktree:
    """Check out `commit` in a new directory or over `lower_checkout`, with a run's usual mounts."""
    process.kill_orphans(f"{directory}.process")
    await asyncio.to_thread(run_dirs.remove_run_dir, directory)  # left by a killed race
    tree = await asyncio.to_thread(
        run_dirs.create_worktree,
        env.repository,
        directory,
        commit,
        plain=True,
        lower=lower_checkout,
        target=env.target,
    )
    if lower_checkout is None or not env.sandbox.supports_overlays:
        await asyncio.to_thread(env.sandbox.provision_worktree, tree, env.prepared, withheld)
    else:
        await asyncio.to_thread(env.sandbox.provision_layered, tree, lower_checkout)
    return tree


async def run_in_sandbox(  # noqa: PLR0913 - most of them are independent options
    env: TestEnvironment,
    tree: Worktree,
    command: str,
    log: str,
    limit_s: float | None,
    *,
    hidden_mounts: Sequence[str] = (),
    gateway: NetworkGateway | None = None,
    hosts: AllowList | None = None,
    extra_env: Mapping[str, str] | None = None,
    wrapper: Sequence[str] = (),
    services: ServiceRun | None = None,
    has_project_variables: bool = True,
    stdin: bytes = b"",
) -> ProcessEnd:
    """Run `command` in a checkout until it exits or times out, with `extra_env` added.

    It has network access only if it is given a `gateway`, which also allows `hosts`. `wrapper`
    precedes its shell. Without `services`, it gets those of a test or of the setup. Raise
    `ServiceError` if they fail.
    """
    remove_if_present(log)  # left by an earlier, unfinished run
    # The code under test is an agent's, so it must not act as the operator either
    # (journal/operator_key.py).
    variables = {**env.environ, **(extra_env or {}), "WAGGLE_RUN": "exam"}
    if gateway is None:
        variables = await asyncio.to_thread(_build_offline_variables, env, tree) | variables
    argv = process.build_shell_argv(command_paths.expand_home_in_command(command, env.home))
    process_file = f"{tree.run_dir}.process"
    async with contextlib.AsyncExitStack() as stack:
        if services is None:
            services = ServiceRun("setup" if gateway else "test", env.warn)
            stack.push_async_exit(services)
        sandbox = await asyncio.to_thread(services.open, env.sandbox, tree, env.entropy)
        sandbox = gateway.open(sandbox, tree, variables, hosts) if gateway else sandbox
        launch = sandbox.wrap_command(
            tree, (*wrapper, *argv), variables, network=bool(gateway), exposed_paths=hidden_mounts
        )
        launch = services.attach(gateway.route_through_proxy(launch) if gateway else launch)
        if has_project_variables:
            launch = add_variables(launch, argv, sandbox.policy.project_variables)
        started = await process.start_program(launch, stdin, log, process_file)
        process_end = await process.wait_for_process(started, limit_s, process_file, log)
        process.remove_pid_file(process_file)
        services.raise_for_failure(log, was_stopped=process_end.timed_out)
    if process_end.timed_out:
        return ProcessEnd(exit=124, timed_out=True, duration_ms=process_end.duration_ms)
    return process_end


def _build_offline_variables(env: TestEnvironment, tree: Worktree) -> dict[str, str]:
    """Return the variables that make tools use what the user or the setup has installed."""
    prepared = (mounts.read_provisions(tree) or mounts.Provisions()).prepared
    variables: dict[str, str] = {}
    for root in filter(None, (env.repository.work_tree, prepared.tree if prepared else None)):
        for ecosystem in ECOSYSTEMS:
            variables |= ecosystem.build_offline_variables(Project(root, env.environ)) or {}
    return variables


def parse_run_output(test_run: TestRun) -> TestOutput:
    """Return what the log and the reports of `test_run` say."""
    return TestOutput(
        command=test_run.command,
        text=read_last_lines(test_run.log, OUTPUT_LINES_MAX),
        results=test_run.results,
        reporter_started=test_run.reporter_started,
    )


def find_run_blocker(env: TestEnvironment, test_run: TestRun) -> Blocker | None:
    """Return what prevented a command from testing the project on this machine, or None."""
    if test_run.results and test_run.results.refusal:
        return Blocker(
            message=test_run.results.refusal,
            next_step="Divide the tests among several test commands, or keep their output out "
            "of the report.",
        )
    parsed, status = parse_run_output(test_run), test_run.ended.exit
    blocker = find_blocker(
        test_run.command,
        status,
        parsed.text,
        env.repository.work_tree or "",
        env.environ,
        results=test_run.results,
        reporter_started=test_run.reporter_started,
    )
    if test_run.ended.timed_out or not (status or blocker):
        return blocker
    return _add_withheld_suspects(env.sandbox, parsed, blocker)


def _add_withheld_suspects(
    sandbox: Sandbox, output: TestOutput, blocker: Blocker | None
) -> Blocker | None:
    """Return `blocker`, extended by what the sandbox withheld and the failure points to.

    That is fatal only if the command complained about it and no test worked, because tests that
    fail on the base are otherwise the agents' task.
    """
    has_working_tests = output.has_pass_or_assertion_failure
    suspects = find_suspects(sandbox, output.command, output.text)
    if not (suspects or blocker or has_working_tests):
        suspects = find_suspects_in_project(sandbox, output.command)
    if not suspects:
        return blocker
    message, next_step = format_withheld(sandbox, suspects)
    is_cause = any(item.is_cause for item in suspects)
    if blocker is None:
        is_fatal = is_cause and not has_working_tests
        message = message if is_fatal else f"{message}, which the tests may need"
        return Blocker(message=message, next_step=next_step, is_fatal=is_fatal)
    blocker_type = Blocker if is_cause else type(blocker)  # a cause explains the failure
    return blocker_type(
        message=f"{blocker.message}; {message}",
        next_step=next_step if is_cause else f"{blocker.next_step.rstrip('.')}. {next_step}",
        is_fatal=blocker.is_fatal or (is_cause and not has_working_tests),
    )


async def excuse_canary_failure(
    env: TestEnvironment, plan: TestPlan, directory: str, logs: str, test_run: TestRun
) -> TestRun:
    """Use the exit status of a run without canary tests if they may be the only failure.

    Some runners, such as borp, count the expected canary failure as a real one. The first run has
    already shown that the canary fails as it should.
    """
    if not _may_have_only_canary_failures(test_run):
        return test_run
    test = test_run.command
    plan_without_canaries = msgspec.structs.replace(
        plan, tests=(test,), reporting_modes={test: reporting.WITHOUT_CANARIES}
    )
    (rerun,) = await run_tests(env, plan_without_canaries, directory, f"{logs}-bare")
    if rerun.ended.exit or (rerun.results and rerun.results.fails):
        return test_run
    append_log_message(
        test_run,
        "the command passes without the failing canary test, which its runner counts as a failure",
    )
    return msgspec.structs.replace(test_run, ended=rerun.ended)


def _may_have_only_canary_failures(test_run: TestRun) -> bool:
    reported, process_end = test_run.results, test_run.ended
    if (
        test_run.reporting_mode != reporting.WITH_CANARIES
        or reported is None
        or reported.incomplete
        or not process_end.exit
        or process_end.timed_out
    ):
        return False
    return reported.canaries_ok is True and bool(reported.outcomes) and not reported.fails


def clean_up_killed_runs(directory: str) -> None:
    """Stop the tests that a killed worker or race left in `directory`, and remove their trees."""
    names = os.listdir(directory) if os.path.isdir(directory) else []
    for name in names:
        if name.endswith(".process"):
            process.kill_orphans(os.path.join(directory, name))
    for name in names:
        if name.startswith("test-"):
            run_dirs.remove_run_dir(os.path.join(directory, name))


def append_log_message(test_run: TestRun, message: str) -> None:
    """Append a message from waggle to the log of `test_run`."""
    with open(test_run.log, "a", encoding="utf-8") as file:
        file.write(f"\nwaggle: {message}\n")
