"""The proxy, between real sockets on loopback. Names are resolved only by a table."""

from __future__ import annotations

import base64
import socket
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest
from tests.support.sandbox.proxy import Proxy
from tests.support.sandbox.web_server import WebServer, run_web_server

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.network.connector import Connector
from waggle.isolation.sandbox.network.hosts import AllowList, Destination, parse_rules
from waggle.isolation.sandbox.network.proxy import HEADER_BYTES_MAX
from waggle.isolation.sandbox.network.server import ProxyServer
from waggle.isolation.sandbox.network.upstream import read_upstream_routes


@contextmanager
def run_proxy(
    *entries: str, environ: Mapping[str, str] | None = None, limit: int | None = None
) -> Iterator[Proxy]:
    proxy, routes = Proxy(), read_upstream_routes(environ or {})
    connector = Connector(
        AllowList(parse_rules(entries)), routes, proxy.denied.append, proxy.resolve
    )
    with closing(ProxyServer(connector, limit)) as server:
        proxy.port = server.listen_on_loopback()
        yield proxy


@pytest.fixture
def web() -> Iterator[WebServer]:
    with run_web_server() as server:
        yield server


def test_requests_and_tunnels_reach_an_allowed_host(web: WebServer) -> None:
    with run_proxy(f"localhost:{web.port}") as proxy:
        assert proxy.get(f"http://127.0.0.1:{web.port}?a=b").endswith("hello")
        assert proxy.tunnel(f"LOCALHOST.:{web.port}").endswith("hello")
    assert web.lines == ["GET /?a=b", "GET /inner"]
    assert web.requests[0].headers["Host"] == f"127.0.0.1:{web.port}"


def test_large_and_chunked_bodies_arrive_whole(web: WebServer) -> None:
    data = bytes(range(256)) * 20_000
    with run_proxy(f"localhost:{web.port}") as proxy:
        for body in (data, iter([data[:9], data[9:]])):
            with closing(HTTPConnection("127.0.0.1", proxy.port)) as client:
                client.request("POST", f"http://localhost:{web.port}/", body)
                assert client.getresponse().read() == b"hello" + data


def test_a_denied_host_gets_an_explanation_and_no_lookup(web: WebServer) -> None:
    with run_proxy("a.test") as proxy:
        for response in (
            proxy.get(f"http://a.test:{web.port}/"),
            proxy.tunnel(f"a.test:{web.port}"),
        ):
            assert response.startswith("HTTP/1.1 403 Not on waggle's network allow-list")
            assert response.endswith(f"--network a.test:{web.port}\n")
    assert proxy.denied == [Destination("a.test", web.port)] * 2
    assert (proxy.lookups, web.requests) == ([], [])


def test_a_name_leads_to_this_machine_only_if_the_address_is_listed(web: WebServer) -> None:
    name, address = f"a.test:{web.port}", f"127.0.0.1:{web.port}"
    with run_proxy(name) as proxy:
        assert proxy.tunnel(name).endswith(f"--network {address}\n")
    assert not web.requests
    with run_proxy(name, address) as proxy:
        assert proxy.tunnel(name).endswith("hello")
    assert proxy.lookups == ["a.test"]


def test_an_unreachable_host_is_not_reported_as_denied() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        with run_proxy("unknown.test", address) as proxy:
            for authority in ("unknown.test:443", address):
                assert proxy.tunnel(authority).startswith("HTTP/1.1 502")
    assert not proxy.denied


@pytest.mark.parametrize(
    "request_text",
    [
        "nonsense\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n",
        "GET ftp://a.test/ HTTP/1.1\r\nHost: a.test\r\n\r\n",
        "CONNECT a.test HTTP/1.1\r\nHost: a.test\r\n\r\n",
        "CONNECT a..test:443 HTTP/1.1\r\nHost: a.test\r\n\r\n",
        pytest.param("GET http://a.test/ HTTP/1.1\r\nA: " + "a" * 3 * HEADER_BYTES_MAX, id="long"),
    ],
)
def test_invalid_requests(request_text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # On a busy machine, the proxy could otherwise reset the connection before all is sent.
    monkeypatch.setattr("waggle.isolation.sandbox.network.proxy._DRAIN_TIMEOUT_S", None)
    with run_proxy() as proxy:
        assert proxy.send(request_text).startswith("HTTP/1.1 400")


def test_allowed_requests_go_through_the_users_proxy(web: WebServer) -> None:
    environ = {"ALL_PROXY": f"http://me:p%40ss@127.0.0.1:{web.port}"}
    with run_proxy("a.test", environ=environ) as proxy:
        second = "GET http://b.test/ HTTP/1.1\r\nHost: b.test\r\n\r\n"
        assert proxy.send(second.replace("b.test", "a.test") + second).endswith("hello")
        assert proxy.tunnel("a.test:443").endswith("hello")
        assert proxy.tunnel("b.test:443").startswith("HTTP/1.1 403")
        web.tunnel_status = 407
        assert proxy.tunnel("a.test:443").endswith("answered with 407\n")
    assert web.lines[:3] == ["GET http://a.test/", "CONNECT a.test:443", "GET /inner"]
    token = f"Basic {base64.b64encode(b'me:p@ss').decode()}"
    logins = [request.headers.get("Proxy-Authorization") for request in web.requests]
    assert (logins, proxy.lookups) == ([token, token, None, token], [])


@pytest.mark.parametrize(
    ("no_proxy", "host", "is_direct"),
    [
        ("", "localhost", True),
        ("*", "a.test", True),
        ("x, .A.test", "b.a.test", True),
        ("a.test", "ba.test", False),
        ("a.test:443", "a.test", True),
        ("a.test:80", "a.test", False),
        ("<local>,10.0.0.0/8", "10.1.1.1", True),
        ("10.0.0.0/8", "fd00::1", False),
    ],
)
def test_no_proxy(no_proxy: str, host: str, *, is_direct: bool) -> None:
    routes = read_upstream_routes({"https_proxy": "proxy.test:3128", "NO_PROXY": no_proxy})
    assert (routes.select_proxy(Destination(host, 443), is_tunnel=True) is None) == is_direct


def test_a_socks_proxy_is_refused_without_its_password() -> None:
    with pytest.raises(WaggleError, match="ALL_PROXY") as raised:
        read_upstream_routes({"ALL_PROXY": "socks5://me:hunter2@proxy.test"})
    assert "hunter2" not in raised.value.message + raised.value.next_step


def test_connections_beyond_the_limit_wait_for_their_turn(web: WebServer) -> None:
    address = f"localhost:{web.port}"
    with run_proxy(address, limit=1) as proxy, proxy.connect() as first, proxy.connect() as second:
        for client, path in ((second, "second"), (first, "first")):
            client.sendall(f"GET http://{address}/{path} HTTP/1.0\r\n\r\n".encode())
        assert second.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 200"
    assert web.lines == ["GET /first", "GET /second"]


def test_closing_the_proxy_ends_its_tunnels(web: WebServer) -> None:
    with run_proxy(f"localhost:{web.port}") as proxy:
        client = proxy.connect()
        client.sendall(f"CONNECT localhost:{web.port} HTTP/1.0\r\n\r\n".encode())
        assert client.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 200"
    with client, client.makefile("rb") as reader:
        assert reader.read().endswith(b"\r\n\r\n")
