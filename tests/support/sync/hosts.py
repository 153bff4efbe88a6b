"""Git hosts for tests: bare repositories served on loopback by git's own HTTP backend."""

from __future__ import annotations

import base64
import os
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import IPv4Address
from pathlib import Path
from typing import ClassVar
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

_META = ("CONTENT_TYPE", "HTTP_CONTENT_ENCODING", "HTTP_GIT_PROTOCOL")


class Host:
    """A running host, with its address and its current behavior."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.url = ""
        self.user: str | None = None
        """The `name:password` that every request must present, or None for no authentication."""
        self.status = 0
        """An HTTP status that every request gets instead of a real response, or 0."""
        self.status_message = ""
        self.unblocked = threading.Event()
        """Requests wait while this is clear."""
        self.unblocked.set()
        self.requests: list[str] = []

    def address(self, name: str) -> str:
        """Return the URL of a repository."""
        return f"{self.url}/{name}"


class _Handler(BaseHTTPRequestHandler):
    host: ClassVar[Host]
    protocol_version = "HTTP/1.0"

    def log_message(self, *_: object) -> None:
        """Log nothing."""

    def do_GET(self) -> None:
        self._serve()

    def do_POST(self) -> None:
        self._serve()

    def _serve(self) -> None:
        host = self.host
        host.requests.append(self.path)
        host.unblocked.wait()
        expected_auth = host.user and "Basic " + base64.b64encode(host.user.encode()).decode()
        if expected_auth and self.headers.get("Authorization") != expected_auth:
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="host"')
            self.end_headers()
        elif host.status:
            self.send_response(host.status, host.status_message or None)
            self.end_headers()
            self.wfile.write(host.status_message.encode())
        else:
            self._run_backend()

    def _run_backend(self) -> None:
        """Run `git http-backend` as a CGI program (RFC 3875)."""
        parts = urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        env = {
            **os.environ,
            "GIT_PROJECT_ROOT": str(self.host.root),
            "GIT_HTTP_EXPORT_ALL": "1",
            "PATH_INFO": parts.path,
            "QUERY_STRING": parts.query,
            "REQUEST_METHOD": self.command,
            "CONTENT_LENGTH": str(len(body)),
            "REMOTE_USER": "tester",
            "REMOTE_ADDR": "127.0.0.1",
        }
        for name in _META:
            header = name.removeprefix("HTTP_").replace("_", "-")
            if value := self.headers.get(header):
                env[name] = value
        result = subprocess.run(
            ["git", "http-backend"], input=body, env=env, capture_output=True, check=False
        )
        head, _, response_body = result.stdout.partition(b"\r\n\r\n")
        fields = dict(row.split(": ", 1) for row in head.decode().split("\r\n") if ": " in row)
        self.send_response(int(fields.pop("Status", "200").split()[0]))
        for name, value in {**fields, "Content-Length": str(len(response_body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response_body)


def write_self_signed_certificate(path: Path) -> str:
    """Write a self-signed certificate for this machine, with its key."""
    key, name = Ed25519PrivateKey.generate(), x509.Name([])
    now = datetime.now(UTC)
    names = x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1"))])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=1))
        .add_extension(names, critical=True)
        .sign(key, None)
    )
    key_format = Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
    path.write_bytes(key.private_bytes(*key_format) + certificate.public_bytes(Encoding.PEM))
    return str(path)


@contextmanager
def http_host(root: Path, certificate: str | None = None) -> Iterator[Host]:
    """Serve the bare repositories in `root` in this context, with TLS if given a certificate."""
    host = Host(root)
    handler = type("Handler", (_Handler,), {"host": host})
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    server.daemon_threads = True
    if certificate:
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        tls.load_cert_chain(certificate)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    host.url = f"http{'s' * bool(certificate)}://127.0.0.1:{server.server_address[1]}"
    thread = threading.Thread(target=server.serve_forever, args=(0.05,))
    thread.start()
    try:
        yield host
    finally:
        host.unblocked.set()
        server.shutdown()
        thread.join()
        server.server_close()


def create_bare_repo(path: Path, *, hook: str = "") -> Path:
    """Create a bare repository that accepts HTTP pushes, with an optional update hook."""
    subprocess.run(["git", "init", "-q", "--bare", str(path)], check=True)
    subprocess.run(["git", "-C", str(path), "config", "http.receivepack", "true"], check=True)
    if hook:
        script = path / "hooks" / "update"
        script.parent.mkdir(exist_ok=True)
        script.write_text(f"#!/bin/sh\n{hook}\n")
        script.chmod(0o755)
    return path
