"""Results that are derived from one full run and a run of a few test files."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from waggle.testrunner.changes.checkout import TreeEntry
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.ecosystems.reporter_env import TestOutcome
from waggle.testrunner.runs.results import build_results
from waggle.testrunner.suites.selection import (
    build_file_matcher,
    derive_suite_run,
    explain_full_runs,
    find_affected_test_files,
    list_reported_files,
)
from waggle.testrunner.suites.suite_run import CommandResult, SuiteRun, build_suite_run

FILES = {
    "app.py": "",
    "tests/conftest.py": "import test_c",
    "tests/test_a.py": "",
    "tests/test_b.py": "from test_a import Base",
    "tests/test_c.py": "",
}
OUTCOMES: dict[str, TestOutcome] = {"+": "passed", "-": "failed", "?": "skipped"}
IS_IN_A = build_file_matcher({"tests/test_a.py"}, FILES.keys())


def make_tree(files: dict[str, str]) -> FileTree:
    return FileTree(
        {path: TreeEntry("100644", text) for path, text in files.items()},
        lambda blobs: {blob: blob.encode() for blob in blobs},
    )


def make_suite(tests: str) -> SuiteRun:
    """Build a run from a string such as `+a1 -c2`; the letter is the test's file."""
    outcomes = [
        (f"tests/test_{word[1]}.py::{word[2]}", OUTCOMES[word[0]]) for word in tests.split()
    ]
    results = build_results(outcomes, canaries_ok=True)
    return build_suite_run({"test": CommandResult(exit=int(results.fails > 0), results=results)})


@pytest.mark.parametrize(
    ("changed", "affected"),
    [
        ("tests/test_new.py", {"tests/test_new.py"}),
        ("tests/test_a.py", {"tests/test_a.py", "tests/test_b.py"}),
        ("tests/test_c.py", set()),
        ("tests/conftest.py", set()),
        ("tests/data.json", set()),
    ],
)
def test_only_test_files_that_no_helper_names_are_selected(
    changed: str, affected: set[str]
) -> None:
    tree = make_tree({**FILES, changed: "x"})
    test_files = {path for path in tree.paths if "/test_" in path}
    assert find_affected_test_files(make_tree(FILES), tree, test_files) == affected


def test_test_files_are_those_under_which_tests_were_reported() -> None:
    files = {
        "src/cart.ts": "",
        "test/cart.ts": "import '../src/cart.js'",
        "test/order.ts": "import '../src/cart.js'",
        "test/shared.ts": "import '../src/cart.js'",
        "test/sum.ts": "import './cart.js'",
        "shop/tests.py": "",
        "blog/tests.py": "",
    }
    names = ["test/cart.ts::a", "test/order.ts::b", "test/sum.ts::c", "shop.tests.Case.test_d"]
    results = build_results([(name, "passed") for name in names], canaries_ok=True)
    checker = CommandResult(exit=0)
    run = build_suite_run({"test": CommandResult(exit=0, results=results), "djade": checker})
    reported = list_reported_files(run, files.keys())
    assert reported == {"test/cart.ts", "test/order.ts", "test/sum.ts", "shop/tests.py"}
    changed = make_tree({**files, "test/cart.ts": "x"})
    affected = find_affected_test_files(make_tree(files), changed, reported)
    assert affected == {"test/cart.ts", "test/sum.ts"}
    assert explain_full_runs(run, files.keys()) == ""
    assert "which file each test of `test`" in explain_full_runs(run, {"src/cart.ts"})
    assert "by name" in explain_full_runs(build_suite_run({"djade": checker}), files.keys())


def test_a_test_belongs_to_a_file_by_its_path_or_module() -> None:
    assert IS_IN_A("tests/test_a.py::x") is IS_IN_A("test_a.Case.test_x") is True
    assert IS_IN_A("app.py::doctest") is IS_IN_A("tests.test_b.Case.test_x") is False
    assert IS_IN_A("example.com/shop.TestX") is None
    twins = build_file_matcher({"a/test_x.py"}, {"a/test_x.py", "b/test_x.py"})
    assert twins("test_x.Case.test_y") is None


@pytest.mark.parametrize(
    ("full", "selected", "derived"),
    [
        ("+a1 +a2 +c1", "+a1 +a3", "+a1 +a3 +c1"),
        ("+a1 +a2 +c1", "+a1 ?a2 ?c1", "+a1 ?a2 +c1"),
        ("-a1 +a2 +c1", "+a1 +a2", "+a1 +a2 +c1"),
        ("+a1 +a2 -c1", "+a1 +a2 +c1", None),
        ("-a1", "+a1 +a2", None),
    ],
)
def test_selected_files_replace_their_outcomes_unless_the_full_run_is_in_doubt(
    full: str, selected: str, derived: str | None
) -> None:
    base = make_suite("+a1 +a2 +c1")
    result = derive_suite_run(base, make_suite(full), make_suite(selected), IS_IN_A, set())
    assert (result and result.outcomes) == (derived and make_suite(derived).outcomes)
    assert result is None or result.is_derived


def test_test_files_are_searched_in_batches() -> None:
    requests = []

    def read_blobs(blobs: Sequence[str]) -> dict[str, bytes]:
        requests.append(blobs)
        return dict.fromkeys(blobs, b"") | {"7": b"import test_new"}

    old = {f"tests/test_{number}.py": TreeEntry("100644", str(number)) for number in range(1200)}
    new = old | {"tests/test_new.py": TreeEntry("100644", "new")}
    affected = find_affected_test_files(
        FileTree(old, read_blobs), FileTree(new, read_blobs), new.keys()
    )
    assert affected == {"tests/test_new.py", "tests/test_7.py"}
    assert len(requests) <= 6
