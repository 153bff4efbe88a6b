"""A scripted model on loopback that fixes one bug using whichever tools a client offers.

It implements the APIs that coding clients use (Anthropic Messages, OpenAI Chat Completions and
Responses, Gemini) and needs no account. It is stateless: the number of tool results in a request
selects the next step.

The first path segment selects the scenario: `/repair/v1/messages` fixes the bug, and
`/limit/v1/messages` reports a usage limit. With a number, as in `/limit2/...`, the failure starts
after that many tool results. The scenario `pause` waits at that point for `ScriptedModel.resume`,
so that a race can be killed, and then fixes the bug.
"""

from __future__ import annotations

import contextlib
import json
import re
import threading
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Self

from msgspec import Struct

from bench.clients import error_responses, protocols
from bench.clients.script import Conversation, Reply, choose_reply

SILENCE_S_MAX = 600.0
"""The longest time that a silent model keeps a connection open."""


class Scenario(Struct, frozen=True):
    """A scenario's name, and the number of tool results after which it takes effect."""

    name: str
    after: int

    @classmethod
    def parse(cls, segment: str) -> Scenario:
        """Parse a path's first segment, such as "limit" or "limit2"."""
        match = re.fullmatch(r"([a-z]+)(\d*)", segment)
        return cls(match[1], int(match[2] or 0)) if match else cls("repair", 0)


class ScriptedModel(ThreadingHTTPServer):
    """The model server, on a free loopback port. Use it as a context manager."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, script: Callable[[Conversation], Reply] = choose_reply) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.script = script
        self.closing = threading.Event()
        self.paused = threading.Event()
        """Set when a client is waiting in the scenario `pause`."""
        self.request_after_resume: Conversation | None = None
        """The first request that arrived after the pause."""
        self._resumed = threading.Event()
        self._thread = threading.Thread(target=self.serve_forever, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.closing.set()
        self.shutdown()
        self.server_close()

    def pause(self) -> None:
        """Make the next client in the scenario `pause` wait."""
        self._resumed.clear()
        self.paused.clear()
        self.request_after_resume = None

    def resume(self) -> None:
        """End the pause, so that repeated requests are answered."""
        self._resumed.set()

    def wait_if_paused(self, request: Conversation, after: int) -> bool:
        """Block a request in the scenario `pause`, and return whether it should be dropped."""
        if self._resumed.is_set():
            self.request_after_resume = self.request_after_resume or request
            return False
        if request.results < after:
            return False
        self.paused.set()
        self._resumed.wait(SILENCE_S_MAX)
        return True

    def get_scenario_url(self, name: str) -> str:
        """Return the base URL of the scenario `name`."""
        return f"http://127.0.0.1:{self.server_port}/{name}"


class _Handler(BaseHTTPRequestHandler):
    """Handles one client. Each request is independent."""

    protocol_version = "HTTP/1.1"
    server: ScriptedModel

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Suppress request logging."""

    def handle(self) -> None:
        """Serve the client until it disconnects, as it does when it is interrupted."""
        with contextlib.suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        """List the only model."""
        self._send(200, protocols.MODELS)

    def do_HEAD(self) -> None:
        """Report that the model is available."""
        self._send(200, {})

    def do_POST(self) -> None:
        """Play the scenario that the path selects."""
        raw = self.rfile.read(int(self.headers.get("content-length") or 0))
        _, segment, *rest = self.path.partition("?")[0].split("/")
        protocol = protocols.find_protocol("/".join(rest))
        if protocol is None:  # telemetry and similar requests
            self._send(200, {})
            return
        request_body = json.loads(raw)
        conversation = protocol.parse_request(request_body)
        streams = protocol.wants_stream(request_body, self.path)
        scenario = Scenario.parse(segment)
        name = scenario.name if conversation.results >= scenario.after else "repair"
        if scenario.name == "pause":  # a request without tools only asks for a title
            name = "repair"
            if conversation.tools and self.server.wait_if_paused(conversation, scenario.after):
                self.close_connection = True
                return
        if name == "silence":
            self.server.closing.wait(SILENCE_S_MAX)
            self.close_connection = True
        elif name in {"repair", "cut"}:
            reply = self.server.script(conversation)
            if reply.limit_ends:
                self._send_error(protocol.name, "limit", reply.limit_ends)
                return
            events = (
                protocol.stream_response(reply, request_body)
                if streams
                else [_encode_json(protocol.build_response(reply, request_body))]
            )
            kind = "text/event-stream" if streams else "application/json"
            self._write(200, kind, b"".join(events), cut=name == "cut")
        else:
            self._send_error(protocol.name, name)

    def _send_error(self, protocol: str, name: str, resets: int | None = None) -> None:
        response = error_responses.build_error_response(protocol, name, resets)
        self._send(response.status, response.body, response.headers)

    def _send(
        self, status: int, body: protocols.Json, headers: Mapping[str, str] | None = None
    ) -> None:
        self._write(status, "application/json", _encode_json(body), headers=headers)

    def _write(
        self,
        status: int,
        kind: str,
        data: bytes,
        *,
        headers: Mapping[str, str] | None = None,
        cut: bool = False,
    ) -> None:
        """Send a response. With `cut`, close the connection halfway through it."""
        self.send_response(status)
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(data)))
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data[: len(data) // 2] if cut else data)
        if cut:
            self.close_connection = True


def _encode_json(body: protocols.Json) -> bytes:
    return json.dumps(body).encode()
