"""An in-process MCP dispatcher, for tests that make many calls."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from tests.support.race.workspace import Workspace

from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.mcp.dispatch import ANONYMOUS, Caller, Dispatcher, ToolResult


class LocalServer:
    """Calls MCP tools on the store of a test repository."""

    def __init__(self, project: Workspace, caller: Caller = ANONYMOUS) -> None:
        self.project = project
        self.context = Context(
            cwd=str(project.repo_root), environ=project.env, runtime=system.create_runtime()
        )
        self.dispatcher = Dispatcher(self.context, caller)

    def close(self) -> None:
        """Close the store."""
        self.dispatcher.close()

    def call_raw(self, tool: str, arguments: Mapping[str, Any]) -> ToolResult:
        """Call a tool with arbitrary arguments."""
        return self.dispatcher.call_tool(tool, arguments, "client")

    def call(self, tool: str, **arguments: object) -> dict[str, Any]:
        """Call a tool that must succeed. Pass `as` as `as_`."""
        named = {name.rstrip("_"): value for name, value in arguments.items()}
        result = self.call_raw(tool, named)
        assert result.error is None, result
        return result.fields

    def read(self, uri: str) -> ToolResult:
        """Read a resource."""
        return self.dispatcher.read_resource(uri, "client")

    def expect_error(self, tool: str, **arguments: object) -> dict[str, Any]:
        """Call a tool that must fail, and return the error."""
        result = self.call_raw(tool, arguments)
        assert result.error is not None, result
        error: dict[str, Any] = result.fields["error"]
        return error
