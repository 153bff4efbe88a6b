"""Shared files in a race: each agent has its own copies, and the winner's changes are applied."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from tests.support.race.workspace import FIX, TEST, Workspace

import waggle
from waggle.core.files.textmerge.stamp import remove_stamps
from waggle.isolation.sandbox import mounts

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
    shared = workspace.json("share", "--claude", env=settings)
    memory = Path(shared["locations"]["claude-memory"])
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
    lines = {*remove_stamps((memory / "MEMORY.md").read_text()).splitlines()}
    assert lines == {"- first", "- winner was here", "- mine, meanwhile"}

    workspace.json("apply", "--undo")
    assert {path.name for path in memory.iterdir()} == {"MEMORY.md"}
    lines = {*remove_stamps((memory / "MEMORY.md").read_text()).splitlines()}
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
    assert (
        remove_stamps((workspace.repo_root / "notes/a.md").read_text())
        == "- a\n- first\n- second\n"
    )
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
    assert remove_stamps((workspace.repo_root / "notes/a.md").read_text()) == "- a\n"


LEARN = "open('notes/a.md', 'a').write('- {}\\n')\n"


def share_notes(workspace: Workspace) -> Path:
    workspace.json("init")
    workspace.write({"notes/a.md": "- a\n"})
    workspace.json("share", "notes")
    return workspace.repo_root / "notes/a.md"


@pytest.mark.parametrize("case", ["mounted", "not ignored", "unsandboxed"])
def test_an_agent_gets_the_shared_files_and_cannot_commit_them(
    workspace: Workspace, case: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    workspace.commit({".gitignore": "!*.md\n" if case == "not ignored" else ""})
    notes = share_notes(workspace)
    workspace.write({"notes/old.md": "- old\n"})
    workspace.json("files")
    if case == "mounted":
        monkeypatch.setattr(mounts, "COPIED_FILES_MAX", 0)
    script = (
        f"import os\n{LEARN.format('b')}open('calc.py', 'w').write({FIX!r})\n"
        "open('notes/new.md', 'w').write('- new\\n')\nos.remove('notes/old.md')\n"
        "assert not os.system('git add -f . && git commit -qm Fix')\n"
    )
    options = ["--no-box"] if case == "unsandboxed" else []
    raced = workspace.race("--agent", workspace.write_agent("a", script), "--test", TEST, *options)
    assert not raced.result["kept"]
    applied = workspace.json("apply")
    assert applied["paths"] == ["calc.py"]
    assert applied["shared"] == ["notes/a.md", "notes/new.md", "notes/old.md"]
    assert remove_stamps(notes.read_text()) == "- a\n- b\n"


def test_a_note_finishes_a_race_only_if_nothing_asks_for_a_change(workspace: Workspace) -> None:
    notes = share_notes(workspace)
    writer = ("--agent", workspace.write_agent("writer", LEARN.format("b")))
    assert workspace.race(*writer, "--test", TEST, status=10).result["winner"] is None
    raced = workspace.race(*writer, "--agent", workspace.write_fixer(), "--test", "true").result
    assert (bool(raced["winner"]["commit"]), raced["rivals"]) == (True, [])
    assert remove_stamps(notes.read_text()) == "- a\n"

    raced = workspace.race(*writer, "--test", "true", "--land").result
    assert (raced["runs"][0]["status"], raced["passed"]) == ("done", False)
    assert raced["task"] not in [task["id"] for task in workspace.json("task", "list")["tasks"]]
    assert remove_stamps(notes.read_text()) == "- a\n- b\n"


def test_a_merge_of_two_candidates_has_the_edits_of_both(workspace: Workspace) -> None:
    notes = share_notes(workspace)
    agents = []
    for name in "xy":
        script = f"{LEARN.format(name)}open('{name}.py', 'w').write('')\n"
        agents += ["--agent", f"{name}={workspace.write_agent(name, script)}"]
    workspace.race(*agents, "--test", "true")
    workspace.json("apply", workspace.json("combine", "x", "y")["candidate"])
    assert remove_stamps(notes.read_text()) == "- a\n- x\n- y\n"


def test_a_step_of_decide_keeps_the_edits_of_its_answer(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    notes = share_notes(workspace)
    agent = workspace.write_agent("a", f"{LEARN.format('b')}print('ANSWER: 1')")
    for name, value in workspace.env.items():
        monkeypatch.setenv(name, value)
    with waggle.open(str(workspace.repo_root)) as space:
        asyncio.run(space.decide("How many?", agents=agent, key="count", lead=1))
    assert remove_stamps(notes.read_text()) == "- a\n- b\n"
