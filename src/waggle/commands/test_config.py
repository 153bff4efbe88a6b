"""Resolve the test environment, for every command that tests a tree.

The project's settings come from the target branch or from the user's last commit. They never come
from a candidate, or from the working tree, where `waggle apply` puts changes before their review.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TypeVar, cast

import msgspec
from msgspec.structs import replace

from waggle.agents.runs.run_context import AGENT_TIMEOUT_S
from waggle.commands import allow_list
from waggle.commands.context import Context
from waggle.commands.sandbox_options import SandboxOptions, build_test_environment
from waggle.commands.test_detection import detect_test_commands
from waggle.errors import WaggleError
from waggle.sandbox.backend import SandboxChoice
from waggle.state.task_lists import has_forge_tasks
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.runs.settings import DEFAULT_TEST_TIMEOUT_S, Excuses, TestSettings
from waggle.workqueue.integration import target
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.landing import saved_settings
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.policy import POLICY_FILE, LoadedPolicy, WorkPolicy
from waggle.workqueue.settings.test_config import TestConfig, TestOptions
from waggle.worktree.commits import open_common_git
from waggle.worktree.run_refs import RunTarget

Options = TypeVar("Options", bound=TestOptions)


def resolve_test_config(
    context: Context,
    options: TestOptions,
    policy_commit: str | None = None,
    *,
    detect_in: str | None = None,
) -> TestConfig:
    """Return the test environment: `options` over `.waggle.toml` over the defaults.

    The file is that of `policy_commit`, or else of the user's last commit. If neither names tests,
    those nearest to the directory `detect_in` are detected, if it is given. Raise `invalid`.
    """
    project = _read_project_policy(context, policy_commit).policy
    setup = options.setup or project.setup
    commands = tuple(map(context.make_command_portable, options.tests or project.tests))
    if detect_in is not None and not options.tests:
        for command in commands:
            context.emit("tests", f"from {POLICY_FILE}", command=command)
        commands = commands or detect_test_commands(context, detect_in, setup)
    settings = TestSettings(
        commands=commands,
        command_paths={
            context.make_command_portable(command): paths
            for command, paths in project.test_paths.items()
        },
        slow_commands=tuple(map(context.make_command_portable, project.slow_tests)),
        setup=setup,
        timeout_s=options.timeout or project.test_timeout or DEFAULT_TEST_TIMEOUT_S,
        report_globs=options.results,
        excuses=Excuses(
            known_failures=project.known_failures, is_automatic=not context.space.is_enrolled
        ),
        allows_placeholder_tests=project.placeholder_tests,
    )
    return TestConfig(
        settings=settings,
        agent_timeout_s=options.timeout or project.agent_timeout or AGENT_TIMEOUT_S,
        ports=tuple(dict.fromkeys((*project.ports, *options.port))),
        env=project.env,
        options=options,
        policy_commit=policy_commit,
    )


def _read_project_policy(context: Context, commit: str | None) -> LoadedPolicy:
    commit = commit or allow_list.find_head_commit(context)
    if not commit:
        return LoadedPolicy(policy=WorkPolicy())
    return policy.read_policy(context.repository, commit)


def warn_about_unused_settings(context: Context) -> None:
    """Name the settings in `.waggle.toml` that are unknown, uncommitted or not for races."""
    committed = _read_project_policy(context, None)
    for warning in committed.warnings:
        context.emit("warning", warning)
    defaults = WorkPolicy()
    for name in ("agents", "budget"):
        if getattr(committed.policy, name) != getattr(defaults, name):
            message = f"a race does not apply `{name}` in {POLICY_FILE}; only `waggle work` does"
            context.emit("warning", message)
    with suppress(WaggleError):  # A mistake is reported once it is committed.
        local = policy.parse_policy(allow_list.read_checkout_file(context)).policy
        if not committed.policy.services:  # a first table applies immediately
            local = replace(local, services={})
        if changed := policy.describe_test_settings_change(committed.policy, local):
            context.emit("warning", f"your change to {changed} applies once it is committed")


def collect_test_options(context: Context, request: object, kind: type[Options]) -> Options:
    """Return the fields of `request` that `kind` also has, with absolute paths."""
    options = msgspec.convert(request, kind, from_attributes=True)
    return replace(
        options,
        writable=tuple(os.path.join(context.cwd, path) for path in options.writable),
        readable=tuple(os.path.join(context.cwd, path) for path in options.readable),
    )


def load_or_create_work_settings(context: Context, onto: str = "") -> WorkSettings:
    """Return the last local worker's settings for `onto`, by default the primary target.

    If there are none, derive them from that branch and the primary target's, and save them.
    """
    repository, store_dir = context.repository, context.repository.store_dir
    if settings := load_settings(store_dir, onto):
        return settings
    branch = target.fetch_target_branch(repository, onto, context.environ)
    if settings := load_settings(store_dir, branch.selector):
        return settings
    options = load_settings(store_dir) or WorkSettings(added_setup="")
    required = policy.read_policy(repository, branch.commit).policy
    options = replace(options, onto=branch.selector, tests=() if required.tests else options.tests)
    resolved = resolve_test_config(context, options, branch.commit, detect_in="").settings
    return saved_settings.save_resolved_settings(repository, options, resolved)


def load_queue_settings(context: Context, task: str) -> tuple[WorkSettings, str]:
    """Return the settings of the queue of `task` as its target requires now, and that commit."""
    settings = load_or_create_work_settings(context, find_task_target(context.space, task))
    commit = target.fetch_target_branch(context.repository, settings.onto, context.environ).commit
    required = policy.read_policy(context.repository, commit).policy
    return saved_settings.add_requirements(
        settings, required, context.make_command_portable
    ), commit


def reuse_saved_options(
    context: Context, saved: TestOptions, *, requires_variables: bool = True
) -> TestOptions:
    """Return the options of an earlier race or worker, as a later command can use them.

    Raise `not_found` if a variable is no longer set, because tests may skip themselves without it.
    """
    unset = [name for name in saved.env if name not in context.environ]
    if unset and requires_variables:
        raise WaggleError(
            "not_found",
            f"no tests were run: they had --env {unset[0]} before, but it is not set now",
            f"Export {unset[0]} and run the command again. If the tests do not need it, an empty "
            "value will do.",
        )
    is_unconfined = saved.no_box or saved.sandbox == "none"
    if context.environ.get("WAGGLE_SANDBOX") or (
        is_unconfined and has_forge_tasks(context.space.refresh_view())
    ):
        saved = replace(saved, sandbox=None, no_box=False)
    elif is_unconfined:
        message = "the sandbox stays disabled, as for the agents; WAGGLE_SANDBOX=auto enables it"
        context.emit("warning", message)
    return replace(
        saved,
        env=tuple(name for name in saved.env if name not in unset),
        writable=tuple(filter(os.path.exists, saved.writable)),
        readable=tuple(filter(os.path.exists, saved.readable)),
    )


def build_environment(
    context: Context,
    config: TestConfig,
    *,
    task: str | None = None,
    hidden: tuple[str, ...] = (),
    runs_queue_branch: bool = False,
) -> TestEnvironment:
    """Return the sandbox that `config` describes. `SandboxOptions` explains the other arguments."""
    options = config.options
    test_env = build_test_environment(
        context,
        SandboxOptions(
            writable=options.writable,
            readable=options.readable,
            variables=options.env,
            env=config.env,
            ports=config.ports,
            hidden=hidden,
            choice=cast("SandboxChoice | None", options.sandbox),
            is_disabled=options.no_box,
            network=options.network,
            policy_commit=config.policy_commit,
            task=task,
            runs_queue_branch=runs_queue_branch,
        ),
    )
    if not isinstance(options, WorkSettings):  # a race is for the current branch
        return test_env
    repository = context.repository
    branch = options.onto or target.find_default_branch(
        repository, target.choose_remote(open_common_git(repository))
    )
    return replace(test_env, target=RunTarget(branch=branch, commit=config.policy_commit))
