"""Guess from names which of several test commands a test file belongs to."""

from __future__ import annotations

import posixpath
import re

_STATIC_CHECK = re.compile(
    r"\b(?:\w*lint|\w*fmt|format|typecheck|ruff|flake8|mypy|pyright|black|isort|prettier|tsc"
    r"|clippy|vet|staticcheck|rubocop|shellcheck)\b"
)
_RUNS_TESTS = re.compile(r"(?<![\w-])(?:test|spec)(?![\w/-])|\.sh\b")
_TEST_FILE_NAME = re.compile(
    r"(?:^|[/._-])(?:tests?|spec)(?:[._-][^/]*)?\.\w+$|[a-z](?:Tests?|IT|Spec)\.\w+$"
)
_NAMED_WITHOUT_FILE = ("_test.go", ".rs")
"""Go and Rust report tests by package and module."""


def is_static_check(command: str) -> bool:
    """Return whether `command` only lints, formats or type-checks."""
    steps = re.split(r"&&|;|\|\|", command)
    return all(_STATIC_CHECK.search(step) and not _RUNS_TESTS.search(step) for step in steps)


def is_named_like_test(path: str) -> bool:
    """Return whether `path` is named like a file of tests, as opposed to their data and helpers."""
    return _TEST_FILE_NAME.search(path) is not None


def is_named_like_test_case(function: str) -> bool:
    """Return whether a `function` in a test file is a test by its name alone."""
    return re.fullmatch(r"[Tt]est(?!Main$)\w+", function) is not None


def has_reported_tests_in_file(path: str, test_names: str) -> bool:
    """Return whether tests of the file `path` are among `test_names`, one name to a line."""
    stem = re.escape(posixpath.splitext(posixpath.basename(path))[0])
    is_named = re.search(rf"(?<![\w-]){stem}(?![\w-])", test_names) is not None
    return is_named or path.endswith(_NAMED_WITHOUT_FILE)
