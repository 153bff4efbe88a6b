"""Turns a command's context and options into the arguments of `agents.orchestration`.

The commands `race`, `remark` and `answer` all start their agents through this module.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Collection
from typing import TypeAlias

from msgspec.structs import replace

from waggle.agents import orchestration
from waggle.agents.attempt import AGENT_TIMEOUT_S, RaceOptions
from waggle.agents.event_log import wrap_with_event_log
from waggle.agents.hidden_tests import HiddenTests, resolve_hidden_tests_dir
from waggle.agents.race import Race
from waggle.agents.submission import Publish
from waggle.commands import allow_list
from waggle.commands.context import Context
from waggle.commands.race.broker_launcher import BrokerLauncher
from waggle.commands.race.request import RaceRequest, merge_saved_request
from waggle.commands.sandbox_options import SandboxOptions, build_test_environment
from waggle.sandbox.backend import describe_isolation
from waggle.state.runs import Run
from waggle.state.tasks import Task
from waggle.testrunner.runner import TestEnvironment
from waggle.testrunner.settings import DEFAULT_TEST_TIMEOUT_S, TestSettings

RaceEnvironments: TypeAlias = tuple[TestEnvironment, HiddenTests | None]
"""The environment for agents and tests, and the hidden tests, if any."""


def build_race_environments(
    context: Context, request: RaceRequest, task: str | None, policy_commit: str | None = None
) -> RaceEnvironments:
    """Return the environment for agents and tests, and the hidden tests, if any.

    `task` is None if it does not exist yet.
    `policy_commit` has the network allow-list, if the user's last commit does not apply.
    """
    options = SandboxOptions(
        writable=request.writable,
        readable=request.readable,
        variables=request.env,
        ports=request.port,
        choice=request.sandbox,
        is_disabled=request.no_box,
        network=request.network,
        policy_commit=policy_commit,
        task=task,
    )
    directory = resolve_hidden_tests_dir(
        context.repository, context.cwd, request.exam, request.exam_files
    )
    test_env = build_test_environment(context, options)
    allow_list.announce_allow_list(context, test_env.sandbox)
    if directory is None:
        return test_env, None
    hidden_tests = HiddenTests(tests=request.exam, directory=directory, test_env=test_env)
    return build_test_environment(context, replace(options, hidden=(directory,))), hidden_tests


def run_race(
    context: Context,
    task: Task,
    request: RaceRequest,
    environments: RaceEnvironments,
    only: Collection[int] = (),
    publish: Callable[[Run], Publish] | None = None,
) -> tuple[Race, list[str]]:
    """Run a race's unfinished runs, or `only` some; return it and the repository's changes.

    `publish` is passed on to `Race`. Raises `interrupted` if the race is stopped.
    """
    space = context.space
    test_env, hidden_tests = environments
    os.makedirs(space.get_run_path(task.id), exist_ok=True)
    options = RaceOptions(
        directory=orchestration.get_race_dir(context.worktrees_dir, space, task),
        jobs=request.jobs or orchestration.choose_job_count(space, task, only),
        checkpoint_s=request.checkpoint_every,
        timeout_s=request.timeout or AGENT_TIMEOUT_S,
        silence_s=request.silence_timeout,
        test_timeout_s=request.timeout or DEFAULT_TEST_TIMEOUT_S,
        chain_bytes_max=request.max_size,
        session=context.environ.get("WAGGLE_SESSION"),
    )
    settings = TestSettings(
        commands=task.body.tests,
        setup=task.body.setup,
        timeout_s=options.test_timeout_s,
        report_globs=task.body.results,
    )
    if not test_env.sandbox.capabilities.hides_files:
        context.emit("warning", describe_isolation(test_env.sandbox), task.id)
    context.emit_web_link(task.id)
    context.on_event = wrap_with_event_log(space, context.on_event)
    with contextlib.closing(BrokerLauncher(context, task.id)) as broker:
        race = Race(
            space, task, options, test_env, settings, broker, context.on_event, hidden_tests
        )
        race.only_slots, race.publish = only, publish
        return race, orchestration.execute_race(race, context.run_async)


def run_race_slots(context: Context, task: Task, slots: Collection[int]) -> None:
    """Execute the runs in `slots` with the options that the task's race was started with."""
    request = merge_saved_request(context, task, RaceRequest())
    race, _ = run_race(
        context, task, request, build_race_environments(context, request, task.id), slots
    )
    race.remove_run_dirs()
