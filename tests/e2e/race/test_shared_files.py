"""Shared files in a race: each agent has its own copies, and the winner's changes are applied."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.race.workspace import FIX, TEST, Workspace

AGENT = """\
import json, os
directory = json.load(open(".claude/settings.local.json"))["autoMemoryDirectory"]
assert open(f"{{directory}}/MEMORY.md").read() == "- first\\n- wrong\\n"
open(f"{{directory}}/MEMORY.md", "w").write("- first\\n- {0} was here\\n")
open(f"{{directory}}/{0}.md", "w").write("what {0} knows\\n")
open("calc.py", "w").write({1!r})
"""


@pytest.mark.parametrize("sandbox_args", [(), ("--no-box",)])
def test_winners_memory_is_applied_with_its_candidate(
    workspace: Workspace, sandbox_args: tuple[str, ...], tmp_path: Path
) -> None:
    settings = {"CLAUDE_CONFIG_DIR": str(tmp_path / "settings")}
    workspace.json("init")
    workspace.json("share", "--claude", env=settings)
    memory = workspace.repo_root / "claude-memory"
    (memory / "MEMORY.md").write_text("- first\n- wrong\n")
    agents = {
        "winner": workspace.write_agent("winner", AGENT.format("winner", FIX)),
        "other": workspace.write_agent(
            "other", AGENT.format("other", "def add(a, b):\n    return 0\n")
        ),
    }
    args = [arg for agent in agents.values() for arg in ("--agent", agent)]
    runs = workspace.race(*args, "--test", TEST, *sandbox_args).result["runs"]
    assert [run["status"] for run in runs] == ["done", "done"]
    assert {path.name for path in memory.iterdir()} == {"MEMORY.md"}
    (memory / "MEMORY.md").write_text("- first\n- wrong\n- mine, meanwhile\n")

    shown = workspace.waggle("diff").out
    assert "+- winner was here" in shown
    assert "other" not in shown
    applied = workspace.json("apply")
    assert applied["shared"] == ["claude-memory/MEMORY.md", "claude-memory/winner.md"]
    assert not [flag for flag in applied["flags"] if "ignores" in flag]
    assert {path.name for path in memory.iterdir()} == {"MEMORY.md", "winner.md"}
    lines = {*(memory / "MEMORY.md").read_text().splitlines()}
    assert lines == {"- first", "- winner was here", "- mine, meanwhile"}

    workspace.json("apply", "--undo")
    assert {path.name for path in memory.iterdir()} == {"MEMORY.md"}
    lines = {*(memory / "MEMORY.md").read_text().splitlines()}
    assert lines == {"- first", "- wrong", "- mine, meanwhile"}


def test_agent_keeps_its_shared_file_edits_after_review_comments(workspace: Workspace) -> None:
    workspace.commit({".gitignore": "notes/\n"})
    workspace.json("init")
    workspace.write({"notes/a.md": "- a\n- wrong\n", "notes/b.md": "- b\n"})
    workspace.json("share", "notes")
    first = (
        "import os\nif os.path.exists('notes/b.md'):\n    os.remove('notes/b.md')\n"
        "    open('notes/a.md', 'w').write('- a\\n- first\\n')\n"
        f"    open('calc.py', 'w').write({FIX!r})\n"
        "else:\n    open('notes/a.md', 'a').write('- second\\n')\n"
        "    open('calc.py', 'a').write('# said\\n')\n"
    )
    workspace.race("--agent", workspace.write_agent("writer", first), "--test", TEST)
    assert workspace.waggle("remark", "writer", "say so").status == 0
    assert workspace.json("apply", "--candidate", "writer.2")["shared"] == [
        "notes/a.md",
        "notes/b.md",
    ]
    assert (workspace.repo_root / "notes/a.md").read_text() == "- a\n- first\n- second\n"
    assert not (workspace.repo_root / "notes/b.md").exists()


def test_symlinks_left_by_an_agent_are_not_followed(workspace: Workspace) -> None:
    """An agent cannot pass off one of the user's files as its own shared file."""
    workspace.commit({".gitignore": "notes/\n"})
    workspace.json("init")
    workspace.write({"notes/a.md": "- a\n"})
    workspace.json("share", "notes")
    outside_file = workspace.directory / "outside.md"
    outside_file.write_text("- theirs\n")
    links = (
        "import os\nos.remove('notes/a.md')\n"
        f"os.symlink({str(outside_file)!r}, 'notes/a.md')\n"
        f"os.symlink({str(workspace.directory)!r}, 'notes/b')\n"
        f"open('calc.py', 'w').write({FIX!r})\n"
    )
    workspace.race("--agent", workspace.write_agent("linker", links), "--test", TEST, "--no-box")
    assert workspace.json("apply")["shared"] == []
    assert (workspace.repo_root / "notes/a.md").read_text() == "- a\n"
