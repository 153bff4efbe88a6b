"""The test settings for commands that read the queue while no worker is running."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from waggle.git.locate import Repository
from waggle.merge.tree_merge import MergeCache
from waggle.space import LocalSpace
from waggle.testrunner.settings import TestSettings
from waggle.workqueue.integration import target
from waggle.workqueue.integration.target import WorkSettings
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.policy import WorkPolicy


def save_resolved_settings(
    repository: Repository, options: WorkSettings, resolved: TestSettings
) -> WorkSettings:
    """Save and return `options` together with the commands that they were resolved to."""
    settings = replace(
        options, tests=resolved.commands, slow_tests=resolved.slow_commands, setup=resolved.setup
    )
    target.save_settings(repository.store_dir, settings)
    return settings


def add_requirements(
    settings: WorkSettings, work_policy: WorkPolicy, make_portable: Callable[[str], str]
) -> WorkSettings:
    """Return `settings` with the commands that `work_policy` has gained since they were saved.

    `make_portable` rewrites a test command so that any device can run it.
    """
    tests, required = settings.tests, tuple(map(make_portable, work_policy.tests))
    if not {*required} <= {*tests}:  # otherwise keep their order, on which recorded results depend
        tests = tuple(dict.fromkeys([*required, *tests]))
    setup = settings.setup or work_policy.setup
    if settings.added_setup is not None:
        setup = policy.join_setup_commands(work_policy.setup, settings.added_setup)
    slow_tests = tuple(map(make_portable, work_policy.slow_tests))
    return replace(settings, tests=tests, slow_tests=slow_tests, setup=setup)


def take_snapshot_with_required_tests(
    space: LocalSpace,
    repository: Repository,
    settings: WorkSettings,
    onto: str,
    environ: Mapping[str, str],
    make_portable: Callable[[str], str],
) -> Snapshot:
    """Take a snapshot, first adding to the saved `settings` any tests that the target requires.

    The target may require more tests now than when the workers were started. `onto` overrides the
    saved target branch, and `make_portable` rewrites a test command so that any device can run it.
    """
    merge_cache, onto = MergeCache(repository), onto or settings.onto
    snapshot = take_snapshot(space, merge_cache, onto, settings.branch_tests, environ)
    work_policy = policy.read_policy(repository, snapshot.target.commit).policy
    settings = target.load_settings(repository.store_dir) or settings  # a rename changes `onto`
    current = add_requirements(settings, work_policy, make_portable)
    if current == settings:
        return snapshot
    target.save_settings(repository.store_dir, current)
    return take_snapshot(space, merge_cache, onto, current.branch_tests, environ)
