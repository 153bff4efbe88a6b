"""A command typed in a subdirectory refers to it, unless it only works from further up."""

from __future__ import annotations

from pathlib import Path

import pytest

from waggle.testrunner.changes.relative_paths import (
    infer_command_dir,
    prepend_cd,
    rebase_glob_to_root,
    strip_leading_cd,
)

FILES = (
    "Makefile", "check.sh", "test/one", "tests/test_x.py", "setup.cfg", "docs/index.md",
    "pkg/a/Makefile", "pkg/a/src/word", "pkg/a/run.sh", "pkg/b/package.json", "pkg/c/pom.xml",
)  # fmt: skip


@pytest.fixture
def root(tmp_path: Path) -> str:
    for name in FILES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    return str(tmp_path)


@pytest.mark.parametrize(
    ("directory", "command", "expected"),
    [
        ("pkg/a", "make test", "pkg/a"),
        ("pkg/a/src", "make test", "pkg/a"),
        ("pkg/a/src", "grep -q good word", "pkg/a/src"),
        ("pkg/a", "./run.sh && ../../check.sh", "pkg/a"),
        ("pkg/a", "cd pkg/a && make test", ""),
        ("pkg/a", "cd src && grep -q good word", "pkg/a"),
        ("pkg/a", "make -C pkg/b test", ""),
        ("pkg/a", "./check.sh", ""),
        ("pkg/a", "python -m pytest tests/test_x.py", ""),
        ("pkg/a", "pytest -q", "pkg/a"),
        ("pkg/b", "npm test", "pkg/b"),
        ("pkg/c", "mvn test", "pkg/c"),
        ("docs", "make test", ""),
        ("docs", "pytest tests", ""),
        ("docs", "grep -q x index.md", "docs"),
    ],
)
def test_command_directory_is_inferred(
    root: str, directory: str, command: str, expected: str
) -> None:
    assert infer_command_dir(command, root, directory) == expected


def test_cd_applies_to_the_whole_command() -> None:
    assert prepend_cd("a b", "x && y") == "cd 'a b' && x && y"
    assert prepend_cd("a", "serve & test") == "cd a && (serve & test)"
    assert strip_leading_cd("a", prepend_cd("a", "x && y")) == "x && y"


def test_globs_are_rebased_to_the_root(root: str) -> None:
    typed = ("out/*.xml", "src/**", "docs/*.md", "**/*.snap", "./run.sh")
    expected = ["pkg/a/out/*.xml", "pkg/a/src/**", "docs/*.md", "**/*.snap", "pkg/a/run.sh"]
    assert [rebase_glob_to_root(pattern, root, "pkg/a") for pattern in typed] == expected
