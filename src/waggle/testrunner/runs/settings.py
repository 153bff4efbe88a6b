"""The settings that decide how a tree is tested, for every command that tests one."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase

from msgspec import Struct

DEFAULT_TEST_TIMEOUT_S = 900.0
"""The default time limit for one run of a test command."""


class Excuses(Struct, frozen=True, kw_only=True):
    """Which failures of the target a later tree may keep."""

    known_failures: tuple[str, ...] = ()
    """The names, or globs of names, that the project lists as failing."""
    is_automatic: bool = True
    """Whether a named test that fails on the target is excused without being listed."""
    expected: tuple[str, ...] = ()
    """The tests and test files that fail because a goal is still open."""

    def is_listed(self, name: str) -> bool:
        """Return whether the project or a goal lists the test, test file or command `name`."""
        return self.is_known_failure(name) or self.is_expected(name)

    def is_known_failure(self, name: str) -> bool:
        """Return whether `known_failures` lists the test, test file or command `name`."""
        return any(name == entry or fnmatchcase(name, entry) for entry in self.known_failures)

    def is_expected(self, name: str) -> bool:
        """Return whether an open goal expects the test or test file `name` to fail."""
        # A command that fails as a whole could hide any other failure.
        is_command = name.startswith("`")
        return not is_command and any(_names_same_test(entry, name) for entry in self.expected)


def _names_same_test(entry: str, name: str) -> bool:
    """Return whether the test or file `entry` is, or contains, the test `name`.

    Two commands can name one test as a path or as a module, and from different directories.
    """
    wanted, reported = _split_name(entry), _split_name(name)
    for length in range(1, len(reported) + 1):
        shared = min(length, len(wanted))
        if shared and reported[length - shared : length] == wanted[-shared:]:
            return True
    return False


def _split_name(name: str) -> list[str]:
    return [part for part in re.split(r"[/.:]+", name) if part not in {"", "py"}]


class TestSettings(Struct, frozen=True, kw_only=True):
    """How the tests of a project or task run."""

    commands: tuple[str, ...] = ()
    project_commands: tuple[str, ...] = ()
    """The `tests` of `.waggle.toml`, even if an option has replaced them."""
    command_paths: dict[str, tuple[str, ...]] = {}
    """For some commands, the globs of which a candidate must change one to run them."""
    slow_commands: tuple[str, ...] = ()
    """Commands that run only on the integration branch, and before a race's winner lands."""
    setup: str | None = None
    timeout_s: float = DEFAULT_TEST_TIMEOUT_S
    """The time limit for one run of one command."""
    report_globs: tuple[str, ...] = ()
    """Globs of the reports that the tests write themselves."""
    excuses: Excuses = Excuses()
    allows_placeholder_tests: bool = False
    """Whether the commands may pass without reading any source file."""
    non_source_commands: tuple[str, ...] = ()
    """The commands that are declared to check only files other than source code."""
    ci_commands: tuple[str, ...] = ()
    """The commands that waggle has taken from CI. Nobody has claimed that they test the source."""
    sandbox_only_commands: tuple[str, ...] = ()
    """Those of them that waggle does not know, and that nobody has allowed outside a sandbox."""
