"""What `status` says after a race that was to land by itself."""

from __future__ import annotations

from tests.support.race.workspace import FIX, TEST, Workspace


def test_a_winner_waits_with_its_doubt_and_a_landed_one_needs_nobody(workspace: Workspace) -> None:
    workspace.commit({".gitignore": "local_*\n__pycache__\n"})
    script = f"open('calc.py', 'w').write({FIX!r})\nopen('local_tax.py', 'w')\n"
    partial = workspace.write_agent("partial", script)
    held = workspace.race("--agent", partial, "--test", TEST, "--land", status=10).result
    (item,) = workspace.json("status")["attention"]
    assert [doubt["code"] for doubt in item["doubts"]] == ["left_out"]
    assert "local_tax.py" in workspace.waggle("status").out

    workspace.json("task", "edit", held["task"], "--state", "dropped")
    landed = workspace.race("--agent", workspace.write_fixer(), "--test", TEST, "--land").result
    assert landed["landed"]
    assert workspace.json("status")["attention"] == []
