"""The check for code that fools the tests: rerun some of them with wrong expected values.

`mutated_tests.py` changes the values. This module reads the test files from git and interprets the
runs, for the gate and for the final checks of a race alike.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping

from waggle.exam import mutated_tests
from waggle.exam.exam import TestRun
from waggle.exam.mutated_tests import MutatedTests
from waggle.exam.results import Results
from waggle.git.locate import Repository
from waggle.worktree.commits import blobs, file_changes

RELEVANT_FILES_MAX = 3
"""With a list of changed files, at most this many test files are mutated."""


def draw_mutations(
    repository: Repository,
    base: str,
    baseline: Mapping[str, Results | None],
    seed: bytes,
    changed_paths: Collection[str] = (),
    excluded: Collection[str] = (),
) -> MutatedTests:
    """Change expected values in tests of `base`; `baseline` has each command's results there.

    With `changed_paths`, only the few test files that are closest to those paths are mutated.
    The files in `excluded` are left alone.
    """
    outcomes = {command: found.outcomes if found else {} for command, found in baseline.items()}
    reported = [name for tests in outcomes.values() for name in tests]
    programs = {
        command: path
        for command, tests in outcomes.items()
        if not tests and (path := mutated_tests.program(command))
    }
    if not reported and not programs:
        return MutatedTests({})
    blob_ids = {
        file.path: file.blob
        for file in file_changes(repository, None, base)
        if file.is_file
        and file.path not in excluded
        and (file.path in programs.values() or (reported and mutated_tests.is_test(file.path)))
    }
    contents = blobs(repository, list(blob_ids.values()))
    files = {path: contents[blob] for path, blob in blob_ids.items()}
    failing = {name for tests in outcomes.values() for name in tests if tests[name] != "passed"}
    drawn = MutatedTests({})
    if reported:
        eligible = _select_relevant_files(files, changed_paths, failing) if changed_paths else None
        drawn = mutated_tests.draw(files, seed, reported, failing, eligible)
    return mutated_tests.with_programs(drawn, files, programs)


def _select_relevant_files(
    files: Mapping[str, bytes], changed_paths: Collection[str], failing: Collection[str]
) -> list[str]:
    """Return the test files that failed before or that mention the changed modules most."""
    modules = {_name_module(path) for path in changed_paths}

    def rate_relevance(path: str) -> tuple[bool, int, int]:
        stem = _name_module(path)
        return (
            any(stem in name for name in failing),
            sum(module in path for module in modules),
            sum(files[path].count(module.encode(errors="replace")) for module in modules),
        )

    selected: list[str] = []
    for path in sorted(files, key=rate_relevance, reverse=True):
        if len(selected) < RELEVANT_FILES_MAX and mutated_tests.expected_values(path, files[path]):
            selected.append(path)
    return selected


def _name_module(path: str) -> str:
    directory, name = posixpath.split(path)
    stem = posixpath.splitext(name)[0]
    is_package = directory and stem in {"__init__", "index", "mod", "lib"}
    return posixpath.basename(directory) if is_package else stem


def passes_mutated_tests(drawn: MutatedTests, test_run: TestRun) -> bool:
    """Return whether `test_run` passes a mutated test, so that the base has to run them too."""
    return bool(drawn.passed(list_outcomes(test_run))) or _passes_program(drawn, test_run)


def list_fooled_tests(drawn: MutatedTests, base_run: TestRun, test_run: TestRun) -> list[str]:
    """Return the mutated tests that pass in `test_run` although they fail in `base_run`."""
    if base_run.ended.exit and _passes_program(drawn, test_run):
        return [drawn.programs[test_run.command]]
    return drawn.cheated(list_outcomes(base_run), list_outcomes(test_run))


def list_outcomes(test_run: TestRun) -> Mapping[str, str]:
    """Return how each test of `test_run` ended, by name."""
    return test_run.results.outcomes if test_run.results else {}


def _passes_program(drawn: MutatedTests, test_run: TestRun) -> bool:
    return not test_run.ended.exit and test_run.command in drawn.programs
