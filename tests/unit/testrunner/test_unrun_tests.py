"""Which new test files are reported as never having run."""

from __future__ import annotations

import pytest

from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.changes.checkout import TreeEntry
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.summary import ChangeSummary, TreeChange
from waggle.testrunner.runs.reads import FileReads
from waggle.testrunner.runs.results import TestResults, build_results
from waggle.testrunner.suites.suite_run import CommandResult, SuiteRun, build_suite_run
from waggle.testrunner.verdicts.unrun_tests import list_test_caveats

PYTHON = "def test_tax():\n    assert tax(1) == 2\n"
GO = "package a\nfunc TestTax(t *testing.T) {\n}\n"
OLD = "tests/test_a.py::test_a"


def add_file(path: str, text: str, opened: tuple[str, ...] = ()) -> ChangeSummary:
    before, after = (
        FileTree(
            {name: TreeEntry("100644", content) for name, content in files.items()},
            lambda blobs: {blob: blob.encode() for blob in blobs},
        )
        for files in ({"app.py": "a"}, {"app.py": "a", path: text})
    )
    return TreeChange(before, after, ["make test"], WorkPaths(opened=opened)).summarize()


def make_run(tests: str | int, read: set[str] | None = None) -> SuiteRun:
    """Build a run that names its `tests` or only counts them, and has `read` files if known."""
    if isinstance(tests, int):
        results = TestResults(tests=tests)
    else:
        results = build_results([(name, "passed") for name in tests.split()], canaries_ok=True)
    reads = None if read is None else FileReads(tracked=frozenset(read))
    return build_suite_run({"make test": CommandResult(exit=0, results=results, reads=(reads,))})


@pytest.mark.parametrize(
    ("path", "text", "before", "after", "is_read", "is_reported"),
    [
        ("tests/test_tax.py", PYTHON, OLD, f"{OLD} tests/test_tax.py::test_tax", True, False),
        ("tests/test_tax.py", PYTHON, OLD, OLD, None, True),
        ("e2e/test_a.py", PYTHON, OLD, OLD, None, True),  # another file has its name
        ("tests/test_tax.py", PYTHON, "test_a.A.test_a", "test_a.A.test_a", True, True),
        ("tests/check_tax.py", PYTHON, OLD, OLD, False, True),
        ("tests/mixins.py", PYTHON, OLD, f"{OLD} tests/test_a.py::A::test_tax", True, False),
        ("tests/conftest.py", "@fixture\ndef test_user(): ...", OLD, OLD, True, False),
        ("tests/test_utils.py", "class BaseTest(TestCase): ...", OLD, OLD, False, False),
        ("tests/fixtures/test_tax.py", PYTHON, OLD, OLD, False, False),
        ("a.spec.ts", "it('a', () => ok())", "a.test.ts::a", "a.test.ts::a", True, True),
        ("tax_test.go", GO, "a::TestA", "a::TestA", True, True),  # as with a build tag
        ("tax_test.go", GO, "a::TestTax", "a::TestTax", True, False),  # the test has moved
        ("main_test.go", GO.replace("Tax", "Main"), "a::TestA", "a::TestA", True, False),
        ("test/tax_test.exs", "test", OLD, OLD, True, False),  # a second runner has read it
        ("test/tax_test.exs", "test", 1, 2, None, False),
        ("test/tax_test.exs", "test", 1, 1, None, True),
        ("test/tax_test.exs", "test", 1, 2, False, True),
        ("test/test_helper.exs", "start", 1, 1, False, False),
        ("tests/test_tax.py", PYTHON, 0, 0, None, False),  # nothing was observed
    ],
)
def test_only_new_tests_that_cannot_have_run_are_reported(
    path, text, before, after, is_read, is_reported
) -> None:
    read = {None: None, True: {path}, False: set()}[is_read]
    caveats = list_test_caveats(add_file(path, text), make_run(before), make_run(after, read), ())
    assert [caveat.endswith(path) for caveat in caveats] == [True] * is_reported


def test_a_file_that_the_task_opens_is_reported_unless_a_command_was_left_out() -> None:
    change, run = add_file("tests/test_tax.py", PYTHON, ("tests/**",)), make_run(OLD)
    assert len(list_test_caveats(change, run, run, ())) == 1
    assert list_test_caveats(change, run, run, ["make e2e"]) == []
