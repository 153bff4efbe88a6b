"""A worker's configuration, built from its options and the target's current `.waggle.toml`."""

from __future__ import annotations

import os
import shutil
from datetime import datetime, timedelta
from functools import partial
from typing import Annotated

import msgspec
from msgspec import Struct

from waggle.agents import clients
from waggle.agents.attempt import AGENT_TIMEOUT_S, RaceOptions
from waggle.agents.credentials import LoginManager
from waggle.agents.run_planning import anchor_command_paths
from waggle.commands.context import Context
from waggle.commands.landing.suites import build_tests
from waggle.commands.operation import opt
from waggle.commands.race.broker_launcher import BrokerLauncher
from waggle.commands.results.check import detect_test_commands
from waggle.commands.sandbox_options import (
    NoSandboxOpt,
    PortOpt,
    ReadableOpt,
    TimeoutOpt,
    WritableOpt,
)
from waggle.errors import WaggleError
from waggle.log.entry import Agent
from waggle.merge.tree_merge import MergeCache
from waggle.sandbox.base import require_on_path
from waggle.testrunner.runner import DEFAULT_TEST_TIMEOUT_S, TestEnvironment
from waggle.workqueue import policy, target
from waggle.workqueue.attempts import AttemptContext
from waggle.workqueue.delivery import DeliveryContext, ReviewPolicy
from waggle.workqueue.policy import LoadedPolicy, WorkPolicy
from waggle.workqueue.target import WorkSettings
from waggle.workqueue.worker_setup import WorkerConfig, WorkerOptions


class WorkRequest(Struct, frozen=True, kw_only=True):
    """The options of `waggle work`."""

    agent: Annotated[
        tuple[str, ...],
        opt("a client (claude, codex:MODEL ...), a command line or acp:COMMAND; repeatable", "CMD"),
    ] = ()
    test: Annotated[tuple[str, ...], opt("a test command; default: the project's own", "CMD")] = ()
    setup: Annotated[
        str | None, opt("a command that installs dependencies; rerun when they change", "CMD")
    ] = None
    onto: Annotated[
        str | None, opt("the target branch; default: the remote's default branch", "BRANCH")
    ] = None
    land: Annotated[bool, opt("update the target whenever the candidates pass together")] = False
    until: Annotated[
        str, opt("when to stop: 'empty' (no work left) or a time such as 07:00", "TIME")
    ] = "empty"
    jobs: Annotated[
        int | None,
        opt(
            "number of agents to run concurrently; default: one of each", "J", minimum=1, maximum=64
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
    reviewer: Annotated[
        str | None,
        opt(
            "an agent that reviews every passing candidate; default: a known client among the "
            "agents reviews what the tests cannot decide",
            "CMD",
        ),
    ] = None
    no_reviewer: Annotated[bool, opt("disable reviews by agents")] = False
    budget: Annotated[
        float | None,
        opt("spending limit in dollars since noon, across all devices", "USD", minimum=0),
    ] = None
    label: Annotated[tuple[str, ...], opt("work only on tasks with this label", "LABEL")] = ()
    timeout: TimeoutOpt = None
    writable: WritableOpt = ()
    readable: ReadableOpt = ()
    port: PortOpt = ()
    no_box: NoSandboxOpt = False


def resolve_policy(
    context: Context, request: WorkRequest, loaded_policy: LoadedPolicy
) -> WorkPolicy:
    """Combine the target's policy with the command-line options.

    If no agent is given, use those of the policy that are installed locally. Raise `usage` if there
    are no agents, and `environment` if one cannot start.
    """
    if request.reviewer and request.no_reviewer:
        raise WaggleError(
            "usage",
            "--reviewer and --no-reviewer cannot be used together; nothing was started",
            "Pass only one of them.",
        )
    for warning in loaded_policy.warnings:
        context.emit("warning", warning)
    effective_policy = policy.tighten_policy(
        loaded_policy.policy,
        tests=tuple(map(context.resolve_typed_command, request.test)),
        setup=request.setup and context.resolve_typed_command(request.setup),
        agents=request.agent,
        daily_budget=request.budget,
    )
    if not effective_policy.agents:
        raise WaggleError(
            "usage",
            "no agent was specified",
            "For example, run `waggle work --agent claude`. `waggle race --list-agents` lists "
            "others.",
        )
    programs = {
        agent: clients.resolve_agent_spec(agent).argv[0] for agent in effective_policy.agents
    }
    if not request.agent:
        installed = {
            agent: name
            for agent, name in programs.items()
            if shutil.which(name, path=context.environ.get("PATH"))
        }
        programs = installed or programs
    if request.reviewer:
        policy.require_allowed_agent(loaded_policy.policy, request.reviewer)
        require_on_path(clients.resolve_agent_spec(request.reviewer).argv[0], context.environ)
    for program in programs.values():
        require_on_path(program, context.environ)
    available = tuple(agent for agent in effective_policy.agents if agent in programs)
    return msgspec.structs.replace(effective_policy, agents=available)


class WorkerConfigurator:
    """Builds the configuration of a worker on this device."""

    def __init__(
        self,
        context: Context,
        request: WorkRequest,
        test_env: TestEnvironment,
        onto: str,
        until_ms: int | None,
        name: str,
    ) -> None:
        """Store the options. `onto` is the target branch's name, and `name` is the worker's."""
        self.by = Agent(name=name)
        self.logins = LoginManager(test_env.home, test_env.environ)
        self._context = context
        self._request = request
        self._test_env = test_env
        self._onto = onto
        self._until_ms = until_ms
        self._directory = os.path.join(context.worktrees_dir, context.space.replica[:12], name)
        self._loaded_policy = LoadedPolicy(policy=WorkPolicy())
        self._effective_policy = self._loaded_policy.policy

    async def reload(self, onto: str) -> WorkerConfig | None:
        """Return the configuration for a new target commit, or None if its policy is unchanged.

        Raise the same errors as reading and resolving the policy.
        """
        loaded_policy = policy.read_policy(self._context.repository, onto)
        if loaded_policy == self._loaded_policy:
            return None
        effective_policy = resolve_policy(self._context, self._request, loaded_policy)
        if changes := policy.describe_policy_changes(self._effective_policy, effective_policy):
            self._context.emit("policy", f"{policy.POLICY_FILE} has changed: {changes}")
        return self.build_config(loaded_policy, effective_policy, onto)

    def build_config(
        self, loaded_policy: LoadedPolicy, effective_policy: WorkPolicy, onto: str
    ) -> WorkerConfig:
        """Build the configuration that the worker uses from now on."""
        call, request = self._context, self._request
        commands = tuple(
            map(call.make_command_portable, effective_policy.tests)
        ) or detect_test_commands(call, setup=effective_policy.setup)
        settings = WorkSettings(onto=self._onto, tests=commands, setup=effective_policy.setup)
        target.save_settings(call.repository.store_dir, settings)
        tests = build_tests(
            call,
            self._test_env,
            settings,
            self._directory,
            request.timeout or DEFAULT_TEST_TIMEOUT_S,
        )
        agents = (
            anchor_command_paths(agent, call.repository, onto, call.cwd)
            for agent in effective_policy.agents
        )
        worker_options = WorkerOptions(
            agents=tuple(agents),
            onto=self._onto,
            tests=commands,
            jobs=request.jobs or len(effective_policy.agents),
            race=request.race,
            joins=not request.no_join,
            labels=request.label,
            until_ms=self._until_ms,
            land=request.land,
            budget_microusd=_to_microusd(effective_policy.budget.night),
            task_microusd=_to_microusd(effective_policy.budget.task),
            since_ms=_get_last_noon_ms(call.runtime.now_ms()),
        )
        options = RaceOptions(
            directory=self._directory,
            jobs=worker_options.jobs,
            timeout_s=request.timeout or AGENT_TIMEOUT_S,
            session=call.environ.get("WAGGLE_SESSION"),
        )
        reviews = ReviewPolicy(
            reviewer=request.reviewer
            and anchor_command_paths(request.reviewer, call.repository, onto, call.cwd),
            pool=() if request.no_reviewer else worker_options.agents,
            explain_operator_review=effective_policy.explain_required_review,
        )
        attempt_context = AttemptContext(
            space=call.space,
            by=self.by,
            logins=self.logins,
            open_brokers=partial(BrokerLauncher, call),
            merge_cache=MergeCache(call.repository),
            options=options,
            delivery=DeliveryContext(
                space=call.space,
                by=self.by,
                tests=tests,
                reviews=reviews,
                listen=call.on_event,
                session=options.session,
            ),
            listen=call.on_event,
        )
        self._loaded_policy, self._effective_policy = loaded_policy, effective_policy
        return WorkerConfig(options=worker_options, attempts=attempt_context, tests=tests)


def _to_microusd(dollars: float | None) -> int | None:
    return None if dollars is None else int(dollars * 1_000_000)


def _get_last_noon_ms(now_ms: int) -> int:
    """Return the most recent local noon, at which the daily budget period starts."""
    now = datetime.fromtimestamp(now_ms / 1000).astimezone()
    noon = now.replace(hour=12, minute=0, second=0, microsecond=0)
    return int((noon - timedelta(days=noon > now)).timestamp() * 1000)
