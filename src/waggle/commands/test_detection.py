"""Detect a project's test commands, and tell the user what was found and what is left out."""

from __future__ import annotations

import json
from collections.abc import Collection, Sequence

from waggle.commands.context import Context
from waggle.commands.proposed_tests import EDIT_HINT, ProposedTests
from waggle.errors import WaggleError
from waggle.testrunner.changes.relative_paths import strip_leading_cd
from waggle.testrunner.discovery.detect import (
    PackageTests,
    find_package_tests,
    suggest_build_options,
)
from waggle.testrunner.discovery.proposal import UnrunCheck, propose_tests
from waggle.testrunner.ecosystems.project_files import Project
from waggle.utils.text import format_count, format_truncated_list, sanitize_line
from waggle.workqueue.settings import policy
from waggle.worktree import commits

LISTED_MAX = 6
"""Maximum number of checks that one warning names."""


def detect_test_commands(
    context: Context, near: str = "", setup: str | None = None
) -> tuple[str, ...]:
    """Detect the project's test commands, report them and return them.

    Tests in the directory `near` are preferred. `setup` is the command that prepares them.
    """
    root = context.repository.work_tree
    packages = [package for package in find_packages(context, near, setup) if package.is_run]
    if root is None or not packages:
        message = (
            "no tests were found, so candidates will not be tested; specify a command with --test"
        )
        context.emit("warning", message)
        return ()
    for package in packages:
        context.emit("tests", package.reason, command=package.command)
        project = Project(root, context.environ).enter(package.directory)
        command = strip_leading_cd(package.directory, package.command)
        if build := suggest_build_options(project, command):
            message = "compiled code is tested as it is built now; if agents may change it, pass"
            context.emit("warning", f"{message} {build}")
    return tuple(context.make_command_portable(package.command) for package in packages)


def find_packages(context: Context, near: str, setup: str | None) -> list[PackageTests]:
    """Return the tests of the committed packages in the project around the directory `near`."""
    root = context.repository.work_tree
    if root is None:
        return []
    try:
        files = commits.list_file_changes(context.repository, None, "HEAD")
    except WaggleError:  # there is no commit yet
        files = []
    tracked = [file.path for file in files]
    return find_package_tests(Project(root, context.environ), near, setup, tracked)


def read_committed_policy(context: Context) -> policy.WorkPolicy:
    """Return the settings in the last commit, or the defaults if there are no valid ones."""
    try:
        return policy.read_policy(context.repository, "HEAD").policy
    except WaggleError:  # There is no commit yet, or a run will report the invalid settings.
        return policy.WorkPolicy()


def list_service_keys(settings: policy.WorkPolicy) -> set[str | int]:
    """Return the port and the kind, or else the name, of each service in `settings`."""
    services = settings.services.items()
    return {key for name, item in services for key in (item.kind or name, item.usual_port)}


def propose_test_settings(
    context: Context,
    commands: Sequence[str] | None = None,
    setup: str | None = None,
    services: Collection[str | int] = (),
) -> ProposedTests | None:
    """Return the settings that add the project's other checks to `commands` and `setup`.

    Both default to what a run would use. `services` are the kinds, names and ports of those that
    are about to be declared. Return None in a bare repository.
    """
    root = context.repository.work_tree
    if root is None:
        return None
    configured = read_committed_policy(context)
    setup = setup or configured.setup
    packages = find_packages(context, "", setup)
    if commands is None:
        commands = configured.tests or [package.command for package in packages if package.is_run]
    tests = tuple(command for command in commands if command not in configured.slow_tests)
    proposal = propose_tests(
        Project(root, context.environ),
        packages,
        tests=tests,
        setup=setup,
        slow_tests=configured.slow_tests,
        services={*services, *list_service_keys(configured)},
        commands_max=policy.COMMANDS_MAX,
    )
    added = tuple(_describe_check(check) for check in proposal.unrun if not check.obstacle)
    changes = {"tests": proposal.tests} if added else {}
    changed_setup = {"setup": proposal.setup} if proposal.setup != setup else {}
    return ProposedTests(
        tests=proposal.tests,
        setup=proposal.setup,
        toml="".join(  # JSON's strings and lists are also TOML's
            f"{name} = {json.dumps(value, ensure_ascii=False)}\n"
            for name, value in {**changes, **changed_setup}.items()
        ),
        added=added,
        untranslated=tuple(_describe_check(check) for check in proposal.unrun if check.obstacle),
    )


def _describe_check(check: UnrunCheck) -> str:
    details = sanitize_line("; ".join(filter(None, (check.source, check.obstacle))))
    return f"`{sanitize_line(check.name, 100)}` ({details})"


def describe_unrun_checks(proposal: ProposedTests | None) -> list[tuple[str, str]]:
    """Return a warning and its next step for the checks that can be added, and for the others."""
    if proposal is None:
        return []
    groups = (
        (proposal.added, f"To change that, {EDIT_HINT}:\n{proposal.toml.rstrip()}"),
        (proposal.untranslated, f"Add an equivalent command to `tests` in {policy.POLICY_FILE}."),
    )
    return [(_format_unrun_checks(names), next_step) for names, next_step in groups if names]


def _format_unrun_checks(names: Sequence[str]) -> str:
    listed = format_truncated_list(names, LISTED_MAX, 300)
    return f"waggle does not run {format_count(len(names), 'check')} of this project: {listed}"


def announce_unrun_checks(
    context: Context, commands: Sequence[str], setup: str | None = None
) -> None:
    """Warn about the project's checks that neither the test `commands` nor `setup` run."""
    proposal = propose_test_settings(context, commands, setup)
    for message, next_step in describe_unrun_checks(proposal):
        for line in (message, *next_step.splitlines()):  # an event is shown on one line
            context.emit("warning", line)
