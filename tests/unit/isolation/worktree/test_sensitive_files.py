"""Which files are sensitive because of their path, mode or content, and which are not."""

from __future__ import annotations

import pytest

from waggle.base.shared_types import SensitiveFile
from waggle.isolation.worktree.commits import ABSENT, LINK, FileChange
from waggle.isolation.worktree.diff import EXECUTABLE, find_sensitive_files

PLAIN = "100644"


def classify_change(
    path: str,
    new: bytes = b"",
    old: bytes | None = None,
    *,
    mode: str = PLAIN,
    old_mode: str = PLAIN,
) -> SensitiveFile | None:
    """Return the warning for a file that changes from `old` to `new`, if there is one."""
    change = FileChange(
        path=path,
        old_mode=ABSENT if old is None else old_mode,
        mode=mode,
        old_blob="old",
        blob="new",
    )
    sensitive = find_sensitive_files([change], lambda blob: new if blob == "new" else old or b"")
    return sensitive[0] if sensitive else None


@pytest.mark.parametrize(
    ("path", "keyword"),
    [
        (".claude/settings.json", "agents"),
        ("packages/web/CLAUDE.md", "agents"),
        ("AGENTS.md", "agents"),
        (".codex/config.toml", "agents"),
        ("opencode.json", "agents"),
        (".github/copilot-instructions.md", "agents"),
        (".mcp.json", "programs"),
        (".cursor/mcp.json", "programs"),
        (".github/workflows/ci.yml", "CI"),
        (".gitlab-ci.yml", "CI"),
        (".vscode/tasks.json", "editor"),
        (".husky/pre-commit", "git"),
        (".envrc", "shell"),
        (".npmrc", "package manager"),
    ],
)
def test_files_that_take_effect_automatically_need_confirmation(path: str, keyword: str) -> None:
    sensitive = classify_change(path)
    assert sensitive is not None
    assert keyword in sensitive.why
    assert sensitive.asks


@pytest.mark.parametrize("path", [".gitattributes", "setup.py", "tests/conftest.py"])
def test_files_that_need_another_step_are_only_listed(path: str) -> None:
    sensitive = classify_change(path)
    assert sensitive is not None
    assert not sensitive.asks


@pytest.mark.parametrize("path", ["calc.py", "README.md", "docs/agents.txt", "src/claude.py"])
def test_ordinary_files_are_not_listed(path: str) -> None:
    assert classify_change(path) is None


def test_only_newly_executable_files_are_listed() -> None:
    assert classify_change("run", mode=EXECUTABLE) is not None
    assert classify_change("run", old=b"", mode=EXECUTABLE) is not None
    assert classify_change("run", old=b"", mode=EXECUTABLE, old_mode=EXECUTABLE) is None


def test_symlink_is_listed_if_it_points_outside() -> None:
    for target in (b"/etc/passwd", b"../../x", b"../.."):
        sensitive = classify_change("sub/link", target, mode=LINK)
        assert sensitive is not None, target
        assert sensitive.asks
    assert classify_change("sub/link", b"../calc.py", mode=LINK) is None


def test_package_json_is_listed_if_its_scripts_changed() -> None:
    old = b'{"scripts": {"test": "jest"}}'
    assert (
        classify_change("package.json", b'{"scripts": {"test": "jest"}, "version": "2"}', old)
        is None
    )
    assert classify_change("package.json", b'{"scripts": {"postinstall": "sh x"}}', old) is not None
    assert classify_change("web/package.json", old) is not None
    assert classify_change("package.json", b"no JSON \xff", b"{}") is None


def test_deleted_file_is_not_listed() -> None:
    assert classify_change(".envrc", old=b"", mode=ABSENT) is None
