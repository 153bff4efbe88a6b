"""A round's options, and the user's hooks and signing for the commits that it pushes."""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from msgspec import Struct, field
from msgspec.structs import replace

from waggle.base.utils.user_dirs import create_worktrees_dir
from waggle.core.log.space import LocalSpace
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.workqueue.integration.push_errors import PushRefusedError
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.landing.commit_hooks import HookScope
from waggle.workqueue.landing.landing import (
    RewrittenTip,
    announce_startup_files,
    rewrite_with_hooks_and_signing,
)
from waggle.workqueue.landing.push_hook import BranchPush, run_push_hook
from waggle.workqueue.settings import untrusted_tasks
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.forge_settings import ForgeSettings

PUSH_HOOK_RETRY_S = 900.0
"""How long a worker waits before it runs the `pre-push` hook again on a push that has failed it."""


class RefusedPush(Struct, frozen=True):
    """A push, before its commits were rewritten, that the `pre-push` hook has stopped."""

    push: BranchPush
    error: PushRefusedError
    retry_ms: int


class RoundOptions(Struct, frozen=True, kw_only=True):
    """How to run a round."""

    forge: ForgeSettings
    work: WorkSettings
    name: str
    """Keeps the directories in which different processes run commit hooks apart."""
    build_test_env: Callable[[], TestEnvironment]
    """Returns the sandbox for commit hooks. Most rounds push nothing and do not call it."""
    wait_s: float
    """How long to wait while another device is reconciling."""
    dry_run: bool = False
    warnings: set[str] = field(default_factory=set)
    """The warnings that were given already. A worker keeps them from round to round."""
    refused_pushes: dict[str, RefusedPush] = field(default_factory=dict)
    """The last push of each branch that the `pre-push` hook has stopped. It is kept likewise."""


def prepare_rewrite(
    checkout: Checkout,
    space: LocalSpace,
    options: RoundOptions,
    base: str,
    push: BranchPush,
) -> Coroutine[Any, Any, RewrittenTip]:
    """Set up the hooks' sandbox, and return a coroutine that prepares `push` in it.

    The coroutine rewrites the commits after `base`, and runs the `pre-push` hook on the result.
    """
    refused = options.refused_pushes.get(push.branch)
    if refused and refused.push == push and space.runtime.now_ms() < refused.retry_ms:
        raise refused.error.with_traceback(None)
    directory = os.path.join(
        create_worktrees_dir(checkout.environ), space.replica[:12], options.name
    )
    test_env = untrusted_tasks.withhold_forge_tokens(options.build_test_env())
    if test_env.sandbox.capabilities.restricts_network:  # the code was written for an issue
        test_env = untrusted_tasks.restrict_for_forge_tasks(test_env)
    environments = EnvironmentCache(
        test_env,
        options.work.setup,
        directory,
        space.get_run_path(options.name),
        partial(checkout.report, "set_up"),
    )

    def warn_once(message: str) -> None:
        if message not in options.warnings:
            options.warnings.add(message)
            checkout.warn(message)

    announce_startup_files(checkout.repository, checkout.environ, warn_once)

    async def rewrite_and_check() -> RewrittenTip:
        rewritten = await rewrite_with_hooks_and_signing(
            environments.base_env,
            base,
            push.new,
            checkout.environ,
            directory,
            environments=environments,
            previous_tip=push.old or None,
            scope=HookScope(target=push.target.commit),
        )
        final = replace(push, new=rewritten.commit)
        try:
            skipped = await run_push_hook(environments.base_env, final, directory, environments)
        except PushRefusedError as error:
            retry_ms = space.runtime.now_ms() + int(PUSH_HOOK_RETRY_S * 1000)
            options.refused_pushes[push.branch] = RefusedPush(push, error, retry_ms)
            raise
        return replace(rewritten, skipped_hooks=rewritten.skipped_hooks + skipped)

    return rewrite_and_check()
