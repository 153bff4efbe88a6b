"""The test settings for commands that read the queue while no worker is running."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress

from msgspec.structs import replace

from waggle.base.errors import NotFoundError
from waggle.base.git.locate import Repository
from waggle.core.log.space import LocalSpace
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.testrunner.runs.settings import TestSettings
from waggle.workqueue.integration import refs
from waggle.workqueue.integration.remote_branches import STALL_S
from waggle.workqueue.integration.required_settings import add_requirements
from waggle.workqueue.integration.target import fetch_target_branch
from waggle.workqueue.integration.task_targets import load_targets
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings, save_settings
from waggle.workqueue.scheduling import landings, status_cache
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.settings import policy


def save_resolved_settings(
    repository: Repository, options: WorkSettings, resolved: TestSettings
) -> WorkSettings:
    """Save and return `options` together with the commands that they were resolved to."""
    settings = replace(
        options, tests=resolved.commands, slow_tests=resolved.slow_commands, setup=resolved.setup
    )
    save_settings(repository.store_dir, settings)
    return settings


def take_snapshot_with_required_tests(
    space: LocalSpace,
    repository: Repository,
    settings: WorkSettings,
    environ: Mapping[str, str],
    make_portable: Callable[[str], str],
    *,
    is_complete: bool = True,
) -> Snapshot:
    """Take a snapshot, first adding to the saved `settings` any tests that the target requires.

    The target may require more tests now than when the workers were started. `make_portable`
    rewrites a test command so that any device can run it.
    """
    merge_cache, onto = MergeCache(repository), settings.onto
    snapshot = take_snapshot(
        space, merge_cache, onto, settings.branch_tests, environ, is_complete=is_complete
    )
    work_policy = policy.read_policy(repository, snapshot.target.commit)
    current = add_requirements(settings, work_policy, make_portable)
    if current == settings:
        return snapshot
    current = replace(current, onto=onto and snapshot.target.name)  # it may have been renamed
    save_settings(repository.store_dir, current)
    return take_snapshot(
        space, merge_cache, onto, current.branch_tests, environ, is_complete=is_complete
    )


def claim_primary_target(
    space: LocalSpace, onto: str, environ: Mapping[str, str], *, is_default: bool = False
) -> None:
    """Make `onto` the primary target if it `is_default`, or the current one is unused or gone."""
    repository, store_dir = space.repository, space.store_dir
    primary = load_settings(store_dir) or WorkSettings()
    settings = load_settings(store_dir, onto)
    if settings is None or primary.onto == onto:
        return
    landings.record_earlier_landings(space)
    status = status_cache.load_status(store_dir)
    with suppress(NotFoundError):  # a branch that is gone gives up its place
        name = fetch_target_branch(repository, primary.onto, environ, list_timeout_s=STALL_S).name
        has_work = status is not None and bool(status.results or status.landed)
        is_used = has_work or name in load_targets(space).by_task.values()
        if is_used and name != onto and not is_default:
            return
    if status is not None:
        status_cache.save_status(store_dir, status, status.onto)
    save_settings(store_dir, settings, as_primary=True)
    refs.delete_queue_refs(repository, onto)
