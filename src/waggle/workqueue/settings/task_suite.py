"""Build the test suite of one task, as its race or the queue runs it."""

from __future__ import annotations

import os
from collections.abc import Sequence

from msgspec.structs import replace

from waggle.agents.records.runs import list_worker_runs
from waggle.agents.settings_files import CI_STEPS_FILE, RACE_REQUEST_FILE
from waggle.base.utils.files import read_saved_file
from waggle.core.events import Event
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.ci_outcome import CiStepOutcome
from waggle.workqueue.settings.ci_trial import add_ci_commands
from waggle.workqueue.settings.precedence import (
    build_environment,
    load_queue_settings,
    resolve_test_config,
    reuse_saved_options,
)
from waggle.workqueue.settings.suite_config import TestOptions


class _RaceOptions(TestOptions, frozen=True, kw_only=True):
    """The part of a race's saved request that concerns its tests."""

    exam_files: str | None = None


def load_task_options(
    checkout: Checkout, space: LocalSpace, task: Task
) -> tuple[TestOptions, str | None]:
    """Return the options of the task's race or of the queue, and the commit with its settings.

    That is None for the user's last commit.
    """
    path = space.get_run_path(task.id, RACE_REQUEST_FILE)
    race = read_saved_file(path, _RaceOptions, "resume the race with its options")
    if race is None and list_worker_runs(space.refresh_view(), [task.id]):
        return load_queue_settings(checkout, space, task.id)
    setup = task.body.setup if task.is_from(space.replica) else None
    return replace(race or TestOptions(), setup=setup), None


def load_race_steps(space: LocalSpace, task: str) -> tuple[CiStepOutcome, ...]:
    """Return the steps of CI in the race `task`, which has none if the user chose its tests."""
    path = space.get_run_path(task, CI_STEPS_FILE)
    return read_saved_file(path, tuple[CiStepOutcome, ...], "start a new race") or ()


def build_task_suite(
    checkout: Checkout,
    space: LocalSpace,
    task: Task,
    directory: str,
    *,
    tests: Sequence[str] = (),
    setup: str | None = None,
    results: Sequence[str] = (),
    timeout_s: float | None = None,
) -> SuiteRunner:
    """Return the tests of `task` as its race or the queue runs them, with trees below `directory`.

    The keyword arguments are command-line options, which override the task's settings. Without
    `tests`, there are no commands if the task has its own and comes from another device.
    """
    body, is_local = task.body, task.is_from(space.replica)
    saved, policy_commit = load_task_options(checkout, space, task)
    options = replace(
        reuse_saved_options(checkout, space, saved),
        tests=tuple(tests or dict.fromkeys((*saved.tests, *(body.tests if is_local else ())))),
        setup=setup or saved.setup,
        results=tuple(results) or body.results,
        timeout=timeout_s or saved.timeout or body.timeout_s,
    )
    if tests and isinstance(options, WorkSettings):
        options = replace(options, ci_steps=None)
    config = resolve_test_config(checkout, space, options, policy_commit)
    settings = replace(config.settings, command_paths={})  # the user asks for every command
    if not tests and (race_steps := load_race_steps(space, task.id)):
        settings = add_ci_commands(settings, race_steps)
    if body.tests and not is_local and not tests:  # Other commands are no substitute for its own.
        settings = replace(settings, commands=())
    hidden_dir = saved.exam_files if isinstance(saved, _RaceOptions) else None
    hidden = (os.path.realpath(hidden_dir),) if hidden_dir else ()
    has_programs = settings.commands or settings.setup or body.check
    test_env = build_environment(
        checkout,
        space,
        config,
        task=task.id,
        hidden=hidden,
        starts_programs="yes" if has_programs else "maybe",
    )
    environments = EnvironmentCache(
        test_env,
        settings.setup,
        directory,
        space.get_run_path(task.id),
        lambda message: checkout.on_event(Event(event="checking", task=task.id, message=message)),
    )
    if is_local and policy_commit is None and body.base:  # the user has raced on that commit
        environments.trust_commit(body.base)
    return SuiteRunner(space, environments, settings, directory)
