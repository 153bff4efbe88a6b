"""The JSON-RPC connection to the agent."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import Sequence
from typing import Any

from .protocol import (
    INVALID_PARAMS,
    LINE_CONTAINERS_MAX,
    METHOD_NOT_FOUND,
    TEXT_CHARS_MAX,
    AgentError,
    AgentExitedError,
    Fields,
    coerce_count_or_price,
    coerce_list,
    emit_event,
    extract_error_message,
    get_field,
    get_text,
    iter_lines,
    print_notice,
)
from .tool_calls import Permissions, ToolCall

CALLS_MAX = 256
"""The number of tool calls that are tracked at a time."""
_AGENT_NOTICE = re.compile(r"\**(Warning|Info):\** \w+ \w+")
"""Matches notices that an agent inserts between its model's messages."""


class Connection:
    """A JSON-RPC connection to one agent."""

    def __init__(
        self,
        process: asyncio.subprocess.Process,
        permissions: Permissions,
        quirks: Sequence[Sequence[str]],
    ) -> None:
        self.process = process
        self.permissions = permissions
        self.agent = ""
        self._quirks = quirks
        self.session = ""
        self.is_replaying = True
        """Whether incoming updates replay an earlier conversation."""
        self.cancelled = False
        self.last_message = ""
        self.cost = 0.0
        """The most recently reported cost of the whole session, in dollars."""
        self.token_kinds: dict[str, int] = {}
        """How many of the turn's tokens are `output` and `cached`, if the agent says so."""
        self.tokens = 0
        self._message: list[str] = []
        self._message_chars = 0
        self._message_id = ""
        self._last_update_kind = ""
        self._calls: dict[str, ToolCall] = {}
        self._pending: dict[int, asyncio.Future[Any]] = {}
        self._last_request_id = 0
        self._is_closed = False

    def find_quirk(self, kind: str) -> str:
        """Return the value of the `--quirk` of this `kind` that applies to the agent, or ""."""
        name = self.agent.lower()
        return next(
            (value for part, key, value in self._quirks if key == kind and part in name), ""
        )

    # --- Outgoing messages -----------------------------------------------------------------------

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

    # --- Incoming messages -----------------------------------------------------------------------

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
        if line.count(b"{") + line.count(b"[") > LINE_CONTAINERS_MAX:
            print_notice("[waggle left out a line that has too many values]")
            return
        try:
            message = json.loads(line)
        except ValueError, RecursionError:
            message = None
        if not isinstance(message, dict):
            if line.strip():
                print_notice(line.decode(errors="replace"))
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
        is_allowed = self.permissions.is_allowed(
            call, uses_title=bool(self.find_quirk("command-in-title"))
        )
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
            subject = (call.command or call.title)[:TEXT_CHARS_MAX]
            emit_event(type="refused", id=get_text(update, "toolCallId")[:100], what=subject)
            print_notice(f"waggle does not allow this without a sandbox: {subject}")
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
            cost = coerce_count_or_price(get_field(update, "cost", "amount"))
            if cost > self.cost:  # report it immediately, in case this program is killed
                self.cost = cost
                emit_event(type="spent", microusd=round(cost * 1e6))
        if self.is_replaying:
            return
        self.tokens += int(
            coerce_count_or_price(get_field(update, "_meta", "usage", "totalTokens"))
        )
        is_new_kind, self._last_update_kind = kind != self._last_update_kind, kind
        if is_new_kind and kind in {"agent_message_chunk", "plan"}:
            self._emit_response_start(get_text(update, "content", "text"))
        if kind == "agent_message_chunk":
            message_id = get_text(update, "messageId") or self._message_id
            if message_id != self._message_id:
                self.flush_message()
            self._message_id = message_id
            self._buffer_message_chunk(get_text(update, "content", "text"))
        elif kind in {"tool_call", "tool_call_update"}:
            self.flush_message()
            self._handle_tool_update(update)
        elif kind == "agent_thought_chunk" and is_new_kind:
            self.flush_message()
            emit_event(type="thinks")

    def _emit_response_start(self, chunk: str) -> None:
        """Report that the model responds, since a message is printed only when it is complete."""
        if _AGENT_NOTICE.match(chunk):
            self._last_update_kind = ""
        else:
            emit_event(type="responds")

    def pop_error_reply(self) -> str | None:
        """Remove and return the turn's last message if it is the agent's own error."""
        chunk = self._message[0].strip() if len(self._message) == 1 else ""
        if re.match(self.find_quirk("error-reply") or "(?!)", chunk):
            self._message, self._message_chars = [], 0
            return chunk[:TEXT_CHARS_MAX]
        return None

    def _buffer_message_chunk(self, chunk: str) -> None:
        """Buffer a chunk of a message, so that the message is printed as a whole."""
        if _AGENT_NOTICE.match(chunk):
            self.flush_message()
            print_notice(chunk)
        elif chunk:
            self._message.append(chunk)
            self._message_chars += len(chunk)
            if self._message_chars > TEXT_CHARS_MAX:
                self.flush_message()

    def flush_message(self) -> None:
        message, self._message = "".join(self._message).strip()[:TEXT_CHARS_MAX], []
        self._message_chars = 0
        if message:
            self.last_message = message
            emit_event(type="says", text=message)

    def _handle_tool_update(self, update: Fields) -> None:
        call = self._track_tool_call(update)
        is_finished = get_text(update, "status") in {"completed", "failed"}
        call.emit_once(self.permissions.repo_root, force=is_finished)
        streamed_output = get_text(update, "_meta", "terminal_output_delta", "data")  # Codex
        texts = [get_text(item, "content", "text") for item in coerce_list(update.get("content"))]
        output = streamed_output or "\n".join(filter(None, texts))
        if output and (is_finished or streamed_output):
            emit_event(type="gives", text=output[:TEXT_CHARS_MAX])
        if is_finished:
            self._calls.pop(get_text(update, "toolCallId")[:100], None)
