"""A stand-in for `openclaw agent`, which uses its settings as OpenClaw 2026.9.6 does.

It finds skills in its state directory, and starts an MCP server in the entry's `cwd`, with the
entry's `env` and only a few variables of its own. It reads plain JSON, which is what OpenClaw
writes. `bench/clients/openclaw.py` runs the real one.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

SETTINGS = '{\n  "gateway": {\n    "mode": "local"\n  }\n}\n'
_HANDSHAKE = {
    "protocolVersion": "2025-11-25",
    "capabilities": {},
    "clientInfo": {"name": "openclaw-bundle-mcp", "version": "0.0.0"},
}


def install_openclaw(home: Path, tool: str, arguments: dict[str, str]) -> Path:
    """Set up an OpenClaw whose model calls waggle's `tool` in every turn. Return its program."""
    (home / ".openclaw").mkdir()
    (home / ".openclaw" / "openclaw.json").write_text(SETTINGS)
    program = home / ".local" / "bin" / "openclaw"
    program.parent.mkdir(parents=True, exist_ok=True)
    call = f"run_turn({tool!r}, {arguments!r})"
    program.write_text(f"#!{sys.executable}\n{Path(__file__).read_text()}\n{call}\n")
    program.chmod(0o755)
    return program


def run_turn(tool: str, arguments: dict[str, str]) -> None:
    """Call `tool` on the server `waggle`, and print its result."""
    state_dir = Path.home() / ".openclaw"
    skill = (state_dir / "skills" / "waggle" / "SKILL.md").read_text()
    assert skill.startswith("---\nname: waggle\ndescription: "), "the skill would not be listed"
    server = json.loads((state_dir / "openclaw.json").read_text())["mcp"]["servers"]["waggle"]
    messages = [
        {"id": 1, "method": "initialize", "params": _HANDSHAKE},
        {"method": "notifications/initialized"},
        {"id": 2, "method": "tools/call", "params": {"name": tool, "arguments": arguments}},
    ]
    inherited = {name: os.environ[name] for name in ("HOME", "PATH")}
    with subprocess.Popen(
        [server["command"], *server["args"]],
        cwd=server.get("cwd", state_dir),
        env=inherited | server.get("env", {}),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        for message in messages:
            print(json.dumps({"jsonrpc": "2.0", **message}), file=process.stdin, flush=True)
        responses = map(json.loads, process.stdout)
        result = next(response for response in responses if response.get("id") == 2)["result"]
    assert not result.get("isError"), result
    sys.stdout.write(result["content"][0]["text"] + "\n")
