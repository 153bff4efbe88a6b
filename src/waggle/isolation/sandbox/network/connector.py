"""Deciding whether a destination is allowed, and connecting to it."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable, Collection, Sequence
from http import HTTPStatus
from typing import TypeAlias

import psutil

from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.hosts import AllowList, Destination
from waggle.isolation.sandbox.network.upstream import UpstreamProxy, UpstreamRoutes

CONNECT_TIMEOUT_S = 20.0
"""How long the proxy waits for a host to accept a connection."""
_LOCAL_LOOKUP_TIMEOUT_S = 2.0
"""How long a name that the user's proxy will resolve may take to turn out to be this machine."""
_LISTENER_PROBE_TIMEOUT_S = 0.2
_NEXT_ADDRESS_DELAY_S = 0.25
"""How long an address may take before the next is tried too, as RFC 8305 recommends."""
_CONTINUE_HINT = "Continue without it, and say in your final message if the task needs it."

Stream: TypeAlias = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Resolver: TypeAlias = Callable[[str], Awaitable[Sequence[str]]]


class RefusalError(Exception):
    """The proxy answers a request itself, with `status` and the error's message."""

    def __init__(self, status: HTTPStatus, message: str, phrase: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.phrase = phrase or status.phrase
        """The text of the status line. Few tools show the body of a refused tunnel."""


async def resolve_with_system(host: str) -> list[str]:
    """Return the addresses of `host` in the system's order of preference."""
    records = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(record[4][0]).partition("%")[0] for record in records))


def list_own_addresses() -> list[str]:
    """Return the current addresses of this machine's interfaces."""
    interfaces = psutil.net_if_addrs().values()
    return [item.address.partition("%")[0] for items in interfaces for item in items]


def filter_listening(ports: Collection[int]) -> list[int]:
    """Return the `ports` on which a server listens, without connecting to it if possible."""
    try:
        sockets = psutil.net_connections("tcp")
    except psutil.Error, OSError:  # macOS lists sockets only for root
        return list(filter(_accepts_connection, ports))
    listening = {item.laddr[1] for item in sockets if item.laddr and item.status == "LISTEN"}
    return [port for port in ports if port in listening]


def _accepts_connection(port: int) -> bool:
    try:
        socket.create_connection(("localhost", port), _LISTENER_PROBE_TIMEOUT_S).close()
    except OSError:  # nothing listens
        return False
    return True


class Connector:
    """Opens the connections that an allow-list permits, and reports the others to `on_denied`.

    `on_unlisted` gets each destination that is allowed although no rule names it.
    """

    def __init__(
        self,
        allow_list: AllowList,
        routes: UpstreamRoutes,
        on_denied: Callable[[Destination], None],
        resolve: Resolver = resolve_with_system,
        on_unlisted: Callable[[Destination], None] = lambda _destination: None,
    ) -> None:
        self._allow_list = allow_list
        self._routes = routes
        self._on_denied = on_denied
        self._resolve = resolve
        self._on_unlisted = on_unlisted

    async def connect(
        self, destination: Destination, *, is_tunnel: bool
    ) -> tuple[Stream, UpstreamProxy | None]:
        """Connect to `destination`, or to the user's proxy for it, which is then returned too.

        A denied name is never resolved, because a DNS query can carry data. Raise `RefusalError`.
        """
        if not self._allow_list.allows(destination):
            raise self._deny(destination, f"{destination} is not on the network allow-list")
        upstream = self._routes.select_proxy(destination, is_tunnel=is_tunnel)
        is_unlisted = not self._allow_list.has_rule_for(destination)
        is_service_port = destination.port in self._allow_list.service_ports
        addresses: Sequence[str] = ()
        try:
            if upstream is None:
                addresses = await self._resolve_allowed(destination)
            elif self._allow_list.is_open or is_unlisted or is_service_port:
                with contextlib.suppress(OSError):  # only the user's proxy may know the name
                    async with asyncio.timeout(_LOCAL_LOOKUP_TIMEOUT_S):
                        await self._resolve_allowed(destination, must_allow_all=True)
            if is_unlisted:
                self._on_unlisted(destination)
            if upstream is None:
                return await _connect_to_first(addresses, destination.port), None
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                host, port = upstream.address.host, upstream.address.port
                return await asyncio.open_connection(host, port, ssl=upstream.uses_tls), upstream
        except OSError as error:
            target = f"the user's proxy at {upstream.address}" if upstream else "it"
            raise RefusalError(
                HTTPStatus.BAD_GATEWAY,
                f"{destination} is allowed, but {target} cannot be reached: "
                f"{str(error) or 'timed out'}",
            ) from error

    async def _resolve_allowed(
        self, destination: Destination, *, must_allow_all: bool = False
    ) -> Sequence[str]:
        """Return the allowed addresses. The name is resolved once, so it cannot be rebound."""
        addresses: Sequence[str] = (destination.host,)
        if f".{destination.host}".endswith(".localhost"):
            addresses = ("127.0.0.1", "::1")
        elif not hosts.parse_address(destination.host):
            addresses = await self._resolve(destination.host)
        own = list_own_addresses()
        allowed = [
            item for item in addresses if self._allow_list.allows_address(destination, item, own)
        ]
        refused = [item for item in addresses if item not in allowed]
        if refused and (must_allow_all or not allowed):
            raise self._deny_address(destination, refused[0], own)
        return allowed

    def _deny_address(
        self, destination: Destination, address: str, own_addresses: Sequence[str]
    ) -> RefusalError:
        port = destination.port
        if port in self._allow_list.service_ports and hosts.is_local_address(
            address, own_addresses
        ):
            return _make_denial(
                f"{destination} is the user's own server on the port of a declared service",
                "Use this run's instance of the service, on localhost and without the proxy.",
                "Closed by waggle: use the run's own service",
            )
        if not self._allow_list.is_open:
            # An exact entry opens a private address, and a name outlasts its address.
            is_private = hosts.classify_address(address) == "private"
            return self._deny(
                destination if is_private else Destination(hosts.normalize_host(address), port),
                f"{destination.host} leads to {address}, which is not a public address and "
                "not on the network allow-list",
            )
        if hosts.classify_address(address) == "reserved":  # not recorded: no option opens it
            return _make_denial(
                f"{destination} has the reserved address {address}",
                "Your own servers are on localhost.",
                "Closed by waggle: reserved address",
            )
        self._on_denied(Destination("localhost", port))
        return _make_denial(
            f"{destination} is on the user's machine, which is closed because the project declares "
            "services",
            _advise_agent(Grant("port", str(port))),
            f"Closed by waggle: {advise_access('the user can pass', Grant('port', str(port)))}",
        )

    def _deny(self, destination: Destination, reason: str) -> RefusalError:
        self._on_denied(destination)
        advice = _advise_agent(Grant("host", destination.to_entry()))
        return _make_denial(reason, advice, "Not on waggle's network allow-list")


def _advise_agent(need: Grant) -> str:
    return f"{_CONTINUE_HINT} {advise_access('The user can allow it with', need)}"


def _make_denial(reason: str, advice: str, phrase: str) -> RefusalError:
    message = f"{reason}, so this request was not sent. Retrying will not help. {advice}"
    return RefusalError(HTTPStatus.FORBIDDEN, message, phrase)


async def _connect_to_first(addresses: Sequence[str], port: int) -> Stream:
    """Return a connection to the first address that answers, so broken IPv6 costs no time."""
    untried, error = list(addresses), OSError("it has no address")
    attempts: set[asyncio.Task[Stream]] = set()
    try:
        while untried or attempts:
            if untried:
                opening = asyncio.open_connection(untried.pop(0), port)
                attempts.add(asyncio.create_task(opening))
            done, _ = await asyncio.wait(
                attempts,
                timeout=_NEXT_ADDRESS_DELAY_S if untried else CONNECT_TIMEOUT_S,
                return_when=asyncio.FIRST_COMPLETED,
            )
            if not (done or untried):
                raise TimeoutError
            for attempt in done:
                attempts.remove(attempt)
                try:
                    return attempt.result()
                except OSError as failure:
                    error = failure
        raise error
    finally:
        for attempt in attempts:
            if not attempt.cancel() and attempt.exception() is None:
                attempt.result()[1].close()
