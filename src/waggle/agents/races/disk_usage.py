"""The disk space that races use: kept run directories and transcripts.

A race's results are in the log and in git. A run directory is kept only for a reason (its agent can
be resumed, or some of its work could not be saved), so this module reports that reason and never
removes such a race. A race's settings are never removed.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

from msgspec import Struct

from waggle.agents.races.race_status import lock_race
from waggle.agents.runs import uncaptured_files
from waggle.agents.settings_files import SETTINGS_FILES
from waggle.errors import BusyError, WaggleError
from waggle.space import LocalSpace
from waggle.state.runs import Run, list_latest_checkpoints, list_runs
from waggle.state.tasks import Task, find_task, is_removed
from waggle.utils.text import shorten_id
from waggle.worktree import run_dirs
from waggle.worktree.capture import capture_tree, find_changed_submodules
from waggle.worktree.commits import get_tree_id
from waggle.worktree.run_dirs import Worktree


class RaceDiskUsage(Struct, frozen=True, kw_only=True):
    """The files that one race has left on disk."""

    task: Task
    transcript_dir: str
    """The directory with its transcripts and test output."""
    runs_dir: str
    """The parent of its run directories."""
    size: int
    """The disk usage in bytes."""
    modified_ms: int
    """The time of the last modification, in Unix milliseconds."""
    keep_reason: str | None
    """The reason why the files must be kept, if there is one."""


def list_race_disk_usage(space: LocalSpace, worktrees: str) -> list[RaceDiskUsage]:
    """Return the disk usage of this space's races, largest first. `worktrees` holds their runs."""
    logs, trees = os.path.join(space.store_dir, "runs"), os.path.join(worktrees, space.replica[:12])
    names = {name for root in (logs, trees) if os.path.isdir(root) for name in os.listdir(root)}
    usages = []
    for name in names:
        try:
            task = find_task(space.refresh_view(), name)
        except WaggleError:
            continue  # belongs to another space
        transcripts, directory = os.path.join(logs, name), os.path.join(trees, name)
        outputs = _list_output_paths(transcripts)
        if not outputs and not os.path.isdir(directory):
            continue  # only its settings are left
        paths = (*outputs, *(path for root in (*outputs, directory) for path in _walk_paths(root)))
        stats = [os.lstat(path) for path in paths]
        usages.append(
            RaceDiskUsage(
                task=task,
                transcript_dir=transcripts,
                runs_dir=directory,
                size=sum(stat.st_blocks * 512 for stat in stats),
                modified_ms=max((stat.st_mtime_ns for stat in stats), default=0) // 1_000_000,
                keep_reason="it is running"
                if _is_race_locked(space, task)
                else _find_keep_reason(space, task, directory),
            )
        )
    return sorted(usages, key=lambda usage: (-usage.size, usage.task.id))


def remove_race_files(space: LocalSpace, usage: RaceDiskUsage) -> bool:
    """Remove a race's files and return True, or return False if they are needed after all."""
    try:
        with lock_race(space, usage.task.id):
            if _find_keep_reason(space, usage.task, usage.runs_dir):
                return False
            for path in (usage.runs_dir, *_list_output_paths(usage.transcript_dir)):
                run_dirs.remove_run_dir(path)
    except BusyError:  # the race is running
        return False
    return True


def _list_output_paths(transcript_dir: str) -> list[str]:
    """Return what is directly in `transcript_dir`, except for the race's settings."""
    names = os.listdir(transcript_dir) if os.path.isdir(transcript_dir) else []
    return [os.path.join(transcript_dir, name) for name in names if name not in SETTINGS_FILES]


def _walk_paths(directory: str) -> Iterator[str]:
    for parent, subdirs, names in os.walk(directory):
        yield from (os.path.join(parent, name) for name in (*subdirs, *names))


def _is_race_locked(space: LocalSpace, task: Task) -> bool:
    try:
        with lock_race(space, task.id, wait_ms=0):
            return False
    except BusyError:  # the race holds its lock
        return True


def _is_fully_checkpointed(space: LocalSpace, task: Task, run: Run, tree: Worktree) -> bool:
    """Return whether a run's last checkpoint has everything in its directory."""
    if not os.path.isdir(tree.tree):
        return True
    commit_by_run = {
        (checkpoint.run, checkpoint.writer): checkpoint.commit
        for checkpoint in list_latest_checkpoints(space.refresh_view(), task.id)
    }
    saved = commit_by_run.get((run.label, f"{space.replica}/{run.name}"), tree.base)
    return capture_tree(space.repository, tree) == get_tree_id(space.repository, saved)


def _find_keep_reason(space: LocalSpace, task: Task, directory: str) -> str | None:
    """Return the reason why a race's run directories must be kept, or None."""
    # The task of a race that started no agent is removed too.
    was_removed = is_removed(space.refresh_view(), task, [space.replica])
    for run in list_runs(space.refresh_view(), task.id, space.replica):
        tree = Worktree(run_dir=os.path.join(directory, run.label), base=task.body.base or "")
        if run.status is None and (
            not was_removed or not _is_fully_checkpointed(space, task, run, tree)
        ):
            task_option = f" --task {shorten_id(task.id)}" if was_removed else ""
            return f"{run.name} is not finished: `waggle race --resume{task_option}`"
        if run.status == "paused" and task.state == "open":
            return f"{run.name} can be resumed: `waggle race --resume`"
        if uncaptured := uncaptured_files.read_uncaptured_work(tree.run_dir):
            return (
                f"{run.name}'s directory has work that is not saved elsewhere "
                f"({'; '.join(uncaptured)}): {tree.run_dir}"
            )
        if os.path.isdir(tree.tree) and (paths := find_changed_submodules(space.repository, tree)):
            return f"{run.name}'s work in {', '.join(paths)} is not saved elsewhere: {tree.tree}"
    return None
