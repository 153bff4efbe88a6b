"""Running one program's proxy in a thread, so that a busy race never stalls its traffic."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import threading
from collections.abc import Coroutine

from waggle.base.utils.files import remove_if_present
from waggle.isolation.sandbox.network import proxy
from waggle.isolation.sandbox.network.connector import Connector

CONNECTIONS_MAX = 256
"""The most connections that one program has through the proxy. Further ones wait."""
_CONNECTIONS_MIN = 16
_OPEN_FILES_PER_CONNECTION = 16
"""A connection takes two descriptors, and a program's connections get an eighth of waggle's."""
_ACCEPT_RETRY_S = 0.1
_LISTENERS_MAX = 253
"""The most descriptors that Linux passes in one message."""


def get_connection_limit() -> int:
    """Return how many connections a program may have without exhausting waggle's open files."""
    import resource  # imported lazily, so that `--help` works on Windows

    files_max, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    share = CONNECTIONS_MAX if files_max < 0 else files_max // _OPEN_FILES_PER_CONNECTION
    return max(_CONNECTIONS_MIN, min(CONNECTIONS_MAX, share))


class ProxyServer:
    """Serves listening sockets until it is closed."""

    def __init__(self, connector: Connector, connections_max: int | None = None) -> None:
        self._connector = connector
        self._slots = asyncio.Semaphore(connections_max or get_connection_limit())
        self._resources = contextlib.ExitStack()
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="proxy", daemon=True)
        self._thread.start()

    def listen_on_loopback(self) -> int:
        """Serve the proxy on a free port of this machine, and return the port."""
        listener = self._own(socket.create_server(("127.0.0.1", 0)))
        self._loop.call_soon_threadsafe(self._spawn, self._accept_clients(listener, None))
        return int(listener.getsockname()[1])

    def listen_for_handover(self, path: str, proxy_port: int) -> None:
        """Serve the sockets that the launcher sends to `path` from a private network.

        The one on `proxy_port` is the proxy. Each other one leads to the same port of this machine.
        """
        remove_if_present(path)  # a killed race may have left it
        listener = self._own(socket.socket(socket.AF_UNIX))
        directory_fd = os.open(os.path.dirname(path), os.O_RDONLY)
        try:  # a socket's path has at most 107 bytes, and a run's directory may be longer
            listener.bind(f"/proc/self/fd/{directory_fd}/{os.path.basename(path)}")
        finally:
            os.close(directory_fd)
        self._resources.callback(remove_if_present, path)
        listener.listen()
        self._loop.call_soon_threadsafe(self._spawn, self._accept_handover(listener, proxy_port))

    def close(self) -> None:
        """Close every connection and socket, and end the thread."""
        asyncio.run_coroutine_threadsafe(self._cancel_tasks(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._resources.close()

    def _own(self, listener: socket.socket) -> socket.socket:
        listener.setblocking(False)  # noqa: FBT003 - it takes no keyword
        return self._resources.enter_context(listener)

    def _spawn(self, coroutine: Coroutine[None, None, None]) -> None:
        task = self._loop.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _cancel_tasks(self) -> None:
        await asyncio.sleep(0)  # a task that is cancelled before it starts closes nothing
        while self._tasks:
            for task in self._tasks:
                task.cancel()
            await asyncio.wait(self._tasks)

    async def _accept_handover(self, listener: socket.socket, proxy_port: int) -> None:
        """Accept one handover. It comes before the program starts, so the program gets none."""
        with listener:
            channel, _ = await self._loop.sock_accept(listener)
        with channel:
            await self._wait_until_readable(channel)
            _, fds, _, _ = socket.recv_fds(channel, 1, _LISTENERS_MAX)
        for fd in fds:
            os.set_inheritable(fd, False)  # noqa: FBT003 - it takes no keyword
            received = self._own(socket.socket(fileno=fd))
            port = received.getsockname()[1]
            self._spawn(self._accept_clients(received, None if port == proxy_port else port))

    async def _wait_until_readable(self, source: socket.socket) -> None:
        is_readable = asyncio.Event()
        self._loop.add_reader(source, is_readable.set)
        try:
            await is_readable.wait()
        finally:
            self._loop.remove_reader(source)

    async def _accept_clients(self, listener: socket.socket, local_port: int | None) -> None:
        while True:
            await self._wait_until_readable(listener)
            await self._slots.acquire()
            try:
                client, _ = listener.accept()
            except OSError:  # the client has given up, or no descriptor is free
                self._slots.release()
                await asyncio.sleep(_ACCEPT_RETRY_S)
            else:
                self._spawn(self._serve_client(client, local_port))

    async def _serve_client(self, client: socket.socket, local_port: int | None) -> None:
        try:
            with contextlib.suppress(OSError):  # one side has gone or has timed out
                stream = await asyncio.open_connection(sock=client)
                async with proxy.closing_stream(stream):
                    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    if local_port is None:
                        await proxy.serve_proxy_client(stream, self._connector)
                    else:
                        await proxy.serve_local_port(stream, self._connector, local_port)
        finally:
            self._slots.release()
