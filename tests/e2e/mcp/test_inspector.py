"""The MCP Inspector CLI, a client in another language, works with the server."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.support.race.workspace import WAIT_TIMEOUT_S, Workspace

from waggle.commands.registry import TOOLS
from waggle.mcp.tools import RESOURCES

INSPECTOR = "@modelcontextprotocol/inspector@0.15.0"
"""A release that also runs on Node 20."""
CACHE = os.environ.get("NPM_CONFIG_CACHE") or str(Path.home() / ".npm")
"""The real npm cache. Tests get a different home, and the package should be fetched only once."""

Inspect = Callable[..., dict[str, Any]]


@pytest.fixture
def inspect(project: Workspace) -> Inspect:
    """Return a function that runs the Inspector on a new server. Skip if it is unavailable."""
    npx = shutil.which("npx")
    if npx is None:
        pytest.skip("the MCP Inspector needs npx, which is not installed")
    env = {
        **project.env,
        "npm_config_cache": CACHE,
        "npm_config_update_notifier": "false",
        "npm_config_prefer_offline": "true",
    }

    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            arguments,
            cwd=project.repo_root,
            env=env,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )

    try:
        # npx is slower than the Inspector itself, so use it only once to find the executable.
        located = run(npx, "--yes", "--package", INSPECTOR, "which", "mcp-inspector")
    except subprocess.TimeoutExpired:
        pytest.skip(f"the MCP Inspector was not tried: npm did not bring it in {WAIT_TIMEOUT_S} s")
    if located.returncode:
        pytest.skip(f"the MCP Inspector was not tried: {located.stderr.strip()[-300:]}")

    def run_inspector(method: str, *arguments: str) -> dict[str, Any]:
        server = (sys.executable, "-m", "waggle", "mcp")
        process = run(located.stdout.strip(), "--cli", *server, "--method", method, *arguments)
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
