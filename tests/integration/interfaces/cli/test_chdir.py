"""`-C DIR` and WAGGLE_REPO run a command as if it were started in that directory."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client
from tests.support.race.workspace import Workspace

import waggle
from waggle.interfaces.commands.operation import COMMAND_NAMES, load_command

READ_COMMANDS = [name for name in COMMAND_NAMES if load_command(name).reads] + ["held", "doctor"]
REQUIRED_ARGUMENTS = {
    "task show": ["TASK"],
    "fact get": ["hive"],
    "fact history": ["hive"],
    "fact search": ["south"],
    "fact export": ["-"],
    "diff": ["CANDIDATE"],
    "show": ["TASK"],
    "files log": ["MEMORY.md"],
}
"""The required arguments of each command."""


@pytest.fixture
def project_ids(workspace: Workspace) -> dict[str, str]:
    """Create a task, a fact and a candidate, and return the task and candidate ids."""
    workspace.json("init")
    task = workspace.json("task", "add", "count the bees")["task"]["id"]
    workspace.json("fact", "add", "hive", "entrance", "south")
    (workspace.repo_root / "calc.py").write_text("def add(a, b):\n    return a + b\n")
    result = workspace.json("publish", task)["candidate"]["id"]
    return {"TASK": task, "CANDIDATE": result}


def test_every_read_command_works_from_another_directory(
    workspace: Workspace, project_ids: dict[str, str], tmp_path: Path
) -> None:
    away = tmp_path / "away"
    away.mkdir()
    for name in READ_COMMANDS:
        arguments = [
            *name.split(),
            *(project_ids.get(item, item) for item in REQUIRED_ARGUMENTS.get(name, ())),
        ]
        expected = workspace.waggle(*arguments)
        assert "no_repository" not in expected.err
        variants = {
            "before": workspace.waggle("-C", str(workspace.repo_root), *arguments, cwd=away),
            "after": workspace.waggle(*arguments, "-C", "../project", cwd=away),
            "set": workspace.waggle(
                *arguments, cwd=away, env={"WAGGLE_REPO": str(workspace.repo_root)}
            ),
        }
        for variant, ran in variants.items():
            assert (ran.status, ran.out) == (expected.status, expected.out), (name, variant, ran)


def test_directory_options_accumulate_and_override_environment(
    workspace: Workspace, project_ids: dict[str, str], tmp_path: Path
) -> None:
    assert project_ids
    missing_repo_env = {"WAGGLE_REPO": str(tmp_path / "nowhere")}
    arguments = ("-C", "project", "-C", "tests", "task", "list", "--json")
    assert workspace.waggle(*arguments, cwd=tmp_path, env=missing_repo_env).object["tasks"]
    ran = workspace.waggle("task", "list", "--json", cwd=workspace.repo_root, env=missing_repo_env)
    assert ran.status == 7
    assert "(from WAGGLE_REPO)" in ran.object["error"]["message"]
    ran = workspace.waggle("-C", "nowhere", "prime", cwd=tmp_path)
    assert ran.status == 7
    agent = {**missing_repo_env, "WAGGLE_RUN": "run-1"}
    assert workspace.waggle("task", "list", cwd=workspace.repo_root, env=agent).status == 0, (
        "the command runs in its working tree"
    )
    command = ("once", "x", "--", sys.executable, "-c", "import sys; print(sys.argv)", "-C", "y")
    ran = Workspace.waggle(workspace, *command)  # in a separate process, because it forks
    assert "['-c', '-C', 'y']" in ran.out, "options after -- belong to the other program"


def test_mcp_server_and_python_api_use_the_directory(
    workspace: Workspace,
    project_ids: dict[str, str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def list_tasks(*arguments: str, **env: str) -> str:
        server = StdioServerParameters(
            command=sys.executable,
            args=["-m", "waggle", *arguments],
            cwd=tmp_path,
            env={**workspace.env, **env},
        )
        async with stdio_client(server) as streams, ClientSession(*streams) as client:
            await client.initialize()
            return str(await client.call_tool("tasks", {}))

    assert "count the bees" in asyncio.run(list_tasks("mcp", "-C", "project"))
    assert "count the bees" in asyncio.run(list_tasks("mcp", WAGGLE_REPO=str(workspace.repo_root)))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("WAGGLE_REPO", str(workspace.repo_root))
    with waggle.open() as space:
        assert [item.id for item in space.task.list().tasks] == [project_ids["TASK"]]
    assert os.getcwd() == str(tmp_path)


def test_web_ui_serves_the_named_project(
    workspace: Workspace, project_ids: dict[str, str], tmp_path: Path
) -> None:
    arguments = [sys.executable, "-m", "waggle", "web", "-C", "project"]
    with subprocess.Popen(
        arguments, cwd=tmp_path, env=workspace.env, stdout=subprocess.PIPE, text=True
    ) as server:
        assert server.stdout is not None
        link = next(row for row in server.stdout if row.startswith("http://127.0.0.1")).strip()
        opener = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
        with opener.open(f"{link}race/{project_ids['TASK']}") as page:
            assert "count the bees" in page.read().decode()
        server.terminate()
