"""The project's tests for commands that test a tree without starting a worker."""

from __future__ import annotations

import os

from waggle.exam import exam
from waggle.exam.exam import TEST_S
from waggle.ops import boxes
from waggle.ops.call import Call
from waggle.work.target import WorkSettings
from waggle.work.testing import Tests


async def open_tests(call: Call, settings: WorkSettings, target_commit: str, name: str) -> Tests:
    """Return the tests that `settings` names, after a baseline run on `target_commit`.

    `name` keeps the directories of different commands apart. Raises `environment` if the tests
    cannot run on this machine.
    """
    test_env = boxes.test_env(call, boxes.BoxOptions())
    folder = os.path.join(call.worktrees, call.space.replica[:12], name)
    if settings.setup:
        log = call.space.notes(name, "set-up.log")
        os.makedirs(os.path.dirname(log), exist_ok=True)
        prepared = await exam.set_up(test_env, settings.setup, target_commit, folder, log)
        test_env = boxes.with_setup(test_env, prepared)
    tests = Tests(call.space, test_env, settings.tests, folder, TEST_S)
    await tests.stand_on(target_commit)
    return tests
