"""Hidden tests, which judge candidates without being visible to their agents."""

from __future__ import annotations

import os
from collections.abc import Sequence

import msgspec
from msgspec import Struct

from waggle.agents.settings_files import HIDDEN_TESTS_FILE
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_saved_file, write_private_file
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates, checks
from waggle.core.votes.checks import HIDDEN_TEST_LABEL
from waggle.isolation.worktree import commits
from waggle.testrunner.runs.runner import TestEnvironment


class HiddenTests(Struct, frozen=True, kw_only=True):
    """Tests that agents cannot see. The log records only their counts."""

    tests: tuple[str, ...]
    directory: str
    """The directory that contains them, which is hidden from agents."""
    test_env: TestEnvironment
    """A test environment in which that directory is visible."""


class SavedHiddenTests(Struct, frozen=True, kw_only=True):
    """A task's hidden tests, as the device that has their files remembers them."""

    tests: tuple[str, ...]
    directory: str


def save_hidden_tests(space: LocalSpace, task: str, hidden: HiddenTests) -> None:
    """Remember the `hidden` tests of `task`, for every command that judges its candidates."""
    saved = SavedHiddenTests(tests=hidden.tests, directory=hidden.directory)
    write_private_file(
        space.get_run_path(task, HIDDEN_TESTS_FILE), msgspec.json.encode(saved).decode()
    )


def load_hidden_tests(space: LocalSpace, task: str) -> SavedHiddenTests | None:
    """Return the hidden tests of `task`, or None if this device has none. Raise `damaged`."""
    path = space.get_run_path(task, HIDDEN_TESTS_FILE)
    return read_saved_file(path, SavedHiddenTests, "resume the race with its hidden tests")


def were_run_for_task(space: LocalSpace, task: str) -> bool:
    """Return whether a trusted device has run hidden tests on any candidate of `task`."""
    view = space.read_snapshot()
    numbers = candidates.get_ids_by_number(view.db, task)
    checkers = checks.list_checkers(view.db, numbers, f"{HIDDEN_TEST_LABEL} 1")
    return any(map(view.trusts, checkers))


def resolve_hidden_tests_dir(
    repository: Repository, cwd: str, commands: Sequence[str], path: str | None
) -> str | None:
    """Return the real path of the hidden tests' directory `path`, or None if there are none.

    Raise `usage` if only one of `commands` and `path` is given, or if agents could read the tests.
    """
    if not commands:
        if path is None:
            return None
        raise WaggleError(
            "usage",
            "--hidden-test-dir requires a test command",
            "Nothing was started. Add --hidden-test CMD.",
        )
    directory = os.path.realpath(os.path.join(cwd, path or ""))
    if path is None or not os.path.isdir(directory):
        raise WaggleError(
            "usage",
            "--hidden-test requires --hidden-test-dir DIR, the directory that has the tests",
            "Nothing was started. Put the hidden tests in their own untracked directory.",
        )
    if commits.is_tracked_or_ignored(repository, directory):
        raise WaggleError(
            "usage",
            f"the hidden tests would not be hidden: agents could read {path}, because git tracks "
            "or ignores it",
            "Nothing was started. Agents can read git history and ignored files, so move the "
            "directory out of the repository.",
        )
    return directory
