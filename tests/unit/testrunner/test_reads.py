"""What follows from the files that the tests read, and which protections a command lacks."""

from __future__ import annotations

import pytest

from waggle.testrunner.changes.path_classifier import PathClassifier
from waggle.testrunner.runs import reporting
from waggle.testrunner.runs.protections import list_missing_protections
from waggle.testrunner.runs.reads import (
    FileReads,
    PackageLayout,
    claims_to_run_code,
    merge_reads,
    only_queries_services,
)
from waggle.testrunner.runs.results import TestResults as Results

PATHS = (
    "pyproject.toml", "shop/cart.py", "shop/speed.c", "shop/page.html", "tests/conftest.py",
    "tests/test_cart.py", "e2e/login.spec.js", "web/package.json", "web/vite.config.js",
    "web/src/app.js", "web/src/app.test.js", "crate/Cargo.toml", "crate/src/lib.rs",
    "crate/tests/api.rs",
)  # fmt: skip
LAYOUT = PackageLayout(PathClassifier(paths=frozenset(PATHS)))
BACK_END = FileReads(tracked=frozenset({"shop/cart.py", "tests/test_cart.py", "crate/src/lib.rs"}))


def test_tests_and_runner_settings_are_not_source() -> None:
    assert LAYOUT.select_sources(PATHS) == [
        "crate/src/lib.rs", "shop/cart.py", "shop/page.html", "shop/speed.c", "web/src/app.js",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("changed", "unread"),
    [
        ("shop/cart.py", {}),
        ("shop/page.html", {}),
        ("crate/src/lib.rs", {}),  # it may hold its own tests
        ("web/src/app.js", {"web": ["web/src/app.test.js"]}),
        ("web/src/deleted.js", {"web": ["web/src/app.test.js"]}),
        ("script.js", {"": ["e2e/login.spec.js"]}),
    ],
)
def test_unread_tests_are_found_by_package_and_language(
    changed: str, unread: dict[str, list[str]]
) -> None:
    assert LAYOUT.find_unread_tests(BACK_END, [changed]) == unread


def test_old_output_concerns_only_the_source_that_it_may_replace() -> None:
    reads = FileReads(
        tracked=frozenset({"shop/cart.py", "web/src/app.js"}),
        prebuilt=frozenset({"shop/speed.so", "web/dist"}),
        precompiled=frozenset({"shop/speed.so"}),
    )
    assert LAYOUT.find_prebuilt_output(reads, ["shop/cart.py"]) == []
    assert LAYOUT.find_prebuilt_output(reads, ["shop/speed.c"]) == ["shop/speed.so"]
    assert LAYOUT.find_prebuilt_output(reads, ["web/src/app.js"]) == ["web/dist"]


def test_deleted_and_rebuilt_sources_are_not_labelled_as_unread() -> None:
    changed = ["shop/cart.py", "shop/deleted.py", "shop/page.html", "web/src/app.js"]
    reads = merge_reads([BACK_END, FileReads(from_setup=frozenset({"web/dist"}))])
    assert reads is not None
    assert LAYOUT.list_unread_sources(reads, changed) == ["shop/page.html"]


def test_nothing_follows_if_one_run_was_not_observed() -> None:
    assert merge_reads([BACK_END, None]) is None
    assert merge_reads([]) is None


@pytest.mark.parametrize(
    "command", ["true", "test -f x && ! grep -q a b", '[ "$(cat x)" = 1 ]', "ruff check", "exit 0"]
)
def test_file_checks_and_linters_do_not_claim_to_run_code(command: str) -> None:
    assert not claims_to_run_code(command)


def test_shell_keywords_neither_run_code_nor_hide_it() -> None:
    assert not claims_to_run_code("if [ -f x ]; then sleep 1; fi")
    assert all(map(claims_to_run_code, ("if ./check; then true; fi", "if true; then find; fi")))


@pytest.mark.parametrize(
    "command", ["npm test", "true && ./check", 'test "$(docker run app)" = 1', "testify", "./test"]
)
def test_other_commands_claim_to_run_code(command: str) -> None:
    assert claims_to_run_code(command)


@pytest.mark.parametrize(
    ("command", "results", "expected"),
    [
        ("pytest", Results(outcomes={"a": "passed"}, canaries_ok=True), ""),
        ("pytest", Results(outcomes={"a": "failed"}, unloaded={"a": "SyntaxError"}), ""),
        ("mypy", None, ""),
        ("pytest", Results(outcomes={"a": "passed"}), "ran without the extra tests"),
        ("turbo test", Results(tests=3), "reported no test names"),
    ],
)
def test_a_missing_protection_is_named(
    command: str, results: Results | None, expected: str
) -> None:
    sentences = list_missing_protections(command, reporting.WITH_CANARIES, results)
    assert [expected in sentence for sentence in sentences] == ([True] if expected else [])


def test_query_counts_as_a_shell_check_only_if_nothing_else_runs() -> None:
    assert only_queries_services("""test "$(psql "$URL" -c 'select 1')" = 1 && redis-cli ping""")
    assert not only_queries_services("psql -f schema.sql && ./check")
    assert not only_queries_services('psql -c "$(docker run app)"')
