"""Build the queue's test suite for the commands that run it: `work`, `remark` and `land`."""

from __future__ import annotations

import os
from functools import partial

from waggle.commands import sandbox_options
from waggle.commands.context import Context
from waggle.commands.test_detection import detect_test_commands
from waggle.space import Draft
from waggle.testrunner.runner import TestEnvironment
from waggle.testrunner.settings import TestSettings
from waggle.workqueue.branch_tests import QueueTests, build_queue_tests
from waggle.workqueue.policy import WorkPolicy
from waggle.workqueue.target import WorkSettings


def resolve_test_commands(context: Context, work_policy: WorkPolicy) -> tuple[str, ...]:
    """Return the policy's test commands in portable form, or else detect the project's own."""
    commands = tuple(map(context.make_command_portable, work_policy.tests))
    return commands or detect_test_commands(context, setup=work_policy.setup)


def build_tests(
    context: Context, test_env: TestEnvironment, settings: WorkSettings, directory: str
) -> QueueTests:
    """Return the tests that `settings` names, which check out trees below `directory`."""
    on_setup = partial(context.emit, "set_up")
    test_settings = TestSettings(commands=settings.tests, setup=settings.setup)
    return build_queue_tests(context.space, test_env, test_settings, directory, on_setup)


async def build_tests_and_run_baseline(
    context: Context, settings: WorkSettings, target_commit: str, name: str
) -> QueueTests:
    """Return the tests that `settings` names, after a baseline run on `target_commit`.

    `name` keeps the directories of different commands apart. Raises `environment` if the tests
    cannot run on this machine.
    """
    directory = os.path.join(context.worktrees_dir, context.space.replica[:12], name)
    options = sandbox_options.SandboxOptions(
        network=settings.network, policy_commit=target_commit, runs_queue_branch=True
    )
    tests = build_tests(
        context,
        sandbox_options.build_test_environment(context, options),
        settings,
        directory,
    )
    context.space.append(Draft(body=await tests.establish_baseline(target_commit)), context.agent)
    return tests
