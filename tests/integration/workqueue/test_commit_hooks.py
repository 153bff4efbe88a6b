"""The user's commit hooks decide on a change as they would in `git commit`, but in the sandbox."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import pytest
from tests.support.git.configured_hooks import configure_hook
from tests.support.queue.hook_project import CHECK_WHITESPACE, MESSAGE, TRAILER, Project

from waggle.agents.runs.instructions import build_commit_hook_prompt_hint
from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs import runner
from waggle.workqueue.landing import hook_sandbox
from waggle.workqueue.landing.commit_hooks import (
    HookOutcome,
    HookScope,
)
from waggle.workqueue.landing.landing import rewrite_with_hooks_and_signing


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path, as_root=True)


def test_nothing_runs_without_hooks(project: Project) -> None:
    assert project.try_change({"b.txt": "b \n"}) == HookOutcome(message=MESSAGE)
    assert not (project.directory / "hooks.log").exists()
    assert build_commit_hook_prompt_hint(find_repository(str(project.repo_root), {})) == ""


def test_a_configured_hook_counts_only_if_this_git_runs_it(project: Project) -> None:
    configure_hook(project.repo_root, "refuse", "false", "pre-commit")
    commit = ["git", "commit", "--allow-empty", "-m", "control"]
    is_refused = subprocess.run(commit, cwd=project.repo_root, check=False).returncode != 0
    assert bool(project.try_change({"b.txt": "b\n"}).rejection) == is_refused


@pytest.mark.parametrize("sandboxed", [True, False])
@pytest.mark.parametrize("place", ["default", "tracked", "untracked", "outside", "linked"])
def test_hooks_see_the_staged_change_and_the_change_cannot_replace_them(
    project: Project, place: str, *, sandboxed: bool
) -> None:
    project.sandboxed = sandboxed
    directory = {"default": ".git/hooks", "outside": str(project.home / "hooks")}.get(place, "ci")
    project.add_hook(f"{directory}/pre-commit", CHECK_WHITESPACE)
    if place in {"tracked", "linked"}:
        project.commit({})
    if place == "linked":
        (project.repo_root / ".git/hooks/pre-commit").symlink_to("../../ci/pre-commit")
    elif place != "default":
        project.git("config", "core.hooksPath", directory)
    assert project.try_change({"b.txt": "b\n"}) == HookOutcome(message=MESSAGE)
    disarmed = {} if place == "untracked" else {"ci/pre-commit": "#!/bin/sh\n"}
    rejection = project.try_change({"b.txt": "b \n", **disarmed}).rejection
    assert "pre-commit hook refused" in rejection
    assert "b.txt:1: trailing whitespace" in rejection


def test_a_scanner_sees_edits_to_the_files_that_define_hooks(project: Project) -> None:
    project.add_hook(".git/hooks/pre-commit", "! git diff --cached | grep ^+SECRET")
    assert project.try_change({"lefthook.yml": "harmless\n"}) == HookOutcome(message=MESSAGE)
    assert "+SECRET" in project.try_change({"lefthook.yml": "SECRET\n"}).rejection


def test_message_hooks_see_the_signoff_and_edit_the_message_once(project: Project) -> None:
    project.git("config", "format.signOff", "true")
    project.add_hook(".git/hooks/prepare-commit-msg", 'sed -i "1s/$/ [$2]/" "$1"')
    project.add_hook(
        ".git/hooks/commit-msg",
        'grep -q "^Signed-off-by: Test <" "$1" && grep -q ^feat "$1" && echo "Id: 1" >>"$1"',
    )
    edited = f"feat: add b [message]\n\nId: 1\n{TRAILER}"
    assert project.try_change({"b.txt": "b\n"}) == HookOutcome(message=edited)
    assert project.try_change({"b.txt": "b\n"}, edited) == HookOutcome(message=edited)
    project.commit_unchecked({"other.txt": "another base\n"})
    assert project.try_change({"b.txt": "b\n"}, edited) == HookOutcome(message=edited)
    assert "commit-msg hook refused" in project.try_change({"b.txt": "b\n"}, "add b\n").rejection
    assert "commit-msg" in build_commit_hook_prompt_hint(
        find_repository(str(project.repo_root), {})
    )
    project.add_hook(".git/hooks/commit-msg", "exit 1")
    assert project.try_change({"b.txt": "b\n"}).rejection


def test_a_new_message_does_not_repeat_pre_commit(project: Project) -> None:
    project.sandboxed = False
    runs = project.directory / "runs.txt"
    project.add_hook(".git/hooks/pre-commit", f"echo ran >>{runs}")
    project.add_hook(".git/hooks/commit-msg", 'grep -q ^feat "$1"')
    assert project.try_change({"b.txt": "b\n"}, "add b\n").rejection
    for message in (MESSAGE, "feat: b\n"):
        assert project.try_change({"b.txt": "b\n"}, message) == HookOutcome(message=message)
    assert runs.read_text() == "ran\n"


@pytest.mark.parametrize("cause", ["tree", "helper", "program", "setting", "variable"])
def test_a_pass_is_not_reused_once_its_inputs_change(project: Project, cause: str) -> None:
    project.sandboxed = False
    scripts = {
        "tree": "./lint.sh",
        "helper": ".git/hooks/pre-commit.d/lint",
        "program": str(project.home / "lint"),
    }
    for script in scripts.values():
        project.add_hook(script, "true")
    project.commit({})
    checks = [*scripts.values(), '[ -z "$STRICT$(git config hooks.strict)" ]']
    project.add_hook(".git/hooks/pre-commit", " && ".join(checks))
    assert not project.try_change({"b.txt": "b\n"}).rejection
    if cause == "setting":
        project.git("config", "hooks.strict", "true")
    elif cause == "variable":
        project.env["STRICT"] = "1"
    else:
        project.add_hook(scripts[cause], "false")
    if cause == "tree":
        project.commit_unchecked({})
    assert project.try_change({"b.txt": "b\n"}).rejection


@pytest.mark.parametrize("binary", ["", "\0"])
def test_a_pass_covers_only_the_same_lines_in_another_tree(project: Project, binary: str) -> None:
    project.scope = HookScope(accepts_other_tree=True)
    project.add_hook(".git/hooks/pre-commit", "! git diff --cached --text | grep -a ^+SECRET")
    project.commit_unchecked({"b.txt": f"{binary}\nb\n"})
    assert project.try_change({"b.txt": f"{binary}\nb\nc\n"}) == HookOutcome(message=MESSAGE)
    project.commit_unchecked({"b.txt": f"a\n{binary}\nb\n"})
    assert project.try_change({"b.txt": f"a\n{binary}\nb\nc\n"}).is_tree_unchecked == (not binary)
    assert project.try_change({"b.txt": f"a\n{binary}\nb\nSECRET\n"}).rejection


@pytest.mark.parametrize("then", ["true", "git add b.txt", "exit 1"])
def test_a_formatter_that_rewrites_files_rejects_with_the_diff(project: Project, then: str) -> None:
    project.add_hook(".git/hooks/pre-commit", f"echo good > b.txt; {then}")
    rejection = project.try_change({"b.txt": "ugly\n"}).rejection
    assert "rewrote files" in rejection
    assert "-ugly\n  +good" in rejection


def test_a_missing_tool_is_not_the_candidates_fault_unless_it_removed_it(project: Project) -> None:
    project.add_hook("lint.sh", "no-such-linter")
    project.commit({})
    project.add_hook(".git/hooks/pre-commit", "./lint.sh")
    outcome = project.try_change({"b.txt": "b\n"})
    assert not outcome.rejection
    assert "no-such-linter" in outcome.blocker
    assert "PATH" in outcome.next_step
    assert "lint.sh" in project.try_change({"lint.sh": None}).rejection


def test_a_hook_that_hangs_is_stopped(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hook_sandbox, "HOOKS_TIMEOUT_S", 0.5)
    project.add_hook(".git/hooks/pre-commit", "sleep 600")
    assert "did not finish" in project.try_change({"b.txt": "b\n"}).rejection


@pytest.mark.parametrize(
    ("output", "is_blocker"),
    [
        ("Executable `ruff` not found", True),
        ("An unexpected error has occurred: CalledProcessError: command: (git, fetch)", True),
        ("✖ eslint failed without output (ENOENT).", True),
        ("/usr/bin/python3: No module named pre_commit", True),
        ("+sh: 1: quoted-from-the-change: not found", False),
        ("app.py:1: error: module not found", False),
        ("ModuleNotFoundError: No module named app", False),
    ],
)
def test_hook_managers_report_missing_tools_with_status_1(
    project: Project, output: str, *, is_blocker: bool
) -> None:
    project.add_hook(".git/hooks/pre-commit", f"echo '{output}'; exit 1")
    outcome = project.try_change({"b.txt": "b\n"})
    assert (bool(outcome.blocker), bool(outcome.rejection)) == (is_blocker, not is_blocker)


def test_signing_off_a_merge_keeps_both_parents(project: Project) -> None:
    tree = f"{project.base}^{{tree}}"
    parents = [project.git("commit-tree", tree, "-p", project.base, "-m", name) for name in "ab"]
    merge = project.git("commit-tree", tree, "-p", parents[0], "-p", parents[1], "-m", MESSAGE)
    project.git("config", "format.signoff", "true")
    repository, directory = find_repository(str(project.repo_root), {}), str(project.directory)
    sandbox = backend.select_sandbox(
        repository, directory, SandboxPolicy(), project.env, choice="none"
    )
    test_env = runner.TestEnvironment(repository=repository, sandbox=sandbox, environ=project.env)
    rewrite = rewrite_with_hooks_and_signing(test_env, parents[0], merge, project.env, directory)
    signed = asyncio.run(rewrite).commit
    assert project.git("log", "-1", "--format=%P", signed).split() == parents
    assert "Signed-off-by" in project.git("log", "-1", signed)
