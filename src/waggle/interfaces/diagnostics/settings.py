"""Verify a project's settings by running them with the queue's own code.

The runs use a copy of the last commit, so they do not touch the user's working tree.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, cast

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import InvalidError, WaggleError
from waggle.base.git import lookups
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.text import format_count, format_truncated_list, sanitize_line
from waggle.base.utils.user_dirs import create_worktrees_dir
from waggle.core.log.space import LocalSpace
from waggle.interfaces.diagnostics import baseline
from waggle.interfaces.diagnostics.baseline import CODE
from waggle.interfaces.diagnostics.ci_steps import check_ci_steps, mark_steps_unverified
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    make_error,
    make_note,
    make_warning,
)
from waggle.interfaces.diagnostics.presets import check_presets
from waggle.interfaces.diagnostics.trial_history import LOGS, TrialHistory
from waggle.isolation.sandbox.services.checks import require_usable_services
from waggle.isolation.worktree import commits, run_dirs
from waggle.isolation.worktree.hooks import find_commit_hooks
from waggle.isolation.worktree.tracked_hooks import find_tracked_hook
from waggle.testrunner.changes.checkout import write_tree
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.runs.settings import TestSettings
from waggle.testrunner.setup.environments import SetupError
from waggle.testrunner.suites.baseline_check import BaselineProblemError
from waggle.workqueue.integration import target
from waggle.workqueue.integration.branch_tests import QueueTests, build_queue_tests
from waggle.workqueue.integration.unpublished_edits import require_published_settings
from waggle.workqueue.landing.commit_hooks import describe_startup_files
from waggle.workqueue.routines.schedules import parse_schedules
from waggle.workqueue.settings import allow_list, policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.ci_outcome import CiStepOutcome, list_ci_commands
from waggle.workqueue.settings.ci_trial import CiTrial, add_ci_commands, list_untried_steps
from waggle.workqueue.settings.detection import find_packages
from waggle.workqueue.settings.hook_commands import PRE_COMMIT, compare_pre_commit_hook
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy
from waggle.workqueue.settings.policy_sources import find_head_commit, read_checkout_policy
from waggle.workqueue.settings.precedence import build_environment, resolve_test_config
from waggle.workqueue.settings.suite_config import TestConfig, TestOptions


class BaselineTrial(Struct, frozen=True):
    """What it takes to run the tests."""

    get_space: Callable[[], LocalSpace]
    """Called only if there are tests, because a project without them may have no store."""
    run_async: Callable[[Coroutine[Any, Any, object]], object]
    """Runs a coroutine in a way that lets the user stop it."""
    history: TrialHistory | None = None
    """The earlier trials of `init --draft`. Without it, everything runs anew."""


def verify_settings(
    checkout: Checkout, content: bytes, options: TestOptions, trial: BaselineTrial | None = None
) -> list[Diagnosis]:
    """Verify `content` as `.waggle.toml` on the last commit. Problems are findings.

    Without a `trial`, nothing is run.
    """
    findings: list[Diagnosis] = []
    try:
        loaded = policy.parse_policy(content)
        findings += _check_schedules(loaded)
        settings = _apply_options(checkout, loaded, options)
        steps = None
        if not (options.tests or loaded.tests or (trial and trial.history)):
            steps = _find_ci_steps(checkout, content, replace(options, tests=settings.tests), trial)
        findings += check_ci_steps(checkout, settings, steps)
        settings = replace(settings, tests=(*settings.tests, *list_ci_commands(steps)))
        findings += _check_skip_hooks(checkout, settings)
        findings += _check_startup_files(checkout)
        if not (settings.tests or settings.slow_tests):
            message = "no tests were found, so changes are not tested"
            next_step = f"Set `tests` in {POLICY_FILE}, or run `waggle init --draft AGENT`."
            findings.append(make_warning(CODE, message, next_step))
        elif trial is not None:
            findings += check_presets(checkout, settings)
            head = resolve_head_commit(checkout.cwd_repository)
            if trial.history:
                trial.history.start_trial(head)
            commit = _commit_settings(checkout, head, content)
            config = resolve_test_config(
                checkout, trial.get_space(), replace(options, tests=settings.tests), commit
            )
            config = replace(config, settings=add_ci_commands(config.settings, steps))
            findings += _check_tests(checkout, trial, config, commit)
    except WaggleError as error:
        if error.code == "interrupted":
            raise
        findings.append(make_error("settings", error.message, error.next_step))
    except OSError as error:
        message = f"the settings were not verified: {error.filename}: {error.strerror}"
        findings.append(
            make_error("settings", message, "Fix that, then run `waggle doctor` again.")
        )
    if trial is not None and any(finding.severity == "error" for finding in findings):
        return mark_steps_unverified(findings)
    return findings


def _find_ci_steps(
    checkout: Checkout, content: bytes, options: TestOptions, trial: BaselineTrial | None
) -> tuple[CiStepOutcome, ...] | None:
    """Return the steps of CI beside the detected tests. A `trial` tries all of them anew."""
    head = find_head_commit(checkout)
    if not head:
        return None
    project = policy.parse_policy(content)
    detected = TestSettings(
        commands=options.tests,
        slow_commands=project.slow_tests,
        setup=options.setup or project.setup,
    )
    steps = list_untried_steps(checkout, project, detected, head)
    if trial is None or all(step.is_tried for step in steps):
        return steps
    space, commit = trial.get_space(), _commit_settings(checkout, head, content)
    config = resolve_test_config(checkout, space, options, commit)
    committed_hosts = allow_list.resolve_allowed_hosts(checkout, options.network, None)
    with _open_directory(checkout, None) as directory:
        ci_trial = CiTrial(
            checkout=checkout,
            space=space,
            test_env=build_environment(checkout, space, config).with_allowed_hosts(committed_hosts),
            settings=config.settings,
            project=project,
            directory=directory,
            is_forced=True,
        )
        return cast("tuple[CiStepOutcome, ...]", trial.run_async(ci_trial.try_steps(commit)))


def _check_schedules(settings: WorkPolicy) -> Diagnoses:
    for name, problem in parse_schedules(settings.schedules).problems.items():
        message = f"[schedules.{sanitize_line(name)}] cannot run: {problem}"
        yield make_error(
            "settings",
            message,
            f"Correct it in {POLICY_FILE}, and commit that. The other routines and settings still "
            "work.",
        )


def _check_startup_files(checkout: Checkout) -> Diagnoses:
    hooks = find_commit_hooks(checkout.cwd_repository, environ=checkout.environ)
    if hooks.startup_files:
        yield make_warning("settings", *describe_startup_files(hooks))


def _check_skip_hooks(checkout: Checkout, settings: WorkPolicy) -> Diagnoses:
    """Say so if a hook in `skip_hooks` runs anyway, or checks more than the tests do."""
    repository = checkout.cwd_repository
    head = find_head_commit(checkout) if settings.skip_hooks else ""
    if not (settings.skip_hooks and head):
        return
    hooks = find_commit_hooks(repository, head, checkout.environ)
    for name in hooks.names:
        if name in settings.skip_hooks and not find_tracked_hook(repository, hooks, name, head):
            yield make_note(
                "skip-hooks",
                f"your {name} hook runs although `skip_hooks` lists it, because the hook or a "
                "file that it may start is not tracked in the repository",
                "Nothing needs doing. waggle never skips a commit hook that may be your own.",
            )
    if PRE_COMMIT not in settings.skip_hooks:
        return
    if unchecked := compare_pre_commit_hook(repository, settings):
        commands = format_truncated_list([f"`{sanitize_line(item)}`" for item in unchecked], 3)
        yield make_warning(
            "skip-hooks",
            f"`skip_hooks` lists the pre-commit hook, but your tests do not include its {commands}",
            f"A change can land without that check. Add it to `tests` in {POLICY_FILE}, or remove "
            "the hook from `skip_hooks`.",
        )


def _apply_options(checkout: Checkout, settings: WorkPolicy, options: TestOptions) -> WorkPolicy:
    """Return `settings` with the commands in `options`, and the detected tests if it has none."""
    setup = options.setup or settings.setup
    tests = options.tests or settings.tests
    if not tests:
        packages = find_packages(checkout, checkout.subdirectory, setup)
        tests = tuple(package.command for package in packages if package.is_run)
    return replace(settings, tests=tests, setup=setup)


def _read_committed_file(checkout: Checkout, commit: str) -> bytes:
    git = commits.open_common_git(checkout.repository)
    content = lookups.read_committed_file(git, commit, POLICY_FILE)
    return content.replace(b"\r\n", b"\n")


def _has_settings(checkout: Checkout, commit: str, content: bytes) -> bool:
    return _read_committed_file(checkout, commit) == content.replace(b"\r\n", b"\n")


def _commit_settings(checkout: Checkout, head: str, content: bytes) -> str:
    """Return `head`, or a commit on no branch that gives it the settings in `content`."""
    if _has_settings(checkout, head, content):
        return head
    tree = write_tree(checkout.repository, head, {POLICY_FILE: content or None})
    return commits.commit_tree(checkout.repository, tree, head, "Set up waggle")


def check_settings_apply(checkout: Checkout) -> Diagnoses:
    """Warn if the target, as it was last fetched, lacks the user's edits to the settings."""
    onto = target.read_primary_target(checkout.repository)
    try:
        if onto:
            consequence = "workers and `waggle land` will refuse to run"
            require_published_settings(checkout.repository, onto, consequence)
    except InvalidError as error:
        yield make_warning("settings", error.message, error.next_step)


def _check_tests(
    checkout: Checkout, trial: BaselineTrial, config: TestConfig, commit: str
) -> Diagnoses:
    """Run the baseline of `commit`, and report each command and what a worker would do."""
    space = trial.get_space()
    test_env = build_environment(checkout, space, config)
    # An uncommitted file cannot change the allow-list.
    committed_hosts = allow_list.resolve_allowed_hosts(checkout, config.options.network, None)
    test_env = test_env.with_allowed_hosts(committed_hosts)
    require_usable_services(test_env.sandbox)
    history, log_dir = trial.history, space.get_run_path(LOGS)
    kept_dir = history.get_directory(test_env, config.settings) if history else None
    with _open_directory(checkout, kept_dir) as parent:
        tests = _build_tests(checkout, space, test_env, config, parent)
        if history:
            tests.runner.environments.provisional = history.setups
            tests.runner.environments.is_setup_own = _has_users_setup(checkout, commit)
        reused = history.offer_results(tests, commit, log_dir) if history else []
        checkout.report("testing", _describe_start(len(tests.branch_commands), len(reused)))
        problem = None
        try:
            trial.run_async(tests.establish_baseline(commit))
        except WaggleError as error:
            if error.code == "interrupted":
                raise
            problem = error
            if isinstance(error.__cause__, (SetupError, BaselineProblemError)):
                problem = error.__cause__  # the queue's version speaks of agents and changes
        if history:
            history.record(tests, commit, log_dir, problem)
        yield from baseline.report_baseline(tests, problem)
        if problem is None:
            yield from baseline.check_any_test_ran(tests, commit)


def _has_users_setup(checkout: Checkout, commit: str) -> bool:
    """Return whether the draft in `commit` leaves everything that runs during the setup alone."""
    own = read_checkout_policy(checkout)
    draft = policy.read_policy(checkout.repository, commit)
    return (draft.setup, draft.env, draft.services) == (own.setup, own.env, own.services)


def _describe_start(command_count: int, reused_count: int) -> str:
    if not reused_count:
        return "Running the tests on your last commit..."
    reused = f"Reusing {format_count(reused_count, 'result')} that no changed setting affects"
    if reused_count == command_count:
        return f"{reused}."
    return f"{reused}, and running the other tests..."


@contextmanager
def _open_directory(checkout: Checkout, kept_dir: str | None) -> Iterator[str]:
    """Yield the directory for the caches and checkouts: `kept_dir`, or else a temporary one."""
    if kept_dir:
        yield kept_dir
        return
    parent = tempfile.mkdtemp(prefix="doctor-", dir=create_worktrees_dir(checkout.environ))
    try:
        yield parent
    finally:
        run_dirs.remove_run_dir(parent)


def _build_tests(
    checkout: Checkout,
    space: LocalSpace,
    test_env: TestEnvironment,
    config: TestConfig,
    parent: str,
) -> QueueTests:
    """Return the queue's tests below `parent`, without any result that the store has."""
    directory = os.path.join(parent, LOGS)
    report = partial(checkout.report, "testing")
    tests = build_queue_tests(space, test_env, config.settings, directory, report)
    for runner in tests.runners:
        runner.race_task = LOGS
        runner.runs_once = True
        runner.on_command_start = lambda command: report(f"running {sanitize_line(command)}")
    return tests
