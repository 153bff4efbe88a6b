"""Builds the queue's tests for the commands that run them: `work`, `remark` and `land`."""

from __future__ import annotations

import os
from functools import partial

from waggle.exam.environments import EnvironmentCache
from waggle.exam.exam import TEST_S, TestEnvironment
from waggle.exam.suite_runner import SuiteRunner
from waggle.ops import boxes
from waggle.ops.call import Call
from waggle.space import Draft
from waggle.work.target import WorkSettings
from waggle.work.testing import Tests


def build_tests(
    call: Call,
    test_env: TestEnvironment,
    settings: WorkSettings,
    folder: str,
    timeout_s: float = TEST_S,
) -> Tests:
    """Return the tests that `settings` names; they check trees out below `folder`."""
    logs = call.space.notes(os.path.basename(folder))
    notify = partial(call.tell, "set_up")
    environments = EnvironmentCache(test_env, settings.setup, folder, logs, notify)
    return Tests(SuiteRunner(call.space, environments, settings.tests, folder, timeout_s))


async def open_tests(call: Call, settings: WorkSettings, target_commit: str, name: str) -> Tests:
    """Return the tests that `settings` names, after a baseline run on `target_commit`.

    `name` keeps the directories of different commands apart. Raises `environment` if the tests
    cannot run on this machine.
    """
    folder = os.path.join(call.worktrees, call.space.replica[:12], name)
    tests = build_tests(call, boxes.test_env(call, boxes.BoxOptions()), settings, folder)
    call.space.append(Draft(body=await tests.stand_on(target_commit)), call.by)
    return tests
