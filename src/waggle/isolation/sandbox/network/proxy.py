"""The HTTP proxy: CONNECT tunnels and plain requests. h11 parses and frames every message.

A connection carries one request, so a second one cannot follow an allowed one unchecked. Bodies are
streamed, and TLS is never opened.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Coroutine, Iterable
from http import HTTPStatus

import h11

from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.connector import (
    CONNECT_TIMEOUT_S,
    Connector,
    RefusalError,
    Stream,
)
from waggle.isolation.sandbox.network.hosts import Destination
from waggle.isolation.sandbox.network.upstream import UpstreamProxy

HEADER_BYTES_MAX = 64 * 1024
"""The largest request or response header that the allow-list's proxy accepts."""
HEADER_TIMEOUT_S = 60.0
"""How long a connection to the proxy may take to send its request."""
_CHUNK_BYTES = 64 * 1024
_DRAIN_TIMEOUT_S = 2.0
_PLAIN_URL = re.compile(r"http://(?:[^/?#]*@)?([^/?#]+)(.*)", re.IGNORECASE)
_HOP_HEADERS = frozenset(
    {b"connection", b"keep-alive", b"proxy-connection", b"proxy-authorization", b"upgrade", b"host"}
)


class _Peer:
    """One side of an HTTP exchange."""

    def __init__(self, role: type[h11.CLIENT | h11.SERVER], stream: Stream) -> None:
        self.http = h11.Connection(role, max_incomplete_event_size=HEADER_BYTES_MAX)
        self.stream = stream

    async def receive(self) -> object:
        while (event := self.http.next_event()) is h11.NEED_DATA:
            self.http.receive_data(await self.stream[0].read(_CHUNK_BYTES))
        return event

    async def send(self, event: h11.Event) -> None:
        self.stream[1].write(self.http.send(event) or b"")
        await self.stream[1].drain()


async def serve_proxy_client(stream: Stream, connector: Connector) -> None:
    """Serve one request on `stream`."""
    client = _Peer(h11.SERVER, stream)
    try:
        async with asyncio.timeout(HEADER_TIMEOUT_S):
            request = await client.receive()
        if isinstance(request, h11.Request):
            await _serve_request(client, request, connector)
    except RefusalError as refusal:
        await _send_refusal(client, refusal)
    except h11.ProtocolError as error:
        is_client_at_fault = client.http.their_state is h11.ERROR
        status = HTTPStatus.BAD_REQUEST if is_client_at_fault else HTTPStatus.BAD_GATEWAY
        await _send_refusal(client, RefusalError(status, f"invalid HTTP: {error}"))


async def serve_local_port(stream: Stream, connector: Connector, port: int) -> None:
    """Relay `stream` to `port` on this machine, whatever its protocol."""
    with contextlib.suppress(RefusalError):  # nothing listens there, so the connection is closed
        service, _ = await connector.connect(Destination("localhost", port), is_tunnel=True)
        async with closing_stream(service):
            await relay_both_ways(stream, service)


@contextlib.asynccontextmanager
async def closing_stream(stream: Stream) -> AsyncIterator[None]:
    """Close `stream` afterwards. What is left to send is dropped only if the block fails."""
    try:
        yield
        stream[1].close()
        await stream[1].wait_closed()
    finally:
        stream[1].transport.abort()


async def _serve_request(client: _Peer, request: h11.Request, connector: Connector) -> None:
    is_tunnel = request.method == b"CONNECT"
    destination, path = _parse_target(request.target.decode(), is_tunnel=is_tunnel)
    stream, upstream = await connector.connect(destination, is_tunnel=is_tunnel)
    server = _Peer(h11.CLIENT, stream)
    async with closing_stream(stream):
        if is_tunnel:
            await _serve_tunnel(client, server, destination, upstream)
            return
        # The Host header is replaced, or a shared server could route the request to another site.
        authority = str(destination).removesuffix(":80")
        headers = [(b"Host", authority.encode()), *_build_forwarded_headers(request)]
        target = f"http://{authority}{path}" if upstream else path
        headers += upstream.headers if upstream else ()
        await server.send(h11.Request(method=request.method, target=target, headers=headers))
        await _run_until_first_ends(_forward_response(server, client), _upload(client, server))


def _parse_target(target: str, *, is_tunnel: bool) -> tuple[Destination, str]:
    """Return the destination and the path of a request."""
    try:
        if is_tunnel:
            return hosts.parse_destination(target), ""
        if match := _PLAIN_URL.fullmatch(target):
            return hosts.parse_destination(match[1], 80), f"/{match[2].removeprefix('/')}"
        reason = "use CONNECT, or a complete http:// URL"
    except ValueError as error:
        reason = str(error)
    raise RefusalError(HTTPStatus.BAD_REQUEST, f"this proxy cannot serve the request: {reason}")


def _build_forwarded_headers(message: h11.Request | h11.Response) -> list[tuple[bytes, bytes]]:
    """Return the headers to pass on, with only one way to tell where the body ends."""
    is_chunked = any(name == b"transfer-encoding" for name, _ in message.headers)
    dropped = _HOP_HEADERS | ({b"content-length"} if is_chunked else set())
    kept = [item for item in message.headers.raw_items() if item[0].lower() not in dropped]
    return [*kept, (b"Connection", b"close")]


async def _serve_tunnel(
    client: _Peer, server: _Peer, destination: Destination, upstream: UpstreamProxy | None
) -> None:
    if not isinstance(await client.receive(), h11.EndOfMessage):
        raise RefusalError(HTTPStatus.BAD_REQUEST, "a CONNECT request cannot have a body")
    if upstream is not None:
        headers = [(b"Host", str(destination).encode()), *upstream.headers]
        await server.send(h11.Request(method="CONNECT", target=str(destination), headers=headers))
        await server.send(h11.EndOfMessage())
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            status = getattr(await server.receive(), "status_code", "nothing")
        if server.http.their_state is not h11.SWITCHED_PROTOCOL:
            raise RefusalError(
                HTTPStatus.BAD_GATEWAY,
                f"{destination} is allowed, but the user's proxy at {upstream.address} answered "
                f"with {status}",
            )
    await client.send(h11.Response(status_code=200, reason="Connection established", headers=[]))
    client.stream[1].write(server.http.trailing_data[0])
    server.stream[1].write(client.http.trailing_data[0])
    await relay_both_ways(client.stream, server.stream)


async def _upload(client: _Peer, server: _Peer) -> None:
    """Pass on the request's body, then wait until the client gives up on the response."""
    with contextlib.suppress(OSError):  # a server may answer before it has read everything
        await _forward_body(client, server)
    await _discard_input(client.stream)


async def _forward_response(server: _Peer, client: _Peer) -> None:
    while isinstance(response := await server.receive(), h11.InformationalResponse):
        if client.http.their_http_version == b"1.1":
            await client.send(
                h11.InformationalResponse(status_code=response.status_code, headers=[])
            )
    if isinstance(response, h11.Response):
        status, headers = response.status_code, _build_forwarded_headers(response)
        await client.send(h11.Response(status_code=status, reason=response.reason, headers=headers))
        await _forward_body(server, client)


async def _forward_body(source: _Peer, sink: _Peer) -> None:
    while isinstance(event := await source.receive(), h11.Data):
        await sink.send(event)
    await sink.send(h11.EndOfMessage())


async def _send_refusal(client: _Peer, refusal: RefusalError) -> None:
    status, reason = refusal.status, refusal.phrase
    body = f"waggle: {refusal}\n".encode()
    headers = [
        ("Content-Type", "text/plain; charset=utf-8"),
        ("Content-Length", str(len(body))),
        ("Connection", "close"),
    ]
    with contextlib.suppress(h11.LocalProtocolError):  # a response has begun, or may have no body
        await client.send(h11.Response(status_code=status, reason=reason, headers=headers))
        await client.send(h11.Data(data=body))
    # Closing with unread input would reset the connection before the client has read the answer.
    client.stream[1].write_eof()
    async with asyncio.timeout(_DRAIN_TIMEOUT_S):
        await _discard_input(client.stream)


async def _discard_input(stream: Stream) -> None:
    while await stream[0].read(_CHUNK_BYTES):
        pass


async def relay_both_ways(first: Stream, second: Stream) -> None:
    """Copy bytes until both sides have finished sending, or one of them fails."""
    async with _running((_relay(first, second), _relay(second, first))) as tasks:
        await asyncio.gather(*tasks)


async def _relay(source: Stream, sink: Stream) -> None:
    while chunk := await source[0].read(_CHUNK_BYTES):
        sink[1].write(chunk)
        await sink[1].drain()
    if sink[1].can_write_eof():
        sink[1].write_eof()
    else:  # TLS to the user's proxy cannot be closed in one direction
        sink[1].close()


async def _run_until_first_ends(*coroutines: Coroutine[None, None, None]) -> None:
    async with _running(coroutines) as tasks:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()


@contextlib.asynccontextmanager
async def _running(
    coroutines: Iterable[Coroutine[None, None, None]],
) -> AsyncIterator[list[asyncio.Task[None]]]:
    """Run `coroutines` during the block. Unlike a task group, this does not wrap their errors."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        yield tasks
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
