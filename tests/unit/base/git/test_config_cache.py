"""The kept configuration is what git would list now, wherever a setting comes from."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.fast_tier import limit_processes

from waggle.base.git.subprocess_git import Git, GitFailedError, RemoteUrls


@pytest.fixture
def clone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.delenv("GIT_CONFIG_GLOBAL")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "xdg"))
    monkeypatch.setenv("GIT_CONFIG_SYSTEM", str(tmp_path / "system"))
    git(tmp_path, "init", "-q", "-b", "main")
    return tmp_path


def assert_setting(git_dir: Path, expected: str) -> None:
    """Assert git's value of `a.b`, that waggle reads the same, and that it is then kept."""
    runner = Git(str(git_dir))
    assert runner.run_text("config", "a.b", ok_statuses=(0, 1)) == expected
    for _ in range(2):  # a file that the first listing reveals is watched from the second
        assert runner.read_config_value("a.B") == expected
    with limit_processes(0):
        assert Git(str(git_dir)).read_config_value("a.b") == expected


@pytest.mark.parametrize(
    ("path", "setting"),
    [
        ("system", ()),
        ("home/.gitconfig", ()),
        ("xdg/git/config", ()),
        (".git/config.worktree", ("extensions.worktreeConfig", "true")),
        ("relative", ("include.path", "../relative")),
        ("home/more", ("include.path", "~/more")),
        (".git/branch", ("includeIf.onbranch:main.path", "branch")),
        (".git/directory", ("includeIf.gitdir:**.path", "directory")),
    ],
)
def test_a_file_that_appears_changes_or_vanishes_is_noticed(
    clone: Path, path: str, setting: tuple[str, ...]
) -> None:
    if setting:
        git(clone, "config", *setting)
    assert_setting(clone / ".git", "")
    (clone / path).parent.mkdir(parents=True, exist_ok=True)
    for value in ("1", "2"):
        (clone / path).write_text(f"[a]\nb = {value}\n")
        assert_setting(clone / ".git", value)
    (clone / path).unlink()
    assert_setting(clone / ".git", "")


def test_settings_follow_the_branch_and_the_worktree(clone: Path) -> None:
    git(clone, "commit", "-q", "--allow-empty", "-m", "first")
    git(clone, "config", "includeIf.onbranch:side.path", "side")
    (clone / ".git/side").write_text("[a]\nb = side\n")
    git(clone, "worktree", "add", "-q", "-b", "side", "linked")
    assert_setting(clone / ".git", "")
    assert_setting(clone / ".git/worktrees/linked", "side")
    git(clone / "linked", "switch", "-q", "-c", "other")
    assert_setting(clone / ".git/worktrees/linked", "")


def test_settings_follow_the_environment(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert_setting(clone / ".git", "")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(clone / "global"))
    assert_setting(clone / ".git", "")
    (clone / "global").write_text("[a]\nb = global\n")
    assert_setting(clone / ".git", "global")
    for name, value in {"COUNT": "1", "KEY_0": "a.b", "VALUE_0": "counted"}.items():
        monkeypatch.setenv(f"GIT_CONFIG_{name}", value)
    assert_setting(clone / ".git", "counted")
    monkeypatch.setenv("GIT_CONFIG_PARAMETERS", "'a.b'='parameter'")
    assert_setting(clone / ".git", "parameter")


def test_git_converts_values_and_reports_damage(clone: Path) -> None:
    runner = Git(str(clone / ".git"))
    assert runner.read_config_value("a.flag", "bool", default="unset") == "unset"
    (clone / "system").write_text("[a]\nflag\npath = ~/x\n")
    assert runner.read_config_value("a.flag", "bool") == "true"
    assert runner.read_config_value("a.path", "path") == f"{clone}/home/x"
    (clone / "system").write_text("[broken")
    with pytest.raises(GitFailedError):
        runner.read_config_value("a.flag")


def test_a_running_process_sees_every_change_of_a_remote(clone: Path) -> None:
    runner = Git(str(clone / ".git"))
    assert runner.list_remotes() == {}
    assert runner.find_remote_url("origin") is None
    for command in (
        ("remote", "add", "origin", "/a/project (copy)"),
        ("remote", "set-url", "origin", "short:x"),
        ("config", "--global", "url./long/.insteadOf", "short:"),
        ("remote", "set-url", "--push", "origin", "/fork"),
        ("config", "remote.origin.partialCloneFilter", "blob:none"),
    ):
        (clone / "home").mkdir(exist_ok=True)
        git(clone, *command)
        url = git(clone, "remote", "get-url", "origin")
        push_url = git(clone, "remote", "get-url", "--push", "origin")
        for processes in (3, 0):
            with limit_processes(processes):
                assert runner.list_remotes() == {"origin": RemoteUrls(url, (push_url,))}
                assert runner.find_remote_url("origin") == url
