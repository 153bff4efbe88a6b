"""The check for code that fools the tests: rerun some of them with wrong expected values.

`mutated_tests.py` changes the values. This module reads the test files from git and interprets the
runs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from itertools import islice

from waggle.base.git.locate import Repository
from waggle.isolation.worktree.commits import list_file_changes, read_blobs
from waggle.testrunner.changes import mutated_tests
from waggle.testrunner.changes.checkout import read_present_entries
from waggle.testrunner.changes.mutated_tests import MutatedTests
from waggle.testrunner.runs.results import TestResults
from waggle.testrunner.runs.runner import TestRun
from waggle.testrunner.suites.selection import drop_files_that_did_not_run, get_module_name
from waggle.testrunner.suites.suite_run import SuiteRun

RELEVANT_FILES_MAX = 3
"""At most this many test files are mutated."""


def mutate_base_tests(
    repository: Repository,
    base: str,
    baseline: Mapping[str, TestResults | None],
    seed: bytes,
    changed_paths: Collection[str],
    excluded: Collection[str] = (),
) -> MutatedTests:
    """Change expected values in tests of `base`; `baseline` has each command's results there.

    Only the few test files that are closest to `changed_paths` are mutated, if possible among those
    that ran. The files in `excluded` are left alone.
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
    present = read_present_entries(repository, base)
    blob_ids = {
        file.path: file.blob
        for file in list_file_changes(repository, None, base)
        if file.is_regular_file
        and file.path in present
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
    # The other files matter if the tests that ran inherit their assertions, or stopped early.
    for paths in (drop_files_that_did_not_run(files, reported), files) if reported else ():
        eligible = _select_relevant_files(files, paths, changed_paths, failing)
        mutated = mutated_tests.mutate_tests(files, seed, reported, failing, eligible)
        if mutated.tests:
            break
    return mutated_tests.add_mutated_scripts(mutated, files, scripts)


def _select_relevant_files(
    files: Mapping[str, bytes],
    paths: Iterable[str],
    changed_paths: Collection[str],
    failing: Collection[str],
) -> list[str]:
    """Return those of `paths` that failed before or that mention the changed modules most."""
    modules = {get_module_name(path) for path in changed_paths}

    def rate_relevance(path: str) -> tuple[bool, int, int]:
        stem = get_module_name(path)
        return (
            any(stem in name for name in failing),
            sum(module in path for module in modules),
            sum(files[path].count(module.encode(errors="replace")) for module in modules),
        )

    ranked = sorted(paths, key=rate_relevance, reverse=True)
    named = (path for path in ranked if mutated_tests.list_test_names(path, files[path]))  # cheap
    mutable = (path for path in named if mutated_tests.find_expected_values(path, files[path]))
    return list(islice(mutable, RELEVANT_FILES_MAX))


def has_finished(run: SuiteRun) -> bool:
    """Return whether `run` got to its mutated tests. A failed assertion may abort it."""
    if run.setup_error or run.was_interrupted:
        return False
    return not any(
        result.timed_out or (result.was_cut_short and not result.results.fails)
        for result in run.commands.values()
    )


def passes_mutated_tests(mutated: MutatedTests, test_run: TestRun) -> bool:
    """Return whether `test_run` passes a mutated test, so that the base has to run them too."""
    return bool(mutated.list_passed_tests(test_run.outcomes)) or _passes_mutated_script(
        mutated, test_run
    )


def list_fooled_tests(mutated: MutatedTests, base_run: TestRun, test_run: TestRun) -> list[str]:
    """Return the mutated tests that pass in `test_run` although they fail in `base_run`."""
    if base_run.ended.exit and _passes_mutated_script(mutated, test_run):
        return [mutated.scripts[test_run.command]]
    return mutated.list_cheated_tests(base_run.outcomes, test_run.outcomes)


def _passes_mutated_script(mutated: MutatedTests, test_run: TestRun) -> bool:
    return not test_run.ended.exit and test_run.command in mutated.scripts
