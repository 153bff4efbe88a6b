"""Checkpoints of an agent's work: periodic ones while it runs, and a final one when it exits.

A checkpoint can fail for transient reasons: a build deletes files while git reads them, the disk is
briefly full, or another git process holds a lock. A failed checkpoint is skipped and the next one
rescans everything. Only the final one must succeed, and until it has, the agent's directory must
not be removed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable

from msgspec import Struct

from waggle.agents.records.runs import Checkpoint, Run, get_checkpoint_ref, list_latest_checkpoints
from waggle.agents.runs.side_commits import restore_newest_side_commit
from waggle.base.errors import EnvironmentError, WaggleError  # noqa: A004
from waggle.base.git.private_refs import delete_private_ref
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import format_local_time
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import Task
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree import capture, commits, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

FINAL_SAVE_ATTEMPTS = 6
"""How often the final checkpoint is tried. The delays double and add up to about 6 s."""
RETRY_DELAY_S = 0.2


class NotSavedError(EnvironmentError):
    """An agent's final state could not be saved. Its directory still exists."""

    def __init__(self, directory: str, cause: WaggleError) -> None:
        super().__init__(
            "environment",
            f"some of the agent's work could not be saved ({cause.message}); it is still in "
            f"{directory}",
            "Fix the problem, then run `waggle race --resume` to save the work. Nothing is "
            "removed until then.",
        )


class Checkpointer:
    """Takes the checkpoints of one run. Each replaces the previous one."""

    def __init__(
        self,
        space: LocalSpace,
        task: str,
        base: str,
        run: str,
        by: Agent,
        on_checkpoint: Callable[[int, int], None],
        sandbox: Sandbox,
    ) -> None:
        self._space = space
        self._task = task
        self._base = base
        self._run = run
        self._by = by
        self._on_checkpoint = on_checkpoint
        """Called with the number and size of each new checkpoint."""
        self._sandbox = sandbox
        writer = f"{space.replica}/{by.name}"
        saved = {
            checkpoint.run: checkpoint
            for checkpoint in list_latest_checkpoints(space.refresh_view(), task)
            if checkpoint.writer == writer
        }
        last = saved.get(run)
        self.count = last.n if last else 0
        self.commit = last.commit if last else None
        self.size = last.size if last else 0
        self.has_unsaved_work = False
        """Whether the directory may hold work that no checkpoint has."""
        self.save_other_work: Callable[[Worktree], None] = lambda _tree: None
        """Saves, with each checkpoint, what its commit cannot hold."""
        self._tree: str | None = None

    async def save_periodically(
        self, tree: Worktree, exited: asyncio.Event, interval_s: float
    ) -> None:
        """Save a checkpoint whenever the directory has changed, and a final one after `exited`.

        Raises NotSavedError if the final checkpoint fails.
        """
        self.has_unsaved_work = True
        while not exited.is_set():
            await wait_at_most(exited.wait(), interval_s)
            if not exited.is_set():
                await self._try_save(tree)
        await self.save_final(tree)

    async def save_final(self, tree: Worktree) -> None:
        """Save the final checkpoint after the agent has exited, or raise NotSavedError.

        Raises `environment` if the agent removed its own directory. The previous checkpoint
        remains.
        """
        self.has_unsaved_work = await asyncio.to_thread(os.path.isdir, tree.tree)
        if not self.has_unsaved_work:
            raise WaggleError(
                "environment",
                "the agent removed its own directory",
                "Its earlier checkpoints are kept.",
            )
        # An earlier scan may have seen a clone in progress and recorded it as a plain directory.
        await asyncio.to_thread(run_dirs.reset_index, tree)
        with contextlib.suppress(WaggleError):  # the saves below hit the same error and retry
            repository = self._space.repository
            await asyncio.to_thread(restore_newest_side_commit, repository, self._sandbox, tree)
        await self._save_with_retries(tree)
        self.has_unsaved_work = False

    async def _save_with_retries(self, tree: Worktree) -> None:
        delay_s = RETRY_DELAY_S
        for _ in range(FINAL_SAVE_ATTEMPTS - 1):
            if await self._try_save(tree) is None:
                return
            await asyncio.sleep(delay_s)
            delay_s *= 2
        error = await self._try_save(tree)
        if error is not None:
            raise NotSavedError(tree.tree, error) from error

    async def _try_save(self, tree: Worktree) -> WaggleError | None:
        """Save any changes. On failure, return the error and make the next attempt rescan."""
        try:
            self.save_other_work(tree)
            await self._save_if_changed(tree)
        except WaggleError as error:
            run_dirs.reset_index(tree)
            return error
        return None

    async def _save_if_changed(self, tree: Worktree) -> None:
        repository = self._space.repository
        current_tree = await asyncio.to_thread(capture.capture_tree, repository, tree)
        if self._tree is None:
            previous_commit = self.commit or self._base
            self._tree = await asyncio.to_thread(commits.get_tree_id, repository, previous_commit)
        if current_tree == self._tree:
            return
        message = f"checkpoint {self.count + 1} of {self._run}"
        commit = await asyncio.to_thread(
            commits.commit_tree, repository, current_tree, self._base, message
        )
        size = await asyncio.to_thread(commits.measure_change_size, repository, self._base, commit)
        self._space.objects.refs.set_ref(
            get_checkpoint_ref(self._space.name, self._task, self._run), commit
        )
        number = self.count + 1
        body = Checkpoint(task=self._task, run=self._run, commit=commit, n=number, size=size)
        self._space.append(Draft(body=body), self._by)
        self._tree, self.commit, self.count, self.size = current_tree, commit, number, size
        self._on_checkpoint(number, size)

    def drop_checkpoint(self) -> None:
        """Drop the last checkpoint, once a candidate's log segment holds its content."""
        delete_private_ref(
            self._space.objects.refs, get_checkpoint_ref(self._space.name, self._task, self._run)
        )


class UnfinishedWork(Struct, frozen=True):
    """What an agent has changed so far."""

    base: str
    commit: str
    """The last checkpoint, or `base` if there is none."""
    caption: str


def find_unfinished_work(space: LocalSpace, task: Task, run: Run) -> UnfinishedWork:
    """Return the last checkpoint of a local `run`."""
    base = run.base or task.body.base or ""
    for saved in list_latest_checkpoints(space.refresh_view(), task.id):
        if (saved.writer, saved.run) == (f"{space.replica}/{run.name}", run.label):
            saved_at = format_local_time(timestamp_to_millis(saved.at), space.runtime.now_ms())
            return UnfinishedWork(
                base, saved.commit, f"{run.name}'s changes so far, saved at {saved_at}"
            )
    return UnfinishedWork(base, base, f"nothing of {run.name}'s work has been saved yet")
