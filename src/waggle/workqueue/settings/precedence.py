"""Resolve the test environment, for every command that tests a tree.

The project's settings come from the target branch or from the user's last commit. They never come
from a candidate, or from the working tree, where `waggle apply` puts changes before their review.
"""

from __future__ import annotations

import os
from typing import cast

import msgspec
from msgspec.structs import replace

from waggle.agents.runs.time_limits import AGENT_TIMEOUT_S
from waggle.base.errors import WaggleError
from waggle.base.shared_types import SandboxChoice
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import has_forge_tasks, is_forge_task
from waggle.isolation.sandbox.network.hosts import read_stored_entries
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.run_refs import RunTarget
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.runs.settings import DEFAULT_TEST_TIMEOUT_S, Excuses, TestSettings
from waggle.workqueue.integration import target
from waggle.workqueue.integration.required_settings import add_requirements
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.landing import saved_settings
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.budgets import read_budget
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.ci_trial import add_ci_commands, list_untried_steps
from waggle.workqueue.settings.detection import announce_test_command, detect_test_commands
from waggle.workqueue.settings.known_keys import UnknownSettingError
from waggle.workqueue.settings.policy import POLICY_FILE, WorkPolicy
from waggle.workqueue.settings.policy_changes import describe_test_settings_change
from waggle.workqueue.settings.policy_sources import (
    find_head_commit,
    read_checkout_file,
)
from waggle.workqueue.settings.sandbox_access import (
    SandboxOptions,
    StartsPrograms,
    build_test_environment,
    list_unset_variables,
)
from waggle.workqueue.settings.saved_sandbox import keep_sandbox_disabled
from waggle.workqueue.settings.suite_config import TestConfig, TestOptions


def resolve_test_config(
    checkout: Checkout,
    space: LocalSpace,
    options: TestOptions,
    policy_commit: str | None = None,
    *,
    detect_in: str | None = None,
) -> TestConfig:
    """Return the test environment: `options` over `.waggle.toml` over the defaults.

    The file is that of `policy_commit`, or else of the user's last commit. If neither names tests,
    those nearest to the directory `detect_in` are detected, if it is given. Raise `invalid`.
    """
    project = _read_project_policy(checkout, policy_commit)
    setup = options.setup or project.setup
    commands = tuple(map(checkout.make_command_portable, options.tests or project.tests))
    if detect_in is not None and not options.tests:
        for command in commands:
            announce_test_command(checkout, command, f"from {POLICY_FILE}")
        commands = commands or detect_test_commands(checkout, detect_in, setup)
    settings = TestSettings(
        commands=commands,
        project_commands=tuple(map(checkout.make_command_portable, project.tests)),
        command_paths={
            checkout.make_command_portable(command): paths
            for command, paths in project.test_paths.items()
        },
        slow_commands=tuple(map(checkout.make_command_portable, project.slow_tests)),
        setup=setup,
        timeout_s=options.timeout or project.test_timeout or DEFAULT_TEST_TIMEOUT_S,
        report_globs=options.results,
        excuses=Excuses(known_failures=project.known_failures, is_automatic=not space.is_enrolled),
        allows_placeholder_tests=project.placeholder_tests,
        non_source_commands=tuple(map(checkout.make_command_portable, project.non_source_commands)),
    )
    if isinstance(options, WorkSettings):
        settings = add_ci_commands(settings, options.ci_steps)
    return TestConfig(
        settings=settings,
        agent_timeout_s=options.timeout or project.agent_timeout or AGENT_TIMEOUT_S,
        ports=tuple(dict.fromkeys((*project.ports, *options.port))),
        env=project.env,
        budget=read_budget(checkout, policy_commit),
        options=options,
        policy_commit=policy_commit,
    )


def build_idle_test_config(space: LocalSpace, options: WorkSettings, commit: str) -> TestConfig:
    """Return what stands in for the test environment while the policy in `commit` is invalid.

    It has the last worker's commands, which only say whose results count for the branch.
    """
    saved = load_settings(space.store_dir, options.onto) or options
    return TestConfig(
        settings=TestSettings(commands=saved.tests, slow_commands=saved.slow_tests),
        agent_timeout_s=AGENT_TIMEOUT_S,
        ports=options.port,
        options=options,
        policy_commit=commit,
        has_policy=False,
    )


def _read_project_policy(checkout: Checkout, commit: str | None) -> WorkPolicy:
    commit = commit or find_head_commit(checkout)
    if not commit:
        return WorkPolicy()
    return policy.read_policy(checkout.repository, commit)


def warn_about_unused_settings(checkout: Checkout) -> None:
    """Name the uncommitted settings that a race does not use. Raise `invalid` for unknown ones."""
    committed = _read_project_policy(checkout, None)
    try:
        local = policy.parse_policy(read_checkout_file(checkout))
    except UnknownSettingError:
        raise
    except WaggleError:  # Any other mistake is reported once it is committed.
        return
    if not committed.services:  # a first table applies immediately
        local = replace(local, services={})
    if changed := describe_test_settings_change(committed, local):
        checkout.warn(
            f"Your change to {changed} is not committed, so waggle still uses the committed "
            "settings. To apply the change, commit it."
        )


def collect_test_options[Options: TestOptions](
    cwd: str, request: object, kind: type[Options]
) -> Options:
    """Return the fields of `request` that `kind` also has, with absolute paths."""
    options = msgspec.convert(request, prepare_type(kind), from_attributes=True)
    return replace(
        options,
        writable=tuple(os.path.join(cwd, path) for path in options.writable),
        readable=tuple(os.path.join(cwd, path) for path in options.readable),
    )


def load_or_create_work_settings(
    checkout: Checkout, space: LocalSpace, onto: str = ""
) -> WorkSettings:
    """Return the last local worker's settings for `onto`, by default the primary target.

    If there are none, derive them from that branch and the primary target's, and save them.
    """
    repository, store_dir = checkout.repository, checkout.repository.store_dir
    if settings := load_settings(store_dir, onto):
        return settings
    branch = target.fetch_target_branch(repository, onto, checkout.environ)
    if settings := load_settings(store_dir, branch.selector):
        return settings
    options = load_settings(store_dir) or WorkSettings(added_setup="")
    required = policy.read_policy(repository, branch.commit)
    has_chosen_tests = options.ci_steps is None and not required.tests
    tests = options.tests if has_chosen_tests else ()
    options = replace(options, onto=branch.selector, tests=tests, ci_steps=None)
    resolved = resolve_test_config(checkout, space, options, branch.commit, detect_in="").settings
    if not (tests or required.tests):
        options = replace(
            options, ci_steps=list_untried_steps(checkout, required, resolved, branch.commit)
        )
    return saved_settings.save_resolved_settings(repository, options, resolved)


def load_queue_settings(
    checkout: Checkout, space: LocalSpace, task: str
) -> tuple[WorkSettings, str]:
    """Return the settings of the queue of `task` as its target requires now, and that commit."""
    settings = load_or_create_work_settings(checkout, space, find_task_target(space, task))
    commit = target.fetch_target_branch(checkout.repository, settings.onto, checkout.environ).commit
    required = policy.read_policy(checkout.repository, commit)
    settings = add_requirements(settings, required, checkout.make_command_portable)
    return settings, commit


def reuse_saved_options(
    checkout: Checkout, space: LocalSpace, saved: TestOptions, *, requires_variables: bool = True
) -> TestOptions:
    """Return the options of an earlier race or worker, as a later command can use them.

    Raise `not_found` if a variable is no longer set, because tests may skip themselves without it.
    """
    unset = list_unset_variables(checkout, saved.env)
    if unset and requires_variables:
        raise WaggleError(
            "not_found",
            f"no tests were run, because the environment variable {unset[0]} is not set. The "
            f"earlier race or worker passed it to the tests with --env {unset[0]}, and they might "
            "skip themselves without it",
            f"Export {unset[0]} and run the command again. If the tests do not need it, an empty "
            "value will do.",
        )
    if saved.disables_sandbox:
        has_untrusted_code = has_forge_tasks(space.refresh_view())
        keeps_choice = not has_untrusted_code and keep_sandbox_disabled(checkout, saved)
    else:
        keeps_choice = not checkout.environ.get("WAGGLE_SANDBOX")
    if not keeps_choice:
        saved = replace(saved, sandbox=None, no_box=False)
    return replace(
        saved,
        env=tuple(name for name in saved.env if name not in unset),
        writable=tuple(filter(os.path.exists, saved.writable)),
        readable=tuple(filter(os.path.exists, saved.readable)),
        network=read_stored_entries(saved.network),
    )


def build_environment(
    checkout: Checkout,
    space: LocalSpace,
    config: TestConfig,
    *,
    task: str | None = None,
    hidden: tuple[str, ...] = (),
    runs_queue_branch: bool = False,
    starts_programs: StartsPrograms = "yes",
) -> TestEnvironment:
    """Return the sandbox that `config` describes.

    Its programs work on `task`, or run the integration branch if `runs_queue_branch`. They cannot
    see the paths in `hidden`.
    """
    options = config.options
    test_env = build_test_environment(
        checkout,
        space.runtime,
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
            has_policy=config.has_policy,
            is_forge_task=task is not None and is_forge_task(space.refresh_view(), task),
            has_forge_changes=runs_queue_branch and has_forge_tasks(space.refresh_view()),
            starts_programs=starts_programs,
        ),
    )
    test_env = replace(test_env, request_timeout_s=config.agent_timeout_s, budget=config.budget)
    if not isinstance(options, WorkSettings):  # a race is for the current branch
        return test_env
    repository = checkout.repository
    branch = options.onto or target.find_default_branch(
        repository, target.choose_remote(open_common_git(repository))
    )
    return replace(test_env, target=RunTarget(branch=branch, commit=config.policy_commit))
