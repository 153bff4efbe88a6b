"""The server side of the Model Context Protocol: JSON-RPC messages and their responses.

It serves both clients that start with an `initialize` handshake and clients that identify
themselves in every request (2026-07-28). Requests that need no store are answered immediately.
The tool list comes from a generated file, because some clients wait only 2 seconds for it and
building it would import every tool's command.

https://modelcontextprotocol.io/specification
"""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from typing import TYPE_CHECKING, Any

from waggle import __version__
from waggle.base.errors import WaggleError
from waggle.base.unexpected import wrap_unexpected_error
from waggle.base.utils.parsing import get_nested, get_table
from waggle.base.utils.process import start_daemon_thread
from waggle.interfaces.commands.registry import LONG
from waggle.interfaces.mcp import BUG_REPORT_HINT
from waggle.interfaces.mcp.limits import find_exceeded_limit

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.interfaces.mcp.dispatch import Dispatcher, ToolResult
    from waggle.interfaces.mcp.tools import Resource

    Message = dict[str, Any]
    Reply = Callable[[Message | None], object]
    """Receives the response to a message, or None if the message needs no response."""

HANDSHAKE_VERSIONS = ("2024-11-05", "2025-03-26", "2025-06-18", "2025-11-25")
"""The protocol versions that start with `initialize`."""
BATCH_VERSIONS = HANDSHAKE_VERSIONS[:2]
"""The versions that allow several messages in one line."""
_NULL_ID_VERSIONS = HANDSHAKE_VERSIONS[:3]
"""The versions in which an error has the id null, instead of none, if the id is unreadable."""
NEWEST_VERSION = "2026-07-28"
"""The version in which each request identifies its client in `_meta`."""
_META_PREFIX = "io.modelcontextprotocol/"
_SERVER_INFO = {"name": "waggle", "version": __version__}
_CAPABILITIES = {
    "resources": {"listChanged": False, "subscribe": False},
    "tools": {"listChanged": False},
}
_STORE_METHODS = {
    "tools/call", "resources/list", "resources/templates/list", "resources/read",
}  # fmt: skip

PARSE_ERROR = -32700
INVALID_REQUEST = -32600
METHOD_NOT_FOUND = -32601
INVALID_PARAMS = -32602
INTERNAL_ERROR = -32603
UNSUPPORTED_VERSION = -32022
RESOURCE_NOT_FOUND = -32002
"""Only in the versions with a handshake. Later ones use INVALID_PARAMS."""
STOPPED = -32000
SHUTDOWN_GRACE_S = 1.5
"""How long running calls may continue after the client disconnects. Clients wait 2 s."""
KEEPALIVE_S = 20.0
"""The longest interval between progress notifications. Some clients time out after 60 s."""
_STOPPED_MESSAGE = (
    "this call was stopped because you closed the connection; check whether it completed before "
    "you repeat it, and keep the connection open until the response arrives"
)


def load_schema_cache() -> Message:
    """Return the server instructions and tool schemas that `make generate` wrote."""
    with open(
        os.path.join(os.path.dirname(__file__), "schema_cache.json"), encoding="utf-8"
    ) as file:
        cache: Message = json.load(file)
    return cache


class _ProtocolError(Exception):
    """A request must be answered with a JSON-RPC error."""

    def __init__(self, code: int, message: str, data: object = None) -> None:
        self.error = {"code": code, "message": message, **({"data": data} if data else {})}


class _PendingRequest:
    """A request that has not been answered yet."""

    def __init__(self, message: Message, reply: Reply) -> None:
        self.id = message["id"]
        self.method: str = message["method"]
        self.params: Message = message.get("params") or {}
        self.reply = reply
        self.meta: Message = get_table(self.params, "_meta")
        """The client's identity and its progress token, if any."""
        self.is_stateless = self.meta.get(f"{_META_PREFIX}protocolVersion") == NEWEST_VERSION
        token = self.meta.get("progressToken")
        self.progress_token = token if type(token) in {str, int, float} else None
        self.progress_counter = count(1)
        self.client: str | None = None
        self.stop: Callable[[], object] = lambda: None
        """Cancels the request if it is a long-running call."""


class Session:
    """One client's session. Any thread may deliver its messages or run its calls."""

    def __init__(
        self,
        send: Callable[[bytes], object],
        enqueue: Callable[[Callable[[], object]], object],
        instructions: str,
        tools: Callable[[], Sequence[Message]],
        keepalive_s: float = KEEPALIVE_S,
    ) -> None:
        """Create a session. `enqueue` runs work on the store's thread once `dispatcher` is set."""
        self.dispatcher: Dispatcher | None = None
        self._write = send
        self._enqueue = enqueue
        self._instructions = instructions
        self._list_tools = tools
        self._keepalive_s = keepalive_s
        self._version: str | None = None
        self._client = ""
        self._pending: set[_PendingRequest] = set()
        self._condition = threading.Condition(threading.RLock())
        """Held while writing a line and while changing `_pending`."""
        self._finished = threading.Event()
        self._keepalive_thread: threading.Thread | None = None

    # --- messages ------------------------------------------------------------------------------

    def receive_line(self, line: bytes) -> None:
        """Handle one line. Everything except tool calls and resources is answered immediately."""
        if exceeded := find_exceeded_limit(line):
            reason = f"the message was not read because {exceeded}; send a smaller one"
            self._send_message(self._build_error_response(None, PARSE_ERROR, reason))
            return
        if not line.strip():
            return
        try:
            payload = json.loads(line.decode("utf-8-sig", "replace"))
            if b"\\ud" in line.lower():  # JavaScript can cut a surrogate pair in half
                raw = json.dumps(payload, ensure_ascii=False).encode("utf-16", "surrogatepass")
                payload = json.loads(raw.decode("utf-16", "replace"))
        except ValueError:
            self._send_message(self._build_error_response(None, PARSE_ERROR, "invalid JSON"))
            return
        if isinstance(payload, list) and payload and self._version in BATCH_VERSIONS:
            reply = self._create_batch_reply_collector(len(payload))
            for message in payload:
                self._dispatch_jsonrpc_message(message, reply)
        else:
            self._dispatch_jsonrpc_message(payload, self._send_message)

    def _create_batch_reply_collector(self, remaining: int) -> Reply:
        """Return a callback that collects `remaining` responses and sends them in one line."""
        responses: list[Message] = []

        def collect_response(response: Message | None) -> None:
            nonlocal remaining
            remaining -= 1
            responses.extend([response] if response else [])
            if not remaining and responses:
                self._send_message(responses)

        return collect_response

    def _dispatch_jsonrpc_message(self, message: Any, reply: Reply) -> None:  # noqa: ANN401 - any JSON value
        fields = message if isinstance(message, dict) else {}
        request_id = fields["id"] if type(fields.get("id")) in {int, str} else None
        if "method" not in fields and ("result" in fields or "error" in fields):
            reply(None)  # answering a response could start an endless exchange of errors
        elif (
            fields.get("jsonrpc") != "2.0"
            or not isinstance(fields.get("method"), str)
            or ("id" in fields and request_id is None)
        ):
            reason = "not a JSON-RPC 2.0 request with a `method` and a string or integer `id`"
            reply(self._build_error_response(request_id, INVALID_REQUEST, reason))
        elif request_id is not None:
            self._start_request(_PendingRequest(fields, reply))
        else:
            if fields["method"] == "notifications/cancelled":
                self._cancel_request(fields.get("params"))
            reply(None)

    def _build_error_response(self, request_id: int | str | None, code: int, text: str) -> Message:
        has_id = request_id is not None or self._version in _NULL_ID_VERSIONS
        id_field = {"id": request_id} if has_id else {}
        return {"jsonrpc": "2.0", **id_field, "error": {"code": code, "message": text}}

    def _send_message(self, response: Message | list[Message] | None) -> None:
        if response is None:
            return
        text = json.dumps(response, ensure_ascii=False, separators=(",", ":"))
        with self._condition:
            if not self._finished.is_set():
                self._write(text.encode("utf-8", "replace") + b"\n")

    # --- requests --------------------------------------------------------------------------------

    def _start_request(self, request: _PendingRequest) -> None:
        with self._condition:
            self._pending.add(request)
        with self._reply_to_errors(request):
            result = self._answer_without_store(request)
            if result is not None:
                self._send_result(request, result)
                return
            _check_params(request)
            if request.progress_token is not None and self._keepalive_thread is None:
                self._keepalive_thread = start_daemon_thread(self._send_keepalives)
            self._enqueue(lambda: self._run_store_request(request))

    @contextmanager
    def _reply_to_errors(self, request: _PendingRequest) -> Iterator[None]:
        """Answer `request` with any exception of the block, so that the server outlives it."""
        try:
            yield
        except _ProtocolError as error:
            self._complete_request(request, {"error": error.error})
        except Exception as error:  # noqa: BLE001 - the client would wait for ever
            self._send_exception(request, error)

    def _send_exception(self, request: _PendingRequest, error: BaseException) -> None:
        if not isinstance(error, WaggleError):
            from traceback import print_exception  # imported lazily: the server must start quickly

            print_exception(error)
            error = wrap_unexpected_error(error, BUG_REPORT_HINT)
        message = f"{error.code}: {error.message}.{error.doubt}\n{error.next_step}"
        failure = {"code": INTERNAL_ERROR, "message": message, "data": error.to_dict()}
        self._complete_request(request, {"error": failure})

    def _answer_without_store(self, request: _PendingRequest) -> Message | None:
        """Return the result if the request needs no store, and None otherwise."""
        if not isinstance(request.params, dict):
            raise _ProtocolError(INVALID_PARAMS, "`params` must be an object")
        if request.method == "initialize":
            return self._handle_initialize(request.params)
        if request.method == "ping":
            return {}
        self._identify_client(request)
        server_details = {"capabilities": _CAPABILITIES, "instructions": self._instructions}
        if request.method == "server/discover":
            return {**server_details, "supportedVersions": [NEWEST_VERSION]}
        if request.method.endswith("/list") and request.params.get("cursor"):
            raise _ProtocolError(INVALID_PARAMS, "invalid cursor: every list has only one page")
        if request.method == "tools/list":
            return {"tools": self._list_tools()}
        if request.method not in _STORE_METHODS:
            raise _ProtocolError(METHOD_NOT_FOUND, "Method not found", request.method)
        return None

    def _handle_initialize(self, params: Message) -> Message:
        match params:
            case {"protocolVersion": str(version), "clientInfo": {"name": str(name)}}:
                self._client = name
                self._version = version if version in HANDSHAKE_VERSIONS else HANDSHAKE_VERSIONS[-1]
            case _:
                raise _ProtocolError(
                    INVALID_PARAMS, "`protocolVersion` and `clientInfo` are required"
                )
        return {
            "protocolVersion": self._version,
            "capabilities": _CAPABILITIES,
            "instructions": self._instructions,
            "serverInfo": _SERVER_INFO,
        }

    def _identify_client(self, request: _PendingRequest) -> None:
        """Set the request's client name from its metadata or from the handshake."""
        version = request.meta.get(f"{_META_PREFIX}protocolVersion")
        if version is None and self._version is None:
            raise _ProtocolError(
                INVALID_PARAMS,
                f"send `initialize` first, or set {_META_PREFIX}protocolVersion in `_meta`",
            )
        if not isinstance(version, str | None):
            raise _ProtocolError(INVALID_PARAMS, f"{_META_PREFIX}protocolVersion must be a string")
        if version not in (None, NEWEST_VERSION):
            details = {"supported": [NEWEST_VERSION], "requested": version}
            raise _ProtocolError(UNSUPPORTED_VERSION, "Unsupported protocol version", details)
        capabilities = request.meta.get(f"{_META_PREFIX}clientCapabilities")
        if request.is_stateless and not isinstance(capabilities, dict):
            raise _ProtocolError(
                INVALID_PARAMS, f"set {_META_PREFIX}clientCapabilities in `_meta` to an object"
            )
        name = get_nested(request.meta, f"{_META_PREFIX}clientInfo", "name")
        handshake_name = "" if request.is_stateless else self._client
        request.client = name if isinstance(name, str) else handshake_name

    def _send_result(self, request: _PendingRequest, result: Message) -> None:
        if request.is_stateless:
            result = {
                **result,
                "resultType": "complete",
                "_meta": {f"{_META_PREFIX}serverInfo": _SERVER_INFO},
            }
            if request.method != "tools/call":
                result |= {"ttlMs": 0, "cacheScope": "private"}
        self._complete_request(request, {"result": result})

    def _complete_request(self, request: _PendingRequest, outcome: Message | None) -> None:
        """Respond to a pending request. If `outcome` is None, drop it without a response."""
        with self._condition:
            if request in self._pending:
                self._pending.remove(request)
                envelope = {"jsonrpc": "2.0", "id": request.id}
                request.reply(outcome and {**envelope, **outcome})
                self._condition.notify_all()

    # --- calls -----------------------------------------------------------------------------------

    def _run_store_request(self, request: _PendingRequest) -> None:
        """Answer a request that needs the store. Runs on the store's thread."""
        with self._reply_to_errors(request):
            self._answer_with_store(request)

    def _answer_with_store(self, request: _PendingRequest) -> None:
        dispatcher, params = self.dispatcher, request.params
        assert dispatcher is not None  # noqa: S101 - `enqueue` waits for it
        if request not in self._pending:
            return  # it was cancelled
        if request.method == "tools/call" and params["name"] in LONG:
            self._start_long_call(request, dispatcher)
        elif request.method == "tools/call":
            arguments, on_event = (
                params.get("arguments") or {},
                self._create_progress_listener(request),
            )
            result = dispatcher.call_tool(params["name"], arguments, request.client, on_event)
            if dispatcher.has_tool(params["name"]):
                self._send_result(request, _format_tool_result(result))
            else:
                self._send_error(request, INVALID_PARAMS, result)
        elif request.method == "resources/read":
            self._answer_resource_read(request, dispatcher)
        else:
            wants_templates = request.method == "resources/templates/list"
            resources = [
                resource
                for resource in dispatcher.list_resources()
                if resource.is_template == wants_templates
            ]
            name = "resourceTemplates" if wants_templates else "resources"
            self._send_result(request, {name: [*map(_build_resource_definition, resources)]})

    def _start_long_call(self, request: _PendingRequest, dispatcher: Dispatcher) -> None:
        """Start a long-running call in the background, where it can be cancelled."""
        name, arguments = request.params["name"], request.params.get("arguments") or {}
        result_future, stopped = dispatcher.start_background_tool(
            name, arguments, request.client, self._create_progress_listener(request)
        )
        request.stop = stopped.cancel
        if request not in self._pending:  # it was cancelled in the meantime
            stopped.cancel()

        def send_result(_future: object) -> None:
            error = result_future.exception()
            if error is None:
                self._send_result(request, _format_tool_result(result_future.result()))
            elif stopped.cancelled():  # if the client has cancelled it, this sends nothing
                message = "the server stopped this call before it ended"
                next_step = "Check whether it completed before you repeat it."
                self._send_exception(request, WaggleError("interrupted", message, next_step))
            else:
                self._send_exception(request, error)

        result_future.add_done_callback(send_result)

    def _answer_resource_read(self, request: _PendingRequest, dispatcher: Dispatcher) -> None:
        uri = request.params["uri"]
        result = dispatcher.read_resource(uri, request.client)
        if result.error is None:
            content = {"uri": uri, "mimeType": "application/json", "text": result.text}
            self._send_result(request, {"contents": [content]})
            return
        code = INVALID_PARAMS if result.error.kind.fault == "caller" else INTERNAL_ERROR
        is_missing = result.error.code == "not_found" and not request.is_stateless
        self._send_error(request, RESOURCE_NOT_FOUND if is_missing else code, result)

    def _send_error(self, request: _PendingRequest, code: int, result: ToolResult) -> None:
        error = {"code": code, "message": result.text, "data": result.fields["error"]}
        self._complete_request(request, {"error": error})

    def _cancel_request(self, params: Any) -> None:  # noqa: ANN401 - any JSON value
        """Cancel a request without responding. If it has not started, it never runs."""
        request_id = params.get("requestId") if isinstance(params, dict) else None
        for request in [
            pending for pending in self._list_pending_requests() if pending.id == request_id
        ]:
            self._complete_request(request, None)
            request.stop()

    def _list_pending_requests(self) -> list[_PendingRequest]:
        with self._condition:
            return [*self._pending]

    # --- progress --------------------------------------------------------------------------------

    def _create_progress_listener(self, request: _PendingRequest) -> Callable[[Event], None]:
        return lambda event: self._send_progress(request, event.message or event.event)

    def _send_keepalives(self) -> None:
        while not self._finished.wait(self._keepalive_s):
            for request in self._list_pending_requests():
                self._send_progress(request, "still running")

    def _send_progress(self, request: _PendingRequest, message: str) -> None:
        """Send a progress notification if the client asked for them. The total is unknown."""
        with self._condition:
            if request.progress_token is not None and request in self._pending:
                progress = {
                    "progressToken": request.progress_token,
                    "progress": next(request.progress_counter),
                }
                params = {**progress, "message": message}
                method = "notifications/progress"
                self._send_message({"jsonrpc": "2.0", "method": method, "params": params})

    # --- shutdown --------------------------------------------------------------------------------

    def finish(self) -> None:
        """Wait SHUTDOWN_GRACE_S for pending requests, then stop the rest with an error.

        Nothing is sent after this returns.
        """
        with self._condition:
            self._condition.wait_for(lambda: not self._pending, SHUTDOWN_GRACE_S)
            unanswered = self._list_pending_requests()
            for request in unanswered:
                self._complete_request(
                    request, {"error": {"code": STOPPED, "message": _STOPPED_MESSAGE}}
                )
            self._finished.set()
        for request in unanswered:
            request.stop()


def _check_params(request: _PendingRequest) -> None:
    """Raise a protocol error if a tool call or resource read has invalid parameters."""
    match request.method, request.params:
        case "tools/call", {"name": str()}:
            if isinstance(request.params.get("arguments"), dict | None):
                return
        case "resources/read", {"uri": str()}:
            return
        case (("resources/list" | "resources/templates/list"), _):
            return
    required = "`name` and `arguments`" if request.method == "tools/call" else "`uri`"
    raise _ProtocolError(INVALID_PARAMS, f"{request.method} requires {required}")


def _format_tool_result(result: ToolResult) -> Message:
    content = [{"type": "text", "text": result.text}]
    failed = result.error is not None
    return {"content": content, "structuredContent": result.fields, "isError": failed}


def _build_resource_definition(resource: Resource) -> Message:
    uri_key = "uriTemplate" if resource.is_template else "uri"
    return {
        uri_key: resource.uri,
        "name": resource.name,
        "description": resource.description,
        "mimeType": "application/json",
    }
