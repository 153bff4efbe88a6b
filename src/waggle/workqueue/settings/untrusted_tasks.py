"""The restrictions on work for tasks from a forge, whose text other people wrote."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox import canary, forge_tokens
from waggle.isolation.sandbox.network import gateway
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import EnvironmentCache


def withhold_forge_tokens(test_env: TestEnvironment) -> TestEnvironment:
    """Return `test_env` with a sandbox that no token for a forge enters."""
    policy = test_env.sandbox.policy
    login_dirs = forge_tokens.list_login_dirs(test_env.home, test_env.environ)
    hidden = tuple(dict.fromkeys((*policy.hidden, *login_dirs)))
    policy = replace(policy, withholds_forge_tokens=True, hidden=hidden)
    return replace(test_env, sandbox=test_env.sandbox.with_policy(policy))


def restrict_for_forge_tasks(test_env: TestEnvironment) -> TestEnvironment:
    """Return `test_env` with the network allow-list on and without forge tokens.

    Raise `environment` if its sandbox cannot enforce the list.
    """
    hosts = test_env.sandbox.policy.allowed_hosts
    restricted = withhold_forge_tokens(test_env).with_allowed_hosts(hosts or ())
    sandbox = restricted.sandbox
    problem = ""
    if not sandbox.capabilities.restricts_network:
        problem = sandbox.fallback_reason or "this sandbox cannot enforce it"
    elif hosts is None:  # the canary has so far run only with an open network
        result = canary.run_canary(sandbox)
        problem = result.start_error or " and ".join(f"its canary {item}" for item in result.failed)
    if problem:
        raise WaggleError(
            "environment",
            "tasks from a forge do not run on this device, because they need a sandbox with the "
            f"network allow-list: {problem}",
            "Run without --no-box and see `waggle doctor` for how to get a sandbox, or leave these "
            "tasks to another device.",
        )
    gateway.require_enforceable_allow_list(sandbox)
    return restricted


class ForgeGuard:
    """Restricts a worker's environments from the moment that its queue has a task from a forge.

    Setup and tests are restricted for all tasks, because they run on commits that contain the
    candidates of forge tasks.
    """

    def __init__(self) -> None:
        self.is_engaged = False
        self.refusal: WaggleError | None = None
        """Why this device cannot run tasks from a forge."""
        self._was_network_open = False

    async def engage(self, environments: EnvironmentCache) -> str:
        """Restrict `environments` once, and return what the user must know about that, or ""."""
        if self.is_engaged or self.refusal is not None:
            return ""
        before = environments.base_env
        try:
            environments.base_env = await asyncio.to_thread(restrict_for_forge_tasks, before)
        except WaggleError as error:
            environments.base_env, self.refusal = withhold_forge_tokens(before), error
            return f"{error.message}. {error.next_step}"
        self.is_engaged = True
        self._was_network_open = before.sandbox.policy.allowed_hosts is None
        sandbox = environments.base_env.sandbox
        return gateway.describe_partial_enforcement(sandbox) if self._was_network_open else ""

    def reopen_for_local_task(self, test_env: TestEnvironment) -> TestEnvironment:
        """Return `test_env` with the network that the user chose for their own tasks' agents."""
        return test_env.with_allowed_hosts(None) if self._was_network_open else test_env
