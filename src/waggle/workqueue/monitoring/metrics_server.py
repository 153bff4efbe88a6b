"""The HTTP server of `waggle work --listen`, which answers `/healthz` and `/metrics`."""

from __future__ import annotations

import re
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from waggle.base.errors import WaggleError
from waggle.base.utils.debug import log_debug
from waggle.workqueue.monitoring.metrics import WorkerMetrics

DEFAULT_HOST = "127.0.0.1"
PORT_MAX = 65535
CLIENT_TIMEOUT_S = 10.0
"""How long a silent client may keep its connection."""
_ADDRESS = r"(?:(?:\[(?P<ipv6>[0-9A-Fa-f:.]+)\]|(?P<host>[A-Za-z0-9.-]+)):)?(?P<port>[0-9]{1,5})"


def parse_listen_address(text: str) -> tuple[str, int]:
    """Parse `[HOST:]PORT` into a host and a port, or raise `usage`."""
    match = re.fullmatch(_ADDRESS, text)
    if match is None or int(match["port"]) > PORT_MAX:
        raise WaggleError(
            "usage",
            f"{text!r} is not a valid address for --listen; nothing was started",
            "Give a port such as 9464 to accept connections only from this machine, or "
            "0.0.0.0:9464 to accept them from anywhere.",
        )
    return match["ipv6"] or match["host"] or DEFAULT_HOST, int(match["port"])


@contextmanager
def serve_metrics(address: str, metrics: WorkerMetrics) -> Iterator[str]:
    """Serve `metrics` at `address` and yield the URL. Raise `environment` if that is impossible.

    The server has its own threads, so it still answers when the worker's event loop is blocked.
    """
    host, port = parse_listen_address(address)
    try:
        server = _MetricsServer(host, port, metrics)
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot listen on {address}: {error.strerror}; nothing was started",
            "Pass another address to --listen. With port 0, waggle picks a free port.",
        ) from error
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            url_host = f"[{host}]" if ":" in host else host
            yield f"http://{url_host}:{server.server_address[1]}"
        finally:
            server.shutdown()


class _MetricsServer(ThreadingTCPServer):
    """Unlike `HTTPServer`, it does not look up its own name, which can take a long time."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, host: str, port: int, metrics: WorkerMetrics) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.metrics = metrics
        super().__init__((host, port), _RequestHandler)

    def handle_error(self, request: object, client_address: object) -> None:  # noqa: ARG002
        """Keep a client that hangs up from printing a traceback in the worker's output."""
        log_debug("metrics", f"a request from {client_address} failed")


class _RequestHandler(BaseHTTPRequestHandler):
    server: _MetricsServer
    timeout = CLIENT_TIMEOUT_S

    def do_GET(self) -> None:
        path, metrics = self.path.partition("?")[0], self.server.metrics
        if path == "/metrics":
            self._respond(HTTPStatus.OK, metrics.format_exposition(), "text/plain; version=0.0.4")
        elif path != "/healthz":
            self._respond(HTTPStatus.NOT_FOUND, "use /healthz or /metrics\n")
        elif reason := metrics.explain_unhealthy():
            self._respond(HTTPStatus.SERVICE_UNAVAILABLE, f"{reason}\n")
        else:
            self._respond(HTTPStatus.OK, "ok\n")

    def do_HEAD(self) -> None:
        self.do_GET()

    def _respond(self, status: HTTPStatus, text: str, content_type: str = "text/plain") -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", f"{content_type}; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_args: object, **_kwargs: object) -> None:
        """Keep probes out of the worker's output."""
