"""The steps of CI in a race whose tests waggle has detected."""

from __future__ import annotations

import os

import msgspec

from waggle.agents.settings_files import CI_STEPS_FILE
from waggle.base.utils.files import write_private_file
from waggle.core.state.tasks import Task
from waggle.core.votes.doubts import Doubt
from waggle.interfaces.commands.context import Context
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.runs.settings import TestSettings
from waggle.workqueue.settings.ci_outcome import CiStepOutcome, find_missing_steps
from waggle.workqueue.settings.ci_trial import (
    LOGS,
    CiTrial,
    add_ci_commands,
    announce_ci_steps,
)
from waggle.workqueue.settings.policy_sources import read_committed_policy
from waggle.workqueue.settings.task_suite import load_race_steps


class RaceCiSteps:
    """Adds the steps of CI to the tests of a race, which has no task to save them with yet."""

    def __init__(self, context: Context, test_env: TestEnvironment) -> None:
        self._context = context
        self._test_env = test_env
        self._steps: tuple[CiStepOutcome, ...] | None = None

    def add_commands(self, detected: TestSettings, base: str) -> TestSettings:
        """Return the `detected` tests with the commands of CI that pass on the commit `base`."""
        context = self._context
        trial = CiTrial(
            checkout=context.checkout,
            space=context.space,
            test_env=self._test_env,
            settings=detected,
            project=read_committed_policy(context.checkout),
            directory=os.path.join(context.worktrees_dir, context.space.replica[:12], LOGS),
            may_install=False,
        )
        self._steps = context.run_async(trial.try_steps(base))
        announce_ci_steps(context.checkout, self._steps, trial.project.skipped)
        return add_ci_commands(detected, self._steps)

    def save(self, task: Task) -> None:
        """Keep the steps with the race's options, if they were tried."""
        if self._steps:
            path = self._context.space.get_run_path(task.id, CI_STEPS_FILE)
            write_private_file(path, msgspec.json.encode(self._steps).decode())


def find_race_doubt(context: Context, task: str) -> Doubt | None:
    """Return the doubt about the steps that the race does not run, and nobody has skipped since."""
    steps = load_race_steps(context.space, task)
    if not steps:
        return None
    return find_missing_steps(steps, read_committed_policy(context.checkout).skipped)
