"""The restrictions on work for tasks from a forge, whose text other people wrote."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences
from waggle.isolation.sandbox import canary, forge_tokens
from waggle.isolation.sandbox.network import gateway
from waggle.isolation.sandbox.refusal import RefusingSandbox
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
    """Return `test_env` without forge tokens, and with the allow-list even if the user lifted it.

    Raise `environment` if its sandbox cannot enforce the list.
    """
    hosts = test_env.sandbox.policy.allowed_hosts
    restricted = withhold_forge_tokens(test_env).with_allowed_hosts(hosts or ())
    sandbox = restricted.sandbox
    problem = ""
    if sandbox.is_disabled:
        problem = "you disabled the sandbox"
    elif not sandbox.capabilities.restricts_network:
        problem = "this sandbox cannot restrict the network"
    elif hosts is None and not isinstance(sandbox, RefusingSandbox):
        # The canary has so far run only with an open network.
        result = canary.run_canary(sandbox)
        failures = (f"waggle's test program in the sandbox {item}" for item in result.failed)
        problem = result.start_error or " and ".join(failures)
    if problem:
        raise WaggleError(
            "environment",
            "tasks that come from issues do not run on this device. Other people wrote their "
            "text, so their agents need a sandbox that limits the network to allowed hosts, and "
            f"that does not work here: {problem}",
            "If you passed --no-sandbox (or --no-box), omit it. To see how to get a working "
            "sandbox, run `waggle doctor`. Otherwise, leave these tasks to another device.",
        )
    gateway.require_usable_proxy(sandbox)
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
            return join_sentences(f"This worker skips some tasks: {error.message}", error.next_step)
        self.is_engaged = True
        self._was_network_open = before.sandbox.policy.allowed_hosts is None
        sandbox = environments.base_env.sandbox
        return gateway.describe_partial_enforcement(sandbox) if self._was_network_open else ""

    def reopen_for_local_task(self, test_env: TestEnvironment) -> TestEnvironment:
        """Return `test_env` with the network that the user chose for their own tasks' agents."""
        return test_env.with_allowed_hosts(None) if self._was_network_open else test_env
