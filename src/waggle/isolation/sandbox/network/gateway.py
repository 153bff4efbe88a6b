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
from waggle.isolation.sandbox.refusal import RefusingSandbox
from waggle.isolation.worktree.run_dirs import Worktree

DENIED_HOSTS_MAX = 20
"""The most denied hosts that are recorded for one run."""
UNLISTED_HOSTS_MAX = 256
"""The most hosts of the project's own setup that are remembered for the setups of candidates."""
OUTPUT_LINES_MAX = 10_000
"""How many of the last lines of a run's output are searched for refused connections."""
_PRIVATE_PROXY_PORT = 61080
"""The proxy's port in a private network. It is above the ports that Linux assigns by itself."""
_TELEMETRY = hosts.parse_rules([host for client in CLIENTS for host in client.telemetry_hosts])
"""Clients report to these on their own. They are denied, but that says nothing about a task."""
LIFT_ADVICE = (
    "To run without the network allow-list and its proxy, commit "
    f'`network = "{hosts.ANY_HOST}"` in .waggle.toml.'
)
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
        self.unlisted_hosts: list[str] = []
        """The hosts that were reached although no rule names them, each with its port."""
        self.expected_denials: set[str] = set()
        """The hosts whose first denial is the client's own doing, and is not recorded."""
        self._on_denied = on_denied
        self._port: int | None = None
        self._provided_ports: tuple[int, ...] | None = None
        """The ports of localhost that work for the program, or None if all do."""
        self._shares_network = False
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
        own_hosts: AllowList | None = None,
    ) -> Sandbox:
        """Start the proxy, and return the sandbox in which to wrap the program's command.

        `environ` is the program's environment, with the user's own proxy. `own_hosts` is
        what this program may reach besides the hosts of every program. Raise `environment` if the
        user's proxy is unusable.
        """
        if not sandbox.is_proxied:
            return sandbox
        from waggle.isolation.sandbox.network.connector import Connector
        from waggle.isolation.sandbox.network.server import ProxyServer

        require_usable_proxy(sandbox)
        allow_list = _build_allow_list(sandbox, own_hosts or AllowList())
        routes = upstream.read_upstream_routes(environ)
        connector = Connector(allow_list, routes, self._record, on_unlisted=self._record_unlisted)
        local_ports, handover_socket = tuple(allow_list.list_local_ports()), None
        with self._lock:
            if self._is_closed:
                return sandbox
            server = ProxyServer(connector)
            self._close_server = server.close
            if sandbox.has_network_namespace:
                taken = (*local_ports, *allow_list.service_ports)
                port = next(n for n in itertools.count(_PRIVATE_PROXY_PORT) if n not in taken)
                handover_socket = os.path.join(tree.run_dir, "proxy.sock")
                server.listen_for_handover(handover_socket, port)
            else:
                port = server.listen_on_loopback()
        self._port = port
        self._shares_network = handover_socket is None
        endpoint = ProxyEndpoint(
            port=port,
            local_ports=local_ports,
            own_ports=_list_own_ports(sandbox.policy, environ),
            handover_socket=handover_socket,
        )
        self._provided_ports = (*endpoint.reachable_ports, *allow_list.service_ports)
        return sandbox.with_policy(structs.replace(sandbox.policy, proxy=endpoint))

    def route_through_proxy(self, start: ProgramStart) -> ProgramStart:
        """Return `start` with the variables that point its tools at the proxy, if there is one."""
        if self._port is None:
            return start
        env = proxy_env.point_env_at_proxy(start.env, self._port, needs_ipv4=self._shares_network)
        return structs.replace(start, env=env)

    def record_refused_ports(self, log_path: str) -> None:
        """Record the user's servers that the output in `log_path` says the program could not reach.

        A program connects to localhost directly, so the proxy never sees such requests.
        """
        if self._provided_ports is None or not os.path.exists(log_path):
            return
        from waggle.isolation.sandbox.network.connector import filter_listening

        ports = hosts.find_refused_ports(read_last_lines(log_path, OUTPUT_LINES_MAX))
        if missing := sorted(ports.difference(self._provided_ports)):  # listing sockets is slow
            for port in filter_listening(missing):
                self._record(Destination("localhost", port))

    def _record_unlisted(self, destination: Destination) -> None:
        entry = str(destination)
        if len(self.unlisted_hosts) < UNLISTED_HOSTS_MAX and entry not in self.unlisted_hosts:
            self.unlisted_hosts.append(entry)

    def _record(self, destination: Destination) -> None:
        entry = destination.to_entry()
        if entry in self.expected_denials:
            self.expected_denials.remove(entry)
        elif (
            len(self.denied_hosts) < DENIED_HOSTS_MAX
            and entry not in self.denied_hosts
            and not any(rule.matches(destination) for rule in _TELEMETRY)
        ):
            self.denied_hosts.append(entry)
            self._on_denied(entry)


def require_usable_proxy(sandbox: Sandbox) -> None:
    """Raise `environment` if the proxy of `sandbox` cannot forward to the user's own proxy."""
    if not sandbox.is_proxied or isinstance(sandbox, RefusingSandbox):  # that starts no program
        return
    try:
        upstream.read_upstream_routes(sandbox.environ)
    except WaggleError as error:
        if sandbox.has_service_network:  # it has a proxy even without the list
            raise
        next_step = f"{error.next_step} {LIFT_ADVICE}"
        raise WaggleError(error.code, error.message, next_step) from None


def describe_partial_enforcement(sandbox: Sandbox) -> str:
    """Return what the user must know about an open proxy or an allow-list with gaps, or ""."""
    if sandbox.policy.allowed_hosts is None:
        return _OPEN_PROXY_NOTICE if sandbox.is_proxied else ""
    return sandbox.describe_network_gaps()


def _build_allow_list(sandbox: Sandbox, own_hosts: AllowList) -> AllowList:
    policy = sandbox.policy
    granted_ports = (HostRule("localhost", port) for port in policy.ports)
    listed = hosts.parse_rules((*registries.REGISTRY_HOSTS, *(policy.allowed_hosts or ())))
    return structs.replace(
        own_hosts,
        listed=(*listed, *granted_ports, *own_hosts.listed),
        configured=(*registries.find_mirror_rules(sandbox.settings), *own_hosts.configured),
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
