"""Detect a project's test commands, and tell the user what was found."""

from __future__ import annotations

import os

from waggle.commands.context import Context
from waggle.errors import WaggleError
from waggle.testrunner.detect import (
    adapt_to_setup,
    find_nearest_test_command,
    suggest_build_options,
)
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.relative_paths import prepend_cd
from waggle.workqueue import policy


def detect_test_commands(
    context: Context, near: str = "", setup: str | None = None
) -> tuple[str, ...]:
    """Detect the project's test command, report it and return it.

    Tests in the directory `near` are preferred. `setup` is the command that prepares them.
    """
    root = context.repository.work_tree
    directory, detected = (
        find_nearest_test_command(root, near, context.environ) if root else ("", None)
    )
    if root is None or detected is None:
        message = (
            "no tests were found, so candidates will not be tested; specify a command with --test"
        )
        context.emit("warning", message)
        return ()
    command = prepend_cd(directory, adapt_to_setup(setup, detected.command))
    context.emit("tests", detected.reason, command=command)
    _note_configured_tests(context, command)
    project = Project(os.path.join(root, directory), context.environ)
    if build := suggest_build_options(project, detected.command):
        message = "compiled code is tested as it is built now; if agents may change it, pass"
        context.emit("warning", f"{message} {build}")
    return (context.make_command_portable(command),)


def _note_configured_tests(context: Context, detected: str) -> None:
    """Point out that the queue's settings name other tests than the `detected` command."""
    try:
        configured = policy.read_policy(context.repository, "HEAD").policy.tests
    except WaggleError:  # The queue reports invalid settings when it needs them.
        return
    if configured and configured != (detected,):
        message = f"the tests in {policy.POLICY_FILE} differ, and apply only to `waggle work`"
        context.emit("warning", f"{message}; pass --test to choose the command")
