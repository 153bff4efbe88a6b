"""Tell a test that cannot start from one that fails because the work has not been done."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence

from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.testrunner.changes.path_classifier import is_test_path
from waggle.testrunner.ecosystems.base import MissingTarget
from waggle.testrunner.ecosystems.readers.shell import parse_script
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.output_parser import TestOutput
from waggle.testrunner.runs.runner import TestEnvironment, TestRun

_NOT_FOUND = re.compile(r"(?i)no such file|not found|can(?:not|'t) (?:open|find)|could not open")
_NO_MODULE = re.compile(r"No module named '?([\w.]+)")
_NOT_EXECUTED = frozenset({126, 127})
"""How a shell reports that it could not start a program."""


def explain_start_problem(
    env: TestEnvironment, test_run: TestRun, missing: Sequence[str], *, may_be_work: bool
) -> str:
    """Return why `test_run` failed, if no change to the code would help, or else "".

    `missing` are the tests that its command names and that its commit lacks. With `may_be_work`,
    agents may write what the command runs.
    """
    output = runner.parse_run_output(test_run)
    if test_run.ended.timed_out or output.has_pass_or_assertion_failure:
        return ""  # making it faster may be the goal
    problem = _explain_missing_file(output, missing) or _explain_hidden_file(output)
    if problem or may_be_work:
        return problem
    # Anything else that is missing may be the work, such as a module or a fallback for a service.
    blocker = runner.find_run_blocker(env, test_run)
    if isinstance(blocker, MissingTarget) or (blocker and test_run.ended.exit in _NOT_EXECUTED):
        return blocker.message
    if module := _find_missing_module(output):
        return f"there is no module {module}"
    return "it found no test to run" if output.found_no_tests else ""


def _explain_missing_file(output: TestOutput, missing: Sequence[str]) -> str:
    for path in missing:
        if _was_not_found(path, output):
            return f"the commit has no file {path}"
    return ""


def _was_not_found(path: str, output: TestOutput) -> bool:
    name = posixpath.basename(path)
    return any(name in line and _NOT_FOUND.search(line) for line in output.text.splitlines())


def _find_missing_module(output: TestOutput) -> str:
    """Return the module that the command runs, or a module of tests in it, if that is missing."""
    words = output.command.split()
    for module in _NO_MODULE.findall(output.text):
        named = [index for index, word in enumerate(words) if f"{word}.".startswith(f"{module}.")]
        is_run = any(words[index - 1] == "-m" for index in named)
        if is_run or (named and is_test_path(module.replace(".", "/") + ".py")):
            return str(module)
    return ""


def _explain_hidden_file(output: TestOutput) -> str:
    """Return which argument outside the repository the command could not open, if any."""
    for command in parse_script(output.command).commands:
        for path in command.argv[1:]:
            if path.startswith(("/", "~", "$HOME")) and _was_not_found(path, output):
                lead = f"it cannot open {path}. If that exists, share it with"
                return advise_access(lead, Grant("read"))
    return ""
