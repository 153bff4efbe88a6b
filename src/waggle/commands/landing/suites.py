"""Build the queue's test suite for the commands that run it: `work`, `remark` and `land`."""

from __future__ import annotations

import os
from functools import partial

from waggle.commands import sandbox_options
from waggle.commands.context import Context
from waggle.space import Draft
from waggle.testrunner.environments import EnvironmentCache
from waggle.testrunner.runner import DEFAULT_TEST_TIMEOUT_S, TestEnvironment
from waggle.testrunner.suite_runner import SuiteRunner
from waggle.workqueue.branch_tests import QueueTests
from waggle.workqueue.target import WorkSettings


def build_tests(
    context: Context,
    test_env: TestEnvironment,
    settings: WorkSettings,
    directory: str,
    timeout_s: float = DEFAULT_TEST_TIMEOUT_S,
) -> QueueTests:
    """Return the tests that `settings` names; they check trees out below `folder`."""
    logs = context.space.get_run_path(os.path.basename(directory))
    notify = partial(context.emit, "set_up")
    environments = EnvironmentCache(test_env, settings.setup, directory, logs, notify)
    return QueueTests(
        SuiteRunner(context.space, environments, settings.tests, directory, timeout_s)
    )


async def open_tests(
    context: Context, settings: WorkSettings, target_commit: str, name: str
) -> QueueTests:
    """Return the tests that `settings` names, after a baseline run on `target_commit`.

    `name` keeps the directories of different commands apart. Raises `environment` if the tests
    cannot run on this machine.
    """
    directory = os.path.join(context.worktrees_dir, context.space.replica[:12], name)
    tests = build_tests(
        context,
        sandbox_options.build_test_environment(context, sandbox_options.SandboxOptions()),
        settings,
        directory,
    )
    context.space.append(Draft(body=await tests.set_baseline(target_commit)), context.agent)
    return tests
