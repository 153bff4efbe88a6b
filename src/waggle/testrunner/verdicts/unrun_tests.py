"""Find the tests that a change edits, adds or loses, and that no test run has judged. Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection

from waggle.base.utils.text import format_test_names
from waggle.testrunner.changes import path_classifier
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.ecosystems.inspection.runners import (
    has_reported_tests_in_file,
    is_named_like_test,
    is_named_like_test_case,
)
from waggle.testrunner.runs.reads import FileReads, drop_assumed_reads, merge_reads
from waggle.testrunner.suites.command_order import add_earlier_builds, list_test_commands
from waggle.testrunner.suites.selection import can_run_alone
from waggle.testrunner.suites.suite_run import SuiteRun

NAMES_IN_CAVEAT = 2
_DOCUMENT = re.compile(r"(?i)(?:^|/)readme[^/]*$")


def list_unrun_edits(change: ChangeSummary, base: SuiteRun, own: SuiteRun) -> list[str]:
    """Return the edited tests and test files that ran in neither `base` nor `own`."""
    if not change.edited_tests:
        return []
    results = [run.commands[name] for run in (base, own) for name in list_test_commands(run)]
    outcomes = [item for result in results for item in result.results.outcomes.items()]
    ran = "\n".join(name for name, outcome in outcomes if outcome != "skipped")
    skipped = "\n".join(name for name, outcome in outcomes if outcome == "skipped")
    names_all_tests = bool(ran) and all(result.results.outcomes for result in results)
    observations = [drop_assumed_reads(reads) for result in results for reads in result.reads]

    def was_used(path: str) -> bool:
        """Return whether data or a helper was read, or at least may have been."""
        if not observations or None in observations:
            return not is_named_like_test(path)
        is_document = _DOCUMENT.search(path) and not path_classifier.is_test_data(path)
        return bool(is_document) or any(reads and path in reads.tracked for reads in observations)

    unrun = []
    for path in change.edited_tests:
        if _has_raised_count(change, base, own, path):
            continue
        cases = change.edited_cases.get(path)
        absent = [name for name in cases or () if not _mentions(ran, name)]
        if ran and (has_reported_tests_in_file(path, ran) or (cases and not absent)):
            unrun += [
                f"{path}::{name}"
                for name in absent
                if is_named_like_test_case(name) or _mentions(skipped, name)
            ]
        elif not names_all_tests or cases is not None or not was_used(path):
            unrun.append(path)
    return unrun


def list_test_caveats(
    change: ChangeSummary,
    base: SuiteRun | None,
    own: SuiteRun | None,
    skipped_commands: Collection[str],
) -> list[str]:
    """Return the caveats about tests that the candidate's run lacks."""
    if base is None or own is None or not own.is_complete:
        return []
    caveats = []
    before, after = base.count_tests(), own.count_tests()
    if after < before:
        caveats.append(f"fewer tests run with this change: {after} instead of {before}")
    # A new file may belong to a command that was left out.
    if not skipped_commands and (unrun := _list_unrun_new_files(change, base, own)):
        names = format_test_names(unrun, NAMES_IN_CAVEAT)
        caveats.append(f"new test files that were not seen to run: {names}")
    return caveats


def _list_unrun_new_files(change: ChangeSummary, base: SuiteRun, own: SuiteRun) -> list[str]:
    """Return the test files that `change` adds, and that no command of `own` can have run."""
    commands = list_test_commands(own)
    return [
        path
        for path in sorted(change.new_tests)
        if commands and not any(_may_have_run(change, base, own, name, path) for name in commands)
    ]


def _may_have_run(
    change: ChangeSummary, base: SuiteRun, own: SuiteRun, command: str, path: str
) -> bool:
    """Return whether `command` may have run a test of the new file `path`."""
    before, after = base.commands[command].results, own.commands[command].results
    cases = change.new_tests[path]
    stem, suffix = posixpath.splitext(posixpath.basename(path))
    named_by_file = {name for name in after.outcomes if f"{suffix}::" in name}
    # Only a name without a file stays the same if its test moves to the new file.
    others = named_by_file & before.outcomes.keys()
    ran = [name for name, outcome in after.outcomes.items() if outcome != "skipped"]
    names = "\n".join(name for name in ran if name not in others)
    if any(_mentions(names, word) for word in (stem, *cases)):
        return True
    # A command can start several runners, of which only some name their tests.
    would_be_named = named_by_file or (cases and after.outcomes)
    if would_be_named and is_named_like_test(path):
        return False
    reads = _merge_observed_reads(own, command)
    if reads is not None:
        may_be_compiled = bool(reads.from_setup) and not can_run_alone(path)
        return path in reads.tracked or may_be_compiled
    # Only the counts are left, and they also depend on the other test files that change.
    has_other_cause = len(change.test_files) > len(change.new_tests)
    has_no_more_tests = 0 < after.tests <= before.tests
    return has_other_cause or not has_no_more_tests or not is_named_like_test(path)


def _merge_observed_reads(run: SuiteRun, command: str) -> FileReads | None:
    """Return what `command` read. A build before it reads the tests of a compiled language."""
    readers = (run.commands[name] for name in add_earlier_builds([command], [run]))
    return drop_assumed_reads(merge_reads([item for reader in readers for item in reader.reads]))


def _has_raised_count(change: ChangeSummary, base: SuiteRun, own: SuiteRun, path: str) -> bool:
    """Return whether a runner that only counts its tests ran the file `path`, and more of them."""
    for command, result in own.commands.items():
        before, after = base.commands[command].results, result.results
        if after.outcomes or after.tests <= before.tests:
            continue
        reads = _merge_observed_reads(own, command)
        if reads is None:  # then no other file may be the cause
            return change.test_files == (path,)
        if path in reads.tracked:
            return True
    return False


def _mentions(test_names: str, case: str) -> bool:
    return re.search(rf"(?<!\w){re.escape(case)}(?!\w)", test_names) is not None
