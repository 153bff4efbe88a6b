"""A chat-completions server on loopback that keeps its connections and may limit requests."""

from __future__ import annotations

import json
import random
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from tests.support.rate_limiters import TokenBucket

MODELS = ("first", "second", "third")
LATENCY_S = 0.05
_DISPUTED_EVERY = 5

Reply = Callable[[dict[str, Any]], object]
"""Returns the model's JSON for a request."""


def count_needed_requests(rows: int, models: int) -> int:
    """Return the samples that lead 2 needs: two for a row, and two more for a disputed one."""
    if models == 1:
        return 2 * rows
    return 2 * (rows + len(range(0, rows, _DISPUTED_EVERY)))


class LabelServer(ThreadingHTTPServer):
    """Serves `limit` requests a second over all models, or any number if that is 0."""

    request_queue_size = 1024

    def __init__(self, limit: int, reply: Reply) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.reply = reply
        self.connections = 0
        self.served = 0
        self.refused = 0
        self.first_request_s = 0.0
        self._bucket = TokenBucket(limit, limit) if limit else None
        self._lock = threading.Lock()

    def get_request(self) -> tuple[socket.socket, Any]:
        """Accept a connection, and count it."""
        self.connections += 1
        return super().get_request()

    def admit_request(self) -> bool:
        """Count a request, and return whether it is within the limit."""
        with self._lock:
            now_s = time.monotonic()
            self.first_request_s = self.first_request_s or now_s
            if self._bucket and self._bucket(now_s):
                self.refused += 1
                return False
            self.served += 1
            return True


class _Handler(BaseHTTPRequestHandler):
    server: LabelServer
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(OSError):  # the client has exited
            super().handle()

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.admit_request():
            time.sleep(LATENCY_S * random.uniform(0.7, 1.3))
            self.send_response_only(200)
            document = _build_completion(request["model"], self.server.reply(request))
        else:
            self.send_response_only(429)
            self.send_header("Retry-After", "1")
            document = {"error": {"message": "Rate limit reached", "code": "rate_limit_exceeded"}}
        body = json.dumps(document).encode()
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def _label_row(request: dict[str, Any]) -> object:
    row = int(re.findall(r"row #(\d+)", request["messages"][-1]["content"])[0])
    is_wrong = request["model"] == MODELS[1] and row % _DISPUTED_EVERY == 0
    reply: dict[str, object] = {"label": ("even", "odd")[(row + is_wrong) % 2]}
    if "confidence" in request["response_format"]["json_schema"]["schema"]["properties"]:
        reply = {"value": reply, "confidence": 90}
    return reply


def _build_completion(model: str, reply: object) -> dict[str, object]:
    content = json.dumps(reply)
    return {
        "model": model,
        "choices": [{"message": {"content": content}, "finish_reason": "stop"}],
        "usage": {"prompt_tokens": 100, "completion_tokens": 5},
    }


@contextmanager
def run_label_server(
    certificate: str | None, limit: int, reply: Reply = _label_row
) -> Iterator[LabelServer]:
    """Run a server during the block, with TLS if there is a `certificate`."""
    with LabelServer(limit, reply) as server:
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            # Each handshake then runs in its connection's thread, and delays no other.
            server.socket = context.wrap_socket(
                server.socket, server_side=True, do_handshake_on_connect=False
            )
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
