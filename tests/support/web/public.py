"""The web UI at a public origin: a client that plays the proxy and a browser, and real Caddy."""

from __future__ import annotations

import http.client
import os
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import quote, unquote, urlencode, urlsplit

import pytest
from tests.support.ports import reserve_port
from tests.support.race.workspace import WAIT_TIMEOUT_S, wait_until
from tests.support.web.fixtures import PASSPHRASE, HttpResponse, WebProject

ORIGIN = "https://desk.example.net"


def start_public_web_ui(project: WebProject, port: int, origin: str = ORIGIN) -> str:
    """Start the web UI for a proxy that forwards `origin` to `port`; return the sign-in link."""
    project.server = project.start("web", "--port", str(port), "--public-url", origin)
    project.url = project.server.wait_for_event("page")["message"]
    link: str = project.server.wait_for_event("sign_in")["url"]
    return link


class PublicClient:
    """Sends to the proxy's port what a proxy would send for a browser at ORIGIN."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.cookie = ""

    @contextmanager
    def open_response(
        self, method: str, path: str, body: str | None = None, **headers: str
    ) -> Iterator[http.client.HTTPResponse]:
        """Send a request. In names, underscores stand for hyphens. Empty ones are omitted."""
        headers = {"Host": urlsplit(ORIGIN).netloc, "Cookie": self.cookie, **headers}
        sent = {name.replace("_", "-"): text for name, text in headers.items() if text}
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_TIMEOUT_S)
        try:
            connection.request(method, path, body, sent)
            yield connection.getresponse()
        finally:
            connection.close()

    def request(
        self, method: str, path: str, body: str | None = None, **headers: str
    ) -> HttpResponse:
        with self.open_response(method, path, body, **headers) as response:
            text = response.read().decode()
            return HttpResponse(response.status, dict(response.getheaders()), text)

    def get(self, path: str, **headers: str) -> HttpResponse:
        return self.request("GET", path, **headers)

    def post(self, path: str, fields: Mapping[str, str], **headers: str) -> HttpResponse:
        return self.request("POST", quote(path), urlencode(fields), **{"Origin": ORIGIN, **headers})

    def sign_in(self, link: str) -> HttpResponse:
        """Press the button on the page of `link`, and keep the cookie."""
        response = self.post(urlsplit(link).path, {})
        self.cookie = response.headers["set-cookie"].partition(";")[0]
        return response

    def submit_form(self, project: WebProject, name: str, fields: Mapping[str, str]) -> str:
        """Submit a form with the passphrase, and return the status of its finished action."""
        fields = {**fields, "key": os.urandom(12).hex(), "passphrase": PASSPHRASE}
        assert self.post(f"/do/{name}", fields).status == 303
        return project.wait_for_action(fields["key"])


def start_signed_in(project: WebProject) -> PublicClient:
    """Start the web UI with a public URL, and return a client that has signed in."""
    client = PublicClient(reserve_port())
    client.sign_in(start_public_web_ui(project, client.port))
    return client


class _FormParser(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.forms: list[tuple[str, dict[str, str]]] = []
        self._fields: dict[str, str] = {}

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = {name: text or "" for name, text in attrs}
        if tag == "form" and "/do/" in values.get("action", ""):
            self.forms.append((unquote(values["action"].partition("/do/")[2]), self._fields))
        elif tag == "input" and "name" in values:
            self._fields[values["name"]] = values.get("value", "")

    def handle_endtag(self, tag: str) -> None:
        if tag == "form":
            self._fields = {}


def list_forms(html: str) -> list[tuple[str, dict[str, str]]]:
    """Return the command and the inputs of each form in `html` that runs a command."""
    parser = _FormParser()
    parser.feed(html)
    return parser.forms


def find_form(html: str, command: str) -> dict[str, str]:
    """Return the inputs of the first form in `html` that runs `command`."""
    return next(fields for name, fields in list_forms(html) if name == command)


_CADDYFILE = """\
{{
	admin off
	skip_install_trust
	auto_https disable_redirects
	storage file_system {directory}/data
	servers {{
		protocols h1 h2
	}}
}}
https://127.0.0.1:{https_port} {{
	bind 127.0.0.1
	tls internal
	reverse_proxy 127.0.0.1:{port}
}}
"""


@contextmanager
def run_caddy(directory: Path, port: int) -> Iterator[str]:
    """Run Caddy on loopback as a TLS proxy for `port`, and yield its origin."""
    if shutil.which("caddy") is None:
        pytest.skip("this test needs caddy, which is not installed")
    https_port = reserve_port()
    directory.mkdir()
    config = directory / "Caddyfile"
    config.write_text(_CADDYFILE.format(directory=directory, https_port=https_port, port=port))
    homes = dict.fromkeys(("HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME"), str(directory))
    authority = directory / "data/pki/authorities/local/root.crt"

    def has_certificate() -> bool:
        assert caddy.poll() is None, (directory / "log").read_text()
        try:
            context = ssl.create_default_context(cafile=authority)
            with socket.create_connection(("127.0.0.1", https_port)) as connection:
                context.wrap_socket(connection, server_hostname="127.0.0.1").close()
        except OSError:
            return False
        return True

    with (
        (directory / "log").open("w") as log,
        subprocess.Popen(
            ["caddy", "run", "--config", config], env=os.environ | homes, stdout=log, stderr=log
        ) as caddy,
    ):
        try:
            wait_until(has_certificate, "Caddy has issued its certificate")
            yield f"https://127.0.0.1:{https_port}"
        finally:
            caddy.kill()
