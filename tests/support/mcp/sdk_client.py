"""An agent that uses the official MCP SDK client, with `waggle mcp` as a subprocess."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Literal

from anyio.from_thread import BlockingPortal, start_blocking_portal
from mcp import Client, StdioServerParameters, types
from mcp.client.stdio import stdio_client
from tests.support.race.workspace import WAIT_TIMEOUT_S, Workspace

Era = Literal["legacy", "auto"]
ERAS: tuple[Era, ...] = ("legacy", "auto")
"""A client that uses the handshake, and one that uses the 2026-07-28 protocol."""


class Agent:
    """A synchronous wrapper around a connected client."""

    def __init__(self, portal: BlockingPortal, client: Client) -> None:
        self._portal = portal
        self.client = client

    def call_raw(self, tool: str, arguments: Mapping[str, Any]) -> types.CallToolResult:
        """Call a tool. The client validates the result against the tool's output schema."""
        result = self._portal.call(self.client.call_tool, tool, dict(arguments))
        assert isinstance(result, types.CallToolResult)
        return result

    def call_with_progress(
        self, tool: str, **arguments: object
    ) -> list[tuple[float, float | None, str | None]]:
        """Call a tool that must succeed, and return its progress notifications."""
        updates: list[tuple[float, float | None, str | None]] = []

        async def record_progress(
            progress: float, total: float | None, message: str | None
        ) -> None:
            updates.append((progress, total, message))

        call = partial(self.client.call_tool, progress_callback=record_progress)
        result = self._portal.call(call, tool, _strip_trailing_underscores(arguments))
        assert isinstance(result, types.CallToolResult)
        assert not result.is_error, result
        return updates

    def call(self, tool: str, **arguments: object) -> dict[str, Any]:
        """Call a tool that must succeed. Pass `as` as `as_`."""
        result = self.call_raw(tool, _strip_trailing_underscores(arguments))
        assert not result.is_error, result
        assert get_result_text(result) or tool == "diff", result
        fields: dict[str, Any] = result.structured_content
        return fields

    def expect_error(self, tool: str, **arguments: object) -> dict[str, Any]:
        """Call a tool that must fail, and return the error."""
        result = self.call_raw(tool, _strip_trailing_underscores(arguments))
        assert result.is_error, result
        error: dict[str, Any] = result.structured_content["error"]
        assert error["code"] in get_result_text(result)
        assert error["next"] in get_result_text(result)
        assert "Traceback" not in get_result_text(result)
        return error

    def list_tools(self) -> list[types.Tool]:
        """List the tools."""
        return self._portal.call(self.client.list_tools).tools

    def read(self, uri: str) -> str:
        """Read a resource."""
        (content,) = self._portal.call(self.client.read_resource, uri).contents
        assert isinstance(content, types.TextResourceContents)
        return content.text

    def list_resource_uris(self) -> set[str]:
        """Return the URIs and URI templates of all resources."""
        listed = self._portal.call(self.client.list_resources).resources
        templates = self._portal.call(self.client.list_resource_templates).resource_templates
        return {item.uri for item in listed} | {item.uri_template for item in templates}


def _strip_trailing_underscores(arguments: Mapping[str, Any]) -> dict[str, Any]:
    return {name.rstrip("_"): value for name, value in arguments.items()}


def get_result_text(result: types.CallToolResult) -> str:
    """Return the text content of a result."""
    return "\n".join(item.text for item in result.content if isinstance(item, types.TextContent))


def build_server_parameters(
    project: Workspace, *options: str, cwd: Path | None = None
) -> StdioServerParameters:
    """Return the parameters that start the server in a test repository."""
    return StdioServerParameters(
        command=sys.executable,
        args=["-m", "waggle", "mcp", *options],
        cwd=cwd or project.repo_root,
        env={**project.env, "PYTHONUNBUFFERED": ""},
    )


@contextmanager
def connect_agent(
    project: Workspace,
    *options: str,
    era: Era = "auto",
    name: str = "client",
    cwd: Path | None = None,
) -> Iterator[Agent]:
    """Connect a client called `name`, and assert that the server prints nothing to stderr."""
    failure = None
    stderr_path = project.directory / f"stderr-{os.urandom(4).hex()}"
    with stderr_path.open("w+") as errors:
        transport = stdio_client(build_server_parameters(project, *options, cwd=cwd), errlog=errors)
        client = Client(
            transport,
            mode=era,
            client_info=types.Implementation(name=name, version="1"),
            read_timeout_seconds=WAIT_TIMEOUT_S,
            raise_exceptions=True,
        )
        with (
            start_blocking_portal() as portal,
            portal.wrap_async_context_manager(client) as connected,
        ):
            try:
                yield Agent(portal, connected)
            except Exception as error:  # noqa: BLE001 - re-raised outside the SDK's task groups
                failure = error
    if failure is not None:
        failure.add_note(f"the server said: {stderr_path.read_text()}")
        raise failure
    assert not stderr_path.read_text()
