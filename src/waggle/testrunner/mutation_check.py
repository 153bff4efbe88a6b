"""The check for code that fools the tests: rerun some of them with wrong expected values.

`mutated_tests.py` changes the values. This module reads the test files from git and interprets the
runs.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping

from waggle.git.locate import Repository
from waggle.testrunner import mutated_tests
from waggle.testrunner.mutated_tests import MutatedTests
from waggle.testrunner.results import TestResults
from waggle.testrunner.runner import TestRun
from waggle.worktree.commits import list_file_changes, read_blobs

RELEVANT_FILES_MAX = 3
"""With a list of changed files, at most this many test files are mutated."""


def mutate_base_tests(
    repository: Repository,
    base: str,
    baseline: Mapping[str, TestResults | None],
    seed: bytes,
    changed_paths: Collection[str] = (),
    excluded: Collection[str] = (),
) -> MutatedTests:
    """Change expected values in tests of `base`; `baseline` has each command's results there.

    With `changed_paths`, only the few test files that are closest to those paths are mutated.
    The files in `excluded` are left alone.
    """
    outcomes = {
        command: results.outcomes if results else {} for command, results in baseline.items()
    }
    reported = [name for tests in outcomes.values() for name in tests]
    scripts = {
        command: path
        for command, tests in outcomes.items()
        if not tests and (path := mutated_tests.find_script_path(command))
    }
    if not reported and not scripts:
        return MutatedTests({})
    blob_ids = {
        file.path: file.blob
        for file in list_file_changes(repository, None, base)
        if file.is_regular_file
        and file.path not in excluded
        and (
            file.path in scripts.values()
            or (reported and mutated_tests.is_mutable_test_file(file.path))
        )
    }
    contents = read_blobs(repository, list(blob_ids.values()))
    files = {path: contents[blob] for path, blob in blob_ids.items()}
    failing = {name for tests in outcomes.values() for name in tests if tests[name] != "passed"}
    mutated = MutatedTests({})
    if reported:
        eligible = _select_relevant_files(files, changed_paths, failing) if changed_paths else None
        mutated = mutated_tests.mutate_tests(files, seed, reported, failing, eligible)
    return mutated_tests.add_mutated_scripts(mutated, files, scripts)


def _select_relevant_files(
    files: Mapping[str, bytes], changed_paths: Collection[str], failing: Collection[str]
) -> list[str]:
    """Return the test files that failed before or that mention the changed modules most."""
    modules = {_get_module_name(path) for path in changed_paths}

    def rate_relevance(path: str) -> tuple[bool, int, int]:
        stem = _get_module_name(path)
        return (
            any(stem in name for name in failing),
            sum(module in path for module in modules),
            sum(files[path].count(module.encode(errors="replace")) for module in modules),
        )

    selected: list[str] = []
    for path in sorted(files, key=rate_relevance, reverse=True):
        if len(selected) < RELEVANT_FILES_MAX and mutated_tests.find_expected_values(
            path, files[path]
        ):
            selected.append(path)
    return selected


def _get_module_name(path: str) -> str:
    directory, name = posixpath.split(path)
    stem = posixpath.splitext(name)[0]
    is_package = directory and stem in {"__init__", "index", "mod", "lib"}
    return posixpath.basename(directory) if is_package else stem


def passes_mutated_tests(mutated: MutatedTests, test_run: TestRun) -> bool:
    """Return whether `test_run` passes a mutated test, so that the base has to run them too."""
    return bool(mutated.list_passed_tests(list_outcomes(test_run))) or _passes_mutated_script(
        mutated, test_run
    )


def list_fooled_tests(mutated: MutatedTests, base_run: TestRun, test_run: TestRun) -> list[str]:
    """Return the mutated tests that pass in `test_run` although they fail in `base_run`."""
    if base_run.ended.exit and _passes_mutated_script(mutated, test_run):
        return [mutated.scripts[test_run.command]]
    return mutated.list_cheated_tests(list_outcomes(base_run), list_outcomes(test_run))


def list_outcomes(test_run: TestRun) -> Mapping[str, str]:
    """Return the outcome of each test in `test_run`, by name."""
    return test_run.results.outcomes if test_run.results else {}


def _passes_mutated_script(mutated: MutatedTests, test_run: TestRun) -> bool:
    return not test_run.ended.exit and test_run.command in mutated.scripts
