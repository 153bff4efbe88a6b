"""`waggle apply` puts the winner into the user's working tree or refuses cleanly."""

from __future__ import annotations

import re

from tests.support.race.user_files import snapshot_files
from tests.support.race.workspace import FIX, Workspace

WIDE = (
    "import os\n"
    f"open('calc.py', 'w').write({FIX!r})\n"
    "open('new file é.py', 'wb').write(bytes(range(256)))\n"
    "os.remove('old.txt')\n"
    "os.chmod('run.sh', 0o755)\n"
)


def run_race(workspace: Workspace) -> str:
    workspace.commit({"old.txt": "old\n", "run.sh": "echo\n", "sub/deep.txt": "deep\n"})
    return str(
        workspace.race("--agent", workspace.write_agent("wide", WIDE), "--test", "true").result[
            "task"
        ]
    )


def test_winner_is_applied_once_and_without_committing(workspace: Workspace) -> None:
    task = run_race(workspace)
    head, index = (
        workspace.git("rev-parse", "HEAD"),
        (workspace.repo_root / ".git" / "index").read_bytes(),
    )
    applied = workspace.json("apply", task[:8])
    assert applied["paths"] == ["calc.py", "new file é.py", "old.txt", "run.sh"]
    assert (workspace.repo_root / "calc.py").read_text() == FIX
    assert (workspace.repo_root / "new file é.py").read_bytes() == bytes(range(256))
    assert not (workspace.repo_root / "old.txt").exists()
    assert (workspace.repo_root / "run.sh").stat().st_mode & 0o100
    assert workspace.git("rev-parse", "HEAD") == head
    assert (workspace.repo_root / ".git" / "index").read_bytes() == index
    assert workspace.git("diff", "--cached", "--name-only") == ""

    before = snapshot_files(workspace.repo_root)
    assert workspace.json("apply")["paths"] == []
    assert "already has wide's changes" in workspace.waggle("apply").out
    assert snapshot_files(workspace.repo_root) == before


def assert_apply_refused(workspace: Workspace, path: str) -> None:
    before = snapshot_files(workspace.repo_root)
    status, error = workspace.expect_error("apply")
    assert (status, error["code"], error["happened"]) == (6, "would_lose", "no")
    assert path in error["message"]
    assert "Nothing was changed" in error["next"]
    assert snapshot_files(workspace.repo_root) == before
    text = workspace.waggle("apply")
    assert text.status == 6
    assert text.out == ""
    assert text.err.startswith("waggle: the change was not applied, because it conflicts with")


def test_apply_refuses_only_to_overwrite_or_delete_the_users_work(workspace: Workspace) -> None:
    run_race(workspace)
    for path, text, shown in (
        ("calc.py", "def add(a, b):\n    return 'mine'\n", "calc.py"),
        ("new file é.py", "mine\n", "new file"),
        ("old.txt", "mine\n", "old.txt"),
    ):
        workspace.write({path: text})
        assert_apply_refused(workspace, shown)
        workspace.git("stash", "--include-untracked")

    # Unrelated changes are no obstacle, and neither is a subdirectory.
    workspace.write({"sub/deep.txt": "mine\n", "untracked.txt": "mine\n"})
    workspace.json("apply", cwd=workspace.repo_root / "sub")
    assert (workspace.repo_root / "calc.py").read_text() == FIX
    assert (workspace.repo_root / "sub/deep.txt").read_text() == "mine\n"


def test_apply_closes_the_task_and_undo_reopens_it(workspace: Workspace) -> None:
    task = run_race(workspace)
    before = snapshot_files(workspace.repo_root)
    assert workspace.json("apply")["closed"]
    shown = workspace.json("task", "show", task)["task"]
    assert shown["state"] == "done"
    assert workspace.json("task", "ready")["tasks"] == []
    undone = workspace.json("apply", "--undo")
    assert (undone["undone"], undone["closed"]) == (True, True)
    assert snapshot_files(workspace.repo_root) == before
    assert [item["id"] for item in workspace.json("task", "ready")["tasks"]] == [task]

    workspace.json("apply")
    workspace.json("task", "edit", task, "--state", "dropped")
    assert not workspace.json("apply", "--undo")["closed"], "a later state is kept"
    assert workspace.json("task", "show", task)["task"]["state"] == "dropped"


def test_suggested_commands_refer_to_this_race_despite_a_newer_task(workspace: Workspace) -> None:
    task = run_race(workspace)
    workspace.json("task", "add", "newer")
    output = workspace.waggle("race", "--resume", "--task", task).out
    diff_command, apply_command = re.findall("`waggle ((?:diff|apply).*?)`", output)
    assert "+    return a + b" in workspace.waggle(*diff_command.split()).out
    assert workspace.json(*apply_command.split())["task"] == task


def test_another_candidate_can_be_applied_instead(workspace: Workspace) -> None:
    other = workspace.write_agent("other", "open('calc.py', 'w').write('other\\n')\n")
    outcome = workspace.race(
        "--agent", workspace.write_fixer(), "--agent", other, "--test", "grep -q + calc.py"
    )
    (runner_up,) = outcome.result["rivals"]
    assert (
        workspace.json("apply", "--candidate", runner_up["author"])["candidate"] == runner_up["id"]
    )
    assert (workspace.repo_root / "calc.py").read_text() == "other\n"


def test_apply_requires_a_winner_that_is_a_commit(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "name the bees")
    assert workspace.expect_error("apply")[1]["code"] == "not_found"
    workspace.json("publish", "--text", "Maja")
    assert workspace.expect_error("apply")[1]["code"] == "invalid"
