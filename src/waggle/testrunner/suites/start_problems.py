"""Tell a test that cannot start from one that fails because the work has not been done."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence

from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.ecosystems.readers.shell import parse_script
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.environment_errors import UnexplainedFailure
from waggle.testrunner.runs.output_parser import TestOutput, reports_missing_name
from waggle.testrunner.runs.runner import TestEnvironment, TestRun

_NOT_FOUND = re.compile(r"(?i)no such file|not found|can(?:not|'t) (?:open|find)|could not open")
_NO_MODULE = re.compile(r"No module named '?([\w.]+)")
_NOT_EXECUTED = frozenset({126, 127})
"""How a shell reports that it could not start a program."""


def explain_start_problem(env: TestEnvironment, test_run: TestRun, missing: Sequence[str]) -> str:
    """Return why `test_run` failed, if no change to the code would help, or else "".

    `missing` are the tests that its command names and that its commit lacks.
    """
    output = runner.parse_run_output(test_run)
    if test_run.ended.timed_out or output.has_pass_or_assertion_failure:
        return ""  # making it faster may be the goal
    if problem := _explain_missing_test(output, missing):
        return problem
    blocker = runner.find_run_blocker(env, test_run)
    if blocker is None or not blocker.is_fatal or isinstance(blocker, UnexplainedFailure):
        return _explain_hidden_file(output)
    # The work may be to write that module, or to add that dependency.
    if _was_started(test_run, output) and reports_missing_name(output.text):
        return ""
    return blocker.message


def _explain_missing_test(output: TestOutput, missing: Sequence[str]) -> str:
    for path in missing:
        if _was_not_found(path, output):
            return f"the commit has no file {path}"
    if module := _find_missing_test_module(output.command, output.text):
        return f"the commit has no test module {module}"
    if output.found_no_tests:
        return "it found no test to run"
    return ""


def _was_not_found(path: str, output: TestOutput) -> bool:
    name = posixpath.basename(path)
    return any(name in line and _NOT_FOUND.search(line) for line in output.text.splitlines())


def _was_started(test_run: TestRun, output: TestOutput) -> bool:
    """Return whether the program or the module that the command itself names was there."""
    if test_run.ended.exit in _NOT_EXECUTED:
        return False
    return set(output.command.split()).isdisjoint(_NO_MODULE.findall(output.text))


def _find_missing_test_module(command: str, output: str) -> str:
    """Return a module of tests that `command` names and that its `output` could not find."""
    for module in _NO_MODULE.findall(output):
        is_named = any(f"{word}.".startswith(f"{module}.") for word in command.split())
        if is_named and is_test_path(module.replace(".", "/") + ".py"):
            return str(module)
    return ""


def _explain_hidden_file(output: TestOutput) -> str:
    """Return which argument outside the repository the command could not open, if any."""
    for command in parse_script(output.command).commands:
        for path in command.argv[1:]:
            if path.startswith(("/", "~", "$HOME")) and _was_not_found(path, output):
                return f"it cannot open {path}, which a sandbox shows only with --readable"
    return ""
