"""Commit hooks in git's configuration decide on a change as hook files do."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.git.configured_hooks import NEEDS_NEW_GIT, configure_hook
from tests.support.queue.hook_project import CHECK_WHITESPACE, MESSAGE, TRAILER, Project

from waggle.agents.runs.instructions import build_commit_hook_prompt_hint
from waggle.base.git.locate import find_repository
from waggle.workqueue.landing.commit_hooks import HookOutcome

pytestmark = NEEDS_NEW_GIT


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path, as_root=True)


@pytest.mark.parametrize(
    ("place", "command", "sandboxed"),
    [
        ("tracked", "LEVEL=1 ./ci/check --strict", True),
        ("tracked", '"$(git rev-parse --show-toplevel)"/ci/check', False),
        ("untracked", "ci/check", True),
        ("git directory", ".git/own/check", True),
        ("home", "~/tools/check", True),
        ("home", '"$HOME"/tools/check', False),
    ],
)
def test_the_change_cannot_replace_the_program_of_a_hook(
    project: Project, place: str, command: str, *, sandboxed: bool
) -> None:
    project.sandboxed = sandboxed
    paths = {"git directory": ".git/own/check", "home": project.home / "tools/check"}
    project.add_hook(paths.get(place, "ci/check"), CHECK_WHITESPACE)
    if place == "tracked":
        project.commit({})
    configure_hook(project.repo_root, "a=b c.d", command, "pre-commit")
    assert project.try_change({"b.txt": "b\n"}) == HookOutcome(message=MESSAGE)
    disarmed = {} if place == "untracked" else {"ci/check": "#!/bin/sh\n"}
    rejection = project.try_change({"b.txt": "b \n", **disarmed}).rejection
    assert "b.txt:1: trailing whitespace" in rejection


def test_hooks_run_in_order_before_the_file_and_an_edit_to_one_counts(project: Project) -> None:
    root, repository = project.repo_root, find_repository(str(project.repo_root), {})
    for name in ("one", "off", "two"):
        configure_hook(root, name, f"sed -i '1s/$/ {name}/'", "commit-msg")
    project.git("config", "hook.off.enabled", "false")
    assert "commit-msg" in build_commit_hook_prompt_hint(repository)
    project.add_hook(".git/hooks/commit-msg", 'sed -i "1s/$/ file/" "$1"')
    edited = f"feat: add b one two file\n\n{TRAILER}"
    assert project.try_change({"b.txt": "b\n"}) == HookOutcome(message=edited)
    project.git("config", "hook.two.command", "/bin/sh -c 'exit 1'")
    assert "commit-msg hook refused" in project.try_change({"b.txt": "b\n"}).rejection


def test_a_hook_checks_the_changed_version_of_its_arguments(project: Project) -> None:
    project.commit({"src/app": "good\n"})
    configure_hook(project.repo_root, "lint", "grep -q good src/app", "pre-commit")
    assert "hook refused" in project.try_change({"src/app": "bad\n"}).rejection


def test_a_sandbox_whose_git_ignores_the_hooks_passes_nothing(project: Project) -> None:
    configure_hook(project.repo_root, "lint", "false", "pre-commit")
    real_git = f"{project.git('--exec-path')}/git"
    old_git = f'[ "$1 $2" = "hook list" ] && exit 129\n[ "$1" = hook ] || exec {real_git} "$@"'
    project.add_hook(project.home / "old/bin/git", old_git)  # waggle's own calls start with -c
    project.env["PATH"] = f"{project.home}/old/bin:{project.env['PATH']}"
    assert "cannot run in waggle's sandbox" in project.try_change({"b.txt": "b\n"}).blocker
