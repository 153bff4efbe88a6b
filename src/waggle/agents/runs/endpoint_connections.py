"""The connections that a process keeps to a model's server."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections import deque
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

import httpx
from msgspec import Struct

from waggle.agents.runs.endpoint_thread import EndpointThread
from waggle.base.errors import WaggleError
from waggle.isolation.clients.endpoints.requests import ServerAddress
from waggle.isolation.sandbox.network import http_clients

CONNECT_TIMEOUT_S = 10
IDLE_S = 30
"""An older connection is not used again, since a router may have dropped it without notice."""
_PEER = "the model's server"
_CLOSED_ERRORS = (httpx.RemoteProtocolError, httpx.ReadError, httpx.WriteError, ssl.SSLError)


class ServerResponse(Struct, frozen=True):
    """A complete HTTP response."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class LargeResponseError(Exception):
    """A response exceeds the size that the caller allows."""


class _RequestTrace:
    """How far one request has come."""

    def __init__(self) -> None:
        self.is_reused = True
        self.has_response = False
        self.new_stream: Any = None

    async def note_event(self, event: str, details: Mapping[str, Any]) -> None:
        """Follow httpx's trace, which alone shows whether it has opened a connection."""
        if event == "connection.connect_tcp.complete":
            self.is_reused = False
            self.new_stream = details["return_value"]


class ServerConnections:
    """Sends requests from the endpoint thread.

    Each connection has its own client, because httpx checks a client's whole pool for each request.
    """

    def __init__(
        self, server: ServerAddress, context: ssl.SSLContext, proxy: httpx.Proxy | None
    ) -> None:
        self._headers = httpx.Headers(http_clients.CLIENT_HEADERS)
        self._headers["Content-Type"] = "application/json"
        if server.key:
            self._headers["Authorization"] = f"Bearer {server.key}"
        self._headers.update([(name.encode(), os.fsencode(text)) for name, text in server.headers])
        self._context = context
        self._proxy = proxy
        self._idle: deque[tuple[float, httpx.AsyncClient]] = deque()
        """The unused clients with the times at which they expire, oldest first."""
        self._closer: asyncio.Task[None] | None = None

    async def send(self, url: str, body: bytes | None, bytes_max: int) -> ServerResponse:
        """POST `body` to `url`, or GET it. Raise LargeResponseError, or the transport's error."""
        if self._idle:
            _, client = self._idle.pop()
            trace = _RequestTrace()
            try:
                return await self._exchange(client, trace, url, body, bytes_max)
            except _CLOSED_ERRORS:
                # A server may close a kept connection just as a request arrives. After any other
                # break, the request has probably been billed.
                if trace.has_response or not trace.is_reused:
                    raise
        return await self._exchange(self._create_client(), _RequestTrace(), url, body, bytes_max)

    def _create_client(self) -> httpx.AsyncClient:
        """Return a client that follows no redirect, so that the key goes only to its server."""
        return httpx.AsyncClient(
            verify=self._context,
            proxy=self._proxy,
            trust_env=False,
            timeout=httpx.Timeout(None, connect=CONNECT_TIMEOUT_S),
            limits=httpx.Limits(keepalive_expiry=IDLE_S),
            headers=self._headers,
        )

    async def _exchange(
        self,
        client: httpx.AsyncClient,
        trace: _RequestTrace,
        url: str,
        body: bytes | None,
        bytes_max: int,
    ) -> ServerResponse:
        method = "GET" if body is None else "POST"
        extensions = {"trace": trace.note_event}
        try:
            async with client.stream(
                method, _parse_url(url), content=body, extensions=extensions
            ) as response:
                trace.has_response = True
                content = await _read_body(response, bytes_max)
        except BaseException:
            await client.aclose()
            if trace.new_stream:  # httpx leaves it open if the TLS handshake is cancelled
                await trace.new_stream.aclose()
            raise
        self._idle.append((asyncio.get_running_loop().time() + IDLE_S, client))
        if self._closer is None or self._closer.done():
            self._closer = asyncio.create_task(self._close_idle_clients())
        return ServerResponse(response.status_code, response.headers, content)

    async def _close_idle_clients(self) -> None:
        """Close each client when it expires, and all of them when the thread stops."""
        clock = asyncio.get_running_loop().time
        try:
            while self._idle:
                expires_s, client = self._idle[0]
                if expires_s > clock():
                    await asyncio.sleep(expires_s - clock())
                else:
                    self._idle.popleft()
                    await client.aclose()
        finally:
            while self._idle:
                _, client = self._idle.pop()
                await client.aclose()


@lru_cache(maxsize=64)
def _parse_url(url: str) -> httpx.URL:
    return httpx.URL(url)


async def _read_body(response: httpx.Response, bytes_max: int) -> bytes:
    content = bytearray()
    async for chunk in response.aiter_bytes():
        content += chunk
        if len(content) > bytes_max:
            raise LargeResponseError
    return bytes(content)


def find_connections(
    thread: EndpointThread, server: ServerAddress, environ: Mapping[str, str]
) -> ServerConnections:
    """Return the connections to `server`. Raise `environment` if a setting is unusable."""
    try:
        url = _parse_url(server.base_url)
    except httpx.InvalidURL:
        message = "the server's address is not a valid URL, so nothing was sent"
        raise WaggleError("environment", message, "Correct it.") from None
    # Loading the certificates takes several times as long as a whole step.
    trusted = tuple(map(environ.get, http_clients.TLS_VARIABLES))
    context = thread.share(
        (ssl.SSLContext, url.scheme, trusted),
        lambda: http_clients.create_tls_context(url, environ, _PEER),
    )

    def create_connections() -> ServerConnections:
        return ServerConnections(server, context, http_clients.find_proxy(url, environ, _PEER))

    route = http_clients.select_proxy(url, environ, _PEER)
    return thread.share((ServerConnections, server, context, route), create_connections)
