"""`waggle init --agent openclaw` edits OpenClaw's own settings, and nothing in the repository."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.openclaw import SETTINGS, install_openclaw
from tests.support.race.workspace import Workspace

CONNECT = ("init", "--agent", "openclaw")
FACT = {"entity": "hive", "attribute": "place", "value": "south"}


@pytest.fixture
def settings(workspace: Workspace, temporary_home: Path) -> Path:
    """Set up OpenClaw, and return the path of its settings."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    workspace.env.update(HOME=str(temporary_home), PATH=path)
    install_openclaw(temporary_home, "fact_add", FACT)
    return temporary_home / ".openclaw" / "openclaw.json"


def diagnose_setup(workspace: Workspace) -> list[str]:
    findings = workspace.waggle("doctor", "--quick", "--json").object["diagnoses"]
    return [finding["severity"] for finding in findings if finding["code"] == "client-setup"]


def test_turn_outside_the_repository_records_a_fact(
    workspace: Workspace, settings: Path, temporary_home: Path
) -> None:
    connected = workspace.waggle(*CONNECT)
    assert connected.status == 0, connected
    assert "commit these files" not in connected.out
    assert not git(workspace.repo_root, "status", "--porcelain")
    service_environ = {"HOME": str(temporary_home), "PATH": os.defpath}
    subprocess.run([temporary_home / ".local/bin/openclaw"], env=service_environ, check=True)
    fact = workspace.waggle("fact", "get", "hive").out
    assert "south" in fact
    assert "openclaw" in fact
    skill = settings.with_name("skills") / "waggle" / "SKILL.md"
    assert f"waggle -C {workspace.repo_root} " in skill.read_text()


def test_skill_leads_to_the_shared_memory(workspace: Workspace, settings: Path) -> None:
    notes = workspace.repo_root / "MEMORY.md"
    notes.write_text("- I like short emails.\n")
    workspace.waggle(*CONNECT)
    workspace.json("share", "MEMORY.md")
    skill = (settings.with_name("skills") / "waggle" / "SKILL.md").read_text()
    assert "remember" in skill.split("---")[1]
    section = skill.partition("## Read and add memories")[2].partition("##")[0]
    assert str(workspace.repo_root) in section
    search, add, list_files, save, _sync = re.findall(r"`waggle ([^`]*)`", section)

    def run(command: str) -> str:
        arguments = ("-C", str(workspace.repo_root), *command.split())
        ran = workspace.waggle(*arguments, cwd=settings.parent)
        assert ran.status == 0, ran
        return ran.out

    assert "MEMORY.md" in run(list_files)
    notes.write_text(notes.read_text() + "- Ann drinks tea.\n")
    run(save)
    run(add.replace("ENTITY ATTRIBUTE VALUE", "Ann birthday May"))
    found = run(search.replace("WORDS", "Ann"))
    assert "drinks tea" in found
    assert "May" in found


def test_settings_keep_their_text_and_permissions(workspace: Workspace, settings: Path) -> None:
    before = "// mine\n{ mcp: { servers: { docs: { url: 'http://localhost/' }, } } }\n"
    settings.write_text(before)
    settings.chmod(0o600)
    workspace.waggle(*CONNECT)
    again = workspace.waggle(*CONNECT, "--json")
    assert [file["action"] for file in again.object["files"]] == ["unchanged", "unchanged"]
    assert settings.read_text() != before
    assert settings.stat().st_mode & 0o777 == 0o600
    workspace.waggle(*CONNECT, "--remove")
    assert settings.read_text() == before
    assert list(settings.parent.iterdir()) == [settings]


def test_doctor_notices_a_moved_program_and_init_repairs_it(
    workspace: Workspace, settings: Path
) -> None:
    workspace.waggle(*CONNECT)
    connected = json.loads(settings.read_text())
    assert diagnose_setup(workspace) == ["ok"]
    command = connected["mcp"]["servers"]["waggle"]["command"]
    settings.write_text(settings.read_text().replace(command, "/gone/waggle"))
    assert diagnose_setup(workspace) == ["warning"]
    workspace.waggle(*CONNECT)
    assert json.loads(settings.read_text()) == connected


@pytest.mark.parametrize("options", [(), ("--remove",)])
def test_connection_to_another_repository_is_kept(
    workspace: Workspace, settings: Path, options: tuple[str, ...]
) -> None:
    before = "{mcp: {servers: {waggle: {command: 'waggle', args: ['mcp'], cwd: '/srv/other'}}}}"
    settings.write_text(before)
    refused = workspace.waggle(*CONNECT, *options)
    assert "connected to another repository, /srv/other" in refused.err
    assert settings.read_text() == before
    assert list(settings.parent.iterdir()) == [settings]


def test_included_settings_are_left_to_the_user(workspace: Workspace, settings: Path) -> None:
    before = "{mcp: {$include: './mcp.json5'}}"
    settings.write_text(before)
    assert 'it uses $include, so add {"mcp": {"servers"' in workspace.waggle(*CONNECT).out
    assert settings.read_text() == before


def test_variables_move_the_files(workspace: Workspace, settings: Path) -> None:
    profile = settings.parent.with_name(".openclaw-work")
    variables = {"OPENCLAW_STATE_DIR": "~/.openclaw-work"}
    assert "Run `openclaw onboard` first" in workspace.waggle(*CONNECT, env=variables).err
    assert not profile.exists()
    workspace.waggle(*CONNECT, env={**variables, "OPENCLAW_CONFIG_PATH": str(settings)})
    assert settings.read_text() != SETTINGS
    assert (profile / "skills" / "waggle" / "SKILL.md").exists()


@pytest.mark.parametrize("command", [("work",), ("race", "fix it")])
def test_it_is_refused_as_an_agent(workspace: Workspace, command: tuple[str, ...]) -> None:
    refused = workspace.waggle(*command, "--agent", "openclaw")
    assert refused.status == 2
    assert "`waggle init --agent openclaw`" in refused.err
