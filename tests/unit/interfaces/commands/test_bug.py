"""A bug report is safe to share."""

from __future__ import annotations

from tests.support.race.fixtures import workspace
from tests.support.race.workspace import Workspace

__all__ = ["workspace"]


def test_report_has_versions_but_no_paths_or_secrets(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "name the bees")
    workspace.git(
        "remote", "add", "origin", "https://ann:ghp_a8Zk2Lq9Xw7Rt5Yb3Nc1Vd6Mf4Gh0Js2Kp8Q@x/"
    )
    workspace.json("bug")
    text = (workspace.repo_root / "waggle-bug.md").read_text()
    assert "git version" in text
    assert "1 task.add" in text
    assert "- ok: waggle is initialized" in text
    for hidden in (str(workspace.repo_root), "ghp_", "name the bees", "tester"):
        assert hidden not in text
    status, error = workspace.expect_error("bug")
    assert (status, error["happened"]) == (6, "no")
    assert (workspace.repo_root / "waggle-bug.md").read_text() == text
