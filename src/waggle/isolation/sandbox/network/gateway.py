"""One program's way to the network: its proxy, and the hosts that it was denied."""

from __future__ import annotations

import itertools
import os
import re
import threading
from collections.abc import Callable, Mapping
from typing import Self

from msgspec import structs

from waggle.base.errors import WaggleError
from waggle.base.utils.process import read_last_lines
from waggle.isolation.clients import CLIENTS
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.base import ProgramStart, Sandbox
from waggle.isolation.sandbox.network import hosts, proxy_env, registries, upstream
from waggle.isolation.sandbox.network.hosts import AllowList, Destination, HostRule
from waggle.isolation.sandbox.policy import ProxyEndpoint, SandboxPolicy
from waggle.isolation.worktree.run_dirs import Worktree

DENIED_HOSTS_MAX = 20
"""The most denied hosts that are recorded for one run."""
OUTPUT_LINES_MAX = 10_000
"""How many of the last lines of a run's output are searched for refused connections."""
_PRIVATE_PROXY_PORT = 61080
"""The proxy's port in a private network. It is above the ports that Linux assigns by itself."""
_TELEMETRY = hosts.parse_rules([host for client in CLIENTS for host in client.telemetry_hosts])
"""Clients report to these on their own. They are denied, but that says nothing about a task."""
_OPEN_PROXY_NOTICE = advise_access(
    "SSH and SOCKS do not work for agents and the setup command. Because .waggle.toml declares "
    "[services], waggle keeps them away from your own servers, and lets them reach other hosts "
    "only through an HTTP proxy. To let them reach a server on this machine, pass",
    Grant("port"),
)


class NetworkGateway:
    """Runs the proxy for one program, if its sandbox needs one. Close it afterwards."""

    def __init__(self, on_denied: Callable[[str], object] = lambda _host: None) -> None:
        """`on_denied` is called, in another thread, the first time that each host is denied."""
        self.denied_hosts: list[str] = []
        """Each one is written as the entry that would allow it."""
        self._on_denied = on_denied
        self._port: int | None = None
        self._provided_ports: tuple[int, ...] | None = None
        """The ports of localhost that work in the program's private network, if it has one."""
        self._close_server: Callable[[], None] | None = None
        self._is_closed = False
        self._lock = threading.Lock()
        """A cancelled caller may close the gateway while a worker thread still opens it."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the proxy and end its connections."""
        with self._lock:
            if self._close_server is not None:
                self._close_server()
            self._is_closed, self._close_server = True, None

    def open(
        self,
        sandbox: Sandbox,
        tree: Worktree,
        environ: Mapping[str, str],
        model_hosts: AllowList | None = None,
    ) -> Sandbox:
        """Start the proxy, and return the sandbox in which to wrap the program's command.

        `environ` is the program's environment, with the user's own proxy. Raise `environment` if
        the allow-list cannot be enforced.
        """
        if not sandbox.is_proxied:
            return sandbox
        from waggle.isolation.sandbox.network.connector import Connector
        from waggle.isolation.sandbox.network.server import ProxyServer

        require_enforceable_allow_list(sandbox)
        allow_list = _build_allow_list(sandbox, model_hosts or AllowList())
        connector = Connector(allow_list, upstream.read_upstream_routes(environ), self._record)
        local_ports, handover_socket = tuple(allow_list.list_local_ports()), None
        with self._lock:
            if self._is_closed:
                return sandbox
            server = ProxyServer(connector)
            self._close_server = server.close
            if sandbox.has_network_namespace:
                taken = self._provided_ports = (*local_ports, *allow_list.service_ports)
                port = next(n for n in itertools.count(_PRIVATE_PROXY_PORT) if n not in taken)
                handover_socket = os.path.join(tree.run_dir, "proxy.sock")
                server.listen_for_handover(handover_socket, port)
            else:
                port = server.listen_on_loopback()
        self._port = port
        endpoint = ProxyEndpoint(
            port=port,
            local_ports=local_ports,
            own_ports=_list_own_ports(sandbox.policy, environ),
            handover_socket=handover_socket,
        )
        return sandbox.with_policy(structs.replace(sandbox.policy, proxy=endpoint))

    def route_through_proxy(self, start: ProgramStart) -> ProgramStart:
        """Return `start` with the variables that point its tools at the proxy, if there is one."""
        if self._port is None:
            return start
        return structs.replace(start, env=proxy_env.point_env_at_proxy(start.env, self._port))

    def record_refused_ports(self, log_path: str) -> None:
        """Record the user's servers that the output in `log_path` says the program could not reach.

        In a private network, localhost is the program's own, so the proxy never sees such requests.
        """
        if self._provided_ports is None or not os.path.exists(log_path):
            return
        from waggle.isolation.sandbox.network.connector import filter_listening

        ports = hosts.find_refused_ports(read_last_lines(log_path, OUTPUT_LINES_MAX))
        for port in filter_listening(sorted(ports.difference(self._provided_ports))):
            self._record(Destination("localhost", port))

    def _record(self, destination: Destination) -> None:
        entry = destination.to_entry()
        if (
            len(self.denied_hosts) < DENIED_HOSTS_MAX
            and entry not in self.denied_hosts
            and not any(rule.matches(destination) for rule in _TELEMETRY)
        ):
            self.denied_hosts.append(entry)
            self._on_denied(entry)


def require_enforceable_allow_list(sandbox: Sandbox) -> None:
    """Raise `environment` if `sandbox` has an allow-list that it cannot enforce."""
    if not sandbox.is_proxied:
        return
    if not sandbox.capabilities.restricts_network:
        reason = "this system offers neither network namespaces nor Landlock's rules for TCP"
        next_step = "Allow user namespaces, or use Linux 6.7 or later."
        if sandbox.is_disabled:
            reason, next_step = "there is no sandbox: you disabled it", "Run with a sandbox."
        raise WaggleError(
            "environment",
            f"nothing was started: the network allow-list cannot be enforced, because {reason}",
            f"{next_step} The allow-list comes from --network or from `network` in .waggle.toml.",
        )
    upstream.read_upstream_routes(sandbox.environ)


def describe_partial_enforcement(sandbox: Sandbox) -> str:
    """Return what the user must know about an open proxy or an allow-list with gaps, or ""."""
    if sandbox.policy.allowed_hosts is None:
        return _OPEN_PROXY_NOTICE if sandbox.is_proxied else ""
    gaps = sandbox.describe_network_gaps()
    return gaps and f"The network allow-list is only partly enforced: {gaps}."


def _build_allow_list(sandbox: Sandbox, model_hosts: AllowList) -> AllowList:
    policy = sandbox.policy
    granted_ports = (HostRule("localhost", port) for port in policy.ports)
    listed = hosts.parse_rules((*registries.REGISTRY_HOSTS, *(policy.allowed_hosts or ())))
    return AllowList(
        listed=(*listed, *granted_ports, *model_hosts.listed),
        configured=(*registries.find_mirror_rules(sandbox.settings), *model_hosts.configured),
        is_open=policy.allowed_hosts is None,
        service_ports=policy.service_ports,
    )


def _list_own_ports(policy: SandboxPolicy, environ: Mapping[str, str]) -> tuple[int, ...]:
    """Return the ports of a program's own servers and services on a shared network."""
    reserved = _parse_port_range(environ.get("WAGGLE_PORTS", ""))
    of_services = policy.supervisor.own_ports if policy.supervisor else ()
    return (*(port for port in reserved if port not in policy.service_ports), *of_services)


def _parse_port_range(text: str) -> tuple[int, ...]:
    match = re.fullmatch(r"([0-9]{1,5})-([0-9]{1,5})", text)
    return tuple(range(int(match[1]), int(match[2]) + 1)) if match else ()
