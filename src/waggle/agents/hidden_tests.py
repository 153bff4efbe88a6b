"""Hidden tests, which judge candidates without being visible to their agents."""

from __future__ import annotations

import os
from collections.abc import Sequence

from msgspec import Struct

from waggle.errors import WaggleError
from waggle.git.locate import Repository
from waggle.testrunner.runner import TestEnvironment
from waggle.worktree import commits

HIDDEN_TEST_LABEL = "kept-back test"
"""Replaces a hidden test's command in the log. Every version matches it, so it must not change."""


class HiddenTests(Struct, frozen=True, kw_only=True):
    """Tests that agents cannot see. The log records only their counts."""

    tests: tuple[str, ...]
    directory: str
    """The directory that contains them, which is hidden from agents."""
    test_env: TestEnvironment
    """A test environment in which that directory is visible."""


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
            "--hidden-test requires --hidden-test-dir DIR, the directory that holds the tests",
            "Nothing was started. Put the hidden tests in their own untracked directory.",
        )
    if commits.is_tracked_or_ignored(repository, directory):
        raise WaggleError(
            "usage",
            f"agents could read {path}, because git tracks or ignores it",
            "Nothing was started. Agents can read git history and ignored files, so move the "
            "directory out of the repository.",
        )
    return directory
