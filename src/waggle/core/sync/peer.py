"""A daemon's endpoint for live sync, which publishes, receives and responds to requests.

Incoming messages wait in bounded queues until the daemon takes them. Outgoing messages are sent
immediately or not at all. Nothing is verified here: a message is just bytes from an unknown sender.
"""

from __future__ import annotations

import asyncio
import atexit
import os
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from itertools import chain, repeat
from typing import Literal

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import is_replica_id
from waggle.base.utils.process import start_daemon_thread
from waggle.core.sync import local_discovery
from waggle.core.sync.wire import (
    MESSAGE_BYTES_MAX,
    RESPONSE_BYTES_MAX,
    TOPIC_PRESENCE,
    TOPIC_REQUEST,
    MessageKey,
    compute_space_key,
)
from waggle.core.sync.zenoh import (
    IncomingQuery,
    LiveSettings,
    ZenohSession,
    build_local_config,
    build_network_config,
    validate_settings,
)

SENDERS_MAX = 256
"""The number of senders with their own queue. The rest share one, so new names gain nothing."""
ITEM_OVERHEAD_BYTES = 1024
"""The cost of an item in addition to its size, so that many small items also fill the queue."""
_OVERFLOW_SENDER = ""


class Inbox[T]:
    """A bounded queue with many producers and one consumer, which drops items when it is full.

    Zenoh runs callbacks on its own threads, and a slow callback blocks every peer, so incoming
    messages are queued here immediately. When the queue is full, it drops the newest message of the
    sender with the most queued bytes. A flood therefore displaces itself and not others (longest
    queue drop: Suter et al., "Design considerations for supporting TCP with per-flow queueing",
    INFOCOM 1998). The newest is dropped instead of the oldest because log lines form a chain: what
    remains is a contiguous run from the daemon's position, and one request fills the single gap
    after it. Senders are read round-robin.

    The sender is only what a message's key claims, so one peer can flood in another's name. The
    messages lost that way are requested again too.
    """

    def __init__(
        self,
        *,
        bytes_max: int,
        wake: Callable[[], None],
        discard: Callable[[T], None] = lambda _: None,
    ) -> None:
        """Create an empty queue.

        `wake` is called on the producer's thread when the queue stops being empty, and must return
        immediately. `discard` receives the dropped items.
        """
        self.bytes_max = bytes_max
        self._wake = wake
        self._discard = discard
        self._lock = threading.Lock()
        self._queues: dict[str, deque[tuple[int, T]]] = {}
        """The queue of each sender, in reading order. Invariant: none is empty."""
        self._sizes: dict[str, int] = {}
        """The number of bytes in each queue."""
        self._bytes = 0

    def put(self, sender: str, item: T, size: int) -> None:
        """Append an item of `size` bytes. If full, drop the newest of the longest queue."""
        size += ITEM_OVERHEAD_BYTES
        dropped_items: list[T] = []
        with self._lock:
            was_empty = not self._queues
            if sender not in self._queues and len(self._queues) >= SENDERS_MAX:
                sender = _OVERFLOW_SENDER
            self._queues.setdefault(sender, deque()).append((size, item))
            self._sizes[sender] = self._sizes.get(sender, 0) + size
            self._bytes += size
            while self._bytes > self.bytes_max:
                dropped_items.append(self._drop_from_longest())
            should_wake = was_empty and bool(self._queues)
        for dropped_item in dropped_items:
            self._discard(dropped_item)
        if should_wake:
            self._wake()

    def take_items(self, limit: int) -> list[T]:
        """Remove and return up to `limit` items, taking from the senders in turn.

        After a wake-up, the consumer must drain the queue. Only then is it woken again.
        """
        items: list[T] = []
        with self._lock:
            while self._queues and len(items) < limit:
                sender = next(iter(self._queues))
                size, item = self._queues[sender].popleft()
                items.append(item)
                self._subtract_removed_size(sender, size)
                if sender in self._queues:
                    self._queues[sender] = self._queues.pop(sender)
        return items

    def _drop_from_longest(self) -> T:
        longest = max(self._sizes, key=self._sizes.__getitem__)
        size, item = self._queues[longest].pop()
        self._subtract_removed_size(longest, size)
        return item

    def _subtract_removed_size(self, sender: str, size: int) -> None:
        self._bytes -= size
        self._sizes[sender] -= size
        if not self._queues[sender]:
            del self._queues[sender], self._sizes[sender]


EVENTS_BYTES_MAX = 64 * 1024 * 1024
"""The size of the incoming message queue, including each message's overhead."""
QUERIES_BYTES_MAX = 128 * ITEM_OVERHEAD_BYTES
PRESENT_MAX = 4096
"""The number of connected daemons that are tracked, across all spaces."""
CLOSE_TIMEOUT_S = 2.0
"""How long to wait for closing, and again at exit if closing has not finished."""
RETRY_DELAYS_S = (0.5, 1.0, 2.0, 4.0)
"""The delays between attempts to reach the router, in seconds. The last one repeats."""
PORT_TRIES = 5

MessageTopic = Literal["said", "frame", "hello", "beat"]


class PeerEvent(Struct, frozen=True):
    """An event in a space: a message (see `wire.decode`), or a change in a daemon's presence."""

    space: str
    node: str
    """The replica that claims to be the sender. It is not always the one that the message is about.
    """
    kind: str
    """The message's topic, or `here` or `gone` if a daemon connected or disconnected."""
    data: bytes = b""


class SpaceQuery(Struct, frozen=True):
    """A request to this daemon in a space. Each one must be responded to or dropped."""

    space: str
    request: IncomingQuery


class Peer:
    """The live transport of one replica's daemon. Its methods are thread-safe."""

    def __init__(
        self,
        settings: LiveSettings,
        project: str,
        replica: str,
        spaces: Sequence[str],
        wake: Callable[[], None],
    ) -> None:
        """Create an unopened peer, or raise `invalid` for inconsistent settings.

        `project` is a hex id that is the same in all clones (see `wire`). `wake` is called on a
        Zenoh thread when there is something to take, and must return immediately (see
        `make_loop_waker`).
        """
        validate_settings(settings)
        if not is_replica_id(replica):
            raise WaggleError("invalid", f"{replica!r} is not a device id", "Use 32 hex digits.")
        self.settings = settings
        self.project = project
        self.replica = replica
        self._events = Inbox[PeerEvent](bytes_max=EVENTS_BYTES_MAX, wake=wake)
        self._queries = Inbox[SpaceQuery](
            bytes_max=QUERIES_BYTES_MAX, wake=wake, discard=lambda query: query.request.drop()
        )
        self._keys = {space: compute_space_key(project, space) for space in spaces}
        self._spaces = {key: space for space, key in self._keys.items()}
        self._present: dict[tuple[str, str], set[ZenohSession]] = {}
        """The sessions that can see a daemon, by space and daemon."""
        self._sessions: list[ZenohSession] = []
        self._local_endpoints: local_discovery.LocalEndpoints | None = None
        self._lock = threading.RLock()
        self._closed = threading.Event()

    def open(self) -> None:
        """Open the sessions and join the spaces. A closed peer cannot be reopened.

        This does not wait for other daemons. Raises `environment` if the directory or an endpoint
        is unusable, and `busy` if the directory stays locked. Nothing is left open in either case.
        If a client's router is unreachable, it is retried until it is up.
        """
        atexit.register(self._unregister_callbacks_at_exit, os.getpid())
        try:
            if self.settings.meeting is not None:
                self._add_session(self._open_local_session(self.settings.meeting))
            if self.settings.mode == "client":
                threading.Thread(target=self._connect_to_router, daemon=True).start()
            elif self.settings.is_networked:
                self._add_session(ZenohSession(build_network_config(self.settings), self))
        except BaseException:
            self.close()
            raise

    def publish(self, space: str, topic: MessageTopic, data: bytes) -> bool:
        """Publish a message to all daemons that keep up. Return whether a session took it.

        This never waits for slow receivers (see `ZenohSession.publish`). Raises `limit` if the
        message is too large, and `KeyError` for a space that this peer does not have.
        """
        if len(data) > MESSAGE_BYTES_MAX:
            raise WaggleError(
                "limit",
                f"the message has {len(data)} bytes; the limit is {MESSAGE_BYTES_MAX}",
                "Sync it through git instead.",
            )
        key = MessageKey(self._keys[space], self.replica, topic)
        accepted = [session.publish(key, data) for session in tuple(self._sessions)]
        return any(accepted)

    def send_request(
        self,
        space: str,
        node: str,
        data: bytes,
        *,
        timeout_s: float,
        bytes_max: int = RESPONSE_BYTES_MAX,
    ) -> list[bytes]:
        """Send a request to a daemon and return its response, which is empty on a timeout.

        This blocks for up to `timeout_s` on each of the two sessions, so do not call it on an event
        loop.
        """
        key = MessageKey(self._keys[space], node, TOPIC_REQUEST)
        for session in tuple(self._sessions):
            if messages := session.send_request(
                key, data, timeout_s=timeout_s, bytes_max=bytes_max
            ):
                return messages
        return []

    def take_events(self, limit: int = 256) -> list[PeerEvent]:
        """Remove and return queued events, oldest first per sender. Call it until empty."""
        return self._events.take_items(limit)

    def take_queries(self, limit: int = 16) -> list[SpaceQuery]:
        """Remove and return queued requests. Call it until it returns none."""
        return self._queries.take_items(limit)

    def list_connected_replicas(self, space: str) -> frozenset[str]:
        """Return the replicas whose daemons claim to be present in a space."""
        with self._lock:
            return frozenset(node for name, node in self._present if name == space)

    def close(self, wait_s: float = CLOSE_TIMEOUT_S) -> bool:
        """Close the sessions, and return whether that finished within `wait_s` seconds.

        Zenoh can take longer if a peer is suspended. It then continues on its own thread, for which
        an exiting program waits at most `CLOSE_TIMEOUT_S`. Closing again has no effect.
        """
        with self._lock:
            self._closed.set()
            sessions, self._sessions = self._sessions, []
            endpoints, self._local_endpoints = self._local_endpoints, None
        atexit.unregister(self._unregister_callbacks_at_exit)
        close_thread = start_daemon_thread(_close_sessions, sessions)
        close_thread.join(wait_s)
        if close_thread.is_alive():
            # The thread must not return from Zenoh during interpreter shutdown. Before Python 3.14,
            # that aborts the process (github.com/python/cpython/issues/87135).
            atexit.register(close_thread.join, CLOSE_TIMEOUT_S)
        if endpoints is not None:
            endpoints.remove_port_file()
        return not close_thread.is_alive()

    def _unregister_callbacks_at_exit(self, owner_pid: int) -> None:
        """Unregister the callbacks, so that the interpreter exits cleanly without `close`.

        No thread can be started at this point, so closing could block the exit. A forked child
        leaves the sessions alone, because it shares their sockets with `owner_pid`.
        """
        if os.getpid() != owner_pid:
            return
        for session in self._sessions:
            session.undeclare_all()

    def _open_local_session(self, directory: str) -> ZenohSession:
        """Open the session with this user's other daemons of this project on this machine."""
        directory = os.path.join(directory, self.project[:16])
        for tries_left in reversed(range(PORT_TRIES)):
            with local_discovery.reserve_endpoint(directory, self.replica[:16]) as endpoints:
                try:
                    session = ZenohSession(
                        build_local_config(endpoints.endpoint, endpoints.peers), self
                    )
                except WaggleError:
                    # If the endpoint is a port, another process may have taken it in the meantime.
                    if endpoints.port_file is None or not tries_left:
                        raise
                    continue
                self._local_endpoints = endpoints
                endpoints.announce()
                return session
        raise AssertionError("the last try returns or raises")

    def _connect_to_router(self) -> None:
        """Open a client session as soon as its router is up. Zenoh itself tries only once."""
        for delay_s in chain(RETRY_DELAYS_S, repeat(RETRY_DELAYS_S[-1])):
            with suppress(WaggleError):  # the router is not up yet
                self._add_session(ZenohSession(build_network_config(self.settings), self))
                return
            if self._closed.wait(delay_s):
                return

    def _add_session(self, session: ZenohSession) -> None:
        """Join all spaces on a newly opened session and start using it.

        The lock is not held while joining, because that triggers callbacks on other threads that
        need it.
        """
        with ExitStack() as undo:
            undo.callback(session.close)
            for key in self._spaces:
                session.join_space(key, self.replica)
            with self._lock:
                if not self._closed.is_set():
                    self._sessions = [*self._sessions, session]
                    undo.pop_all()

    def on_message(self, session: ZenohSession, key: MessageKey, data: bytes) -> None:  # noqa: ARG002
        """Queue a message for the daemon. Runs on a Zenoh thread."""
        space = self._spaces.get(key.space)
        if space is not None:
            self._events.put(key.replica, PeerEvent(space, key.replica, key.topic, data), len(data))

    def on_query(self, key: MessageKey, request: IncomingQuery) -> None:
        """Queue a request for the daemon. Runs on a Zenoh thread."""
        space = self._spaces.get(key.space)
        if space is None:
            request.drop()
        else:
            self._queries.put(key.replica, SpaceQuery(space, request), len(request.data))

    def on_presence_change(
        self, session: ZenohSession, key: MessageKey, *, is_present: bool
    ) -> None:
        """Record that a daemon connected or disconnected. Runs on a Zenoh thread."""
        space = self._spaces.get(key.space)
        if space is None or key.replica == self.replica:
            return
        presence_key = (space, key.replica)
        with self._lock:
            sessions = self._present.get(presence_key, set())
            if is_present and (presence_key in self._present or len(self._present) < PRESENT_MAX):
                sessions.add(session)
                self._present[presence_key] = sessions
            elif not is_present:
                sessions.discard(session)
                if sessions:
                    return
                self._present.pop(presence_key, None)
        kind = TOPIC_PRESENCE if is_present else "gone"
        self._events.put(key.replica, PeerEvent(space, key.replica, kind), 0)


def make_loop_waker(
    loop: asyncio.AbstractEventLoop, callback: Callable[[], object]
) -> Callable[[], None]:
    """Return a thread-safe `wake` that runs `callback`, which must drain the queues, on `loop`."""

    def wake() -> None:
        with suppress(RuntimeError):  # the loop is closed, so there is nothing to wake
            loop.call_soon_threadsafe(callback)

    return wake


def _close_sessions(sessions: Sequence[ZenohSession]) -> None:
    for session in sessions:
        session.close()
