"""What the sandbox keeps from an agent is named, and the demo ignores the user's git defaults."""

from __future__ import annotations

import importlib
import os
import sys

import pytest
from tests.support.race.workspace import FIX, TEST, Workspace
from tests.support.sandbox.web_server import run_web_server

from waggle.base.errors import WouldLoseError
from waggle.interfaces import system
from waggle.interfaces.api.function_agents import build_agent_commands
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.race.demo import create_demo_project_and_request


def test_a_function_in_the_home_directory_runs_and_its_refused_port_is_recorded(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = os.environ["HOME"]
    with run_web_server() as server:
        with open(f"{home}/script_at_home.py", "w") as file:
            file.write(
                "import socket\n"
                "def fix(prompt):\n"
                f"    if socket.socket().connect_ex(('127.0.0.1', {server.port})):\n"
                f"        print('connect ECONNREFUSED 127.0.0.1:{server.port}')\n"
                "    print('Failed to connect to localhost port 1')\n"
                f"    open('calc.py', 'w').write({FIX!r})\n"
            )
        monkeypatch.syspath_prepend(home)
        (agent,) = build_agent_commands(importlib.import_module("script_at_home").fix)
        del sys.modules["script_at_home"]
        race = workspace.race("--agent", agent, "--test", TEST)
    assert race.result["winner"]["denied_hosts"] == [f"localhost:{server.port}"]
    assert f"names {home}, but the sandbox hides that directory" in race.out


def test_the_demo_project_ignores_git_defaults(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = workspace.directory / "gitconfig"
    config.write_text("[commit]\ngpgsign = true\n")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(config))
    monkeypatch.setenv("GIT_DEFAULT_HASH", "sha256")
    directory = workspace.directory / "demo"
    context = Context(cwd=str(workspace.directory), environ={}, runtime=system.create_runtime())
    create_demo_project_and_request(context, str(directory))
    assert len(workspace.git("rev-parse", "HEAD", cwd=directory / "ferry")) == 40
    with pytest.raises(WouldLoseError):
        create_demo_project_and_request(context, str(directory))
