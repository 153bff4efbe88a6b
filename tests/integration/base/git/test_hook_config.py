"""No hook in git's configuration runs for waggle's commands, wherever it is defined."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.fast_tier import limit_processes
from tests.support.git.configured_hooks import NEEDS_NEW_GIT, configure_hook

from waggle.base.errors import WaggleError
from waggle.base.git import hook_config
from waggle.base.git.subprocess_git import Git
from waggle.base.git.transport import Transport
from waggle.interfaces.demo.project import run_git

pytestmark = NEEDS_NEW_GIT
EVENTS = ("reference-transaction", "post-index-change", "post-checkout", "pre-push", "pre-commit")


@pytest.fixture
def without_event_switches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave only each hook's own switch, which is all that git 2.54 has."""
    monkeypatch.setattr(hook_config, "_INCIDENTAL_EVENTS", ())


@pytest.fixture
def clone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "global"))
    monkeypatch.setenv("GIT_CONFIG_SYSTEM", str(tmp_path / "system"))
    git(tmp_path, "init", "-q", "--bare", "hub")
    git(tmp_path, "init", "-q", "-b", "main", "clone")
    git(tmp_path / "clone", "commit", "-q", "--allow-empty", "-m", "first")
    return tmp_path / "clone"


def open_git(clone: Path) -> Git:
    return Git(str(clone / ".git"), str(clone))


def assert_only_the_user_runs_the_hook(clone: Path, runner: Git) -> None:
    mark = clone.parent / "ran"
    runner.run("update-ref", "refs/heads/side", "HEAD")
    runner.run("checkout", "-q", "main")
    runner.run("commit", "-q", "--allow-empty", "-m", "second")
    assert not mark.exists()
    git(clone, "update-ref", "refs/heads/control", "HEAD")
    assert mark.exists()


@pytest.mark.parametrize(
    ("file", "setting"),
    [
        ("../system", ()),
        ("../global", ()),
        (".git/config", ()),
        (".git/config.worktree", ("extensions.worktreeConfig", "true")),
        (".git/more", ("include.path", "more")),
        (".git/more", ("includeIf.onbranch:main.path", "more")),
        (".git/more", ("includeIf.gitdir:**/clone/.path", "more")),
    ],
)
@pytest.mark.usefixtures("without_event_switches")
def test_a_hook_that_is_added_while_waggle_runs_is_off(
    clone: Path, file: str, setting: tuple[str, ...]
) -> None:
    if setting:
        git(clone, "config", *setting)
    runner = open_git(clone)
    for _ in range(2):  # an included file is watched from the second listing
        runner.run("read-tree", "HEAD")
    with limit_processes(1):
        runner.run("read-tree", "HEAD")
    configure_hook(clone, "mark", f"touch {clone.parent}/ran #", *EVENTS, file=file)
    assert_only_the_user_runs_the_hook(clone, runner)


@pytest.mark.parametrize("name", ["", "a.b.event", "a=b", ' It\'s "odd"\t', "caf\udce9"])
@pytest.mark.usefixtures("without_event_switches")
def test_a_hook_is_off_and_is_listed_whatever_its_name(clone: Path, name: str) -> None:
    command = f"touch {clone.parent}/ran #"
    configure_hook(clone, name, command, *EVENTS)
    assert_only_the_user_runs_the_hook(clone, open_git(clone))
    assert open_git(clone).list_configured_hooks("pre-push") == [("pre-push", name, command)]


@pytest.mark.usefixtures("without_event_switches")
def test_a_hook_from_the_environment_is_off(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    variables = {"COUNT": "1", "KEY_0": "hook.x.event", "VALUE_0": "reference-transaction"}
    variables["PARAMETERS"] = f"'hook.x.command'='touch {clone.parent}/ran #' 'hook.x.enabled'='1'"
    for name, value in variables.items():
        monkeypatch.setenv(f"GIT_CONFIG_{name}", value)
    assert_only_the_user_runs_the_hook(clone, open_git(clone))


@pytest.mark.usefixtures("without_event_switches")
def test_transfers_and_the_demo_run_only_the_hooks_of_the_remote(clone: Path) -> None:
    root = clone.parent
    configure_hook(clone, "mark", f"touch {root}/ran #", *EVENTS)
    configure_hook(clone, "host", f"touch {root}/received #", "pre-receive", file="../global")
    transport = Transport(str(clone / ".git"), os.environ, 60)
    assert transport.run_command(("push", f"{root}/hub", "main")).status == 0
    assert transport.run_command(("fetch", f"{root}/hub", "main:fetched")).status == 0
    configure_hook(clone, "all", f"touch {root}/ran #", *EVENTS, file="../global")
    run_git(root, os.environ, "clone", "-q", "--branch=main", "hub", "demo")
    assert not (root / "ran").exists()
    assert (root / "received").exists()


def test_a_hook_of_another_repository_is_off(clone: Path) -> None:
    if git(clone, "version").startswith("git version 2.54."):
        pytest.skip("git 2.54 cannot switch off an event")
    git(clone, "init", "-q", "inner")
    configure_hook(clone / "inner", "refuse", "false", "reference-transaction")
    # An alias starts git in there, as git does for a submodule.
    alias = "alias.inner=!git --git-dir=inner/.git symbolic-ref HEAD refs/heads/other"
    open_git(clone).run("-c", alias, "inner")


def test_only_the_hooks_that_git_would_run_are_listed(clone: Path) -> None:
    for name in ("last", "off", "reset", "first"):
        configure_hook(clone, name, f"echo {name}", "pre-commit", file="../global")
    git(clone, "config", "hook.off.enabled", "no")
    git(clone, "config", "hook.reset.event", "")
    configure_hook(clone, "last", "echo replaced", "pre-commit")
    runner = open_git(clone)
    commands = [hook.command for hook in runner.list_configured_hooks("pre-commit")]
    assert commands == ["echo first", "echo replaced"]
    assert runner.list_configured_hooks("commit-msg") == []
    git(clone, "config", "hook.incomplete.event", "pre-commit")
    with pytest.raises(WaggleError, match=r"hook\.incomplete\.command"):
        runner.list_configured_hooks("pre-commit")
