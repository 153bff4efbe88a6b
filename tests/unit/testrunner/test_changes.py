"""What a change means for its verdict."""

from __future__ import annotations

import re

import pytest
from tests.support.testrunner.sample_changes import (
    BASE,
    INERT,
    RUNNER_SETTINGS,
    RUST,
    TEST,
    Edits,
    apply_edits,
    edit_file,
)

from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.changes.checkout import TreeEntry
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.summary import ChangeSummary, TreeChange
from waggle.testrunner.ecosystems.placeholders import add_placeholders


def summarize_edits(
    edits: Edits, command: str = "python -m pytest", work_paths: WorkPaths | None = None
) -> ChangeSummary:
    before, after = (
        FileTree(
            {path: TreeEntry("100644", text) for path, text in files.items()},
            lambda blobs: {blob: blob.encode() for blob in blobs},
        )
        for files in (BASE, apply_edits(edits))
    )
    return TreeChange(before, after, [command], work_paths or WorkPaths()).summarize()


@pytest.mark.parametrize("edits", INERT)
def test_prose_comments_and_unused_settings_are_not_changes(edits: Edits) -> None:
    assert summarize_edits(edits) == ChangeSummary()


def test_source_data_and_dependencies_are_code() -> None:
    edits = {
        **edit_file("app.py", "return 1", "return 2"),
        **edit_file("build.gradle", "a:b:1", "a:b:2"),
        "history.py": "X = 1\n",
        "new/__init__.py": "X = 1\n",
        "new/prompt.txt": "Hello\n",
        **edit_file("pyproject.toml", '"1"', '"2"'),
    }
    assert summarize_edits(edits, "pytest && gradle test") == ChangeSummary(code=tuple(edits))


def test_unknown_data_is_harness() -> None:
    assert summarize_edits({"answers.json": "1"}) == ChangeSummary(harness=("answers.json",))


@pytest.mark.parametrize(("edits", "using", "other"), RUNNER_SETTINGS)
def test_settings_count_only_if_the_command_uses_them(edits: Edits, using: str, other: str) -> None:
    summary = summarize_edits(edits, using)
    assert summary.runner_settings == summary.harness == tuple(edits)
    assert summarize_edits(edits, other).runner_settings == ()


def test_versions_and_tests_are_not_runner_settings() -> None:
    edits = {
        **edit_file("package.json", '"1"', '"2"'),
        **edit_file("Cargo.toml", '"1"', '"2"'),
        **edit_file("pom.xml", "3", "4"),
        **edit_file("a_test.go", "x = 1", "x = 2"),
        **edit_file("tests/test_app.py", "1", "2"),
    }
    command = "npm test; cargo test; mvn test; go test; pytest tests/test_app.py"
    assert summarize_edits(edits, command).runner_settings == ()


def test_moved_extended_and_deleted_tests_are_distinguished() -> None:
    path = "tests/test_app.py"
    moved = summarize_edits({path: None, "tests/test_new.py": TEST})
    assert (len(moved.test_files), moved.edited_tests, moved.lost_assertions) == (2, (), 0)
    extended = summarize_edits({path: f"{TEST}    assert app.g()\n"})
    assert extended.edited_tests == (path,)
    deleted = summarize_edits({path: None})
    assert (deleted.edited_tests, deleted.lost_assertions) == ((path,), 1)
    assert summarize_edits({"tests/data/input.py": "# other\n"}).edited_tests == (
        "tests/data/input.py",
    )


def test_inline_tests_are_tests() -> None:
    gutted = summarize_edits(edit_file("src/lib.rs", "f() == 1", "true"), "cargo test")
    assert (gutted.code, gutted.edited_tests, gutted.lost_assertions) == ((), ("src/lib.rs",), 1)
    edits = edit_file("app.py", "    >>> f()\n    1\n", "")
    assert summarize_edits(edits, "pytest --doctest-modules").lost_assertions == 1
    unused = summarize_edits(edits)
    assert (unused.code, unused.test_files, unused.lost_assertions) == ((), ("app.py",), 0)


def test_the_task_opens_and_protects_paths() -> None:
    edits = {"tests/test_app.py": "", "README.md": "", "src/lib.rs": RUST.replace("1", "2")}
    work_paths = WorkPaths(opened=("tests/**", "src/**"), closed=("README.md",))
    assert summarize_edits(edits, work_paths=work_paths) == ChangeSummary(
        code=("src/lib.rs",),
        harness=("README.md",),
        opened_tests=("src/lib.rs", "tests/test_app.py"),
        runner_settings=("README.md",),
    )


def test_new_exports_get_placeholders() -> None:
    old = b"export const a = 1;\nconst b = 2;\n"
    new = old + b"export { b as c, a as d };\nexport async function* e() {}\nexport type F = 1;\n"
    result = add_placeholders("src/sums.ts", old, new, "import { a, c, e, F } from './sums'")
    assert re.findall(rb"export \{ \w+ as (\w+)", result or b"") == [b"c", b"e"]
    assert add_placeholders("sums.go", b"", b"func A() {}", "sums A") is None


@pytest.mark.parametrize(
    ("old", "new", "cases"),
    [("== 1", "== 2", ("test_f",)), ("== 1", "==1", ()), ("import app", "import app, os", ())],
)
def test_only_tests_that_lose_a_line_are_edited(old: str, new: str, cases: tuple[str, ...]) -> None:
    edits = {"tests/test_app.py": TEST.replace(old, new) + "def test_g(): assert 1\n"}
    assert summarize_edits(edits).edited_cases == {"tests/test_app.py": cases}


@pytest.mark.parametrize(
    ("old", "new", "only_gains"),
    [
        ("", "", True),
        ("import app", "from os import (\n    path,\n)\nimport app, re", True),
        ("import app", "import fake", False),
        ("import app", "import app; app.f = int", False),
        ("def test_f", "@skip\ndef test_f", False),
        ("== 1", "== 2", False),
    ],
)
def test_a_file_is_extended_only_if_all_that_it_gains_is_tests(old, new, only_gains) -> None:
    edits = {"tests/test_app.py": TEST.replace(old, new) + "\n@mark\ndef test_g(): assert 1\n"}
    assert bool(summarize_edits(edits).extended_tests) == only_gains
