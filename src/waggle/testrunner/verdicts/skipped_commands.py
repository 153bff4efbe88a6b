"""Chooses the test commands that a candidate does not run, because it leaves their paths alone."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from waggle.base.utils.globs import filter_protected_paths
from waggle.core.state.tasks import WorkPaths
from waggle.isolation.worktree import commits
from waggle.testrunner.changes.mixed_trees import TreeMixer
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.testrunner.suites.suite_runner import SuiteRunner


async def list_skipped_commands(
    suite: SuiteRunner, base: str, commit: str, required: Collection[str]
) -> tuple[str, ...]:
    """Return the commands that the change from `base` to `commit` need not run.

    These are never all commands, and none of the `required` ones.
    """
    if not suite.settings.command_paths:
        return ()
    repository = suite.space.repository
    changes = await asyncio.to_thread(commits.list_file_changes, repository, base, commit)
    changed = [change.path for change in changes]
    unaffected = [command for command in suite.commands if not _matches(suite, command, changed)]
    if len(unaffected) in {0, len(suite.commands)}:
        return ()
    on_base = (await suite.test_commit(base, "base")).suite
    skipped = tuple(
        command
        for command in unaffected
        if command not in required and not _has_unlisted_failure(suite, on_base, command)
    )
    is_hidden = await asyncio.to_thread(_changes_how_they_run, suite, skipped, base, commit)
    return () if is_hidden else skipped


def _matches(suite: SuiteRunner, command: str, changed: Collection[str]) -> bool:
    globs = suite.settings.command_paths.get(command, ("**",))
    directories = [f"{glob.rstrip('/')}/**" for glob in globs]
    return bool(filter_protected_paths(changed, [*globs, *directories]))


def _has_unlisted_failure(suite: SuiteRunner, on_base: SuiteRun, command: str) -> bool:
    """Return whether `command` has a failure that may be the task, or may hold every change."""
    if on_base.setup_error:
        return True
    failing = on_base.select_command(command).failing
    return not all(map(suite.settings.excuses.is_listed, failing))


def _changes_how_they_run(
    suite: SuiteRunner, skipped: Collection[str], base: str, commit: str
) -> bool:
    """Return whether a changed file counts as part of the tests only because of `skipped`."""
    repository, environ = suite.space.repository, suite.environments.base_env.environ
    full, partial = (
        TreeMixer(repository, runner.commands, WorkPaths(), environ).summarize_change(base, commit)
        for runner in (suite, suite.without_commands(skipped))
    )
    return full != partial
