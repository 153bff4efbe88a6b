"""A minimal MCP client that writes raw lines to a server and reads its responses."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

from tests.support.race.workspace import WAIT_TIMEOUT_S, Workspace

_INITIALIZE_PARAMS = {
    "protocolVersion": "2025-11-25",
    "capabilities": {},
    "clientInfo": {"name": "wire", "version": "1"},
}


class PipeClient:
    """A server process, driven through its pipes."""

    launch_args: tuple[str, ...] = ("-m", "waggle")
    """The arguments that make Python run waggle."""

    def __init__(self, project: Workspace, cwd: Path | None = None, **env: str) -> None:
        self.process = subprocess.Popen(
            [sys.executable, *self.launch_args, "mcp"],
            cwd=cwd or project.repo_root,
            env={**project.env, **env},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self._stderr = ""
        self._last_id = 0
        self._stderr_reader = threading.Thread(target=self._collect_stderr)
        self._stderr_reader.start()
        assert "serverInfo" in self.request("initialize", _INITIALIZE_PARAMS)["result"]
        self.send_notification("initialized", {})

    def _collect_stderr(self) -> None:
        assert self.process.stderr is not None
        self._stderr = self.process.stderr.read()

    def close(self) -> None:
        """Kill the server if a failed test left it running, and close the pipes."""
        self.process.kill()
        self.process.wait()
        self._stderr_reader.join()
        for pipe in (self.process.stdin, self.process.stdout, self.process.stderr):
            assert pipe is not None
            pipe.close()

    def send(self, line: str) -> None:
        """Write a line."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{line}\n")
        self.process.stdin.flush()

    def receive(self) -> dict[str, Any]:
        """Read a message, and fail the test on any other output."""
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        assert line, "the server has ended"
        message: dict[str, Any] = json.loads(line)
        assert message["jsonrpc"] == "2.0"
        return message

    def send_request(self, method: str, params: object) -> int:
        """Send a request and return its id."""
        self._last_id += 1
        request = {"jsonrpc": "2.0", "id": self._last_id, "method": method, "params": params}
        self.send(json.dumps(request))
        return self._last_id

    def send_notification(self, name: str, params: object) -> None:
        """Send a notification."""
        method = f"notifications/{name}"
        self.send(json.dumps({"jsonrpc": "2.0", "method": method, "params": params}))

    def request(self, method: str, params: object) -> dict[str, Any]:
        """Send a request and return its response, skipping responses to other requests."""
        request_id = self.send_request(method, params)
        while (response := self.receive()).get("id") != request_id:
            continue
        return response

    def call(self, tool: str, **arguments: object) -> dict[str, Any]:
        """Call a tool that must succeed."""
        result = self.request("tools/call", {"name": tool, "arguments": arguments})["result"]
        assert not result.get("isError"), result
        fields: dict[str, Any] = result["structuredContent"]
        return fields

    def wait_for_exit(self) -> tuple[int, str, str]:
        """Wait for the server to exit, and return its status, remaining stdout and stderr."""
        assert self.process.stdout is not None
        stdout = self.process.stdout.read()
        return self.process.wait(WAIT_TIMEOUT_S), stdout, self.read_stderr()

    def read_stderr(self) -> str:
        """Return the stderr output of a server that has exited."""
        self._stderr_reader.join(WAIT_TIMEOUT_S)
        return self._stderr

    def disconnect(self) -> tuple[int, str, str]:
        """Close stdin as a client does, and wait for the server to exit."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        return self.wait_for_exit()
