"""Tell a service that fails on this machine from a tree that breaks it.

`init` and `run` execute the tree's own code, so two conflicting migrations are the tree's fault.
But a tree is blamed only if it fails before and after a run in which the target does not.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import tempfile
from collections.abc import Awaitable, Callable

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.service_spec import ServiceError
from waggle.isolation.sandbox.services.run import ServiceRun
from waggle.isolation.worktree.run_dirs import remove_run_dir
from waggle.testrunner.runs import runner
from waggle.testrunner.setup.environments import EnvironmentCache

START_TIMEOUT_S = 1800.0
"""How long all services and their `init` commands may take when they are checked."""


async def require_working_services(
    environments: EnvironmentCache, commit: str, directory: str, logs: str
) -> None:
    """Start the services on the target `commit`, and raise `environment` if that fails twice.

    The checkout is made below `directory`, and its output is written to the directory `logs`.
    """
    if environments.base_env.sandbox.policy.services is None:
        return
    env = await environments.prepare(commit)

    async def start_services() -> None:
        os.makedirs(directory, exist_ok=True)
        run_dir = tempfile.mkdtemp(prefix="test-services-", dir=directory)
        try:
            tree = await runner.check_out_commit(env, run_dir, commit)
            log = os.path.join(logs, f"{os.path.basename(run_dir)}.log")
            async with ServiceRun("try", env.warn) as services:
                await runner.run_in_sandbox(env, tree, ":", log, START_TIMEOUT_S, services=services)
        finally:
            await asyncio.to_thread(remove_run_dir, run_dir)

    await run_on_target(start_services)


async def run_on_target[T](run: Callable[[], Awaitable[T]]) -> T:
    """Return the result of `run`, which tests the target. Raise `environment` if it fails twice."""
    with contextlib.suppress(ServiceError):  # a free port may have been taken meanwhile
        return await run()
    try:
        return await run()
    except ServiceError as error:
        raise _make_target_error(error) from error


async def run_on_candidate[T](
    run: Callable[[], Awaitable[T]],
    run_control: Callable[[ServiceError], Awaitable[object]],
    environments: EnvironmentCache,
) -> T:
    """Return the result of `run`. `run_control` repeats on the target what failed.

    Raise `ServiceError` only if the tree is at fault, and otherwise a plain `environment` error.
    """
    try:
        return await run()
    except ServiceError as error:
        first = error
    try:
        await run_control(first)
    except ServiceError as error:
        raise _make_target_error(error) from error
    try:
        return await run()
    except ServiceError as error:
        services = environments.base_env.sandbox.policy.services
        is_tree_involved = error.stage != "start" or (
            services and services.declared[error.service].run
        )
        if is_tree_involved and (error.service, error.stage) == (first.service, first.stage):
            raise
        message = f"the change was not tested, because {error.message}"
        raise WaggleError("environment", message, error.next_step) from error


def _make_target_error(error: ServiceError) -> WaggleError:
    message = f"no change can be judged here, because on the unchanged code {error.message}"
    next_step = (
        "The tests need that service, so this machine cannot test changes until it works. "
        f"{error.next_step}"
    )
    return WaggleError("environment", message, next_step)
