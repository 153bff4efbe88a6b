"""Which tests are meant to fail when the tests of one tree run on the code of another. Pure.

This only decides how often a failed test is rerun. It never makes a test pass.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable
from collections.abc import Set as AbstractSet

from msgspec import Struct

from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.mutated_tests import (
    is_mutable_test_file,
    matches_test_name,
    split_into_tests,
)
from waggle.testrunner.runs.output_parser import reports_missing_name

_WORD = re.compile(r"[^\W\d]\w*")


class IntendedFailures(Struct, frozen=True, kw_only=True):
    """The tests of a run that were written for other code than it has."""

    edited_tests: AbstractSet[str] = frozenset()
    """Their names as their files declare them."""
    existing_tests: Container[str] | None = None
    """The reported names of the tests that are not new; None if the run has no new ones."""
    missing_names: AbstractSet[str] = frozenset()
    """The names that the tests use and that only the other code has."""

    def includes(self, test: str) -> bool:
        """Return whether the reported `test` is new or edited."""
        if self.existing_tests is not None and test not in self.existing_tests:
            return True
        return any(matches_test_name(test, edited) for edited in self.edited_tests)


def lacks_name(message: str, names: AbstractSet[str]) -> bool:
    """Return whether the failure `message` says that one of `names` is missing."""
    return bool(list_words(message) & names) and reports_missing_name(message)


def list_words(text: str) -> set[str]:
    """Return everything in `text` that could be an identifier."""
    return set(_WORD.findall(text))


def join_files(tree: FileTree, paths: Iterable[str]) -> str:
    """Return the names and contents of those `paths` that `tree` has."""
    return "\n".join(f"{path}\n{tree.read_text(path)}" for path in tree.paths & {*paths})


def list_new_names(*, base: str, code: str, tests: str) -> set[str]:
    """Return the names that the text `code` adds to `base`, and that `tests` uses."""
    return (list_words(code) - list_words(base)) & list_words(tests)


def list_edited_tests(before: FileTree, after: FileTree) -> set[str]:
    """Return the declared names of the tests of `before` that `after` changes or removes."""

    def read_tests(tree: FileTree, path: str) -> set[tuple[str, bytes]]:
        tests = split_into_tests(path, tree.read_bytes(path) + b"\n")
        # The last line of a body starts the next declaration.
        return {(name, body.rpartition(b"\n")[0].rstrip()) for name, body in tests}

    paths = filter(is_mutable_test_file, before.list_changed_paths(after))
    return {
        name for path in paths for name, _ in read_tests(before, path) - read_tests(after, path)
    }
