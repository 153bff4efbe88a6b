"""An Agent Client Protocol (ACP) client: `acp_client.py -- COMMAND < PROMPT`.

This script starts the agent, sends it the prompt, answers its requests, and prints its messages and
tool calls as one JSON object per line, which `acp_events` parses. When told to terminate, it first
cancels the turn. It does not import waggle, because it runs in the agent's sandbox. It is not a
security boundary; the sandbox is.

The protocol: https://agentclientprotocol.com/protocol/v1/overview
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import re
import shlex
import signal
import sys
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any

Fields = Mapping[str, Any]

LINE_BYTES_MAX = 8 * 1024 * 1024
"""A longer line from the agent is dropped."""
TEXT_CHARS_MAX = 64 * 1024
"""The limit for one printed part of a message, and for a tool's whole output."""
OUTPUT_LINE_CHARS_MAX = 16 * TEXT_CHARS_MAX
"""Leaves room for JSON escaping."""
CALLS_MAX = 256
"""The number of tool calls that are tracked at a time."""
CANCEL_TIMEOUT_S = 1.5
"""The time limit for canceling a turn. waggle kills everything after 3 s."""
CLOSE_TIMEOUT_S = 2.0
"""How long an agent may take to exit after its input is closed."""
PROTOCOL_VERSION = 1
METHOD_NOT_FOUND, INVALID_PARAMS, AUTH_REQUIRED = -32601, -32602, -32000
SESSION_LOST = 3
"""The exit status if a conversation cannot be resumed."""

SANDBOXED_MODES = ("bypassPermissions", "agent-full-access", "full-access", "yolo")
EDIT_ONLY_MODES = ("acceptEdits", "autoEdit", "auto-edit", "agent")
"""Agents' names for the mode that allows everything, and for the one that allows only edits."""
_COMMAND_IN_TITLE = frozenset({"gemini-cli"})
"""Agents that report a command only in the title of its tool call."""
_LAST_STEP_USAGE_ONLY = frozenset({"OpenCode"})
"""Agents that report the token usage of their last step instead of the whole turn."""
_PATH_FIELDS = ("file_path", "filePath", "absolute_path", "path", "fileName")
_AGENT_NOTICE = re.compile(r"\**(Warning|Info):\** \w+ \w+")
"""Matches notices that an agent inserts between its model's messages."""
_CD_PREFIX = re.compile(r"""cd (?:(['"])(?P<quoted>[\w./ -]+)\1|(?P<plain>[\w./-]+)) && """)
"""Matches the `cd DIRECTORY &&` with which agents often start a command."""


class AgentError(Exception):
    """The agent returned an error."""

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class AgentExitedError(Exception):
    """The agent has exited or closed its output."""


def print_line(line: str) -> None:
    """Print one line, which is either a notice or an event."""
    sys.stdout.buffer.write(f"{line[:OUTPUT_LINE_CHARS_MAX]}\n".encode(errors="replace"))
    sys.stdout.buffer.flush()


def emit_event(**event: object) -> None:
    print_line(json.dumps(event))


def get_field(value: object, *names: str) -> Any:  # noqa: ANN401 - arbitrary JSON from the agent
    """Return the value at the path `names` in nested objects, or None if there is none."""
    for name in names:
        value = value.get(name) if isinstance(value, dict) else None
    return value


def get_text(document: object, *names: str) -> str:
    """Return the string at the path `names`, or "" if there is none."""
    value = get_field(document, *names)
    return value if isinstance(value, str) else ""


def coerce_list(value: object) -> list[Any]:
    return value if isinstance(value, list) else []


def coerce_number(value: object) -> float:
    """Return `value` if it is a plausible count or price, otherwise 0."""
    return value if isinstance(value, int | float) and 0 <= value < 1e15 else 0


async def iter_lines(stream: asyncio.StreamReader | None) -> AsyncIterator[bytes]:
    """Yield the lines of `stream`, with a placeholder for each line that is too long."""
    rest, is_skipping = b"", False
    while stream is not None and (chunk := await stream.read(1 << 16)):
        *complete_lines, rest = (rest + chunk).split(b"\n")
        if complete_lines and is_skipping:
            complete_lines[0], is_skipping = b"[waggle left out a line that is too long]", False
        for line in complete_lines:
            yield line
        if len(rest) > LINE_BYTES_MAX:
            is_skipping = True
        if is_skipping:
            rest = b""
    if rest:
        yield rest


def extract_error_message(error: object) -> str:
    """Return the message of a JSON-RPC error. Agents put it in different places."""
    message = get_text(error, "message").removeprefix("Internal error: ") or "no reason given"
    with contextlib.suppress(ValueError, RecursionError):  # Gemini CLI nests its API's JSON
        message = get_text(json.loads(message), "error", "message") or message
    details = get_text(error, "data", "message") or get_text(error, "data", "details")
    return details if details and message == "Internal error" else message


class ToolCall:
    """The state of one tool call, which the agent reports incrementally."""

    def __init__(self) -> None:
        self.kind, self.title, self.command, self.query = "other", "", "", ""
        self.paths: list[str] = []
        self.has_input = self.was_emitted = False

    def apply_update(self, update: Fields) -> None:
        raw_input = get_field(update, "rawInput")
        self.kind = get_text(update, "kind") or self.kind
        self.title = (get_text(update, "title") or self.title)[:TEXT_CHARS_MAX]
        self.has_input = self.has_input or bool(raw_input)
        command = get_field(raw_input, "command")
        if isinstance(command, list):  # for a shell, the last argument is the command line
            argv = list(map(str, command))
            command = argv[-1] if argv[1:2] in (["-c"], ["-lc"]) else shlex.join(argv)
        if isinstance(command, str) and command:
            self.command = command[:TEXT_CHARS_MAX]
        query = get_text(raw_input, "pattern") or get_text(raw_input, "query")
        self.query = query[:TEXT_CHARS_MAX] or self.query
        paths = [get_text(item, "path") for item in coerce_list(get_field(update, "locations"))]
        paths += [get_text(item, "path") for item in coerce_list(get_field(update, "content"))]
        paths += [get_text(raw_input, name) for name in _PATH_FIELDS]
        if any(paths):  # too many paths are replaced by the root, which is never allowed
            self.paths = list(dict.fromkeys(filter(None, paths)))
            self.paths = self.paths if sum(map(len, self.paths)) < TEXT_CHARS_MAX else [os.sep]

    def emit_once(self, repo_root: str, *, force: bool) -> None:
        """Emit the call once, as soon as its subject is known, with paths relative to `repo_root`."""
        path = "" if self.kind == "execute" else next(iter(self.paths), "")
        subject = self.command or self.query or path
        if not self.was_emitted and (subject or force):
            self.was_emitted = True
            subject = (subject or self.title).replace(f"{repo_root}/", "")
            emit_event(type="does", kind=self.kind, what=subject[:TEXT_CHARS_MAX])


class Permissions:
    """What the agent may do: anything in a sandbox, otherwise only edit files and run the tests."""

    def __init__(self, *, allow_all: bool, allowed_commands: Sequence[str]) -> None:
        self.allow_all = allow_all
        self.allowed_commands = frozenset(command.strip() for command in allowed_commands)
        cwd = directory = os.path.realpath(os.getcwd())
        while directory != os.path.dirname(directory) and not os.path.lexists(
            os.path.join(directory, ".git")
        ):
            directory = os.path.dirname(directory)
        self.repo_root = directory if directory != os.path.dirname(directory) else cwd

    def is_allowed(self, call: ToolCall, agent: str) -> bool:
        if self.allow_all:
            return True
        if call.kind == "execute":
            is_titled = agent in _COMMAND_IN_TITLE and not call.has_input
            command = (call.title if is_titled else call.command).strip()
            cd_match = _CD_PREFIX.match(command)
            if cd_match and self._is_in_worktree(cd_match["quoted"] or cd_match["plain"]):
                command = command[cd_match.end() :]
            return command in self.allowed_commands
        is_file_operation = call.kind in {"read", "search", "edit", "delete"}
        return is_file_operation and bool(call.paths) and all(map(self._is_in_worktree, call.paths))

    def _is_in_worktree(self, path: str) -> bool:
        if "\0" in path:
            return False
        parts = os.path.relpath(os.path.realpath(path), self.repo_root).split(os.sep)
        return os.pardir not in parts and ".git" not in parts


class Connection:
    """A JSON-RPC connection to one agent."""

    def __init__(self, process: asyncio.subprocess.Process, permissions: Permissions) -> None:
        self.process = process
        self.permissions = permissions
        self.agent = ""
        self.session = ""
        self.is_replaying = True
        """Whether incoming updates replay an earlier conversation."""
        self.cancelled = False
        self.last_message = ""
        self.cost = 0.0
        """The most recently reported cost of the whole session, in dollars."""
        self.tokens = 0
        self._message: list[str] = []
        self._calls: dict[str, ToolCall] = {}
        self._pending: dict[int, asyncio.Future[Any]] = {}
        self._last_request_id = 0
        self._is_closed = False

    # --- --- Outgoing messages ----------------------------------------------------------------- -

    async def _send(self, **message: object) -> None:
        data = json.dumps({"jsonrpc": "2.0", **message}).encode() + b"\n"
        if self.process.stdin is not None:
            with contextlib.suppress(ConnectionError):  # it has exited; the reader notices
                self.process.stdin.write(data)
                await self.process.stdin.drain()

    async def send_request(self, method: str, **params: object) -> Any:  # noqa: ANN401 - arbitrary JSON
        """Send a request and return its result. Raise AgentError or AgentExitedError on failure."""
        if self._is_closed:
            raise AgentExitedError
        self._last_request_id += 1
        response = self._pending[self._last_request_id] = asyncio.get_running_loop().create_future()
        await self._send(id=self._last_request_id, method=method, params=params)
        return await response

    async def cancel_turn(self) -> None:
        self.cancelled = True
        await self._send(method="session/cancel", params={"sessionId": self.session})

    # --- --- Incoming messages ----------------------------------------------------------------- -

    async def read_messages(self) -> None:
        """Handle everything that the agent prints, until it closes its output."""
        try:
            async for line in iter_lines(self.process.stdout):
                await self._handle_line(line)
        finally:  # fail the requests that can no longer be answered
            self._is_closed = True
            for response in self._pending.values():
                if not response.done():
                    response.set_exception(AgentExitedError)

    async def _handle_line(self, line: bytes) -> None:
        try:
            message = json.loads(line)
        except (ValueError, RecursionError):
            message = None
        if not isinstance(message, dict):
            if line.strip():
                print_line(line.decode(errors="replace"))
        elif "method" in message:
            await self._handle_request(get_text(message, "method"), message)
        elif isinstance(message.get("id"), int):
            self._handle_response(message)

    def _handle_response(self, message: Fields) -> None:
        response = self._pending.pop(message["id"], None)
        if response is None or response.done():
            return
        if error := message.get("error"):
            code = get_field(error, "code")
            response.set_exception(
                AgentError(extract_error_message(error), code if isinstance(code, int) else 0)
            )
        else:
            response.set_result(message.get("result"))

    async def _handle_request(self, method: str, message: Fields) -> None:
        params = message.get("params")
        if method == "session/update" and isinstance(get_field(params, "update"), dict):
            self._handle_session_update(get_field(params, "update"))
        if "id" not in message:
            return  # other notifications are irrelevant
        if method != "session/request_permission":
            error = {"code": METHOD_NOT_FOUND, "message": f"Method not found: {method[:100]}"}
            await self._send(id=message["id"], error=error)
        elif not isinstance(get_field(params, "toolCall"), dict):
            error = {"code": INVALID_PARAMS, "message": "Invalid params: no toolCall"}
            await self._send(id=message["id"], error=error)
        else:
            result = {"outcome": self._decide_permission(get_field(params, "toolCall"), params)}
            await self._send(id=message["id"], result=result)

    def _decide_permission(self, update: Fields, params: object) -> Fields:
        call = self._track_tool_call(update)
        call.emit_once(self.permissions.repo_root, force=True)
        is_allowed = self.permissions.is_allowed(call, self.agent)
        # Prefer "once": some agents save "always" to the user's settings.
        preferred_kinds = (
            ("allow_once", "allow_always") if is_allowed else ("reject_once", "reject_always")
        )
        options = coerce_list(get_field(params, "options"))
        offered = {get_text(option, "kind"): get_text(option, "optionId") for option in options}
        chosen = next((offered[kind] for kind in preferred_kinds if kind in offered), None)
        if self.cancelled or chosen is None:
            return {"outcome": "cancelled"}
        if not is_allowed:
            print_line(
                f"waggle does not allow this without a sandbox: {call.command or call.title}"
            )
        return {"outcome": "selected", "optionId": chosen}

    def _track_tool_call(self, update: Fields) -> ToolCall:
        call_id = get_text(update, "toolCallId")[:100]
        call = self._calls.pop(call_id, None) or ToolCall()
        call.apply_update(update)
        self._calls[call_id] = call
        if len(self._calls) > CALLS_MAX:
            del self._calls[next(iter(self._calls))]
        return call

    def _handle_session_update(self, update: Fields) -> None:
        kind = get_text(update, "sessionUpdate")
        if kind == "usage_update" and get_field(update, "cost", "currency") == "USD":
            self.cost = max(self.cost, coerce_number(get_field(update, "cost", "amount")))
        if self.is_replaying:
            return
        self.tokens += int(coerce_number(get_field(update, "_meta", "usage", "totalTokens")))
        if kind == "agent_message_chunk":
            self._buffer_message_chunk(get_text(update, "content", "text"))
        elif kind in {"tool_call", "tool_call_update"}:
            self.flush_message()
            self._handle_tool_update(update)
        elif kind == "agent_thought_chunk":
            self.flush_message()

    def _buffer_message_chunk(self, chunk: str) -> None:
        """Buffer a chunk of a message, so that the message is printed as a whole."""
        if _AGENT_NOTICE.match(chunk):
            self.flush_message()
            print_line(chunk)
        elif chunk:
            self._message.append(chunk)
            if sum(map(len, self._message)) > TEXT_CHARS_MAX:
                self.flush_message()

    def flush_message(self) -> None:
        message, self._message = "".join(self._message).strip()[:TEXT_CHARS_MAX], []
        if message:
            self.last_message = message
            emit_event(type="says", text=message)

    def _handle_tool_update(self, update: Fields) -> None:
        call = self._track_tool_call(update)
        is_finished = get_text(update, "status") in {"completed", "failed"}
        call.emit_once(self.permissions.repo_root, force=is_finished)
        streamed_output = get_text(
            update, "_meta", "terminal_output_delta", "data"
        )  # Codex streams this
        texts = [get_text(item, "content", "text") for item in coerce_list(update.get("content"))]
        output = streamed_output or "\n".join(filter(None, texts))
        if output and (is_finished or streamed_output):
            emit_event(type="gives", text=output[:TEXT_CHARS_MAX])
        if is_finished:
            self._calls.pop(get_text(update, "toolCallId")[:100], None)


async def _request_with_auth(
    agent: Connection, init_response: object, method: str, **params: object
) -> Any:  # noqa: ANN401 - arbitrary JSON
    """Send a request that needs a login. In a sandbox, fall back to API key authentication."""
    try:
        return await agent.send_request(method, **params)
    except AgentError as error:
        auth_methods = [
            get_text(method_id, "id")
            for method_id in coerce_list(get_field(init_response, "authMethods"))
        ]
        api_key_method = next(
            (method_id for method_id in auth_methods if "api-key" in method_id), None
        )
        if error.code != AUTH_REQUIRED or api_key_method is None or not agent.permissions.allow_all:
            raise
    await agent.send_request("authenticate", methodId=api_key_method)
    return await agent.send_request(method, **params)


async def open_session(agent: Connection, session: str | None) -> Any:  # noqa: ANN401 - arbitrary JSON
    """Start or resume a conversation, and return the agent's description of it."""
    init_response = await agent.send_request(
        "initialize",
        protocolVersion=PROTOCOL_VERSION,
        clientCapabilities={
            "fs": {"readTextFile": False, "writeTextFile": False},
            "terminal": False,
        },
        clientInfo={"name": "waggle", "title": "waggle", "version": "1"},
    )
    if get_field(init_response, "protocolVersion") != PROTOCOL_VERSION:
        version = str(get_field(init_response, "protocolVersion"))[:20]
        raise AgentError(
            f"the agent uses protocol version {version}, but waggle requires version "
            f"{PROTOCOL_VERSION}"
        )
    agent.agent = get_text(init_response, "agentInfo", "name")
    can_load = get_field(init_response, "agentCapabilities", "loadSession") is True
    session_params = {"cwd": os.getcwd(), "mcpServers": []}
    if session is None:
        session_info = await _request_with_auth(
            agent, init_response, "session/new", **session_params
        )
        agent.session = get_text(session_info, "sessionId")
    else:
        if not can_load:
            raise AgentError("the agent cannot resume a conversation", SESSION_LOST)
        agent.session = session
        try:
            session_info = await _request_with_auth(
                agent, init_response, "session/load", sessionId=session, **session_params
            )
        except AgentError as error:
            raise AgentError(str(error), SESSION_LOST) from error
    if can_load:
        emit_event(type="session", id=agent.session)
    return session_info


async def set_unattended_mode(agent: Connection, session_info: object) -> None:
    """Select a mode in which the agent does not wait for interactive approval."""
    preferred_modes = SANDBOXED_MODES if agent.permissions.allow_all else EDIT_ONLY_MODES
    for option in coerce_list(get_field(session_info, "configOptions")):
        if get_text(option, "category") == "mode":
            offered = {
                get_text(item, "value") for item in coerce_list(get_field(option, "options"))
            }
            if mode := next((item for item in preferred_modes if item in offered), None):
                params = {"configId": get_text(option, "id"), "value": mode}
                await agent.send_request(
                    "session/set_config_option", sessionId=agent.session, **params
                )
            return
    modes = {
        get_text(item, "id")
        for item in coerce_list(get_field(session_info, "modes", "availableModes"))
    }
    if mode := next((item for item in preferred_modes if item in modes), None):
        await agent.send_request("session/set_mode", sessionId=agent.session, modeId=mode)


def find_model(response: object, session_info: object) -> str | None:
    """Return the model that the agent reports as most used, or else its configured model."""
    tokens_by_model = {
        get_text(item, "model"): coerce_number(get_field(item, "token_count", "totalTokens"))
        or coerce_number(get_field(item, "token_count", "input_tokens"))
        for item in coerce_list(get_field(response, "_meta", "quota", "model_usage"))
    }
    if tokens_by_model:
        return _normalize_model_name(max(tokens_by_model, key=lambda name: tokens_by_model[name]))
    for option in coerce_list(get_field(session_info, "configOptions")):
        if get_text(option, "category") == "model":
            names = {
                get_text(item, "value"): get_text(item, "name")
                for item in coerce_list(option.get("options"))
            }
            chosen = get_text(option, "currentValue")
            return _normalize_model_name(
                names.get(chosen, "") if "|" in chosen else chosen
            )  # Qwen Code
    return None


def _normalize_model_name(model: str) -> str | None:
    """Return `model`, or None if it only means that the agent chooses one."""
    return None if model in {"", "auto", "default"} else model


async def run_turn(agent: Connection, session: str | None, prompt: str) -> dict[str, Any]:
    """Send `prompt`, wait for the turn to finish, and return its end event."""
    session_info = await open_session(agent, session)
    try:
        await set_unattended_mode(agent, session_info)
    except AgentError as error:
        print_line(f"could not change the agent's mode: {error}")
    agent.is_replaying = False
    content = [{"type": "text", "text": prompt}]
    response = await agent.send_request("session/prompt", sessionId=agent.session, prompt=content)
    agent.flush_message()
    if agent.agent not in _LAST_STEP_USAGE_ONLY:
        agent.tokens = (
            int(coerce_number(get_field(response, "usage", "totalTokens"))) or agent.tokens
        )
    return {
        "type": "ended",
        "why": get_text(response, "stopReason"),
        "words": agent.last_message,
        "model": find_model(response, session_info),
    }


async def shut_down_agent(process: asyncio.subprocess.Process) -> None:
    """Close the agent's input so that it exits, and terminate or kill it if it does not."""
    if process.stdin is not None:
        process.stdin.close()
    for send_signal in (process.terminate, process.kill):
        with contextlib.suppress(TimeoutError):  # escalate to the next signal
            await asyncio.wait_for(process.wait(), CLOSE_TIMEOUT_S)
            return
        with contextlib.suppress(ProcessLookupError):  # it has just exited
            send_signal()


async def run_agent(args: argparse.Namespace, prompt: str) -> int:
    """Start the agent, run one turn, shut it down, and return the exit status."""
    environ = {name: value for name, value in os.environ.items() if name != "WAGGLE_ENDS_OTHERS"}
    try:
        process = await asyncio.create_subprocess_exec(
            *args.command, env=environ, stdin=PIPE, stdout=PIPE, stderr=PIPE
        )
    except OSError as error:
        print_line(f"cannot start {args.command[0]}: {error.strerror}")
        return 127
    agent = Connection(process, Permissions(allow_all=args.free, allowed_commands=args.allow))
    stderr_task = asyncio.create_task(_forward_stderr(process))
    reader_task = asyncio.create_task(agent.read_messages())
    turn_task = asyncio.create_task(run_turn(agent, args.session, prompt))
    stopped = asyncio.Event()
    for signum in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signum, stopped.set)
    stop_task = asyncio.create_task(stopped.wait())
    await asyncio.wait({turn_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
    if not turn_task.done() and agent.session:
        await agent.cancel_turn()
        await asyncio.wait({turn_task}, timeout=CANCEL_TIMEOUT_S)
    stop_task.cancel()
    if agent.tokens or agent.cost:
        cost = round(agent.cost * 1e6) or None
        emit_event(
            type="spent", tokens=agent.tokens, microusd=cost, in_all=args.session is not None
        )
    end_event, status = None, 128 + signal.SIGTERM if stopped.is_set() else 0
    if not turn_task.done():
        turn_task.cancel()
        process.terminate()
    elif failure := turn_task.exception():
        status = await _report_failure(agent, failure)
    else:
        end_event = turn_task.result()
    if end_event and stopped.is_set():  # there may be no time later
        emit_event(**end_event)
    await shut_down_agent(process)
    await asyncio.wait({stderr_task, reader_task}, timeout=CLOSE_TIMEOUT_S)
    if end_event and not stopped.is_set():  # after all stderr output, so that it comes last
        emit_event(**end_event)
    return status


async def _report_failure(agent: Connection, error: BaseException) -> int:
    """Report why a turn failed, and return the exit status."""
    agent.flush_message()
    if agent.cancelled and isinstance(error, AgentError):
        return 128 + signal.SIGTERM  # some agents report cancellation as an error
    if isinstance(error, AgentError):
        emit_event(
            type="trouble",
            words=str(error),
            kind={AUTH_REQUIRED: "login", SESSION_LOST: "failed"}.get(error.code),
        )
        return SESSION_LOST if error.code == SESSION_LOST else 1
    if not isinstance(error, AgentExitedError):
        raise error
    await shut_down_agent(agent.process)
    return agent.process.returncode or 1


async def _forward_stderr(process: asyncio.subprocess.Process) -> None:
    async for line in iter_lines(process.stderr):
        if line.strip():
            print_line(line.decode(errors="replace"))


async def _run_agent_and_exit(args: argparse.Namespace, prompt: str) -> None:
    # Exit immediately: the agent's children may hold its pipes open, which asyncio would warn
    # about.
    os._exit(await run_agent(args, prompt))


def main() -> None:
    parser = argparse.ArgumentParser(prog="acp_client.py")
    parser.add_argument(
        "--free", action="store_true", help="allow everything (for use in a sandbox)"
    )
    parser.add_argument(
        "--allow", action="append", default=[], help="a command that the agent may run"
    )
    parser.add_argument("--session", help="resume this conversation")
    parser.add_argument("command", nargs="+")
    args = parser.parse_args()
    asyncio.run(_run_agent_and_exit(args, sys.stdin.buffer.read().decode(errors="replace")))


if __name__ == "__main__":
    main()
