"""Guess from names which of several test commands a test file belongs to."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Collection

from waggle.base.utils.globs import compile_globs
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.inspection.checks import LINTERS, TEST_RUNNERS, identify_tool
from waggle.testrunner.ecosystems.readers.shell import (
    parse_script,
)

_STATIC_CHECK = re.compile(
    rf"(?<!--)\b(?:{'|'.join(LINTERS)}|\w*lint|\w*fmt|format|typecheck)\b(?!/)"
)
"""Matches a known linter, or a program or task that is named like one."""
_PLUMBING = ("cd", "set", "export", "echo", "printf", "tee", "exit")
_RUNS_TESTS = re.compile(r"(?<![\w-])(?:test|spec)(?![\w/-])|\.sh\b|&&|[;|]")
"""Matches a step that may run tests, if only through a script in its arguments."""
_TEST_FILE_NAME = re.compile(
    r"(?:^|[/._-])(?:tests?|spec)(?:[._-][^/]*)?\.\w+$|[a-z](?:Tests?|IT|Spec)\.\w+$"
)
_FILE_OF_TESTS = re.compile(r"\.(?:test|spec)\.\w+$")
_COLLECTED_PATHS = compile_globs(tuple(glob for item in ECOSYSTEMS for glob in item.test_globs))
_NAMED_WITHOUT_FILE = ("_test.go", ".rs")
"""Go and Rust report tests by package and module."""


def list_working_steps(command: str, ignored: Collection[str] = ()) -> list[str]:
    """Return the simple commands of `command`, except for plumbing and the `ignored` programs.

    What the shell reader does not understand counts as work.
    """
    skipped = {*_PLUMBING, *ignored}
    script = parse_script(command)
    steps = [step.argv for step in script.commands if step.argv and step.argv[0] not in skipped]
    if not script.is_complete:
        steps.append(("sh",))
    return list(map(shlex.join, steps))


def is_static_check(command: str) -> bool:
    """Return whether `command` only lints, formats or type-checks."""
    steps = list_working_steps(command)
    return bool(steps) and all(
        _STATIC_CHECK.search(step)
        and not _RUNS_TESTS.search(step)
        and identify_tool(step)[0] not in TEST_RUNNERS
        for step in steps
    )


def is_named_like_test(path: str) -> bool:
    """Return whether `path` is named like a file of tests, as opposed to their data and helpers."""
    return _TEST_FILE_NAME.search(path) is not None


def holds_tests(path: str, text: str, names: Collection[str]) -> bool:
    """Return whether the test code `text` at `path` has tests, as opposed to only helpers.

    `names` are those of the functions in it that may be tests.
    """
    for ecosystem in ECOSYSTEMS:
        if ecosystem.test_declaration_pattern and path.endswith(ecosystem.source_suffixes):
            # A base class or a fixture for all tests looks like a declaration, but has no test.
            has_names = any(name != "TestMain" for name in names)
            may_lack_names = not ecosystem.expected_value_finder or _FILE_OF_TESTS.search(path)
            is_declared = re.search(ecosystem.test_declaration_pattern, text)
            return bool(is_declared and (has_names or may_lack_names))
    return _COLLECTED_PATHS.fullmatch(path) is not None


def is_named_like_test_case(function: str) -> bool:
    """Return whether a `function` in a test file is a test by its name alone."""
    return re.fullmatch(r"[Tt]est(?!Main$)\w+", function) is not None


def has_reported_tests_in_file(path: str, test_names: str) -> bool:
    """Return whether tests of the file `path` are among `test_names`, one name to a line."""
    stem = re.escape(posixpath.splitext(posixpath.basename(path))[0])
    is_named = re.search(rf"(?<![\w-]){stem}(?![\w-])", test_names) is not None
    return is_named or path.endswith(_NAMED_WITHOUT_FILE)
