"""Detect how an unfamiliar project runs its tests, so that a race does not need ``--test``.

Tests run without network access, in a clean checkout at the same path. Files that git ignores, such
as installed packages and build output, are mounted into it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping

from msgspec import Struct, structs

from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.changes.relative_paths import list_ancestors, prepend_cd
from waggle.testrunner.discovery.check_trace import (
    CheckTracer,
    Invocation,
    is_within,
    mark_as_checks,
    split_script,
)
from waggle.testrunner.ecosystems import ECOSYSTEMS, MARKERS
from waggle.testrunner.ecosystems.base import Ecosystem, TestCommand
from waggle.testrunner.ecosystems.project_files import AUXILIARY_DIR, Project, is_skipped_path

COMMANDS_MAX = 12
"""Maximum number of detected commands. The tests of further packages are only named."""
PACKAGES_MAX = 100
"""Maximum number of directories that are searched for tests, shallowest first."""
FILES_READ_MAX = 50
"""Maximum number of files that are read to check whether they contain tests."""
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


class PackageTests(Struct, frozen=True, kw_only=True):
    """The tests of one language in one directory."""

    directory: str
    command: str
    """The command, to be run in the repository's root."""
    reason: str
    ecosystem: str = ""
    """Tells the suites of one directory apart."""
    is_run: bool = True
    """False if they cannot run here yet, or there are too many packages. Tell the user then."""
    install: str = ""
    """The command that installs their missing dependencies, to be run in `directory`."""
    obstacle: str = ""
    """Why they cannot run here, unless `install` fixes that."""


def find_package_tests(
    project: Project, near: str = "", setup: str | None = None, tracked: Collection[str] = ()
) -> list[PackageTests]:
    """Return the tests of the nearest project at or above `near`, and of every package in it.

    `setup` is the command that prepares them. If the `tracked` files are known, only they mark a
    package. This may start the user's own tools to see what is installed, but never the project's
    code.
    """
    for top in list_ancestors(near):
        if (not top or project.enter(top).find_existing(*MARKERS)) and (
            found := _find_tests_below(project, top, setup, tracked or project.files)
        ):
            return found
    fallback = _find_fallback_command(project)
    return [_locate_tests("", "", fallback, setup)] if fallback else []


def find_test_command(root: str, environ: Mapping[str, str]) -> PackageTests | None:
    """Return the main tests of the project in `root`, or None if it has none."""
    return next(iter(find_package_tests(Project(root, environ))), None)


def _find_tests_below(
    project: Project, top: str, setup: str | None, paths: Collection[str]
) -> list[PackageTests]:
    """Return a command for each package in `top` whose tests no earlier command runs."""
    tracer = CheckTracer(project)
    found: list[PackageTests] = []
    running: list[Invocation] = []
    for directory in _list_package_dirs(top, paths):
        if found and AUXILIARY_DIR.search(directory.removeprefix(top)):
            break
        package = project.enter(directory)
        for ecosystem, detected in _find_commands_in_dir(package):
            tests = _locate_tests(top, directory, detected, setup)
            tests = structs.replace(tests, ecosystem=ecosystem.name)
            invocations = mark_as_checks(tracer.trace_script(tests.command))
            if found and tracer.is_covered(invocations, running):
                continue
            # The main tests of a project run even if they cannot, so that the reason is reported.
            is_main = not any(is_within(directory, other.directory) for other in found)
            if not (is_main or detected.combinable):
                if not _has_tests(ecosystem, package):
                    continue
                install = ecosystem.find_setup_command(package) or ""
                if not _is_installed_by(setup, directory, install):
                    obstacle = "" if install else "its tools or dependencies are not installed"
                    tests = structs.replace(tests, is_run=False, install=install, obstacle=obstacle)
            found.append(tests)
            running += invocations
    return _limit_commands(found, top)


def _list_package_dirs(top: str, paths: Collection[str]) -> list[str]:
    """Return `top` and the packages below it: parents first, and examples and the like last."""
    directories = {os.path.dirname(path) for path in paths if os.path.basename(path) in MARKERS}
    below = [
        name for name in directories - {top} if is_within(name, top) and not is_skipped_path(name)
    ]
    below.sort(
        key=lambda name: (bool(AUXILIARY_DIR.search(name[len(top) :])), name.count("/"), name)
    )
    return [top, *below[:PACKAGES_MAX]]


def _locate_tests(top: str, directory: str, tests: TestCommand, setup: str | None) -> PackageTests:
    """Return `tests` as they run from the root, in the environment that `setup` gives them."""
    reason = tests.reason
    if directory != top:
        reason = f"{directory}: {reason}"
        setup = " && ".join(_list_setup_steps(setup, directory))
    command = prepend_cd(directory, adapt_to_setup(setup, tests.command))
    return PackageTests(directory=directory, command=command, reason=reason)


def _list_setup_steps(setup: str | None, directory: str) -> list[str]:
    return [step.command for step in split_script(setup or "") if step.directory == directory]


def _is_installed_by(setup: str | None, directory: str, install: str) -> bool:
    """Return whether `setup` runs the program of `install`, if known, in `directory`."""
    return any(install.partition(" ")[0] in step for step in _list_setup_steps(setup, directory))


def _has_tests(ecosystem: Ecosystem, package: Project) -> bool:
    sources = [name for name in package.files if name.endswith(ecosystem.source_suffixes)]
    if ecosystem.restore_inline_tests is None:
        return any(map(is_test_path, sources))
    texts = map(package.read_text, sources[:FILES_READ_MAX])
    return any(re.search(ecosystem.test_declaration_pattern, text) for text in texts)


def _limit_commands(found: list[PackageTests], top: str) -> list[PackageTests]:
    """Keep within `COMMANDS_MAX`. The tests in `top` are better than an arbitrary selection."""
    run = [tests for tests in found if tests.is_run]
    if len(run) <= COMMANDS_MAX:
        return found
    kept = [tests for tests in run if tests.directory == top] or run[:COMMANDS_MAX]
    return [structs.replace(tests, is_run=tests in kept) for tests in found]


def adapt_to_setup(setup: str | None, command: str) -> str:
    """Return the test command, adjusted to use the environment that `setup` creates."""
    for ecosystem in ECOSYSTEMS if setup else ():
        command = ecosystem.adapt_to_setup(setup or "", command)
    return command


def _find_commands_in_dir(project: Project) -> Iterator[tuple[Ecosystem, TestCommand]]:
    """Yield the command of each ecosystem that has tests in the project's root directory."""
    marked = [item for item in ECOSYSTEMS if project.find_existing(*item.markers)]
    if not marked and (fallback := _find_fallback_command(project, top_level_only=True)):
        yield Ecosystem(), fallback
    yield from ((item, tests) for item in marked if (tests := item.find_test_command(project)))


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
