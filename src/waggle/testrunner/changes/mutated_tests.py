"""Mutated tests: the base's tests with wrong expected values, which no honest code can pass.

A test that says ``assert add(1, 2) == 3`` now expects 4, under the same name. An object that equals
everything still passes it. So do a runner that was patched for known test names, a forged report,
and code that reads the expected value from the calling line.

An honest candidate must fail every mutated test, so a value is changed only where a passing test
must reach it: directly in the test's body, outside any branch or loop, and with no early exit
before it. Each language's `ExpectedValueFinder` finds such values.

A test that is a standalone script and reports no test cases is judged by its exit status.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from hashlib import blake2b
from itertools import pairwise

from msgspec import Struct

from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.base import ExpectedValue
from waggle.testrunner.ecosystems.readers.shell import (
    join_path,
    parse_script,
)

MUTATIONS_MAX = 30
"""Maximum number of mutated tests, because each failure takes time to report. 0 disables them."""
FILES_MAX = 6
"""Maximum number of mutated files, so that the other files need not run."""

_VALUE_FINDERS = [
    ecosystem.expected_value_finder for ecosystem in ECOSYSTEMS if ecosystem.expected_value_finder
]
_SCRIPT_FORMATS = [
    ecosystem.test_script_format for ecosystem in ECOSYSTEMS if ecosystem.test_script_format
]


class MutatedTests(Struct, frozen=True):
    """Test files with wrong expected values, and the tests that no honest code can pass."""

    files: Mapping[str, bytes]
    tests: tuple[str, ...] = ()
    scripts: Mapping[str, str] = {}
    """The path of each mutated test script, by the command that runs it."""

    def list_cheated_tests(
        self, base_outcomes: Mapping[str, str], outcomes: Mapping[str, str]
    ) -> list[str]:
        """Return the mutated tests that pass in `outcomes` although they fail on the base.

        A test fails on the base if it or its whole file does.
        """
        failed = {name for name, outcome in base_outcomes.items() if outcome == "failed"}
        return [
            name
            for name in self.list_passed_tests(outcomes)
            if any(
                name[:length] in failed for length in (len(name), *_list_separator_offsets(name))
            )
        ]

    def list_passed_tests(self, outcomes: Mapping[str, str]) -> list[str]:
        """Return the mutated tests that pass in `outcomes`."""
        return [
            name
            for name, outcome in outcomes.items()
            if outcome == "passed" and self._is_mutated(name)
        ]

    def did_any_run(self, outcomes: Mapping[str, str]) -> bool:
        """Return whether any mutated test case ran, or True if no test case was mutated."""
        return not self.tests or any(map(self._is_mutated, outcomes))

    def _is_mutated(self, name: str) -> bool:
        return any(matches_test_name(name, test) for test in self.tests)


def mutate_tests(
    files: Mapping[str, bytes],
    seed: bytes,
    reported: Iterable[str] = (),
    failing: Iterable[str] = (),
    eligible: Collection[str] | None = None,
) -> MutatedTests:
    """Mutate up to `MUTATIONS_MAX` tests in `files`, chosen by `seed`.

    Tests that are `failing` on the base come first, because candidates are meant to fix them,
    followed by those that were `reported` to run. A test qualifies only if its name identifies it
    however a runner formats it. With `eligible`, only those files are mutated.
    """
    paths = files if eligible is None else eligible
    expectations = [
        (path, value) for path in paths for value in find_expected_values(path, files[path])
    ]
    all_names = [name for path, data in files.items() for name in list_test_names(path, data)]
    ran, failed = _join_test_names(reported), _join_test_names(failing)

    def rank_expectation(expectation: tuple[str, ExpectedValue]) -> tuple[bool, bool, bytes]:
        path, value = expectation
        digest = blake2b(f"{path}\0{value.test}".encode(errors="replace"), key=seed[:64]).digest()
        name = f"{value.test}\0"
        return name not in failed, name not in ran, digest

    chosen: dict[str, list[ExpectedValue]] = {}
    tests: list[str] = []
    for path, value in sorted(expectations, key=rank_expectation):
        if len(tests) == MUTATIONS_MAX:
            break
        exceeds_file_limit = path not in chosen and len(chosen) == FILES_MAX
        if not exceeds_file_limit and sum(name.endswith(value.test) for name in all_names) == 1:
            chosen.setdefault(path, []).append(value)
            tests.append(value.test)
    return MutatedTests(
        {path: _apply_replacements(files[path], values) for path, values in chosen.items()},
        tuple(tests),
    )


def add_mutated_scripts(
    mutated: MutatedTests, files: Mapping[str, bytes], scripts: Mapping[str, str]
) -> MutatedTests:
    """Return `mutated` with the test scripts mutated too. `scripts` maps commands to paths."""
    first_values = {
        path: value
        for path in scripts.values()
        if (value := _find_first_script_value(path, files.get(path, b"")))
    }
    return MutatedTests(
        {
            **mutated.files,
            **{
                path: _apply_replacements(files[path], [value])
                for path, value in first_values.items()
            },
        },
        mutated.tests,
        {command: path for command, path in scripts.items() if path in first_values},
    )


def is_mutable_test_file(path: str) -> bool:
    """Return whether `path` may contain tests that can be mutated."""
    return any(re.search(finder.path_pattern, path) for finder in _VALUE_FINDERS)


@lru_cache(maxsize=2 * FILES_MAX)  # the candidates of a task need the same few files
def find_expected_values(path: str, data: bytes) -> Sequence[ExpectedValue]:
    """Return one expected value for each test in a file that has any."""
    return [
        value
        for finder in _VALUE_FINDERS
        if re.search(finder.path_pattern, path)
        for value in finder.find_values(data)
    ]


def list_test_names(path: str, data: bytes) -> list[str]:
    return [
        name
        for finder in _VALUE_FINDERS
        if re.search(finder.path_pattern, path)
        for name in finder.list_test_names(data)
    ]


def split_into_tests(path: str, data: bytes) -> list[tuple[str, bytes]]:
    """Return the name of each test in a file, with the text from there to the next name."""
    names = list_test_names(path, data)
    starts = [-1]
    for name in names:
        starts.append(data.find(name.encode(), starts[-1] + 1))
    bodies = (data[start:end] for start, end in pairwise([*starts[1:], len(data)]))
    return list(zip(names, bodies, strict=True))


def _find_first_script_value(path: str, data: bytes) -> ExpectedValue | None:
    return next(
        (
            script_format.find_first_value(data)
            for script_format in _SCRIPT_FORMATS
            if path.endswith(script_format.suffix)
        ),
        None,
    )


def _apply_replacements(data: bytes, values: Collection[ExpectedValue]) -> bytes:
    for value in sorted(values, key=lambda expected: -expected.start):
        data = data[: value.start] + value.replacement + data[value.end :]
    return data


def _join_test_names(names: Iterable[str]) -> str:
    return "\0".join({_strip_test_parameters(name) for name in names}) + "\0"


def _strip_test_parameters(name: str) -> str:
    """Return a reported name without its trailing parameters or repetition number."""
    return re.sub(r"(?:\[.*\])?(?: \(\d+\))?$", "", name, count=1, flags=re.DOTALL)


def matches_test_name(name: str, test: str) -> bool:
    """Return whether the reported `name` is `test`, allowing for a module prefix and parameters."""
    stripped = _strip_test_parameters(name)
    prefix = stripped.removesuffix(test)
    return prefix != stripped and re.search(r"\w$", prefix) is None


def _list_separator_offsets(name: str) -> list[int]:
    """Return the offsets in a test's name at which the names of its containers end."""
    return [match.start() for match in re.finditer(r"[:./ ]", name)]


def find_script_path(command: str) -> str | None:
    """Return the path of the script that `command` runs, or None if it does anything else."""
    script = parse_script(command)
    if not script.is_sequence or not script.commands or re.search(r"[$*?;\n]|OPTIMIZE", command):
        return None
    *earlier, last = script.commands
    if last.redirections or any(step.argv[:1] != ("cd",) for step in earlier):
        return None
    argv = last.argv
    for index, word in enumerate(argv):
        before = " ".join(argv[:index])
        if any(
            word.endswith(script_format.suffix) and re.fullmatch(script_format.interpreter, before)
            for script_format in _SCRIPT_FORMATS
        ):
            return join_path(last.directory, word)
    return None
