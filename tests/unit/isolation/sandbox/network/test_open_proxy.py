"""With services, the proxy lets through every host but this machine, and never a service's port."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest
from msgspec.structs import replace
from tests.support.sandbox.proxy import Proxy
from tests.support.sandbox.web_server import run_web_server

from waggle.isolation.sandbox.network import connector
from waggle.isolation.sandbox.network.denials import describe_denied_hosts
from waggle.isolation.sandbox.network.hosts import (
    AllowList,
    Destination,
    parse_rules,
)
from waggle.isolation.sandbox.network.server import ProxyServer
from waggle.isolation.sandbox.network.upstream import read_upstream_routes

OWN_ADDRESSES = ("192.0.2.7", "2001:db8::7", "02:00:00:00:00:07")
OPEN = AllowList(
    listed=parse_rules(["localhost:3000", "localhost:5432", "192.0.2.7:5432", "0.0.0.0:5432"]),
    configured=parse_rules(["model.test:11434", "mirror.test:5432"]),
    is_open=True,
    service_ports=(5432,),
)


@contextmanager
def run_proxy(allow_list: AllowList, upstream_port: int | None = None) -> Iterator[Proxy]:
    environ = {"ALL_PROXY": f"http://127.0.0.1:{upstream_port}"} if upstream_port else {}
    proxy, routes = Proxy(), read_upstream_routes(environ)
    opener = connector.Connector(allow_list, routes, proxy.denied.append, proxy.resolve)
    with closing(ProxyServer(opener)) as server:
        proxy.port = server.listen_on_loopback()
        yield proxy


@pytest.mark.parametrize(
    ("host", "port", "address", "is_allowed"),
    [
        ("a.test", 22, "192.0.2.8", True),
        ("a.test", 5432, "192.0.2.8", True),
        ("a.test", 80, "127.0.0.2", False),
        ("a.test", 80, "192.0.2.7", False),
        ("a.test", 80, "::ffff:192.0.2.7", False),
        ("a.test", 80, "2001:DB8:0::7", False),
        ("a.test", 80, "169.254.0.7", False),
        ("a.test", 3000, "192.0.2.7", True),
        ("a.test", 3000, "::", False),
        ("model.test", 11434, "127.0.0.1", True),
    ],
)
def test_open_list(host: str, port: int, address: str, *, is_allowed: bool) -> None:
    assert OPEN.allows_address(Destination(host, port), address, OWN_ADDRESSES) == is_allowed


@pytest.mark.parametrize("is_open", [True, False])
def test_no_rule_opens_the_port_of_a_service(*, is_open: bool) -> None:
    allow_list = replace(OPEN, is_open=is_open)
    assert allow_list.list_local_ports() == [3000]
    for address in ("127.0.0.1", "::1", "192.0.2.7", "0.0.0.0"):  # noqa: S104 - nothing is bound
        assert not allow_list.allows_address(
            Destination("mirror.test", 5432), address, OWN_ADDRESSES
        )


@pytest.mark.parametrize("has_upstream", [False, True])
def test_a_denial_advises_the_port_option(*, has_upstream: bool) -> None:
    with (
        run_web_server() as web,
        run_proxy(AllowList(is_open=True), web.port if has_upstream else None) as proxy,
    ):
        for host in ("a.test", "unknown.localhost", "127.0.0.1"):
            response = proxy.tunnel(f"{host}:{web.port}")
            assert response.startswith("HTTP/1.1 403")
            assert response.endswith(f"--port {web.port}\n")
            assert "allow-list" not in response
    assert not web.requests
    message = describe_denied_hosts({denied.to_entry() for denied in proxy.denied})
    assert message.endswith(f"pass --port {web.port}")
    assert "allow-list" not in message


def test_a_name_that_only_the_users_proxy_knows_is_passed_on() -> None:
    with run_web_server() as web, run_proxy(AllowList(is_open=True), web.port) as proxy:
        assert proxy.tunnel("unknown.test:443").endswith("hello")


def test_no_option_is_advised_for_the_port_of_a_service() -> None:
    with run_web_server() as web:
        rules = parse_rules([f"mirror.test:{web.port}"])
        with run_proxy(AllowList(configured=rules, service_ports=(web.port,)), web.port) as proxy:
            response = proxy.tunnel(f"mirror.test:{web.port}")
    assert response.startswith("HTTP/1.1 403")
    assert "--" not in response
    assert (web.requests, proxy.denied) == ([], [])


def test_own_addresses_come_from_the_interfaces() -> None:
    assert "127.0.0.1" in connector.list_own_addresses()
