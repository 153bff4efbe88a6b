"""The types with which an ecosystem declares the programs that a test command may run."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec import Struct

from waggle.testrunner.ecosystems.project_files import Project

ANY_ARGUMENTS = r"(?: +\S+)*?"


class CheckTool(Struct, frozen=True):
    """A program that a test command may run. Its settings may matter even if none names it."""

    program: str
    """A pattern of the words that show that a command uses it. No two tools have the same."""
    files: tuple[str, ...] = ()
    """Globs of the files that only configure it, in any directory."""
    keys: Mapping[str, str] = {}
    """For the name of each shared file, a pattern of the keys that it reads there."""
    code: tuple[str, str] | None = None
    """A glob of source files, and a pattern of the part of them that configures it."""
    local: tuple[str, ...] = ()
    """Names of files that it only reads in a directory that the command runs in or names."""
    can_be_shadowed: bool = False
    """Whether it loads the new files that `Ecosystem.configures_or_replaces_runner` finds."""
    task_files: tuple[str, ...] = ()
    """The files in its working directory that define the tasks that it runs."""
    command: str = ""
    """A pattern of the command lines with which it checks something, unless all of them do."""
    reports: str | None = None
    """A pattern of those that always report test cases. A runner's default is all of them."""
    stops_early: str = ""
    """A pattern of those that skip the remaining tests after a failure."""
    bail_files: tuple[str, ...] = ()
    """The files in which a `bail` setting has that effect."""
    includes: tuple[CheckTool, ...] = ()
    """The other tools whose work it does too."""
    reaches: Callable[[Project, str, str], bool] | None = None
    """Returns whether, in a project, a command also covers the package in a subdirectory."""

    @property
    def reporting_command(self) -> str:
        """A pattern of the command lines for which no report means that no test ran, or ""."""
        if self.reports is None and isinstance(self, RunnerTool):
            return self.command or self.program
        return self.reports or ""


class RunnerTool(CheckTool, frozen=True):
    """A test runner."""


class AuxiliaryTool(CheckTool, frozen=True):
    """A program whose settings cannot affect a test run unless a command names it."""


class Linter(AuxiliaryTool, frozen=True):
    """A linter, formatter or type checker. It reads code, and runs no tests."""


def build_check_mode_pattern(formatter: str) -> str:
    """Return a pattern of the command lines with which `formatter` checks and does not write."""
    return rf"(?:{formatter})(?=.* -*(?:check|c\b))"
