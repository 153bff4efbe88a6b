"""Find edits to tests that did not run, whose new expectations no test run has judged. Pure."""

from __future__ import annotations

import re

from waggle.testrunner.changes import path_classifier
from waggle.testrunner.changes.summary import ChangeSummary
from waggle.testrunner.ecosystems.inspection.runners import (
    has_reported_tests_in_file,
    is_named_like_test,
    is_named_like_test_case,
)
from waggle.testrunner.runs.reads import drop_assumed_reads, merge_reads
from waggle.testrunner.suites.command_order import add_earlier_builds, list_test_commands
from waggle.testrunner.suites.suite_run import SuiteRun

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


def _has_raised_count(change: ChangeSummary, base: SuiteRun, own: SuiteRun, path: str) -> bool:
    """Return whether a runner that only counts its tests ran the file `path`, and more of them."""
    for command, result in own.commands.items():
        before, after = base.commands[command].results, result.results
        if after.outcomes or after.tests <= before.tests:
            continue
        # A build before the runner reads the tests of a compiled language.
        readers = (own.commands[name] for name in add_earlier_builds([command], [own]))
        reads = drop_assumed_reads(merge_reads([item for run in readers for item in run.reads]))
        if reads is None:  # then no other file may be the cause
            return change.test_files == (path,)
        if path in reads.tracked:
            return True
    return False


def _mentions(test_names: str, case: str) -> bool:
    return re.search(rf"(?<!\w){re.escape(case)}(?!\w)", test_names) is not None
