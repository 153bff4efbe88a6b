"""The sync daemon's work in one space: publishing, receiving, requesting and responding.

All of it runs on the event loop.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, closing
from typing import Literal, Self, TypeAlias

from msgspec import Struct

from waggle.base.git.remote import Remote
from waggle.base.utils.text import format_count
from waggle.core.log.journal.wakeup import wake_watchers
from waggle.core.log.space import LocalSpace
from waggle.core.sync import replication_status, wire
from waggle.core.sync.git_sync import Report
from waggle.core.sync.gossip import AddressedRequest, Gossip
from waggle.core.sync.peer import MessageTopic, Peer, PeerEvent, SpaceQuery
from waggle.core.sync.replication_status import Acknowledgement
from waggle.core.sync.wire import TOPIC_HELLO, TOPIC_LINES, TOPIC_PRESENCE, TOPIC_SEGMENT
from waggle.core.sync.zenoh import LiveSettings

DaemonEventKind: TypeAlias = Literal[
    "open", "here", "gone", "heard", "synced", "trouble", "warning", "closed"
]


class DaemonEvent(Struct, frozen=True, kw_only=True):
    """An event of the sync daemon that may be shown to the user."""

    kind: DaemonEventKind
    text: str
    space: str = ""
    """The space in which it happened, or empty if it concerns all spaces."""
    report: Report | None = None


class DaemonConfig(Struct, frozen=True, kw_only=True):
    """The configuration of a sync daemon."""

    project: str
    """The id that all clones of a project share: 16 to 64 hex digits."""
    live: LiveSettings
    spaces: tuple[str, ...]
    """The spaces that it serves, at least one. Its reports describe the first."""
    remotes: tuple[Remote, ...] = ()
    addresses: tuple[str, ...] = ()
    """The remotes' addresses, which determine their rate limits."""
    follows_choice: bool = False
    """Whether `remotes` are the log's chosen ones, and were not named for this daemon."""
    timeout_s: float = 120.0


CONCURRENT_REQUESTS_MAX = 4
"""The number of requests that can be in flight concurrently."""
CONCURRENT_RESPONSES_MAX = 2


class Executors:
    """The threads and tasks that run a daemon's work. A failing task ends the context.

        event loop  new lines out, lines in, requests (milliseconds)
        segments    git objects of log segments that arrived live (tens of milliseconds)
        git         commit, fetch and push, one thread per remote (seconds, or up to a timeout)
        requests    waiting for responses, and sending them (up to seconds)

    Slow work therefore never delays fast work. A space is used from only one thread, so each thread
    that needs spaces opens its own.
    """

    def __init__(self, open_space: Callable[[str], LocalSpace]) -> None:
        self._open_space = open_space
        self._request_pool = ThreadPoolExecutor(
            CONCURRENT_REQUESTS_MAX + CONCURRENT_RESPONSES_MAX, "waggle-ask"
        )
        self._threads: dict[str, ThreadPoolExecutor] = {}
        self._spaces: dict[tuple[str, str], LocalSpace] = {}
        """The open spaces, by the names of their thread and of the space."""
        self._stack = ExitStack()
        self._group = asyncio.TaskGroup()
        self._running: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def run(self) -> AsyncIterator[Self]:
        """Accept work within this context. Then cancel the tasks, and close spaces and threads."""
        with self._stack:
            self._stack.callback(self._request_pool.shutdown, wait=False, cancel_futures=True)
            try:
                async with self._group:
                    yield self
                    for task in self._running:
                        task.cancel()
            except BaseExceptionGroup as group_error:
                raise group_error.exceptions[0] from None

    def start_task(self, coroutine: Coroutine[object, object, None]) -> None:
        """Run a coroutine on the event loop until it finishes or the context ends."""
        task = self._group.create_task(coroutine)
        self._running.add(task)
        task.add_done_callback(self._running.discard)

    async def run_blocking[T](self, work: Callable[[], T]) -> T:
        """Run a function that waits for other daemons, on a thread that has no space."""
        return await asyncio.get_running_loop().run_in_executor(self._request_pool, work)

    async def run_on_space_thread[T](
        self, thread: str, space: str, work: Callable[[LocalSpace], T]
    ) -> T:
        """Run `work` on the thread with the name `thread`, with that thread's own `space`."""
        if thread not in self._threads:
            pool = ThreadPoolExecutor(1, f"waggle-{thread}")
            self._threads[thread] = self._stack.enter_context(pool)
            self._stack.callback(pool.submit, self._close_spaces, thread)

        def call() -> T:
            if (thread, space) not in self._spaces:
                self._spaces[thread, space] = self._open_space(space)
            return work(self._spaces[thread, space])

        return await asyncio.get_running_loop().run_in_executor(self._threads[thread], call)

    def _close_spaces(self, thread: str) -> None:
        for (owner, _), space in self._spaces.copy().items():
            if owner == thread:
                space.close()


PENDING_REQUESTS_MAX = 4 * CONCURRENT_REQUESTS_MAX
"""The number of logs for which a request is in flight or waits for a thread."""
PENDING_RESPONSES_MAX = 32
"""The number of unsent responses, each of which can be as large as the wire format allows."""
PENDING_SEGMENT_BYTES_MAX = 32 * 1024 * 1024
"""The size of the queue of log segments. A flood arrives much faster than it is processed."""
SEGMENT_OVERHEAD_BYTES = 8 * 1024
"""The cost of a queued segment's task and futures, so that tiny segments also fill the queue."""
REQUEST_TIMEOUT_S = 5.0
"""How long to wait for a response."""


class SpaceSession:
    """A sync daemon's live exchange with other daemons in one space."""

    def __init__(
        self,
        space: LocalSpace,
        peer: Peer,
        executors: Executors,
        wake: Callable[[], None],
        report: Callable[[DaemonEvent], None],
    ) -> None:
        """Start a session. `wake` notifies the daemon that there may be new entries to fold."""
        self.space = space
        self.gossip = Gossip(space)
        space.share_live_buffer_connection(self.gossip.listener)
        self._peer = peer
        self._executors = executors
        self._wake = wake
        self._report = report
        self._requested_logs: set[str] = set()
        self._pending_responses = 0
        """The number of responses that have not been sent yet."""
        self._pending_segment_bytes = 0
        """The size of the received log segments that are waiting to be processed."""
        self._trimmed_state = (0, 0)
        """The journal's state when the live buffer was last trimmed."""
        self._admitted = space.view.get_accepted_heads()
        """The view's accepted heads when they were last reported."""

    def close(self) -> None:
        """Close the live buffer. The space stays open."""
        self.gossip.close()

    def _emit_event(self, kind: DaemonEventKind, text: str) -> None:
        self._report(DaemonEvent(kind=kind, text=text, space=self.space.name))

    def publish(self, topic: MessageTopic, messages: Iterable[bytes]) -> int:
        """Publish messages to all connected daemons and return how many there were."""
        count = 0
        for message in messages:
            self._peer.publish(self.space.name, topic, message)
            count += 1
        return count

    def publish_new_entries(self) -> bool:
        """Publish the entries journaled since the last call. Return whether there were any."""
        return self.publish(TOPIC_LINES, self.gossip.collect_new_messages()) > 0

    def trim_live_buffer(self) -> None:
        """Drop the buffered entries that git has delivered since the last call. Not urgent."""
        # The token includes how far git has delivered each log.
        journal_state = self.space.journal.get_change_token()
        if journal_state != self._trimmed_state:
            self._trimmed_state = journal_state
            self.gossip.trim_live_buffer()

    def announce_log_heads(self) -> None:
        """Announce this device's log heads, so that even a lost final message is noticed."""
        self.publish(TOPIC_HELLO, self.gossip.build_hello_messages())
        self._save_acknowledgements()
        self._save_live_contact()

    def _save_live_contact(self) -> None:
        """Record whether another daemon is connected, for the views of other devices."""
        is_connected = bool(self._peer.list_connected_replicas(self.space.name))
        replication_status.record_live_contact(self.space, is_connected=is_connected)

    def _save_acknowledgements(self) -> None:
        """Record how much of this replica's log each daemon has, for `waggle status`."""
        space = self.space
        own = space.journal.replica
        saved = replication_status.load_acknowledgements(space.store_dir, space.name)
        now_ms = space.runtime.now_ms()
        updates = {}
        for node, heads in self.gossip.acknowledged.items():
            saved_seq = saved[node].seq if node in saved else 0
            if own in heads and heads[own] != saved_seq:
                updates[node] = Acknowledgement(seq=heads[own], at_ms=now_ms)
        if updates:
            replication_status.save_acknowledgements(
                space.store_dir, space.name, {**saved, **updates}
            )

    def handle_event(self, event: PeerEvent) -> None:
        """Handle a message or a presence change from another daemon."""
        if event.kind == TOPIC_PRESENCE:
            self._emit_event("here", event.node[:12])
            self.publish(TOPIC_HELLO, self.gossip.build_hello_messages())
            self._save_live_contact()
        elif event.kind == "gone":
            self._emit_event("gone", event.node[:12])
            self.gossip.acknowledged.pop(event.node, None)
            self._save_live_contact()
        elif event.kind == TOPIC_SEGMENT:
            self._enqueue_segment(event)
        else:
            self._start_one_request_per_log(self.gossip.receive_message(event.node, event.data))

    def respond_to_request(self, query: SpaceQuery) -> None:
        """Respond to a request unless too many are pending. Sending may block on the peer."""
        if self._pending_responses >= PENDING_RESPONSES_MAX:
            self.gossip.counters["question dropped"] += 1
            query.request.drop()
            return
        messages = self.gossip.build_response(query.request.data)
        self._pending_responses += 1
        self._executors.start_task(self._send_response(query, messages))

    async def _send_response(self, query: SpaceQuery, messages: Sequence[bytes]) -> None:
        try:
            await self._executors.run_blocking(lambda: query.request.send_response(messages))
        finally:
            self._pending_responses -= 1

    def _enqueue_segment(self, event: PeerEvent) -> None:
        """Queue a log segment, or drop it if the queue is full, since git also delivers it."""
        size = len(event.data) + SEGMENT_OVERHEAD_BYTES
        if self._pending_segment_bytes + size > PENDING_SEGMENT_BYTES_MAX:
            self.gossip.counters["frame: dropped"] += 1
            return
        self._pending_segment_bytes += size
        self._executors.start_task(self._process_queued_segment(event, size))

    async def _process_queued_segment(self, event: PeerEvent, size: int) -> None:
        try:
            await self._ingest_segments(event.node, [event.data])
        finally:
            self._pending_segment_bytes -= size

    def fold_new_entries(self) -> None:
        """Fold new entries into the view."""
        self.space.refresh_view()
        admitted = self.space.view.get_accepted_heads()
        if admitted != self._admitted:
            changed = {replica for replica, _ in admitted.items() ^ self._admitted.items()}
            if changed != {self.space.journal.replica}:  # a local append has woken them already
                wake_watchers(self.space.store_dir)
            self._admitted = admitted
            entries = sum(head.seq for head in admitted.values())
            self._emit_event("heard", format_count(entries, "entry"))

    # --- requesting -------------------------------------------------------------------------------

    def _start_one_request_per_log(self, requests: Sequence[AddressedRequest]) -> None:
        """Send at most one request per log at a time, as its response may cover the rest."""
        for request in requests:
            replica = request.request.replica
            has_room = len(self._requested_logs) < PENDING_REQUESTS_MAX
            if has_room and replica not in self._requested_logs:
                self._requested_logs.add(replica)
                self._executors.start_task(self._send_request(request))

    async def _send_request(self, request: AddressedRequest) -> None:
        try:
            messages = await self.request_messages(request)
        finally:
            self._requested_logs.discard(request.request.replica)
        await self.receive_response(request.node, messages)

    async def request_messages(
        self, request: AddressedRequest, timeout_s: float = REQUEST_TIMEOUT_S
    ) -> list[bytes]:
        """Return the response to `request`, which is empty if it has nothing or does not come."""
        data = wire.encode_message(request.request)
        return await self._executors.run_blocking(
            lambda: self._peer.send_request(
                self.space.name, request.node, data, timeout_s=timeout_s
            )
        )

    async def receive_response(self, node: str, messages: Sequence[bytes]) -> None:
        """Verify and store the `messages` with which the daemon `node` has responded."""
        segments = [message for message in messages if wire.is_segment_message(message)]
        if segments:
            await self._ingest_segments(node, segments)
        for message in messages:
            if not wire.is_segment_message(message):
                self._start_one_request_per_log(self.gossip.receive_message(node, message))
        self._wake()

    async def _ingest_segments(self, node: str, segments: Sequence[bytes]) -> None:
        def ingest(space: LocalSpace) -> list[AddressedRequest]:
            with closing(Gossip(space)) as gossip:
                requests = [
                    request for data in segments for request in gossip.receive_message(node, data)
                ]
            self.gossip.counters.update(gossip.counters)
            return requests

        self._start_one_request_per_log(
            await self._executors.run_on_space_thread("frames", self.space.name, ingest)
        )
        wake_watchers(self.space.store_dir)  # a segment brings the files of entries that are here
        self._wake()
