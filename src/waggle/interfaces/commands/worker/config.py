"""The options of `waggle work`, and how they combine with the target's `.waggle.toml`."""

from __future__ import annotations

import os
import shutil
from functools import partial
from typing import Annotated

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.agent_prices import require_countable
from waggle.agents.races.preflight import list_endpoint_warnings
from waggle.agents.runs.time_limits import SILENCE_TIMEOUT_S
from waggle.base.errors import InvalidError, WaggleError
from waggle.core.ledger.requests import load_task_offers
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import opt
from waggle.interfaces.commands.price_checks import check_prices
from waggle.interfaces.commands.race.broker_launcher import BrokerLauncher
from waggle.interfaces.commands.sandbox_options import (
    AGENT_HELP,
    EnvOpt,
    NetworkOpt,
    NoSandboxOpt,
    PortOpt,
    ReadableOpt,
    SandboxOpt,
    SilenceTimeoutOpt,
    TimeoutOpt,
    WritableOpt,
)
from waggle.isolation.clients.endpoints.spec import OLLAMA
from waggle.isolation.sandbox.base import require_on_path
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.settings import allow_list, policy
from waggle.workqueue.settings.budgets import read_worker_budget
from waggle.workqueue.settings.policy import WorkPolicy
from waggle.workqueue.settings.precedence import collect_test_options, resolve_test_config
from waggle.workqueue.settings.saved_sandbox import lacks_sandbox
from waggle.workqueue.workers.worker_factory import WorkerArguments, WorkerFactory
from waggle.workqueue.workers.worker_setup import AwaitedQuestions, WorkerConfig, WorkerOptions

HEALTH_TIMEOUT_S = 1800.0
"""The default of `--health-timeout`. Setup and baseline tests must fit into it."""


class WorkRequest(Struct, frozen=True, kw_only=True):
    """The options of `waggle work`."""

    agent: Annotated[
        tuple[str, ...],
        opt(f"{AGENT_HELP}; repeatable", "CMD"),
    ] = ()
    test: Annotated[
        tuple[str, ...],
        opt(
            "a test command to run besides those in .waggle.toml; default: the project's own", "CMD"
        ),
    ] = ()
    setup: Annotated[
        str | None,
        opt("a command that installs dependencies; waggle runs it again when they change", "CMD"),
    ] = None
    onto: Annotated[
        str | None,
        opt("the branch that the changes are for; default: the remote's default branch", "BRANCH"),
    ] = None
    land: Annotated[
        bool,
        opt(
            "land the changes on that branch without asking, whenever they pass the tests "
            "together; if the branch has a remote, this pushes to it"
        ),
    ] = False
    until: Annotated[
        str,
        opt(
            "when to stop: 'empty' (no work left), 'stopped' (Ctrl-C) or a time such as 07:00",
            "TIME",
        ),
    ] = "empty"
    max_tasks: Annotated[
        int | None,
        opt("exit after this many tasks, without waiting for other workers", "N", minimum=1),
    ] = None
    allow_failing_target: Annotated[
        bool,
        opt(
            "start agents even if the tests cannot start on the branch as it is; use this if one "
            "of the tasks is meant to fix that"
        ),
    ] = False
    jobs: Annotated[
        int | None,
        opt(
            "how many agents run at the same time; default: one for each --agent",
            "J",
            minimum=1,
            maximum=64,
        ),
    ] = None
    race: Annotated[
        int,
        opt(
            "number of agents that attempt each task; the best candidate wins",
            "N",
            minimum=1,
            maximum=16,
        ),
    ] = 1
    no_join: Annotated[bool, opt("do not let idle agents join a task that is already running")] = (
        False
    )
    cheapest_first: Annotated[
        bool,
        opt(
            "prefer the agent whose accepted changes have cost least so far; without this, agents "
            "are preferred in the order given"
        ),
    ] = False
    reviewer: Annotated[
        str | None,
        opt(
            "an agent that reviews every change that passes the tests; default: one of the "
            "worker's agents, if it is a coding client that waggle knows",
            "CMD",
        ),
    ] = None
    no_reviewer: Annotated[bool, opt("disable reviews by agents")] = False
    budget: Annotated[
        float | None,
        opt(
            "stop paid agents once all devices together have spent this many dollars in a day, "
            "counted from noon to noon",
            "USD",
            minimum=0,
        ),
    ] = None
    label: Annotated[tuple[str, ...], opt("work only on tasks with this label", "LABEL")] = ()
    listen: Annotated[
        str | None,
        opt(
            "serve /healthz and /metrics over HTTP for monitoring; give a port for localhost "
            "only, or HOST:PORT",
            "ADDRESS",
        ),
    ] = None
    health_timeout: Annotated[
        float,
        opt(
            "make /healthz report a failure once the worker is this many seconds late in checking "
            "the queue",
            "SECONDS",
            minimum=1,
        ),
    ] = HEALTH_TIMEOUT_S
    notify: Annotated[
        str | None,
        opt(
            "a command to run whenever something needs you, and when the worker ends; it gets the "
            "details as JSON on standard input; this also works without any agent",
            "CMD",
        ),
    ] = None
    timeout: TimeoutOpt = None
    silence_timeout: SilenceTimeoutOpt = SILENCE_TIMEOUT_S
    writable: WritableOpt = ()
    readable: ReadableOpt = ()
    env: EnvOpt = ()
    port: PortOpt = ()
    network: NetworkOpt = ()
    sandbox: SandboxOpt = None
    no_box: NoSandboxOpt = False


def _may_offer_effects(context: Context, request: WorkRequest) -> bool:
    try:
        return bool(load_task_offers(context.space))
    except InvalidError as error:
        if request.until != "stopped":
            raise
        # A service would not be restarted, and a running worker goes on too.
        context.emit(
            "warning", f"This worker cannot start any effect: {error.message}. {error.next_step}"
        )
        return True


def resolve_policy(
    context: Context, request: WorkRequest, loaded_policy: WorkPolicy | None, commit: str
) -> WorkPolicy:
    """Combine the target's policy, which is None if it is invalid, with the command-line options.

    If no agent is given, use those of the policy that are installed locally. Raise `usage` if there
    are no agents, no effects and no `--notify`, or if a budget cannot count an agent. Raise
    `environment` if an agent cannot start.
    """
    if request.reviewer and request.no_reviewer:
        raise WaggleError(
            "usage",
            "--reviewer and --no-reviewer cannot be used together; nothing was started",
            "Pass only one of them.",
        )
    may_get_agents = loaded_policy is None  # the corrected policy may name some
    loaded_policy = loaded_policy or WorkPolicy()
    if request.reviewer:
        policy.require_allowed_agent(loaded_policy, request.reviewer)
    effective_policy = policy.tighten_policy(
        loaded_policy,
        tests=tuple(map(context.make_cwd_command_portable, request.test)),
        setup=request.setup and context.make_cwd_command_portable(request.setup),
        agents=request.agent,
        daily_budget=request.budget,
        network=request.network,
    )
    offers_effects = _may_offer_effects(context, request)
    if not (effective_policy.agents or offers_effects or request.notify or may_get_agents):
        raise WaggleError(
            "usage",
            "the worker cannot run, because no agent was specified",
            "Name one with --agent, as in `waggle work --agent claude`. To list other agents, run "
            "`waggle race --list-agents`. To only be told what waits for you, use --notify CMD.",
        )
    available = effective_policy.agents
    if not request.agent:
        installed = tuple(agent for agent in available if _is_installed(context, agent))
        if installed or offers_effects:
            available = installed
    for agent in filter(None, (request.reviewer, *available)):
        command = command_lines.resolve_agent_spec(agent)
        if not command.endpoint:
            require_on_path(command.argv[0], context.environ)
    paid_agents = (*available, *filter(None, [request.reviewer]))
    require_countable(
        paid_agents, read_worker_budget(context.repository, commit, request.budget), context.environ
    )
    for warning in list_endpoint_warnings(paid_agents, context.environ):
        context.emit("warning", warning)
    return msgspec.structs.replace(effective_policy, agents=available)


def _is_installed(context: Context, agent: str) -> bool:
    """Return whether this machine has the program of `agent`, or the settings of its endpoint."""
    command = command_lines.resolve_agent_spec(agent)
    if command.endpoint:
        provider = command.endpoint.provider
        if any(context.environ.get(variable) for variable in provider.variables):
            return True
        if provider != OLLAMA:  # only its server runs on this machine by default
            return False
    return shutil.which(command.argv[0], path=context.environ.get("PATH")) is not None


def build_work_settings(context: Context, request: WorkRequest, onto: str) -> WorkSettings:
    """Return the options in `request` that later commands on the queue reuse."""
    settings = collect_test_options(
        context.cwd, msgspec.structs.replace(request, onto=onto), WorkSettings
    )
    added_setup = context.make_cwd_command_portable(request.setup) if request.setup else ""
    return msgspec.structs.replace(settings, added_setup=added_setup)


def _describe_missing_agents(options: WorkerOptions) -> str:
    """Say what a worker with `--notify` and without agents does, and for how long."""
    text = (
        f"This worker starts no agent, because neither --agent nor {policy.POLICY_FILE} names one "
        "that is installed. It syncs, runs this device's effects and routines, and notifies you of "
        "what waits for you."
    )
    if options.until_ms is not None:
        return text
    return (
        f"{text} It exits once it has nothing to run and no question waits for you. To keep it "
        "running, add `--until stopped`."
    )


def _announce_start(context: Context, request: WorkRequest, config: WorkerConfig) -> None:
    """Warn about what a worker's first configuration lets agents reach and spend."""
    if request.notify and not (config.options.agents or request.reviewer):
        context.emit("notice", _describe_missing_agents(config.options))
    check_prices(context, (*config.options.agents, request.reviewer), config.options.budget)
    allow_list.announce_allow_list(context.checkout, config.tests.test_env.sandbox)


def create_worker_factory(
    context: Context,
    request: WorkRequest,
    test_env: TestEnvironment,
    settings: WorkSettings,
    until_ms: int | None,
    name: str,
) -> WorkerFactory:
    """Return the factory for the worker `name`, which tests as `settings` says."""
    arguments = WorkerArguments(
        name=name,
        settings=replace(settings, lacked_sandbox=lacks_sandbox(context.checkout, settings)),
        directory=os.path.join(context.worktrees_dir, context.space.replica[:12], name),
        cwd=context.cwd,
        jobs=request.jobs,
        options=WorkerOptions(
            agents=(),
            race=request.race,
            joins=not request.no_join and request.max_tasks is None,
            cheapest_first=request.cheapest_first,
            max_tasks=request.max_tasks,
            labels=request.label,
            until_ms=until_ms,
            manual_start_ms=0 if _may_be_service(context, request) else context.runtime.now_ms(),
            awaited_questions=_choose_awaited_questions(context, request),
            land=request.land,
            allows_failing_target=request.allow_failing_target,
        ),
        silence_s=request.silence_timeout,
        reviewer=request.reviewer,
        agents_review=not request.no_reviewer,
        has_default_target=not request.onto,
        session=context.environ.get("WAGGLE_SESSION"),
        budget=request.budget,
    )
    return WorkerFactory(
        context.space,
        test_env,
        arguments,
        resolve_policy=partial(resolve_policy, context, request),
        checkout=context.checkout,
        resolve_tests=partial(resolve_test_config, context.checkout, context.space, detect_in=""),
        announce_start=partial(_announce_start, context, request),
        open_brokers=partial(BrokerLauncher, context),
        listen=context.on_event,
        now_ms=context.runtime.now_ms,
    )


def _choose_awaited_questions(context: Context, request: WorkRequest) -> AwaitedQuestions:
    if not request.notify or request.until != "empty":
        return "none"
    # A job that runs effects has always ended when those had run, whatever agents have to answer.
    return "for a person" if load_task_offers(context.space) else "all"


def _may_be_service(context: Context, request: WorkRequest) -> bool:
    """Return whether the worker may be one that is restarted every few minutes without a person."""
    if context.interactive:
        return False
    is_under_systemd = "INVOCATION_ID" in context.environ
    return request.until == "stopped" or is_under_systemd
