"""The MCP Inspector CLI, a client in another language, works with the server."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.support.race.workspace import Workspace

from waggle.interfaces.commands.registry import TOOLS
from waggle.interfaces.mcp.tools import RESOURCES

PACKAGES = Path(__file__).parents[2] / "support/mcp/inspector/node_modules"
INSPECTOR = PACKAGES / "@modelcontextprotocol/inspector-cli/build/index.js"

Inspect = Callable[..., dict[str, Any]]


@pytest.fixture
def inspect(project: Workspace) -> Inspect:
    """Return a function that runs the Inspector on a new server."""
    if not INSPECTOR.exists():
        pytest.skip("the MCP Inspector is missing; run `make test-all`")

    def run_inspector(method: str, *arguments: str) -> dict[str, Any]:
        server = project.directory / "server.sh"
        start = shlex.join([sys.executable, "-m", "waggle", "mcp"])
        server.write_text(f"cd {shlex.quote(str(project.repo_root))} && exec {start}\n")
        process = subprocess.run(
            ["node", INSPECTOR, "sh", server, "--method", method, *arguments],
            cwd=INSPECTOR.parent,  # anywhere else, it does not find its own manifest
            env=project.env,
            capture_output=True,
            text=True,
            check=False,
        )
        assert process.returncode == 0, process
        response: dict[str, Any] = json.loads(process.stdout)
        return response

    return run_inspector


def test_the_inspector_lists_calls_and_reads(inspect: Inspect) -> None:
    listed = inspect("tools/list")["tools"]
    assert [item["name"] for item in listed] == [*TOOLS]
    resources = inspect("resources/list")["resources"]
    assert len(resources) == len([item for item in RESOURCES if not item.is_template])

    arguments = ("--tool-name", "task_add", "--tool-arg", "title=by the inspector")
    added = inspect("tools/call", *arguments)
    assert not added.get("isError")
    task = added["structuredContent"]["task"]
    assert task["by"].endswith("/inspector-cli")
    (content,) = inspect("resources/read", "--uri", "waggle://tasks")["contents"]
    assert task["id"] in content["text"]


def test_inspector_shows_structured_errors(inspect: Inspect) -> None:
    """Its client validates structured errors against the output schema too."""
    arguments = ("--tool-name", "task_show", "--tool-arg", "task=abcdef")
    refused = inspect("tools/call", *arguments)
    assert refused["isError"] is True
    assert refused["structuredContent"]["error"]["code"] == "not_found"
