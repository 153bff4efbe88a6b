"""waggle itself never changes the user's repository, and reports changes made by an agent."""

from __future__ import annotations

import subprocess

import pytest
from tests.support.race.user_files import snapshot_files
from tests.support.race.workspace import TEST, Workspace

from waggle.base.git.locate import find_repository
from waggle.isolation.worktree.change_monitor import describe_changes, take_snapshot


def list_objects(workspace: Workspace) -> set[str]:
    rows = workspace.git("cat-file", "--batch-all-objects", "--batch-check=%(objectname)")
    return set(rows.splitlines())


def create_user_state(workspace: Workspace) -> None:
    """Give the user a stash, branches, and staged, modified and untracked files."""
    workspace.write({"calc.py": "stashed\n"})
    workspace.git("stash")
    workspace.git("branch", "side")
    workspace.git("tag", "v1")
    workspace.write(
        {"staged.txt": "staged\n", "dir/untracked.txt": "untracked\n", "x.tmp": "ignored"}
    )
    workspace.git("add", "staged.txt")
    workspace.write({"staged.txt": "changed since\n", "calc.py": "def add(a, b): return 'mine'\n"})
    workspace.git("config", "user.name", "The User")


def test_a_race_leaves_the_users_repository_byte_for_byte(workspace: Workspace) -> None:
    create_user_state(workspace)
    before, old_objects = (
        snapshot_files(workspace.repo_root),
        list_objects(workspace),
    )
    mtimes = {
        path: (workspace.repo_root / path).stat().st_mtime_ns for path in ("calc.py", ".git/index")
    }
    outcome = workspace.race("--agent", workspace.write_fixer(), "--agent", "false", "--test", TEST)
    assert outcome.result["touched"] == []
    assert snapshot_files(workspace.repo_root) == before
    for path, mtime in mtimes.items():
        assert (workspace.repo_root / path).stat().st_mtime_ns == mtime
    assert old_objects <= list_objects(workspace)
    # Scanning the user's files leaves no copy of them in the object store.
    blob = workspace.git("hash-object", "dir/untracked.txt")
    assert blob not in list_objects(workspace)
    # The other commands that read or write the log leave it unchanged too.
    for args in (("choose",), ("show",), ("tasks",), ("log",), ("seal",), ("verify",),
                  ("rebuild",), ("digest",), ("doctor",), ("held",),
                  ("vote", outcome.result["winner"]["id"], "--up")):  # fmt: skip
        workspace.json(*args)
    assert snapshot_files(workspace.repo_root) == before


def test_the_users_hooks_never_run(workspace: Workspace) -> None:
    hooks = workspace.repo_root / ".git" / "hooks"
    names = ("post-checkout", "reference-transaction", "pre-commit", "post-commit", "commit-msg",
             "post-index-change", "pre-push", "post-rewrite", "fsmonitor-watchman")  # fmt: skip
    for name in names:
        hook = hooks / name
        hook.write_text(f"#!/bin/sh\necho {name} >> '{workspace.marks / 'hooks'}'\n")
        hook.chmod(0o755)
    workspace.git("commit", "-q", "--allow-empty", "-m", "run the hooks")
    assert workspace.count_marks("hooks") > 0
    (workspace.marks / "hooks").unlink()
    for sandbox_args in ((), ("--no-box",)):
        outcome = workspace.race("--agent", workspace.write_fixer(), "--test", TEST, *sandbox_args)
        workspace.json("check", outcome.result["winner"]["id"])
        assert not (workspace.marks / "hooks").exists(), (workspace.marks / "hooks").read_text()
    workspace.json("apply")
    workspace.json("publish")
    workspace.json("checkpoint")
    assert not (workspace.marks / "hooks").exists(), (workspace.marks / "hooks").read_text()


TAMPERINGS = {
    "branch": ("git -C $TOP branch hijacked", "refs/heads/hijacked was created at"),
    "tag": ("git -C $TOP tag -f v1", "refs/tags/v1 moved from"),
    "deleted": ("git -C $TOP branch -D side", "refs/heads/side was deleted; it was at"),
    "stash": ("git -C $TOP stash drop -q", "refs/stash was deleted"),
    "config": ("git -C $TOP config alias.x y", "the repository's configuration changed"),
    "exclude": ("echo '*.log' >> $TOP/.git/info/exclude", "the repository's configuration changed"),
    "hooks": ("echo x > $TOP/.git/hooks/pre-push", "the repository's hooks changed"),
    "index": ("git -C $TOP add dir", "the index (staging area) changed"),
    "tracked": ("echo y >> $TOP/calc.py", "1 file in the working tree changed: calc.py"),
    "untracked": (
        "echo y >> $TOP/dir/untracked.txt",
        "1 file in the working tree changed: dir/untracked.txt",
    ),
    "head": (
        "git -C $TOP symbolic-ref HEAD refs/heads/side",
        "HEAD changed from ref: refs/heads/main",
    ),
}


@pytest.mark.parametrize("tampering", TAMPERINGS)
def test_each_change_to_the_users_repository_is_described(
    workspace: Workspace, tampering: str
) -> None:
    create_user_state(workspace)
    command, report = TAMPERINGS[tampering]
    workspace.git("commit", "-q", "--allow-empty", "-m", "later")
    repository = find_repository(str(workspace.repo_root), {})
    before = take_snapshot(repository)
    script = command.replace("$TOP", f'"{workspace.repo_root}"')
    subprocess.run(["sh", "-c", script], check=True)
    (change,) = describe_changes(before, take_snapshot(repository))
    assert change.startswith(report)


def test_agent_changes_to_the_users_repository_are_reported(workspace: Workspace) -> None:
    rogue = workspace.agents / "rogue.sh"
    rogue.write_text(f"git -C {workspace.repo_root} branch hijacked; echo x > calc.py")
    (change,) = workspace.race("--agent", f"sh {rogue}", "--no-box").result["touched"]
    assert change.startswith("refs/heads/hijacked was created at")


def test_repository_changes_are_shown_in_text_output(workspace: Workspace) -> None:
    script = (
        f"git -C {workspace.repo_root} branch hijacked; echo x > calc.py; echo y > "
        f"{workspace.repo_root}/calc.py"
    )
    rogue = workspace.agents / "rogue.sh"
    rogue.write_text(script)
    shown = workspace.waggle("race", "go", "--agent", f"sh {rogue}", "--no-box").out
    _, _, changes = shown.partition("Your own repository changed during the race.")
    assert "refs/heads/hijacked was created" in changes
    assert "1 file in the working tree changed" in changes
