"""Count the assertions that a change removes from test files.

The count approximates how many checks run. A call of a helper counts what the helper asserts, and
a loop over a literal table counts once for each row, so that refactoring loses nothing. A check
that cannot run or cannot fail does not count.
"""

from __future__ import annotations

import functools
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from itertools import islice

from waggle.testrunner.ecosystems.inspection import python_assertions, token_assertions
from waggle.testrunner.ecosystems.inspection.comments import SOURCE_BYTES_MAX, parse_python
from waggle.testrunner.ecosystems.inspection.dialects import DIALECTS
from waggle.testrunner.ecosystems.inspection.scopes import Scope, Use

HELPER_FILES_MAX = 60
"""Maximum number of unchanged files that are searched for helpers that changed tests call."""
CALL_DEPTH_MAX = 20
_TEST_DECLARATIONS = ("test", "it", "describe")
_PACKAGE_FILES = ("__init__", "index", "mod")
IMPLICIT_HELPERS = ("conftest", "spec_helper", "test_helper")
"""Names of files that runners load for the tests around them."""


def can_count_assertions(path: str) -> bool:
    """Return whether `path` is written in a language whose assertions are counted."""
    return posixpath.splitext(path)[1] in DIALECTS


def count_lost_assertions(
    before: Mapping[str, bytes],
    after: Mapping[str, bytes],
    unchanged: Collection[str],
    read: Callable[[str], bytes],
    prefetch: Callable[[Iterable[str]], Iterable[str]] = iter,
) -> int:
    """Return how many more assertions the test files `before` have than the test files `after`.

    The result is negative if they have fewer. Helpers are also looked up in the `unchanged` test
    files, whose content `read` returns. `prefetch` yields the paths that are about to be read.
    """
    old, new = (_read_scopes_by_file(files) for files in (before, after))
    called = {
        use.name for files in (old, new) for scope in _list_scopes(files) for use in scope.uses
    }
    called -= {scope.name for scope in _list_scopes(old)} & {s.name for s in _list_scopes(new)}
    candidates = _find_helper_files([*before.items(), *after.items()], unchanged)
    contents = {path: read(path) for path in prefetch(islice(candidates, HELPER_FILES_MAX))}
    helpers = _read_scopes_by_file(
        {path: content for path, content in contents.items() if _defines_any(path, content, called)}
    )
    old_count, new_count = _AssertionCounter(old, helpers), _AssertionCounter(new, helpers)
    # A function that no changed file calls may be called from elsewhere. It no longer counts if
    # it has just lost its last caller, or if it is new in a file that has tests of its own.
    external = {scope.name for _, scope in old_count.uncalled}
    old_names = {scope.name for scope in _list_scopes(old)}
    remaining = [
        (path, scope)
        for path, scope in new_count.uncalled
        if scope.name in external or (scope.name not in old_names and not new_count.has_tests(path))
    ]
    return old_count.count_assertions(old_count.uncalled) - new_count.count_assertions(remaining)


class _AssertionCounter:
    """Adds up the assertions of `files`, following calls into them and into `helpers`."""

    def __init__(
        self, files: Mapping[str, list[Scope]], helpers: Mapping[str, list[Scope]]
    ) -> None:
        self._files = files
        self._definitions: dict[str, list[tuple[str, Scope]]] = {}
        for path, scopes in {**files, **helpers}.items():
            for scope in scopes[1:]:
                self._definitions.setdefault(scope.name, []).append((path, scope))
        self._counts: dict[tuple[str, int], int] = {}
        self._called: set[tuple[str, int]] = set()
        functions = [(path, scope) for path, scopes in files.items() for scope in scopes]
        self._entries = [(path, scope) for path, scope in functions if scope.is_entry]
        for path, scope in functions:
            self._count_assertions_in_scope(path, scope, 0)
        self.uncalled = [
            (path, scope)
            for path, scope in functions
            if not scope.is_entry and (path, scope.position) not in self._called
        ]

    def has_tests(self, path: str) -> bool:
        """Return whether the file `path` declares tests, and does not only hold helpers."""
        top, *functions = self._files[path]
        is_declared = any(use.name in _TEST_DECLARATIONS for use in top.uses)
        return is_declared or any(function.is_entry for function in functions)

    def count_assertions(self, roots: list[tuple[str, Scope]]) -> int:
        """Return the assertions of all tests, plus those of the functions in `roots`."""
        return sum(
            self._count_assertions_in_scope(path, scope, 0)
            for path, scope in (*self._entries, *roots)
        )

    def _count_assertions_in_scope(self, path: str, scope: Scope, depth: int) -> int:
        key = (path, scope.position if scope.name else -1)
        if key not in self._counts and depth < CALL_DEPTH_MAX:
            self._counts[key] = 0  # what a recursive call counts
            counts = [
                use.repeats * self._count_assertions_for_use(path, scope, use, depth)
                for use in scope.uses
            ]
            self._counts[key] = sum(counts)
        return self._counts.get(key, 0)

    def _count_assertions_for_use(self, path: str, caller: Scope, use: Use, depth: int) -> int:
        suffix = posixpath.splitext(path)[1]
        definitions = self._definitions.get(use.name, [])
        local = [scope for defining_path, scope in definitions if defining_path == path]
        if local:
            earlier = [scope for scope in local if scope.position <= use.position]
            callee = earlier[-1] if earlier else local[0]
        else:
            definitions = [item for item in definitions if _is_same_language(item[0], suffix)]
            if not definitions or definitions[0][1].is_entry:
                return use.assertions
            path, callee = definitions[0]
        if callee is caller or callee.is_entry:
            return use.assertions
        self._called.add((path, callee.position))
        return self._count_assertions_in_scope(path, callee, depth + 1)


def _is_same_language(path: str, suffix: str) -> bool:
    return DIALECTS[posixpath.splitext(path)[1]].definition == DIALECTS[suffix].definition


def _read_scopes_by_file(files: Mapping[str, bytes]) -> dict[str, list[Scope]]:
    return {
        path: _read_scopes(posixpath.splitext(path)[1], content)
        for path, content in files.items()
        if can_count_assertions(path) and content
    }


@functools.lru_cache(maxsize=32)
def _read_scopes(suffix: str, content: bytes) -> list[Scope]:
    if len(content) > SOURCE_BYTES_MAX:  # too slow to lex, so comments and strings count too
        dialect, text = DIALECTS[suffix], content.decode(errors="replace")
        count = sum(len(re.findall(check, text)) for check in (dialect.assertion, dialect.failure))
        return [Scope("", 0, is_entry=True, uses=[Use("", 0, 1, count)])]
    if suffix == ".py" and (module := parse_python(content)):
        try:
            return python_assertions.read_scopes(module)
        except RecursionError, ValueError:  # nested too deeply, or an enormous integer
            return []
    return token_assertions.read_scopes(content.decode(errors="replace"), DIALECTS[suffix])


def _list_scopes(files: Mapping[str, list[Scope]]) -> list[Scope]:
    return [scope for scopes in files.values() for scope in scopes]


def _find_helper_files(tests: list[tuple[str, bytes]], paths: Collection[str]) -> Iterator[str]:
    """Yield the `paths` that one of `tests` names, or can use without naming."""
    identifiers = {
        word.decode() for _, content in tests for word in re.findall(rb"[\w-]+", content)
    }
    directories = {posixpath.dirname(path) for path, _ in tests}
    for path in sorted(filter(can_count_assertions, paths)):
        directory, name = posixpath.split(path)
        stem, suffix = posixpath.splitext(name)
        module = posixpath.basename(directory) if stem in _PACKAGE_FILES else stem
        if DIALECTS[suffix].shares_directory:
            if directory in directories or f"/{directory}".rpartition("/")[2] in identifiers:
                yield path
        elif module in identifiers or stem in IMPLICIT_HELPERS:
            yield path


def _defines_any(path: str, content: bytes, names: set[str]) -> bool:
    """Return whether `content` seems to define one of `names`. This is faster than parsing it."""
    pattern = DIALECTS[posixpath.splitext(path)[1]].definition
    matches = re.finditer(pattern, content[:SOURCE_BYTES_MAX].decode(errors="replace"))
    return any(match[match.lastindex or 0] in names for match in matches)
