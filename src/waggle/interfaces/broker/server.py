"""The broker, which runs the `waggle` commands of sandboxed agents outside the sandbox.

The broker holds the signing key, identifies each run by the socket that it connects to, and checks
every call (broker/permissions.py). One broker serves a whole race: a single thread handles the
calls, on one store that stays open. It imports the commands only when an agent needs them. It exits
when its stdin closes, which happens however the race ends.

broker/client.py is the agent's side and describes the wire protocol.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import os
import socket
import struct
import sys
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from waggle.base.errors import ERROR_KINDS
from waggle.interfaces.broker.client import REQUEST_BYTES_MAX, RUN_LOCALLY
from waggle.interfaces.commands.race.broker_launcher import MAX_CONNECTIONS, MESSAGE_BYTES_MAX
from waggle.interfaces.mcp.protocol import Session, load_schema_cache

if TYPE_CHECKING:
    from waggle.interfaces.broker.permissions import BrokerDispatcher, SandboxedAgent
    from waggle.interfaces.space_handle import SpaceHandle

CLIENT_TIMEOUT_S = 10.0
"""How long a client may take to send its request, and to receive the response."""
_TOO_MANY_CALLS = (
    b"waggle: too many calls of yours are under way.\nRepeat this one when they are done.\n"
)


class BrokerServer:
    """Serves the agent runs of one race."""

    def __init__(self) -> None:
        self._space_handle: SpaceHandle | None = None
        self._connection_counts: dict[int, int] = {}
        """The number of open connections of each run, by slot."""
        self._preload_task: asyncio.Task[object] | None = None

    async def serve(self, control: socket.socket) -> None:
        """Listen on a socket for each run that the race registers, until the race ends."""
        control.settimeout(None)
        receive = partial(socket.recv_fds, control, MESSAGE_BYTES_MAX, 1)
        # The connection fails if the race is killed.
        with contextlib.ExitStack() as servers, contextlib.suppress(ConnectionError):
            while (message := await asyncio.to_thread(receive))[0]:
                data, (fd,), _, _ = message
                control.send(b".")  # lets the race close its copy of the socket
                server = await self._start_listener(json.loads(data), fd)
                servers.callback(server.close)
        if self._space_handle is not None:
            self._space_handle.close()

    async def _start_listener(self, registration: dict[str, Any], fd: int) -> asyncio.Server:
        if registration["expected"] and self._preload_task is None:
            self._preload_task = asyncio.create_task(asyncio.to_thread(_preload_modules))
        return await asyncio.start_unix_server(
            partial(self._handle_connection, registration["guest"]),
            sock=socket.socket(fileno=fd),
            limit=REQUEST_BYTES_MAX,
        )

    async def _handle_connection(
        self, fields: dict[str, Any], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Serve one connection. An error closes only this connection."""
        slot = fields["slot"]
        self._connection_counts[slot] = self._connection_counts.get(slot, 0) + 1
        try:
            if not _is_same_user(writer):
                return
            if self._connection_counts[slot] > MAX_CONNECTIONS:
                writer.write(_encode_response(ERROR_KINDS["busy"].status, b"", _TOO_MANY_CALLS))
                return
            await self._handle_request(fields, reader, writer)
        except OSError, EOFError, TimeoutError, ValueError:
            return  # the client disconnected, timed out or sent a malformed request
        finally:
            self._connection_counts[slot] -= 1
            writer.close()

    async def _handle_request(
        self, fields: dict[str, Any], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        async with asyncio.timeout(CLIENT_TIMEOUT_S):
            size = int.from_bytes(await reader.readexactly(4))
            if size > REQUEST_BYTES_MAX:
                return
            directory, *argv = map(os.fsdecode, (await reader.readexactly(size)).split(b"\0"))
        agent, dispatcher = self._load_agent_and_dispatcher(fields)
        cwd = agent.to_host_path(directory)
        if (
            cwd is not None
            and argv[:1] == ["lock"]
            and await _hold_lock_if_requested(agent, argv, reader, writer)
        ):
            return
        if cwd is None:
            status, stdout, stderr = RUN_LOCALLY, b"", b""
        elif argv[:1] == ["mcp"]:
            status, stdout, stderr = 0, b"", b""
        else:
            status, stdout, stderr = _run_captured_command(
                agent, dispatcher.space_handle, cwd, argv
            )
        writer.write(_encode_response(status, stdout, stderr))
        async with asyncio.timeout(CLIENT_TIMEOUT_S):
            await writer.drain()
        if cwd is not None and argv[:1] == ["mcp"]:
            await _serve_mcp(dispatcher, reader, writer)

    def _load_agent_and_dispatcher(
        self, fields: dict[str, Any]
    ) -> tuple[SandboxedAgent, BrokerDispatcher]:
        """Return the calling agent and its dispatcher. The first call opens the store."""
        from waggle.interfaces.broker.permissions import (
            BrokerDispatcher,
            SandboxedAgent,
            create_space_handle,
        )

        agent = SandboxedAgent(**fields)
        if self._space_handle is None:
            self._space_handle = create_space_handle(agent)
        return agent, BrokerDispatcher(agent, self._space_handle)


def _encode_response(status: int, stdout: bytes, stderr: bytes) -> bytes:
    """Encode a response for the socket."""
    return bytes([status]) + len(stdout).to_bytes(4) + len(stderr).to_bytes(4) + stdout + stderr


def _preload_modules() -> None:
    """Import the commands for a client that is certain to call, saving it about a second."""
    from waggle.interfaces.broker import permissions  # noqa: F401 - imported to preload it
    from waggle.interfaces.cli import main  # noqa: F401 - imported to preload it
    from waggle.interfaces.mcp import tools

    tools.load_all_tools()


def _is_same_user(writer: asyncio.StreamWriter) -> bool:
    """Return whether the peer is this user. Without SO_PEERCRED, rely on the private directory."""
    peercred_option = getattr(socket, "SO_PEERCRED", None)
    if peercred_option is None:
        return True
    connection = writer.get_extra_info("socket")
    _, uid, _ = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, peercred_option, 12))
    return bool(uid == os.getuid())


def _run_captured_command(
    agent: SandboxedAgent, space_handle: SpaceHandle, cwd: str, argv: Sequence[str]
) -> tuple[int, bytes, bytes]:
    """Run a command line and return its exit status, stdout and stderr."""
    from waggle.interfaces.broker.permissions import BrokerContext
    from waggle.interfaces.cli.main import run_command_line

    def open_context(**options: Any) -> BrokerContext:  # noqa: ANN401 - passed on to the context
        return BrokerContext(agent, space_handle, cwd=cwd, **options)

    stdout, stderr = _create_capture_stream(), _create_capture_stream()
    with contextlib.redirect_stdout(stdout), contextlib.redirect_stderr(stderr):
        status = run_command_line(argv, open_context)
    return status, _read_captured_bytes(stdout), _read_captured_bytes(stderr)


def _create_capture_stream() -> io.TextIOWrapper:
    return io.TextIOWrapper(io.BytesIO(), encoding="utf-8", errors="replace", write_through=True)


def _read_captured_bytes(output: io.TextIOWrapper) -> bytes:
    output.flush()
    buffer = output.buffer
    assert isinstance(buffer, io.BytesIO)  # noqa: S101 - see `_create_capture_stream`
    return buffer.getvalue()


# --- locks ---------------------------------------------------------------------------------------

HOLDER_COMMAND = ("sh", "-c", 'echo "$WAGGLE_FENCE"; exec cat')
"""Holds a lock outside the sandbox while the agent's own command runs inside it."""


async def _hold_lock_if_requested(
    agent: SandboxedAgent,
    argv: Sequence[str],
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> bool:
    """Hold a lock until the agent or the race ends. Return False if `argv` requests none."""
    from waggle.base.errors import WaggleError
    from waggle.base.utils.shared_input import select_input_mode
    from waggle.interfaces.cli.click_app import try_parse_command

    parsed = try_parse_command(argv)
    if parsed is None or parsed.values["space"] not in {None, agent.space}:
        return False
    values = parsed.values
    try:
        input_mode = select_input_mode(stdin=values["stdin"], no_stdin=values["no_stdin"])
    except WaggleError:
        return False  # the refusal shows the form that works
    options = (
        "--stdin",
        "--space",
        agent.space,
        "--wait",
        f"{values['wait']:g}",
        "--lease",
        str(values["lease"]),
    )
    holder = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "waggle", "lock", *options, *["--json"] * values["as_json"]),
        *("--", values["name"], *HOLDER_COMMAND),
        stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE, cwd=agent.top or agent.common_dir,
        env={**os.environ, "WAGGLE_AGENT": agent.by["name"]},
    )  # fmt: skip
    assert holder.stdin is not None  # noqa: S101 - a pipe was requested
    assert holder.stdout is not None  # noqa: S101 - a pipe was requested
    fence = (await holder.stdout.readline()).strip()
    if not fence.isdigit():
        stdout, stderr = await holder.communicate()
        writer.write(_encode_response(holder.returncode or 1, fence + stdout, stderr))
        return True
    command = map(os.fsencode, values["command"])
    writer.write(_encode_response(0, b"\0".join((fence, input_mode.encode(), *command)), b""))
    waiters = [asyncio.create_task(awaitable) for awaitable in (reader.read(), holder.wait())]
    try:
        await asyncio.wait(waiters, return_when=asyncio.FIRST_COMPLETED)
    finally:
        holder.stdin.close()
        await holder.wait()
    return True


# --- MCP ---------------------------------------------------------------------------------------


async def _serve_mcp(
    dispatcher: BrokerDispatcher, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Serve MCP to a sandboxed agent's client until it disconnects."""
    loop = asyncio.get_running_loop()

    def list_tools() -> list[dict[str, Any]]:
        names = {tool.name for tool in dispatcher.list_tools()}
        return [tool for tool in load_schema_cache()["tools"] if tool["name"] in names]

    def send(data: bytes) -> None:  # may be called from any thread
        loop.call_soon_threadsafe(writer.write, data)

    session = Session(send, lambda work: work(), dispatcher.instructions, list_tools)
    session.dispatcher = dispatcher
    try:
        async for line in reader:
            session.receive_line(line)
            await asyncio.sleep(0)  # let the loop write the response
            await writer.drain()
    except OSError, ValueError:
        pass  # the client disconnected, or a line exceeded the limit
    finally:
        await asyncio.to_thread(session.finish)


if __name__ == "__main__":
    with socket.socket(fileno=sys.stdin.fileno()) as control_socket:
        asyncio.run(BrokerServer().serve(control_socket))
