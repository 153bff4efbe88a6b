"""A model on loopback that answers immediately, so that the worker's own cost dominates."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

_MESSAGE = {"role": "assistant", "content": "yes"}
_REPLY = {
    "model": "m",
    "usage": {"prompt_tokens": 200, "completion_tokens": 5, "total_tokens": 205},
    "choices": [{"index": 0, "finish_reason": "stop", "message": _MESSAGE}],
}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        data = json.dumps(_REPLY).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_arguments: object) -> None:
        """Keep the requests out of the benchmark's output."""


@contextlib.contextmanager
def serve_model() -> Iterator[str]:
    """Run the model until the block ends, and yield the agent that calls it."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"openai:m --base-url http://127.0.0.1:{server.server_port}/v1 --api-key-env="
        finally:
            server.shutdown()
