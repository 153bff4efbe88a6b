"""Derives a target's status as a worker does, but without a fetch and without any write."""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from waggle.base.errors import InvalidError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import sanitize_line
from waggle.base.utils.user_dirs import get_home_dir
from waggle.core.log.space import LocalSpace
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.testrunner.runs.command_paths import make_command_portable
from waggle.workqueue.integration.required_settings import add_requirements
from waggle.workqueue.integration.target import Target, read_fetched_target
from waggle.workqueue.integration.task_targets import format_onto_option
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.scheduling.snapshot import Snapshot, build_status, derive_snapshot
from waggle.workqueue.scheduling.snapshot_basis import SnapshotBasis
from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask
from waggle.workqueue.scheduling.target_queue import FetchedTarget, TargetQueueLoader
from waggle.workqueue.scheduling.working_set import WorkingSet
from waggle.workqueue.settings.policy import read_policy


def derive_status(
    space: LocalSpace, selector: str, basis: SnapshotBasis, previous: CachedStatus | None
) -> CachedStatus:
    """Return the status of the target with this `selector`, as that was last fetched.

    `previous` is any earlier status of it. Raise WaggleError if this clone lacks what that takes.
    """
    repository = space.repository
    target = _find_target(repository, selector, previous)
    if previous is not None and previous.onto != target.name:
        previous = None
    working_set = WorkingSet(space, target.name, previous=previous)
    loader = TargetQueueLoader(
        space,
        MergeCache(repository, is_read_only=True),
        environ={},
        is_read_only=True,
        previous=working_set.previous,
        fetched=FetchedTarget(target),
        is_final=True,
    )
    tests = _read_branch_tests(repository, target)
    snapshot, loaded = derive_snapshot(loader, working_set, target.name, tests)
    status = build_status(space, snapshot, loaded, working_set, basis)
    status = _mark_unsearched_as_unknown(status, snapshot)
    return _mark_as_landed(status, snapshot, loaded.unfetched)


def _find_target(repository: Repository, selector: str, previous: CachedStatus | None) -> Target:
    name = selector or (load_settings(repository.store_dir) or WorkSettings()).onto
    target = None
    if not name and previous is not None:  # checking out another branch does not move the queue
        target = read_fetched_target(repository, previous.onto)
    target = target or read_fetched_target(repository, name)
    if target is None:
        branch = f"the branch {sanitize_line(name)}" if name else "the target branch"
        raise WaggleError(
            "not_found",
            "waggle cannot show the state of the queue, because this clone has no commit of "
            f"{branch}",
            f"To fetch that branch, run `waggle next{format_onto_option(selector)}`.",
        )
    return target


def _read_branch_tests(repository: Repository, target: Target) -> tuple[str, ...]:
    """Return the commands whose results count for the branches on `target`."""
    store_dir = repository.store_dir
    settings = load_settings(store_dir, target.name) or load_settings(store_dir) or WorkSettings()
    make_portable = partial(
        make_command_portable, roots=(repository.work_tree or "",), home=get_home_dir(os.environ)
    )
    with suppress(InvalidError):  # the queue holds every change for an invalid policy
        required = read_policy(repository, target.commit)
        settings = add_requirements(settings, required, make_portable)
    return settings.branch_tests


def _mark_unsearched_as_unknown(status: CachedStatus, snapshot: Snapshot) -> CachedStatus:
    """Return `status` without the doubts that a worker settles by fetching some files."""
    reason = (
        "This clone lacks files that waggle needs to tell whether this task's change is already "
        f"on {sanitize_line(status.onto)}. To fetch them, run `waggle "
        f"next{format_onto_option(snapshot.target.selector)}`."
    )
    unknown = {
        task: replace(status.tasks[task], notice="", notice_parts=None, unknown=reason)
        for task, doubt in snapshot.list_landing_doubts().items()
        if not doubt.started_at
    }
    return replace(status, tasks={**status.tasks, **unknown})


def _mark_as_landed(
    status: CachedStatus, snapshot: Snapshot, candidates: Collection[str]
) -> CachedStatus:
    """Return `status` as it will be once a fetch has brought the landed `candidates`."""
    if not candidates:
        return status
    tasks = dict(status.tasks)
    for candidate in candidates:
        task = snapshot.queue.candidates[candidate].task
        if task in tasks and tasks[task].state != "dropped":
            tasks[task] = CachedTask(state="done", result=candidate, landed=1)
    commits = zip(status.tips, snapshot.branch.commits, strict=True)
    return replace(
        status,
        tasks=tasks,
        tips=tuple(tip for tip, commit in commits if commit.candidate not in candidates),
        results=tuple(item for item in status.results if item not in candidates),
        landed=status.landed + len(candidates),
        awaits_fetch=False,
    )
