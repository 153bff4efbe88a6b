"""The stdio transport of the MCP server.

A dedicated thread reads the client's messages. Commands block, so they run on the main thread,
where signals are delivered.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import BinaryIO

from waggle.interfaces.mcp.limits import MESSAGE_BYTES_MAX
from waggle.interfaces.mcp.protocol import Session, load_schema_cache

_READ_BYTES = 64 * 1024
SIGNAL_POLL_S = 1.0
"""The longest delay in handling a signal that arrives just before a wait starts. Python interrupts
a waiting thread only for signals that arrive during the wait.
"""


class WorkQueue:
    """A queue of jobs that any thread can add to and one thread runs in order."""

    def __init__(self) -> None:
        self._queue: SimpleQueue[Callable[[], object] | None] = SimpleQueue()

    def enqueue(self, work: Callable[[], object]) -> None:
        """Add a job. Any thread may call this."""
        self._queue.put(work)

    def run_until_closed(self) -> None:
        """Run queued jobs until the queue is closed."""
        while True:
            try:
                work = self._queue.get(timeout=SIGNAL_POLL_S)
            except Empty:
                continue  # any pending signal handler has now run
            if work is None:
                return
            work()

    def close(self) -> None:
        """Make `run_until_closed` return after the queued jobs. Any thread may call this."""
        self._queue.put(None)


class StdioClient:
    """The MCP client that started this process."""

    def __init__(self, source: BinaryIO, sink: BinaryIO) -> None:
        schema_cache = load_schema_cache()
        self.queue = WorkQueue()
        self.session = Session(
            self._write_all,
            self.queue.enqueue,
            schema_cache["instructions"],
            lambda: schema_cache["tools"],
        )
        self.disconnected = threading.Event()
        """Set when the client closes stdin."""
        self._source = source
        self._sink = sink

    def forward_lines_to_session(self) -> None:
        """Pass the client's lines to the session until it disconnects."""
        while line := self._source.readline(MESSAGE_BYTES_MAX + 1):
            self.session.receive_line(line)
            while line and not line.endswith(b"\n"):  # discard the rest of a line that is too long
                line = self._source.readline(_READ_BYTES)
        self.disconnected.set()

    def _write_all(self, data: bytes) -> None:
        with suppress(BrokenPipeError):  # the client has stopped reading
            while data:
                data = data[self._sink.write(data) :]


def start_serving_stdio_client() -> StdioClient:
    """Start serving the client on stdin and stdout.

    Any other output of this process or its children goes to stderr, and their stdin is empty.
    """
    source, sink = os.fdopen(os.dup(0), "rb", _READ_BYTES), os.fdopen(os.dup(1), "wb", 0)
    with open(os.devnull, "rb") as devnull:
        os.dup2(devnull.fileno(), 0)
    os.dup2(2, 1)
    client = StdioClient(source, sink)
    threading.Thread(target=client.forward_lines_to_session, daemon=True).start()
    return client
