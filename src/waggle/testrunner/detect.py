"""Detect how an unfamiliar project runs its tests, so that a race does not need ``--test``.

Tests run without network access, in a clean checkout at the same path. Files that git ignores, such
as installed packages and build output, are mounted into it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence

from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.base import TestCommand
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.relative_paths import iterate_ancestors, prepend_cd

SUBPROJECTS_MAX = 12
"""Maximum number of subdirectories with their own test commands."""
FILES_READ_MAX = 50
"""Maximum number of files that are read to check whether they contain tests."""
_MARKERS = frozenset(marker for ecosystem in ECOSYSTEMS for marker in ecosystem.markers)
_TEST_FILE = re.compile(
    r"(?:^|/)(?:tests?[._-][^/]*|[^/]*[._-](?:tests?|spec)|[^/]*(?:Tests?|Spec|TestCase))\.\w+$"
)
_TEST_DECLARATION = re.compile(
    "|".join(
        ecosystem.test_declaration_pattern
        for ecosystem in ECOSYSTEMS
        if ecosystem.test_declaration_pattern
    )
)


def find_test_command(root: str, environ: Mapping[str, str]) -> TestCommand | None:
    """Return the test command of the project in `root`, or None if it has no tests.

    This may start the user's own tools to see what is installed, but never the project's code.
    """
    project = Project(root, environ)
    return (
        _find_command_in_dir(project)
        or _find_commands_in_subdirs(project)
        or _find_fallback_command(project)
    )


def find_nearest_test_command(
    root: str, directory: str, environ: Mapping[str, str]
) -> tuple[str, TestCommand | None]:
    """Return the directory and test command of the nearest project at or above `directory`."""
    for ancestor in iterate_ancestors(directory):
        project = Project(os.path.join(root, ancestor), environ)
        if (
            ancestor
            and project.find_existing(*_MARKERS)
            and (command := _find_command_in_dir(project))
        ):
            return ancestor, command
    return "", find_test_command(root, environ)


def adapt_to_setup(setup: str | None, command: str) -> str:
    """Return the test command, adjusted to use the environment that `setup` creates."""
    for ecosystem in ECOSYSTEMS if setup else ():
        command = ecosystem.adapt_to_setup(setup or "", command)
    return command


def _find_command_in_dir(project: Project) -> TestCommand | None:
    """Combine the commands of all ecosystems that have tests in the project's root directory."""
    marked = [item for item in ECOSYSTEMS if project.find_existing(*item.markers)]
    if not marked:
        return _find_fallback_command(project, top_level_only=True)
    commands = [tests for item in marked if (tests := item.find_test_command(project))]
    joined = [*commands[:1], *(item for item in commands[1:] if item.combinable)]
    return _join_commands(joined, [item.command for item in joined])


def _find_fallback_command(project: Project, *, top_level_only: bool = False) -> TestCommand | None:
    """Find tests that no settings file declares.

    With `top_level_only`, consider only languages that have source files in the root directory.
    """
    ecosystems = (
        ecosystem
        for ecosystem in ECOSYSTEMS
        if not top_level_only or project.has_top_level_source(*ecosystem.source_suffixes)
    )
    return next(
        (
            command
            for ecosystem in ecosystems
            if (command := ecosystem.find_fallback_test_command(project))
        ),
        None,
    )


def _find_commands_in_subdirs(project: Project) -> TestCommand | None:
    """Combine the commands of all subprojects, so that any of them that changes is tested."""
    directories = dict.fromkeys(
        os.path.dirname(name)
        for name in project.files
        if os.path.basename(name) in _MARKERS and 0 < name.count(os.sep) < 3
    )
    commands: dict[str, TestCommand] = {}
    for directory in directories:
        if len(commands) < SUBPROJECTS_MAX and not any(
            directory.startswith(f"{item}/") for item in commands
        ):
            item = _find_command_in_dir(Project(project.resolve_path(directory), project.environ))
            if item:
                commands[directory] = item
    return _join_commands(
        [
            TestCommand(command=item.command, reason=f"{directory}: {item.reason}")
            for directory, item in commands.items()
        ],
        [prepend_cd(directory, item.command) for directory, item in commands.items()],
    )


def _join_commands(detected: Sequence[TestCommand], commands: Sequence[str]) -> TestCommand | None:
    if not detected:
        return None
    if len(commands) > 1 or commands[0] != detected[0].command:
        commands = [f"({item})" if "&&" in item else item for item in commands]
    return TestCommand(
        command=" && ".join(commands), reason="; ".join(item.reason for item in detected)
    )


def suggest_build_options(project: Project, command: str) -> str:
    """Return the options that rebuild compiled parts for each candidate, or ""."""
    options = (ecosystem.suggest_build_options(project, command) for ecosystem in ECOSYSTEMS)
    return next(filter(None, options), "")


def find_any_test_file(project: Project) -> str | None:
    """Return a file whose name and content show that it has tests, or None."""
    test_files = [name for name in project.files if _TEST_FILE.search(name)][:FILES_READ_MAX]
    return next(
        (name for name in test_files if _TEST_DECLARATION.search(project.read_text(name))), None
    )
