"""Which group a test belongs to, which groups a run selects, and when a group has changed."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.long_tail.groups import Group, compute_digest, find_group, select_groups

RUST = Group(
    summary="Cargo",
    sources=["src/rust"],
    tests={
        "tests/test_cargo.py": ["*"],
        "tests/test_runners.py": ["test_build", "test_run[cargo]", "test_stop[cargo-*]"],
    },
)


@pytest.mark.parametrize(
    ("node_id", "group"),
    [
        ("tests/test_cargo.py::test_anything[at all]", "rust"),
        ("tests/test_runners.py::test_build", "rust"),
        ("tests/test_runners.py::test_build[a::b]", "rust"),
        ("tests/test_runners.py::test_run[cargo]", "rust"),
        ("tests/test_runners.py::test_stop[cargo-nextest]", "rust"),
        ("tests/test_runners.py::test_build_twice", "main"),
        ("tests/test_runners.py::test_run[pytest]", "main"),
        ("tests/test_runners.py::test_runc", "main"),
        ("tests/test_new.py::test_build", "main"),
    ],
)
def test_test_is_in_the_main_tier_unless_a_group_names_it(node_id: str, group: str) -> None:
    assert find_group({"rust": RUST}, node_id) == group


@pytest.mark.parametrize(
    ("selection", "groups"),
    [
        ("default", {"main", "go"}),
        ("all", {"main", "go", "rust"}),
        ("main", {"main"}),
        ("long-tail", {"go", "rust"}),
        ("rust", {"rust"}),
    ],
)
def test_only_the_default_depends_on_what_changed(selection: str, groups: set[str]) -> None:
    assert select_groups(selection, ["go", "rust"], changed=["go"]) == groups


def test_unknown_selection_names_the_choices() -> None:
    with pytest.raises(ValueError, match=r"no group 'rsut'.*long-tail, rust\.$"):
        select_groups("rsut", ["rust"], changed=[])


@pytest.fixture
def project(tmp_path: Path) -> Path:
    for path in ("src/rust/cargo.py", "src/rust/nextest.py", "src/go.py", "tests/test_cargo.py"):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text("before")
    (tmp_path / ".gitignore").write_text("*.pyc")
    git(tmp_path, "init", "-q")
    git(tmp_path, "add", ".")
    return tmp_path


@pytest.mark.parametrize(
    ("path", "is_change"),
    [
        ("src/rust/cargo.py", True),
        ("src/rust/untracked.py", True),
        ("tests/test_cargo.py", True),
        ("src/rust/ignored.pyc", False),
        ("src/go.py", False),
    ],
)
def test_digest_covers_sources_and_tests(project: Path, path: str, *, is_change: bool) -> None:
    before = compute_digest(project, RUST)
    (project / path).write_text("after")
    assert (compute_digest(project, RUST) != before) == is_change


def test_renaming_a_source_is_a_change_and_committing_it_is_not(project: Path) -> None:
    before = compute_digest(project, RUST)
    (project / "src/rust/cargo.py").rename(project / "src/rust/build.py")
    renamed = compute_digest(project, RUST)
    git(project, "add", ".")
    git(project, "commit", "-qm", "Rename")
    assert before != renamed == compute_digest(project, RUST)
