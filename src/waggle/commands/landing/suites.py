"""Build the queue's test environment for the commands that use it while no worker runs."""

from __future__ import annotations

import os
from functools import partial

from waggle.commands.context import Context
from waggle.commands.test_config import (
    build_environment,
    resolve_test_config,
    reuse_saved_options,
)
from waggle.space import Draft
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.runs.settings import TestSettings
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.workqueue.integration.branch_tests import QueueTests, build_queue_tests
from waggle.workqueue.integration.work_settings import WorkSettings


def build_tests(
    context: Context, test_env: TestEnvironment, settings: TestSettings, directory: str
) -> QueueTests:
    """Return the tests that `settings` names, which check out trees below `directory`."""
    on_setup = partial(context.emit, "set_up")
    return build_queue_tests(context.space, test_env, settings, directory, on_setup)


async def build_tests_and_run_baseline(
    context: Context, settings: WorkSettings, target_commit: str, name: str
) -> QueueTests:
    """Return the tests that `settings` names, after a baseline run on `target_commit`.

    `name` keeps the directories of different commands apart. Raises `environment` if the tests
    cannot run on this machine.
    """
    directory = os.path.join(context.worktrees_dir, context.space.replica[:12], name)
    config = resolve_test_config(context, reuse_saved_options(context, settings), target_commit)
    test_env = build_environment(context, config, runs_queue_branch=True)
    tests = build_tests(context, test_env, config.settings, directory)
    context.space.append(Draft(body=await tests.establish_baseline(target_commit)), context.agent)
    return tests


def build_hook_sandbox(
    context: Context, settings: WorkSettings, target_commit: str
) -> TestEnvironment:
    """Return the sandbox in which commit hooks run on changes for `target_commit`."""
    options = reuse_saved_options(context, settings, requires_variables=False)
    config = resolve_test_config(context, options, target_commit)
    return build_environment(context, config, runs_queue_branch=True)


def open_hook_environments(
    context: Context, settings: WorkSettings, target_commit: str
) -> tuple[EnvironmentCache, str]:
    """Return the environments for the commit hooks of a landing, and the directory they run in."""
    directory = os.path.join(context.worktrees_dir, context.space.replica[:12], "land")
    environments = EnvironmentCache(
        build_hook_sandbox(context, settings, target_commit),
        settings.setup,
        directory,
        context.space.get_run_path("land"),
        lambda message: context.emit("testing", message),
    )
    return environments, directory
