"""One unmodified checkout of the target, over which test runs write only their differences.

Nothing changes a checkout once it exists. An outdated one is replaced, and is removed when its last
run ends. It is in a scratch directory, so it does not outlive a killed process.

A run whose file reads are evidence (of the target, a candidate or the integration branch) needs a
checkout of its own. Sharing also requires overlays, one test command and the target's dependencies.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator

from msgspec.structs import replace

from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.scratch_dir import ScratchDir
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.run_dirs import Worktree, remove_run_dir
from waggle.testrunner.changes.checkout import read_tree_entries
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.runner import TestEnvironment, TestPlan

FILES_MIN = 3000
"""With fewer files, a checkout of its own costs a run little."""
DRIFT_RATIO_MAX = 0.1
"""The checkout is replaced when the target differs from it in this share of the files."""


def may_layer(plan: TestPlan, purpose: str) -> bool:
    """Return whether a run can do without a checkout of its own, as its reads are no evidence."""
    if len(plan.tests) > 1 or plan.hidden_mounts:  # cleaning between commands ignores lower layers
        return False
    if purpose == "rerun":
        return bool(plan.only_tests)  # a full rerun may replace the first run
    return purpose in {"probe", "mutated", "rival"}


class SharedCheckout:
    """The lower layer of concurrent test runs. It is created when the first one needs it."""

    def __init__(self, scratch: ScratchDir) -> None:
        self._scratch = scratch
        self._lock = asyncio.Lock()
        self._current: Worktree | None = None
        self._user_files: dict[str, tuple[int, ...]] = {}
        self._run_counts = Counter[Worktree]()

    @contextlib.asynccontextmanager
    async def use(self, env: TestEnvironment, target: str) -> AsyncIterator[TestEnvironment]:
        """Yield `env`, the environment of `target`, with the checkout if layering pays off."""
        if not await asyncio.to_thread(runner.is_worth_layering, env, target, FILES_MIN):
            yield env
            return
        async with self._lock:
            tree = self._current
            if tree is None or not await asyncio.to_thread(self._is_current, tree, env, target):
                await self.remove()
            tree = self._current
            if tree is None:
                tree = await runner.check_out_commit(env, self._scratch.create_subdir(), target)
                self._user_files = await asyncio.to_thread(
                    mounts.read_user_file_versions, env.repository, tree
                )
                self._current = tree
            self._run_counts[tree] += 1
        try:
            yield replace(env, shared_checkout=tree)
        finally:
            self._run_counts[tree] -= 1
            await self._remove_if_unused(tree)

    async def remove(self) -> None:
        """Remove the checkout now, or when the last run that uses it ends."""
        if tree := self._current:
            self._current = None
            await self._remove_if_unused(tree)

    async def _remove_if_unused(self, tree: Worktree) -> None:
        if tree != self._current and not self._run_counts[tree]:
            del self._run_counts[tree]
            await asyncio.to_thread(remove_run_dir, tree.run_dir)

    def _is_current(self, tree: Worktree, env: TestEnvironment, target: str) -> bool:
        """Return whether `tree` is close to `target`, and provisioned as a new one would be."""
        provisions = mounts.read_provisions(tree)
        if provisions is None or provisions.prepared != env.prepared:
            return False
        if tree.base != target:
            if not open_common_git(env.repository).is_ancestor(tree.base, target):
                return False  # git may prune its commit
            old, new = (read_tree_entries(env.repository, item) for item in (tree.base, target))
            changed = {path for path, _ in old.items() ^ new.items()}
            if len(changed) > DRIFT_RATIO_MAX * len(new):
                return False
        return mounts.read_user_file_versions(env.repository, tree) == self._user_files
