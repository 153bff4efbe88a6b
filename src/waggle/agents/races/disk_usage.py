"""The disk space that races and queued tasks use: kept run directories and transcripts.

A task's results are in the log and in git. Its files are kept only for a reason (its agent can be
resumed, or some of its work could not be saved), so this module reports that reason and never
removes them. If that work is only ignored files, everything around them goes. A race's
settings are never removed.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path

from msgspec import Struct

from waggle.agents.races.race_status import lock_race
from waggle.agents.records.runs import Run, filter_worker_tasks, list_latest_checkpoints, list_runs
from waggle.agents.runs import uncaptured_files
from waggle.agents.settings_files import SETTINGS_FILES
from waggle.base.errors import BusyError, WaggleError
from waggle.base.git.loose_objects import pack_loose_objects
from waggle.base.utils.files import iter_parent_dirs, list_dir_if_present
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import find_winning_claim
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.tasks import Task, find_task, is_removed_by
from waggle.isolation.sandbox.file_trees import list_tree
from waggle.isolation.sandbox.object_snapshot import SNAPSHOT_DIR
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.capture import capture_tree, find_changed_submodules
from waggle.isolation.worktree.commits import get_tree_id, open_common_git
from waggle.isolation.worktree.run_dirs import Worktree

SNAPSHOT_AGE_S_MAX = 7 * 24 * 60 * 60
"""An open task's snapshot of the loose objects keeps newer ones from being packed for this long."""


class RaceDiskUsage(Struct, frozen=True, kw_only=True):
    """The files that one race or queued task has left on disk."""

    task: Task
    transcript_dir: str
    """The directory with its transcripts and test output."""
    runs_dirs: list[str]
    """The parents of its run directories: one for each worker that has one, and the race's."""
    size: int
    """The disk usage in bytes."""
    modified_ms: int
    """The time of the last modification, in Unix milliseconds."""
    keep_reason: str | None
    """The reason why some or all of the files must be kept, if there is one."""
    removable_size: int
    """The bytes that need not be kept."""


class RemovalPlan(Struct, frozen=True, kw_only=True):
    """What can be removed of a task's files."""

    paths: Sequence[str] = ()
    keep_reason: str | None = None
    """The reason why the other files must be kept, if there are any."""
    keeps_everything: bool = False

    def remove_paths(self) -> None:
        for path in self.paths:
            run_dirs.remove_run_dir(path)


def find_task_of_dir(space: LocalSpace, name: str) -> Task | None:
    """Return the task that the directory `name` is named after, if this space has one."""
    try:
        return find_task(space.refresh_view(), name)
    except WaggleError:  # it belongs to another space, or to no task
        return None


def is_closed(space: LocalSpace, task: Task) -> bool:
    """Return whether `task` is done, dropped, or was removed on this device."""
    return task.state != "open" or is_removed_by(space.refresh_view(), task, [space.replica])


def measure_paths(paths: Iterable[str]) -> tuple[int, int]:
    """Return the bytes that `paths` take, and their last modification in Unix milliseconds."""
    stats = [status for path in paths for status in list_tree(path).values()]
    modified_ns = max((status.st_mtime_ns for status in stats), default=0)
    return sum(status.st_blocks * 512 for status in stats), modified_ns // 1_000_000


def list_race_disk_usage(
    space: LocalSpace, trees: str, is_queued: Callable[[Task], bool]
) -> list[RaceDiskUsage]:
    """Return the disk usage of this space's tasks, largest first. `trees` holds their runs.

    `is_queued` tells whether the queue may still run an agent on a task.
    """
    workers = sorted(map(str, Path(trees).glob(f"{WORKER_NAME_PREFIX}*")))
    roots = (space.get_run_path(""), trees, *workers)
    usages = []
    for name in {name for root in roots for name in list_dir_if_present(root)}:
        task = find_task_of_dir(space, name)
        if task is None:
            continue
        in_workers = (os.path.join(worker, name) for worker in workers)
        directories = [*filter(os.path.isdir, in_workers), os.path.join(trees, name)]
        outputs = _list_output_paths(space.get_run_path(name))
        size, modified_ms = measure_paths([*outputs, *directories])
        if not modified_ms:
            continue  # only its settings are left
        if _is_race_locked(space, task):
            plan = RemovalPlan(keep_reason="Its race is still running.", keeps_everything=True)
        else:
            plan = _plan_task_removal(space, task, directories, space.get_run_path(name), is_queued)
        usages.append(
            RaceDiskUsage(
                task=task,
                transcript_dir=space.get_run_path(name),
                runs_dirs=directories,
                size=size,
                modified_ms=modified_ms,
                keep_reason=plan.keep_reason,
                removable_size=measure_paths(plan.paths)[0] if plan.keep_reason else size,
            )
        )
    return sorted(usages, key=lambda usage: (-usage.size, usage.task.id))


def remove_race_files(
    space: LocalSpace, usage: RaceDiskUsage, is_queued: Callable[[Task], bool]
) -> bool:
    """Remove a task's saved files and return True, or False if they are needed after all."""
    try:
        with lock_race(space, usage.task.id):
            task = find_task(space.refresh_view(), usage.task.id)
            plan = _plan_task_removal(space, task, usage.runs_dirs, usage.transcript_dir, is_queued)
            if plan.keeps_everything:
                return False
            plan.remove_paths()
            if filter_worker_tasks(space.refresh_view(), [task.id]):
                with contextlib.suppress(OSError):  # it holds a race's settings
                    os.rmdir(usage.transcript_dir)
    except BusyError:  # the race is running
        return False
    return True


def pack_visible_objects(space: LocalSpace, trees: str) -> None:
    """Let git pack the loose objects that are hidden from no agent with a run below `trees`."""
    now_s = space.runtime.now_ms() / 1000
    times_s = [now_s]
    for pattern in ("*", f"{WORKER_NAME_PREFIX}*/*"):
        # This empty directory is the first thing that a snapshot gets.
        for path in Path(trees).glob(f"{pattern}/{SNAPSHOT_DIR}/pack"):
            name = path.parents[1].name
            task = find_task_of_dir(space, name)
            if not name.startswith(WORKER_NAME_PREFIX) and not (task and is_closed(space, task)):
                times_s.append(path.stat().st_mtime)
    oldest_s = min(time_s for time_s in times_s if time_s > now_s - SNAPSHOT_AGE_S_MAX)
    pack_loose_objects(open_common_git(space.repository), oldest_s)


def _list_output_paths(transcript_dir: str) -> list[str]:
    """Return what is directly in `transcript_dir`, except for the race's settings."""
    names = list_dir_if_present(transcript_dir)
    return [os.path.join(transcript_dir, name) for name in names if name not in SETTINGS_FILES]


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


def _plan_task_removal(
    space: LocalSpace,
    task: Task,
    directories: list[str],
    transcript_dir: str,
    is_queued: Callable[[Task], bool],
) -> RemovalPlan:
    """Return how to remove a task's run directories and transcripts."""
    if reason := _describe_use(space, task, directories, is_queued):
        return RemovalPlan(keep_reason=reason, keeps_everything=True)
    paths = _list_output_paths(transcript_dir)
    for directory in directories:
        plan = plan_dir_removal(space, task, directory)
        if plan.keeps_everything:
            return plan
        paths += plan.paths
        reason = reason or plan.keep_reason
    return RemovalPlan(paths=paths, keep_reason=reason)


def _describe_use(
    space: LocalSpace, task: Task, directories: list[str], is_queued: Callable[[Task], bool]
) -> str | None:
    """Return why an agent may still need a task's files, or None."""
    db = space.refresh_view()
    if not filter_worker_tasks(db, [task.id]):
        return _describe_resumable_run(space, task, directories[-1])
    if find_winning_claim(db, task.id, space.runtime.now_ms()):
        return "An agent has claimed this task, and may still need these files."
    if is_queued(task):  # a rebase or a revision resumes its author's conversation
        return (
            "The task is unfinished or has not landed yet, as far as waggle can tell. An agent "
            "needs these files if it has to continue or revise its work."
        )
    return None


def _describe_resumable_run(space: LocalSpace, task: Task, directory: str) -> str | None:
    """Return how to resume a run of the race in `directory`, or None if all have ended."""
    # The task of a race that started no agent is removed too.
    was_removed = is_removed_by(space.refresh_view(), task, [space.replica])
    resume = f"waggle race --resume --task {shorten_id(task.id)}"
    for run in list_runs(space.refresh_view(), task.id, space.replica):
        tree = Worktree(run_dir=os.path.join(directory, run.label), base=task.body.base or "")
        if run.status is None and (
            not was_removed or not _is_fully_checkpointed(space, task, run, tree)
        ):
            return f"{run.name} has not finished. To let it continue, run `{resume}`."
        if run.status == "paused" and task.state == "open":
            return f"{run.name} is paused. To let it continue, run `{resume}`."
    return None


def plan_dir_removal(space: LocalSpace, task: Task, directory: str) -> RemovalPlan:
    """Return how to remove the runs of `task` below `directory` without losing work."""
    keep_reason = None
    kept: list[str] = []
    for run in list_runs(space.refresh_view(), task.id, space.replica):
        base = run.base or task.body.base or ""
        tree = Worktree(run_dir=os.path.join(directory, run.label), base=base)
        if reason := _describe_unsaved_work(space, task, run, tree):
            keep_reason = keep_reason or reason
            paths = uncaptured_files.list_paths_to_keep(tree)
            # A run that has not ended may have done more since its files were listed.
            if paths is None or run.status is None:
                return RemovalPlan(keep_reason=keep_reason, keeps_everything=True)
            kept += paths
    return RemovalPlan(paths=_list_paths_except(directory, kept), keep_reason=keep_reason)


def _list_paths_except(directory: str, kept: Collection[str]) -> list[str]:
    """Return the paths to remove so that only the `kept` paths are left of `directory`."""
    if not kept:
        return [directory]
    relative = {os.path.relpath(path, directory) for path in kept}
    parents = {"", *(parent for path in relative for parent in iter_parent_dirs(path))}
    paths, pending = [], [""]
    while pending:
        parent = pending.pop()
        for name in list_dir_if_present(os.path.join(directory, parent)):
            path = os.path.join(parent, name)
            full_path = os.path.join(directory, path)
            if path in parents and not os.path.islink(full_path):  # a link leads out of the run
                pending.append(path)
            elif path not in relative:
                paths.append(full_path)
    return paths


def _describe_unsaved_work(space: LocalSpace, task: Task, run: Run, tree: Worktree) -> str | None:
    """Return which work exists only in the directory of `run`, or None."""
    if uncaptured := uncaptured_files.read_uncaptured_work(tree.run_dir):
        return (
            f"{run.name}'s directory has work that is not saved elsewhere "
            f"({'; '.join(uncaptured)}). Copy what you need from {tree.run_dir}, and then delete "
            "it yourself."
        )
    if not (os.path.isdir(tree.tree) and os.path.exists(tree.initial_index_path)):
        return None  # no agent has worked here
    try:
        paths = find_changed_submodules(space.repository, tree)
        is_saved = run.status is not None or _is_fully_checkpointed(space, task, run, tree)
    except WaggleError as error:
        return (
            f"{run.name}'s work could not be checked, so it may exist only in {tree.tree}. The "
            f"error was: {error.message}."
        )
    if paths:
        return (
            f"{run.name}'s work in {', '.join(paths)} is not saved elsewhere. Copy what you need "
            f"from {tree.tree}, and then delete it yourself."
        )
    if not is_saved:
        return (
            f"{run.name}'s last changes are not saved elsewhere. Copy what you need from "
            f"{tree.tree}, and then delete it yourself."
        )
    return None
