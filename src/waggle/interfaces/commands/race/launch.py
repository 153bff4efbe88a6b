"""Turns a command's context and options into the arguments of `races.orchestration`.

The commands `race`, `remark` and `answer` all start their agents through this module.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Collection, Iterable
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.command_lines import expand_home, is_endpoint
from waggle.agents.races import orchestration, race_status, run_planning, stop_requests
from waggle.agents.races.event_log import wrap_with_event_log
from waggle.agents.races.preflight import list_endpoint_warnings, starts_programs
from waggle.agents.races.race import Race
from waggle.agents.races.sampling import Sampler
from waggle.agents.reviews.hidden_tests import HiddenTests, resolve_hidden_tests_dir
from waggle.agents.runs.run_context import RunOptions
from waggle.agents.runs.time_limits import choose_request_timeout_s
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.state.tasks import Task
from waggle.core.votes.briefings import Risk
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.landing.background_sync import build_background_sync
from waggle.interfaces.commands.race.broker_launcher import BrokerLauncher
from waggle.interfaces.commands.race.options import RaceRequest, anchor_agent_specs
from waggle.interfaces.commands.race.request import merge_saved_request
from waggle.isolation.sandbox.backend import describe_isolation, needs_isolation_warning
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.workqueue.integration.goal_runs import list_expected_failures
from waggle.workqueue.settings import allow_list
from waggle.workqueue.settings.allowed_agents import require_allowed_agents
from waggle.workqueue.settings.ci_trial import add_ci_commands
from waggle.workqueue.settings.policy_sources import read_checkout_policy
from waggle.workqueue.settings.precedence import (
    build_environment,
    collect_test_options,
    resolve_test_config,
)
from waggle.workqueue.settings.sandbox_access import StartsPrograms
from waggle.workqueue.settings.suite_config import TestConfig, TestOptions
from waggle.workqueue.settings.task_suite import load_race_steps


class RaceEnvironment(Struct, frozen=True, kw_only=True):
    """Where and how a race's agents and tests run."""

    config: TestConfig
    test_env: TestEnvironment
    hidden_tests: HiddenTests | None = None


def resolve_race_config(context: Context, request: RaceRequest) -> TestConfig:
    """Return the test environment for `request`. The race's task has the commands."""
    options = collect_test_options(context.cwd, request, TestOptions)
    config = resolve_test_config(context.checkout, context.space, replace(options, setup=None))
    return replace(config, budget=replace(config.budget, table=context.table_budget_microusd))


def build_race_environment(
    context: Context, config: TestConfig, request: RaceRequest, task: Task | None
) -> RaceEnvironment:
    """Return the sandboxes for `config` and the hidden tests in `request`.

    `task` is None if it does not exist yet.
    """
    directory = resolve_hidden_tests_dir(
        context.repository, context.cwd, request.exam, request.exam_files
    )
    need = _predict_programs(context, request, task)
    build = partial(
        build_environment,
        context.checkout,
        context.space,
        config,
        task=task.id if task else None,
        starts_programs=need,
    )
    test_env = build()
    if need != "no":
        allow_list.announce_allow_list(context.checkout, test_env.sandbox)
    if directory is None:
        return RaceEnvironment(config=config, test_env=test_env)
    return RaceEnvironment(
        config=config,
        test_env=build(hidden=(directory,)),
        hidden_tests=HiddenTests(tests=request.exam, directory=directory, test_env=test_env),
    )


def _predict_programs(context: Context, request: RaceRequest, task: Task | None) -> StartsPrograms:
    participants = _list_participants(context, request, task)
    if task is not None:
        return "yes" if starts_programs(task, participants) else "no"
    if request.check or not all(map(is_endpoint, participants)):
        return "yes"
    return "no" if request.answer else "maybe"


def _list_participants(context: Context, request: RaceRequest, task: Task | None) -> list[str]:
    """Return the agents of the planned runs, and the agents and the judge of `request`."""
    runs = race_status.select_runs(context.space, task, ()) if task else []
    return list(filter(None, (*(run.command for run in runs), *request.agent, request.judge)))


def announce_runs(context: Context, task: Task, test_env: TestEnvironment) -> None:
    """Report weak isolation and the web UI's link, and log the events of `task` from now on."""
    os.makedirs(context.space.get_run_path(task.id), exist_ok=True)
    if needs_isolation_warning(test_env.sandbox):
        context.emit("warning", describe_isolation(test_env.sandbox), task.id)
    context.emit_web_link(task.id)
    listen = wrap_with_event_log(context.space, context.on_event)
    context.on_event = lambda event: listen(replace(event, wants_answer=task.body.wants_answer))


def run_race(
    context: Context,
    task: Task,
    request: RaceRequest,
    environment: RaceEnvironment,
    only: Collection[int] = (),
) -> tuple[Race, list[str]]:
    """Run a race's unfinished runs, or `only` some; return it and the repository's changes.

    Raises `interrupted` if the race is stopped.
    """
    space = context.space
    config = environment.config
    request_timeout_s = choose_request_timeout_s(config.agent_timeout_s, request.silence_timeout)
    test_env = replace(environment.test_env, request_timeout_s=request_timeout_s)
    options = RunOptions(
        directory=orchestration.get_race_dir(context.worktrees_dir, space, task),
        jobs=request.jobs or orchestration.choose_job_count(space, task, only),
        checkpoint_s=request.checkpoint_every,
        timeout_s=config.agent_timeout_s,
        silence_s=request.silence_timeout,
        chain_bytes_max=request.max_size,
        session=context.environ.get("WAGGLE_SESSION"),
    )
    settings = replace(
        config.settings,
        commands=task.body.tests,
        setup=task.body.setup or config.settings.setup,
        report_globs=task.body.results,
        excuses=replace(config.settings.excuses, expected=list_expected_failures(space)),
    )
    settings = add_ci_commands(settings, load_race_steps(context.space, task.id))
    participants = _list_participants(context, request, task)
    # A model that answers a question gets only its prompt. One that judges a change gets the diff.
    readers = [spec for spec in participants if not (task.body.wants_answer and is_endpoint(spec))]
    require_allowed_agents(context.checkout, [expand_home(spec) for spec in readers])
    for warning in list_endpoint_warnings(participants, test_env.environ):
        context.emit("warning", warning, task.id)
    announce_runs(context, task, test_env)
    with (
        contextlib.closing(BrokerLauncher(context, task.id)) as broker,
        build_background_sync(context).sync_while_running(context.space),
    ):
        race = Race(
            space,
            task,
            options,
            test_env,
            settings,
            broker,
            context.on_event,
            environment.hidden_tests,
        )
        race.only_slots = only
        race.has_programs = starts_programs(task, participants)
        race.requires_approval = partial(_requires_approval, context)
        if task.body.lead:
            specs = anchor_agent_specs(context, task.body.base, request)
            race.sampler = Sampler(specs, context.agent)
            race.attempts = request.attempts
        if request.judge:
            race.judge = run_planning.anchor_command_paths(
                request.judge, context.repository, task.body.base or "", context.cwd
            )
        return race, orchestration.execute_race(race, context.run_async)


def run_race_slots(context: Context, task: Task, slots: Collection[int]) -> None:
    """Execute the runs in `slots` with the options that the task's race was started with."""
    task = run_planning.apply_local_terms(context.space, task)
    request = merge_saved_request(context, task, RaceRequest())
    config = resolve_race_config(context, request)
    environment = build_race_environment(context, config, request, task)
    race, _ = run_race(context, task, request, environment, slots)
    race.remove_run_dirs()


def try_run_in_active_race(context: Context, task: Task, slot: int) -> bool:
    """Hand a run to the task's running race, wait for it, and return whether the race ran it."""
    space = context.space
    if not race_status.is_race_running(space, task.id):
        return False
    stop_requests.write_request_file(space, task.id, "begin", slot)
    context.emit(
        "going_on",
        "Other agents are still racing on this task, so this agent joins their race.",
        task.id,
    )
    try:
        return context.run_async(_wait_for_run(context, task, slot))
    except (KeyboardInterrupt, asyncio.CancelledError) as error:
        name = race_status.select_runs(space, task, [slot])[0].name
        raise WaggleError(
            "interrupted",
            f"waggle stopped waiting for {name}, but that agent is still running in its race",
            f"See its outcome with `waggle show {shorten_id(task.id)}`, or stop it with `waggle "
            f"stop {shorten_id(task.id)} --agent {name}`.",
        ) from error


async def _wait_for_run(context: Context, task: Task, slot: int) -> bool:
    """Return True once the run has ended and is tested, or False if the race ends first."""
    space = context.space
    while True:
        # Check this first, because the race may end meanwhile.
        is_over = not race_status.is_race_running(space, task.id)
        (run,) = race_status.select_runs(space, task, [slot])
        if not run.is_pending and not race_status.list_untested_candidates(space, task, run):
            return True
        if is_over:
            return False
        await asyncio.sleep(stop_requests.POLL_INTERVAL_S)


def _requires_approval(context: Context, paths: Iterable[str], risk: Risk | None) -> bool:
    return read_checkout_policy(context.checkout).requires_approval(paths, risk)
