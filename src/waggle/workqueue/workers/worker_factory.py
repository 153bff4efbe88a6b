"""Build a worker's configuration from its arguments and the target's current `.waggle.toml`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.races.run_planning import anchor_command_paths
from waggle.agents.records.denials import HostsDenied
from waggle.agents.runs.client_sandbox import create_login_manager
from waggle.agents.runs.run_context import RunOptions
from waggle.agents.runs.time_limits import choose_request_timeout_s
from waggle.core.events import Event
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.network.gateway import (
    describe_partial_enforcement,
    require_usable_proxy,
)
from waggle.isolation.sandbox.services.checks import list_service_warnings, require_usable_services
from waggle.testrunner.runs.run_cache import RUN_CACHE_NOTES, RunCache
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.runs.settings import TestSettings
from waggle.workqueue.goals.needs import GoalNeeds, read_goal_needs
from waggle.workqueue.integration.branch_tests import build_queue_tests
from waggle.workqueue.integration.ci_trial import CiTrial, announce_ci_steps
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.unpublished_edits import has_unpublished_edits
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.landing import saved_settings
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.budgets import read_worker_budget
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.ci_outcome import CiStepOutcome, add_ci_commands
from waggle.workqueue.settings.detection import announce_unrun_checks
from waggle.workqueue.settings.policy import WorkPolicy
from waggle.workqueue.settings.policy_changes import describe_policy_changes
from waggle.workqueue.settings.policy_sources import read_local_stamp
from waggle.workqueue.settings.suite_config import TestConfig, TestOptions
from waggle.workqueue.workers.delivery import DeliveryContext
from waggle.workqueue.workers.reviewers import Reviewers
from waggle.workqueue.workers.task_runner import AttemptContext, ClosableBrokers
from waggle.workqueue.workers.worker_setup import WorkerConfig, WorkerOptions


class WorkerArguments(Struct, frozen=True, kw_only=True):
    """The part of a worker's configuration that does not change with the target's policy."""

    name: str
    settings: WorkSettings
    """The name of the target branch, and the user's options for the test environment."""
    directory: str
    """The directory for the worker's checkouts."""
    cwd: str
    """The directory that relative paths in agent commands refer to."""
    jobs: int | None
    """The number of concurrent agents, or None for one of each."""
    options: WorkerOptions
    """The user's options. Those that depend on the policy are filled in for each target."""
    silence_s: float
    """How long a client may go without a response from its model."""
    reviewer: str | None
    """The agent that reviews every passing candidate."""
    agents_review: bool
    """Whether the worker's own agents may review candidates."""
    session: str | None
    budget: float | None = None
    """The value of `--budget`."""
    has_default_target: bool = False
    """Whether the user left the choice of the target to waggle."""


class WorkerFactory:
    """Builds a worker's configuration, and rebuilds it when the target's policy changes."""

    def __init__(  # noqa: PLR0913 - the dependencies are independent
        self,
        space: LocalSpace,
        test_env: TestEnvironment,
        arguments: WorkerArguments,
        *,
        resolve_policy: Callable[[WorkPolicy, str], WorkPolicy],
        checkout: Checkout,
        resolve_tests: Callable[[TestOptions, str], TestConfig],
        announce_start: Callable[[WorkerConfig], None],
        open_brokers: Callable[[str], ClosableBrokers],
        listen: Callable[[Event], None],
        now_ms: Callable[[], int],
    ) -> None:
        """Store the dependencies.

        `resolve_policy` combines the target's policy with the user's options, and `resolve_tests`
        returns the test environment for the combined options and a commit of the target.
        `announce_start` receives the first configuration that has a policy, and may refuse it.
        """
        self.by = Agent(name=arguments.name)
        self.logins = create_login_manager(test_env)
        self._space = space
        self.test_env = test_env
        """The environment of the latest configuration."""
        self._repository = test_env.repository
        self._arguments = arguments
        self._resolve_policy = resolve_policy
        self._checkout = checkout
        self._resolve_tests = resolve_tests
        self._announce_start = announce_start
        self._commands: tuple[str, ...] = ()
        self._open_brokers = open_brokers
        self._listen = listen
        self._started_ms = now_ms()
        self._loaded_policy: WorkPolicy | None = None
        self._effective_policy = WorkPolicy()
        self._own_readable = test_env.sandbox.policy.readable
        self._goal_needs = GoalNeeds()
        self._ci_trial: CiTrial | None = None
        self._ci_steps: tuple[CiStepOutcome, ...] = ()

    def get_policy(self) -> WorkPolicy:
        """Return the policy of the latest configuration, with the user's options."""
        return self._effective_policy

    def _claim_primary_target(self) -> None:
        """Make later commands use this worker's target, unless another queue has that place."""
        onto, is_default = self._arguments.settings.onto, self._arguments.has_default_target
        environ = self.test_env.environ
        saved_settings.claim_primary_target(self._space, onto, environ, is_default=is_default)

    async def reload_config(self, target_commit: str) -> WorkerConfig | None:
        """Return the configuration for a target commit and the goals, or None if unchanged.

        Raise the same errors as reading and resolving the policy.
        """
        loaded_policy = policy.read_policy(self._repository, target_commit)
        services = policy.load_services(self._repository, loaded_policy, target_commit)
        running = self.test_env.sandbox.policy.services
        has_same_files = (services and services.files) == (running and running.files)
        has_same_goals = read_goal_needs(self._space) == self._goal_needs
        if loaded_policy == self._loaded_policy and has_same_files and has_same_goals:
            trial = self._ci_trial
            if trial is None or await trial.try_steps(target_commit) == self._ci_steps:
                return None
        effective_policy = self._resolve_policy(loaded_policy, target_commit)
        if self._loaded_policy is None:  # there is no earlier one to compare it with
            return await self.build_config(loaded_policy, effective_policy, target_commit)
        changes = describe_policy_changes(self._effective_policy, effective_policy)
        announced = _list_network_warnings(self.test_env.sandbox)
        config = await self.build_config(loaded_policy, effective_policy, target_commit)
        if changes:  # only now, because a policy that cannot be applied is tried repeatedly
            message = (
                f"{policy.POLICY_FILE} has changed, and the worker now uses the new settings: "
                f"{changes}"
            )
            self._listen(Event(event="policy", task="", message=message))
        for warning in _list_network_warnings(self.test_env.sandbox):
            if warning not in announced:
                self._listen(Event(event="warning", task="", message=warning))
        return config

    async def build_config(
        self, loaded_policy: WorkPolicy, effective_policy: WorkPolicy, target_commit: str
    ) -> WorkerConfig:
        """Build the configuration that the worker uses from now on, and save its test settings."""
        arguments = self._arguments
        requested = replace(
            arguments.settings, tests=effective_policy.tests, setup=effective_policy.setup
        )
        config = self._resolve_tests(requested, target_commit)
        sandbox = self.test_env.sandbox
        goal_needs = read_goal_needs(self._space)
        access = replace(
            sandbox.policy,
            readable=(*self._own_readable, *goal_needs.readable),
            ports=config.ports,
            env=effective_policy.env,
            allowed_hosts=policy.get_allowed_hosts(effective_policy.network),
            services=policy.load_services(self._repository, effective_policy, target_commit),
        )
        test_env = replace(
            self.test_env,
            sandbox=sandbox.with_policy(access),
            request_timeout_s=choose_request_timeout_s(config.agent_timeout_s, arguments.silence_s),
            own_commit=target_commit,
            on_denied=self._record_denied_hosts,
        )
        require_usable_proxy(test_env.sandbox)
        require_usable_services(test_env.sandbox)
        if effective_policy.tests:
            self._ci_trial, self._ci_steps = None, ()
        else:
            await self._try_ci_steps(test_env, config.settings, effective_policy, target_commit)
            requested = replace(requested, ci_steps=self._ci_steps)
            config = replace(config, settings=add_ci_commands(config.settings, self._ci_steps))
        saved_settings.save_resolved_settings(self._repository, requested, config.settings)
        worker_config = self._assemble_config(test_env, config, effective_policy, target_commit)
        if self._loaded_policy is None:
            self._announce_start(worker_config)
            self._claim_primary_target()
        # New tests may leave out a step of CI that has run so far.
        if self._loaded_policy is None or worker_config.tests.branch_commands != self._commands:
            self._commands = worker_config.tests.branch_commands
            announce_unrun_checks(
                self._checkout,
                self._commands,
                effective_policy.setup,
                effective_policy,
                has_tried_ci=not effective_policy.tests,
            )
        self.test_env = test_env
        self._goal_needs = goal_needs
        self._loaded_policy, self._effective_policy = loaded_policy, effective_policy
        return worker_config

    async def _try_ci_steps(
        self, test_env: TestEnvironment, detected: TestSettings, project: WorkPolicy, commit: str
    ) -> None:
        self._ci_trial = CiTrial(
            checkout=self._checkout,
            space=self._space,
            test_env=test_env,
            settings=detected,
            project=project,
            directory=self._arguments.directory,
        )
        steps = await self._ci_trial.try_steps(commit)
        if steps != self._ci_steps:
            announce_ci_steps(self._checkout, steps, project.skipped)
        self._ci_steps = steps

    async def build_idle_config(
        self, config: TestConfig, requested: WorkPolicy, target_commit: str
    ) -> WorkerConfig:
        """Return the configuration with which the worker waits for its first valid policy.

        `requested` has only the user's options. No settings are saved.
        """
        return self._assemble_config(self.test_env, config, requested, target_commit)

    def _assemble_config(
        self,
        test_env: TestEnvironment,
        config: TestConfig,
        effective_policy: WorkPolicy,
        target_commit: str,
    ) -> WorkerConfig:
        arguments = self._arguments
        budget = read_worker_budget(self._repository, target_commit, arguments.budget)
        test_env = replace(test_env, budget=budget)
        tests = build_queue_tests(
            self._space,
            test_env,
            config.settings,
            arguments.directory,
            lambda message: self._listen(Event(event="set_up", task="", message=message)),
        )
        cache_dir = self._space.get_run_path(RUN_CACHE_NOTES)
        tests.runner.environments.run_cache = RunCache(cache_dir, test_env)
        options = replace(
            arguments.options,
            agents=tuple(
                self._anchor_paths(agent, target_commit) for agent in effective_policy.agents
            ),
            onto=arguments.settings.onto,
            tests=tests.branch_commands,
            ci_steps=self._ci_steps,
            jobs=arguments.jobs or len(effective_policy.agents) or 1,
            budget=test_env.budget,
            has_policy=config.has_policy,
        )
        reviewers = Reviewers(
            self._space,
            named=arguments.reviewer and self._anchor_paths(arguments.reviewer, target_commit),
            pool=options.agents if arguments.agents_review else (),
            is_disabled=not arguments.agents_review,
            started_ms=self._started_ms,
            manual_start_ms=options.manual_start_ms,
            has_end_time=options.until_ms is not None,
        )
        reviewers.budget = options.budget
        reviewers.is_held = partial(has_unpublished_edits, self._repository, options.onto)
        delivery = DeliveryContext(
            space=self._space,
            by=self.by,
            tests=tests,
            reviewers=reviewers,
            policy=effective_policy,
            listen=self._listen,
            session=arguments.session,
        )
        attempts = self._build_attempt_context(options.jobs, delivery, config)
        return WorkerConfig(options=options, attempts=attempts, tests=tests)

    def _record_denied_hosts(self, hosts: Sequence[str]) -> None:
        self._space.append(Draft(body=HostsDenied(hosts=tuple(hosts))), self.by)

    def _anchor_paths(self, agent: str, target_commit: str) -> str:
        return anchor_command_paths(agent, self._repository, target_commit, self._arguments.cwd)

    def _build_attempt_context(
        self, jobs: int, delivery: DeliveryContext, config: TestConfig
    ) -> AttemptContext:
        arguments = self._arguments
        return AttemptContext(
            space=self._space,
            by=self.by,
            logins=self.logins,
            open_brokers=self._open_brokers,
            merge_cache=MergeCache(self._repository),
            options=RunOptions(
                directory=arguments.directory,
                jobs=jobs,
                timeout_s=config.agent_timeout_s,
                silence_s=arguments.silence_s,
                session=arguments.session,
            ),
            delivery=delivery,
            listen=self._listen,
        )


def _list_network_warnings(sandbox: Sandbox) -> list[str]:
    return list(
        filter(None, [describe_partial_enforcement(sandbox), *list_service_warnings(sandbox)])
    )


def read_reload_inputs(space: LocalSpace, target: Target) -> tuple[GoalNeeds, list[int]]:
    """Return what, besides a new target, makes a worker read its configuration again."""
    return read_goal_needs(space), read_local_stamp(space.repository, target.name)
