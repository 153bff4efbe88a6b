"""A mock third-party service that books and cancels, and counts how often it did so.

Like real services, it takes an Idempotency-Key header with each request and answers a repeated
request as it did the first time. It has no cars left.

    python service.py 8080
"""

from __future__ import annotations

import json
import sys
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Service(ThreadingHTTPServer):
    """POST /hotel books one, POST /hotel/cancel cancels it, and GET / returns the counts."""

    def __init__(self, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), _RequestHandler)
        self.counts: Counter[str] = Counter()
        self.answers: dict[str, dict[str, Any]] = {}

    def perform_once(self, action: str, key: str) -> dict[str, Any]:
        """Perform `action` unless that was already done with this `key`."""
        if key not in self.answers:
            self.counts[action] += 1
            self.answers[key] = {"booking": f"{action} {self.counts[action]}"}
        return self.answers[key]


class _RequestHandler(BaseHTTPRequestHandler):
    server: Service

    def do_GET(self) -> None:
        self._send_json(200, self.server.counts)

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        action = self.path.strip("/")
        if action == "car":
            self._send_json(409, {"error": "no cars left"})
        else:
            self._send_json(200, self.server.perform_once(action, self.headers["Idempotency-Key"]))

    def _send_json(self, status: int, payload: object) -> None:
        body = json.dumps(payload).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


if __name__ == "__main__":
    Service(int(sys.argv[1])).serve_forever()
