"""The `pre-push` hook gets in the sandbox what git gives it, and no change can switch it off."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from pathlib import Path

import pytest
from tests.support.git.configured_hooks import NEEDS_NEW_GIT, configure_hook
from tests.support.queue.hook_project import Project

from waggle.workqueue.integration.push_errors import PushRefusedError
from waggle.workqueue.integration.target import Target
from waggle.workqueue.landing.push_hook import BranchPush, run_push_hook

REPORT = """\
echo "= $# $1 $2"; sed 's/^/= /'
echo "=" $(git rev-parse HEAD @{u} origin/main --symbolic-full-name HEAD @{u})
echo "=" $(git rev-list HEAD --not --remotes) $(git status --porcelain) $(cat b.txt)
exit 1"""
SCANNER = 'read ref new rest; ! git grep -q SECRET "$new" -- b.txt'
HUSKY_LOADER = 's=$(dirname "$(dirname "$0")")/$(basename "$0"); [ -f "$s" ] || exit 0; sh -e "$s"'


@pytest.fixture
def project(tmp_path: Path) -> Project:
    project = Project(tmp_path, as_root=True)
    project.git("branch", "-M", "main")
    project.git("init", "-q", "--bare", str(tmp_path / "hub.git"))
    project.git("remote", "add", "origin", str(tmp_path / "hub.git"))
    project.git("push", "-qu", "origin", "main")
    return project


def try_push(project: Project, commit: str, branch: str = "main") -> PushRefusedError | None:
    target = Target(name="main", remote="origin", ref="", commit=project.base)
    old = project.base if branch == "main" else ""
    push = BranchPush(target=target, branch=branch, old=old, new=commit)
    try:
        asyncio.run(run_push_hook(project.build_test_env(), push, str(project.runs_dir / "land")))
    except PushRefusedError as error:
        return error
    return None


def list_reported(output: str) -> list[str]:
    return [line.strip() for line in output.splitlines() if line.strip().startswith("=")]


@pytest.mark.parametrize("branch", ["main", "topic/one"])
def test_the_hook_sees_what_it_sees_in_a_push_by_git(project: Project, branch: str) -> None:
    project.git("branch", "topic")  # which is in the way of `topic/one`
    project.add_hook(".git/hooks/pre-push", REPORT)
    commit = project.make_change({"b.txt": "b\n"})
    error = try_push(project, commit, branch)

    project.git("branch", "-D", "topic")
    project.git("checkout", "-q", "-B", branch, commit)
    project.git("branch", "-q", "--set-upstream-to=origin/main")
    command = ["git", "push", "origin", branch]
    own = subprocess.run(
        command, cwd=project.repo_root, env=project.env, capture_output=True, text=True, check=False
    )
    assert len(list_reported(own.stdout + own.stderr)) == 4
    assert list_reported(error.message) == list_reported(own.stdout + own.stderr)


def test_the_hook_runs_for_each_url_without_its_token(project: Project) -> None:
    for url in ("https://me:token@one.invalid/a", "ssh://git@two.invalid/a"):
        project.git("remote", "set-url", "--add", "--push", "origin", url)
    project.add_hook(".git/hooks/pre-push", 'echo "= $2"; case $2 in ssh*) exit 1; esac')
    error = try_push(project, project.make_change({"b.txt": "b\n"}))
    assert list_reported(error.message) == ["= https://one.invalid/a", "= ssh://git@two.invalid/a"]


@pytest.mark.parametrize("layout", ["hooksPath", "link", "husky", "uncommitted husky"])
def test_a_change_cannot_switch_the_hook_off(project: Project, layout: str) -> None:
    path = ".husky/pre-push"
    project.add_hook(path, f'[ -z "$(git diff HEAD)" ] || exit 2; {SCANNER}')
    if layout != "uncommitted husky":
        project.commit_unchecked({})
    if layout == "link":
        (project.repo_root / ".git/hooks").mkdir(exist_ok=True)
        (project.repo_root / ".git/hooks/pre-push").symlink_to(f"../../{path}")
    elif layout == "hooksPath":
        project.git("config", "core.hooksPath", ".husky")
    else:
        project.write({".husky/_/h": HUSKY_LOADER, ".husky/_/.gitignore": "*"})
        project.add_hook(".husky/_/pre-push", '. "$(dirname "$0")/h"')
        project.git("config", "core.hooksPath", ".husky/_")
    edits = [{}]
    if layout != "uncommitted husky":
        edits = [{path: "#!/bin/sh\n"}, {path: None}]
    for edit in edits:
        error = try_push(project, project.make_change({**edit, "b.txt": "SECRET\n"}))
        assert error.refusal.is_about_branch, "the hook has run and refused"
    assert try_push(project, project.make_change({**edits[0], "b.txt": "b\n"})) is None


def test_the_hook_is_confined_and_a_missing_tool_is_no_pass(project: Project) -> None:
    escaped = project.repo_root / "escaped"
    project.add_hook(".git/hooks/pre-push", f"touch {escaped}; no-such-scanner")
    error = try_push(project, project.make_change({"b.txt": "b\n"}))
    assert not error.refusal.is_about_branch
    assert "`skip_hooks`" in error.next_step
    assert not escaped.exists()


def test_the_hook_is_skipped_only_once_the_target_lists_it(project: Project) -> None:
    project.add_hook(".git/hooks/pre-push", "false")
    settings = {".waggle.toml": 'skip_hooks = ["pre-push"]\n'}
    assert try_push(project, project.make_change(settings))
    project.commit_unchecked(settings)
    assert try_push(project, project.make_change({"b.txt": "b\n"})) is None


@pytest.mark.skipif(not shutil.which("git-lfs"), reason="git-lfs is not installed")
def test_git_lfs_needs_no_network_in_the_hook(project: Project) -> None:
    project.git("lfs", "install", "--local")
    project.git("remote", "set-url", "origin", "https://host.invalid/a")
    project.commit_unchecked({".gitattributes": "*.bin filter=lfs -text\n"})
    commit = project.make_change({"large.bin": "large\n"})
    assert try_push(project, commit) is None
    assert not (project.runs_dir / "land").exists(), "the stock hook needs no checkout"
    hook = project.repo_root / ".git/hooks/pre-push"
    hook.write_text(f"{hook.read_text().rstrip()} || exit\n[ ! -e b.txt ]\n")
    assert try_push(project, commit) is None
    assert try_push(project, project.make_change({"b.txt": "b\n"}))


class TestConfiguredHook:
    pytestmark = NEEDS_NEW_GIT

    def test_it_gets_the_same_input(self, project: Project) -> None:
        configure_hook(project.repo_root, "guard", "! grep -q refs/heads/main - #", "pre-push")
        commit = project.make_change({"b.txt": "b\n"})
        assert try_push(project, commit)
        assert try_push(project, commit, "topic") is None
        project.git("config", "hook.guard.enabled", "false")
        assert try_push(project, commit) is None
