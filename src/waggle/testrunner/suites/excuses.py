"""Decide which failures of the target are excused, on evidence. Pure.

A test that fails because the set-up is wrong fails with every change too, so it checks nothing. Its
error can have any text, so a failure is excused only if something shows that the set-up works.
"""

from __future__ import annotations

import glob
import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from collections.abc import Set as AbstractSet

import msgspec

from waggle.core.votes.verdicts import NAME_CHARS_MAX, NAMES_MAX
from waggle.testrunner.suites.suite_run import SuiteRun

_DOTTED_NAME = re.compile(r"([\w.]+)\.\w+\.\w+")
"""Matches a module, a class and a method."""


def get_test_file(name: str) -> str:
    """Return the file, module or package of the test `name`, or `name` if it does not say."""
    if "::" in name:
        return name.partition("::")[0]
    dotted = _DOTTED_NAME.match(name)
    return dotted[1] if dotted else name


def find_isolated_failures(run: SuiteRun) -> frozenset[str]:
    """Return the failing tests of `run` in whose files most tests pass."""
    total = Counter(map(get_test_file, run.outcomes))
    passing = Counter(map(get_test_file, run.passing))
    working = {file for file, count in total.items() if 2 * passing[file] > count}
    return frozenset(name for name in run.failing_cases if get_test_file(name) in working)


def find_failures_without_evidence(
    run: SuiteRun,
    passed_earlier: AbstractSet[str],
    *,
    may_affect_single_tests: bool,
    has_machine_sign: bool,
) -> frozenset[str]:
    """Return the named failures of one command's `run` that may be the fault of the set-up.

    `passed_earlier` are the tests that passed here on another commit with the same settings. The
    set-up `may_affect_single_tests` if it has services or withholds secrets, which only some tests
    of a file need.
    """
    failures = run.failing_cases - run.passed_alone  # those have to keep passing alone
    if has_machine_sign:
        return failures
    failures -= passed_earlier
    if may_affect_single_tests:
        return failures
    return failures - find_isolated_failures(run)


def condense_test_names(names: Collection[str]) -> tuple[str, ...]:
    """Return as many names or globs as a verdict can hold, which together match all `names`."""
    if len(names) <= NAMES_MAX:
        return tuple(sorted(names))
    by_file: dict[str, list[str]] = {}
    for name in sorted(names):
        by_file.setdefault(get_test_file(name), []).append(name)
    if len(by_file) > NAMES_MAX:
        return (_build_glob(list(names)),)
    return tuple(map(_build_glob, by_file.values()))


def _build_glob(names: Sequence[str]) -> str:
    if len(names) == 1:
        return names[0]
    separator = "::" if "::" in names[0] else "."
    prefix = f"{get_test_file(names[0])}{separator}"
    while len(glob.escape(prefix)) >= NAME_CHARS_MAX or not all(
        name.startswith(prefix) for name in names
    ):
        prefix = prefix[:-1]
    return f"{glob.escape(prefix)}*"


def format_known_failures(listed: Iterable[str], names: Collection[str]) -> str:
    """Return the line of `.waggle.toml` that adds `names` to the `listed` known failures."""
    entries = dict.fromkeys([*listed, *condense_test_names(names)])
    values = ", ".join(msgspec.json.encode(entry).decode() for entry in entries)
    return f"known_failures = [{values}]"
