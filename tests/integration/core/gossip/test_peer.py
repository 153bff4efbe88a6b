"""A live sync peer with well-behaved, slow and hostile peers."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import zenoh
from tests.support.gossip.nodes import TIMEOUT_S, PeerGroup, wait_until

from waggle.base.errors import WaggleError
from waggle.core.sync.peer import Peer, PeerEvent, SpaceQuery, make_loop_waker
from waggle.core.sync.wire import MESSAGE_BYTES_MAX, MessageKey, compute_space_key
from waggle.core.sync.zenoh import LiveSettings

PROJECT = "ab" * 16
KEY = compute_space_key(PROJECT, "main")
ONE, TWO, THREE = ("1" * 32, "2" * 32, "3" * 32)


class ObservedPeer:
    """A peer in this process, and the events that it has received so far."""

    def __init__(
        self, replica: str, settings: LiveSettings, project: str, spaces: tuple[str, ...]
    ) -> None:
        self.woken = threading.Event()
        self.events: list[PeerEvent] = []
        self.peer = Peer(settings, project, replica, spaces, self.woken.set)

    def wait_until(self, description: str, condition: Callable[[], bool]) -> None:
        """Collect events until a condition holds."""
        while not condition():
            recent = [(event.kind, event.data[:20]) for event in self.events[-9:]]
            assert self.woken.wait(TIMEOUT_S), (
                f"timed out waiting for: {description}; received {recent}"
            )
            self.woken.clear()
            while taken := self.peer.take_events():
                self.events += taken

    def wait_for_message(self, text: bytes, node: str | None = None) -> None:
        self.wait_until(
            repr(text),
            lambda: any(event.data == text and node in (None, event.node) for event in self.events),
        )

    def wait_for_link_recovery(self, publisher: ObservedPeer) -> None:
        """Have another peer publish until this one receives it. A congested link drops first."""

        def is_received() -> bool:
            publisher.peer.publish("main", "hello", b"again")
            taken = self.peer.take_events(100_000)
            self.events += taken
            return any(event.data == b"again" for event in taken)

        wait_until("to be heard again", is_received)

    def wait_for_peers(self, *nodes: str, space: str = "main") -> None:
        """Wait until this peer can reach `nodes`. They may not be able to reach it yet."""
        self.wait_until("meeting", lambda: self.peer.list_connected_replicas(space) >= set(nodes))

    def list_texts(self) -> list[bytes]:
        return [event.data for event in self.events if event.kind == "said"]


@pytest.fixture
def open_peer(discovery_dir: str) -> Iterator[Callable[..., ObservedPeer]]:
    """Yield a function that opens peers in this process, in one discovery directory."""
    opened: list[ObservedPeer] = []

    def start(replica: str, *spaces: str, **settings: Any) -> ObservedPeer:
        project = settings.pop("project", PROJECT)
        observed = ObservedPeer(
            replica,
            LiveSettings(**{"meeting": discovery_dir} | settings),
            project,
            spaces or ("main",),
        )
        opened.append(observed)
        observed.peer.open()
        return observed

    yield start
    for watched in opened:
        assert watched.peer.close(TIMEOUT_S)


@pytest.fixture
def open_hostile_session(discovery_dir: str) -> Iterator[Callable[[], zenoh.Session]]:
    """Yield a function that opens bare Zenoh sessions, which follow no rules."""
    sessions: list[zenoh.Session] = []

    def start() -> zenoh.Session:
        config = zenoh.Config()
        paths = [f"unixsock-stream/{path}" for path in Path(discovery_dir).rglob("*.sock")]
        config.insert_json5("connect/endpoints", json.dumps(paths))
        config.insert_json5("scouting/multicast/enabled", "false")
        sessions.append(zenoh.open(config))
        return sessions[-1]

    yield start
    for session in sessions:
        session.close()  # type: ignore[no-untyped-call]


PeerFactory = Callable[..., ObservedPeer]
SessionFactory = Callable[[], zenoh.Session]


# --- Well-behaved peers --------------------------------------------------------------------------


def test_messages_reach_other_peers_in_order_but_not_the_sender(open_peer: PeerFactory) -> None:
    peer_a, peer_b, peer_c = open_peer(ONE), open_peer(TWO), open_peer(THREE)
    peer_a.wait_for_peers(TWO, THREE)
    texts = [b"%d" % number for number in range(100)]
    for text in texts:
        assert peer_a.peer.publish("main", "said", text)
    for other in (peer_b, peer_c):
        other.wait_for_message(texts[-1])
        assert other.list_texts() == texts
        assert {peer_a.node for peer_a in other.events if peer_a.kind == "said"} == {ONE}
    peer_b.wait_for_peers(ONE)
    peer_b.peer.publish("main", "frame", b"frame")
    peer_a.wait_for_message(b"frame", TWO)
    assert peer_a.list_texts() == []


def test_messages_reach_only_peers_that_joined_the_space(open_peer: PeerFactory) -> None:
    peer_a, peer_b = open_peer(ONE, "a", "b"), open_peer(TWO, "b")
    peer_a.wait_for_peers(TWO, space="b")
    peer_a.peer.publish("a", "said", b"in a")
    peer_a.peer.publish("b", "said", b"in b")
    peer_b.wait_for_message(b"in b")
    assert peer_b.list_texts() == [b"in b"]


def test_two_projects_do_not_mix(open_peer: PeerFactory, discovery_dir: str) -> None:
    other = open_peer(ONE, project="cd" * 16)
    peer_a, peer_b = open_peer(TWO), open_peer(THREE)
    peer_a.wait_for_peers(THREE)
    peer_b.wait_for_peers(TWO)
    assert not other.peer.list_connected_replicas("main")
    other.peer.publish("main", "said", b"other project")
    peer_b.peer.publish("main", "said", b"end")
    peer_a.wait_for_message(b"end")
    assert peer_a.list_texts() == [b"end"]
    assert len(os.listdir(discovery_dir)) == 2


def test_request_is_answered_by_the_addressed_peer(open_peer: PeerFactory) -> None:
    peer_a, peer_b, peer_c = open_peer(ONE), open_peer(TWO), open_peer(THREE)
    peer_a.wait_for_peers(TWO, THREE)

    def respond(node: ObservedPeer, stop: threading.Event) -> None:
        while not stop.is_set():
            for query in node.peer.take_queries():
                query.request.send_response([node.peer.replica.encode(), query.request.data])
            node.woken.wait(0.01)

    stop = threading.Event()
    threads = [threading.Thread(target=respond, args=(node, stop)) for node in (peer_b, peer_c)]
    for thread in threads:
        thread.start()
    try:
        ask = peer_a.peer.send_request
        assert ask("main", TWO, b"?", timeout_s=TIMEOUT_S) == [TWO.encode(), b"?"]
        assert ask("main", THREE, b"?", timeout_s=TIMEOUT_S) == [THREE.encode(), b"?"]
        assert ask("main", TWO, b"?", timeout_s=TIMEOUT_S, bytes_max=2) == [b"?"]
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    assert peer_a.peer.send_request("main", "f" * 32, b"nobody", timeout_s=TIMEOUT_S) == []


def test_request_to_an_unresponsive_peer_times_out(open_peer: PeerFactory) -> None:
    peer_a, peer_b = open_peer(ONE), open_peer(TWO)
    peer_a.wait_for_peers(TWO)
    assert peer_a.peer.send_request("main", TWO, b"?", timeout_s=0.05) == []
    queries = list[SpaceQuery]()

    def has_query() -> bool:
        queries.extend(peer_b.peer.take_queries())
        return bool(queries)

    wait_until("the request, which may arrive after its timeout", has_query)
    (query,) = queries
    query.request.send_response([b"too late"])
    query.request.drop()


def test_peers_find_each_other_by_multicast_if_enabled(open_peer: PeerFactory) -> None:
    require_multicast()
    peer_a = open_peer(ONE, meeting=None, discover=True, open=True)
    peer_b = open_peer(TWO, meeting=None, discover=True, open=True)
    peer_b.wait_for_peers(ONE)
    peer_b.peer.publish("main", "said", b"over the network")
    peer_a.wait_for_message(b"over the network")


def require_multicast() -> None:
    """Skip the test if this machine does not receive its own multicast."""
    group = ("224.0.0.224", 17446)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind(("", group[1]))
            member = socket.inet_aton(group[0]) + bytes(4)  # on any interface
            probe.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, member)
            probe.settimeout(1)
            probe.sendto(b"?", group)
            probe.recv(1)
        except OSError as error:
            pytest.skip(f"there is no multicast here: {error}")


def test_waker_wakes_the_loop_and_ignores_a_closed_loop(
    open_peer: PeerFactory, discovery_dir: str
) -> None:
    peer_a = open_peer(ONE)

    async def receive() -> tuple[Peer, list[PeerEvent]]:
        arrived, events = asyncio.Event(), list[PeerEvent]()
        wake = make_loop_waker(asyncio.get_running_loop(), arrived.set)
        peer = Peer(LiveSettings(meeting=discovery_dir), PROJECT, TWO, ["main"], wake)
        peer.open()
        await asyncio.to_thread(peer_a.wait_for_peers, TWO)
        peer_a.peer.publish("main", "said", b"wake")
        while not any(item.data == b"wake" for item in events):
            await asyncio.wait_for(arrived.wait(), TIMEOUT_S)
            arrived.clear()
            while taken := peer.take_events():
                events += taken
        return peer, events

    peer, events = asyncio.run(receive())
    assert events[-1] == PeerEvent("main", ONE, "said", b"wake")
    peer_a.peer.publish("main", "said", b"nobody is left to wake")
    peer_a.peer.publish("main", "said", b"nor now")
    assert peer.close(TIMEOUT_S)


# --- Slow peers ----------------------------------------------------------------------------------


def test_suspended_receiver_keeps_its_link_and_blocks_nobody(
    nodes: PeerGroup, open_peer: PeerFactory
) -> None:
    """A publisher that waited for it would eventually close its link and disconnect it."""
    suspended, peer_a, peer_b = nodes.start(), open_peer(ONE), open_peer(TWO)
    peer_a.wait_for_peers(suspended.replica, TWO)
    suspended.wait_for("meeting", lambda events: ["heard", ONE, "here", ""] in events)
    suspended.suspend()
    for _ in range(32):
        peer_a.peer.publish("main", "frame", bytes(1024 * 1024))
        for _ in range(100):
            peer_a.peer.publish("main", "said", b"x" * 600)
    peer_b.wait_for_link_recovery(peer_a)
    suspended.resume()

    def is_received() -> bool:
        peer_a.peer.publish("main", "hello", b"again")
        return suspended.count_events(ONE, "hello", "again") > 0

    wait_until("to be heard again", is_received)
    peer_a.events += peer_a.peer.take_events()
    assert not [item for item in peer_a.events if item.kind == "gone"]


def test_slow_consumer_drops_the_newest_messages(
    open_peer: PeerFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.core.sync.peer.EVENTS_BYTES_MAX", 64 * 1024)
    slow, dropped = open_peer(ONE), list[object]()
    monkeypatch.undo()
    monkeypatch.setattr(slow.peer._events, "_discard", dropped.append)  # noqa: SLF001
    quick, publisher = open_peer(TWO), open_peer(THREE)
    publisher.wait_for_peers(ONE, TWO)
    for number in range(200):
        publisher.peer.publish("main", "said", b"%d" % number)
    quick.wait_for_message(b"199")
    wait_until("the loss", lambda: len(dropped) >= 100)
    slow.events += slow.peer.take_events()
    numbers = [int(text) for text in slow.list_texts()]
    assert numbers[:40] == list(range(40))
    assert len(quick.list_texts()) == 200


# --- Hostile peers -------------------------------------------------------------------------------


def test_malformed_messages_are_dropped_and_others_get_through(
    open_peer: PeerFactory, open_hostile_session: SessionFactory
) -> None:
    peer_a, hostile = open_peer(ONE), open_hostile_session()
    lines_key = MessageKey(KEY, TWO, "said").to_key_expr()
    blocking = zenoh.CongestionControl.BLOCK  # otherwise a busy machine drops some
    hostile.put(f"waggle/1/{KEY}/**", b"wild", congestion_control=blocking)
    hostile.put(f"waggle/1/{KEY}/{'x' * 32}/said", b"no replica", congestion_control=blocking)
    for size in (MESSAGE_BYTES_MAX + 1, 2 * MESSAGE_BYTES_MAX):
        hostile.put(lines_key, bytes(size), congestion_control=blocking)
    hostile.delete(lines_key, congestion_control=blocking)
    replies = hostile.get(f"waggle/1/{KEY}/*/ask", payload=b"who is there?")
    assert list(replies) == []
    hostile.put(lines_key, b"end", congestion_control=blocking)
    peer_a.wait_for_message(b"end")
    assert [item for item in peer_a.events if item.kind != "said"] == []
    assert peer_a.list_texts() == [b"end"]


def test_blocking_requester_stalls_neither_publisher_nor_link(open_peer: PeerFactory) -> None:
    """Its query's congestion control is overridden, or a blocking response would close its link."""
    victim, other = open_peer(ONE), open_peer(TWO)
    victim.wait_for_peers(TWO)
    code = (
        "import json, os, signal, sys, zenoh\n"
        "config = zenoh.Config()\n"
        "config.insert_json5('connect/endpoints', sys.argv[1])\n"
        "config.insert_json5('scouting/multicast/enabled', 'false')\n"
        "session = zenoh.open(config)\n"
        "token = session.liveliness().declare_token(sys.argv[2])\n"
        "replies = session.get(sys.argv[3], payload=b'?', timeout=60,\n"
        "    congestion_control=zenoh.CongestionControl.BLOCK, priority=zenoh.Priority.DATA)\n"
        "sys.stdin.readline()\n"
        "os.kill(os.getpid(), signal.SIGSTOP)\n"
        "session.put(sys.argv[4], b'still there')\n"
        "sys.stdin.readline()\n"
    )
    directory = Path(victim.peer.settings.meeting or "", PROJECT[:16])
    arguments = (
        json.dumps([f"unixsock-stream/{directory}/{ONE[:16]}-0.sock"]),
        MessageKey(KEY, THREE, "here").to_key_expr(),
        MessageKey(KEY, ONE, "ask").to_key_expr(),
        MessageKey(KEY, THREE, "said").to_key_expr(),
    )
    with subprocess.Popen(
        [sys.executable, "-c", code, *arguments], stdin=subprocess.PIPE
    ) as requester:
        try:
            victim.wait_for_peers(THREE)
            queries = list[SpaceQuery]()

            def has_query() -> bool:
                queries.extend(victim.peer.take_queries())
                return bool(queries)

            victim.wait_until("the question", has_query)
            assert requester.stdin
            requester.stdin.write(b"\n")
            requester.stdin.flush()
            os.waitid(os.P_PID, requester.pid, os.WSTOPPED | os.WNOWAIT)
            queries[0].request.send_response([bytes(1024 * 1024)] * 20)
            victim.peer.publish("main", "said", b"end")
            other.wait_for_message(b"end")
            requester.send_signal(signal.SIGCONT)
            victim.wait_for_message(b"still there")
            assert not [item for item in victim.events if item.kind == "gone"]
        finally:
            requester.kill()


def test_excess_requests_are_dropped_immediately(
    open_peer: PeerFactory, open_hostile_session: SessionFactory
) -> None:
    open_peer(ONE)
    hostile = open_hostile_session()
    ended = threading.Semaphore(0)

    def ignore(reply: zenoh.Reply) -> None:
        pass

    for _ in range(300):
        hostile.get(
            MessageKey(KEY, ONE, "ask").to_key_expr(),
            zenoh.handlers.Callback(ignore, drop=ended.release, indirect=False),
            payload=b"?", timeout=3600,
        )  # fmt: skip
    for _ in range(300 - 128):
        assert ended.acquire(timeout=TIMEOUT_S)


def test_oversized_message_is_not_sent(open_peer: PeerFactory) -> None:
    with pytest.raises(WaggleError, match="the limit is"):
        open_peer(ONE).peer.publish("main", "frame", bytes(MESSAGE_BYTES_MAX + 1))


# --- Opening and closing -------------------------------------------------------------------------


def test_closing_twice_or_before_opening_does_nothing(discovery_dir: str) -> None:
    peer = Peer(LiveSettings(meeting=discovery_dir), PROJECT, ONE, ["main"], lambda: None)
    assert peer.close(TIMEOUT_S)
    opened = Peer(LiveSettings(meeting=discovery_dir), PROJECT, ONE, ["main"], lambda: None)
    opened.open()
    assert opened.close(TIMEOUT_S)
    assert opened.close(TIMEOUT_S)
    assert not opened.publish("main", "said", b"x")
    assert opened.send_request("main", TWO, b"?", timeout_s=1) == []


@pytest.mark.parametrize("cause", ["port", "folder"])
def test_failed_open_cleans_up_and_gives_a_hint(discovery_dir: str, cause: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as occupied:
        endpoint = f"tcp/127.0.0.1:{occupied.getsockname()[1]}"
        settings = LiveSettings(
            meeting=discovery_dir, listen=(endpoint,) if cause == "port" else ()
        )
        if cause == "folder":
            os.mkdir(os.path.join(discovery_dir, PROJECT[:16]), 0o755)
        peer = Peer(settings, PROJECT, ONE, ["main"], lambda: None)
        with pytest.raises(WaggleError) as caught:
            peer.open()
    assert caught.value.next_step
    assert peer.close(TIMEOUT_S)
    assert not list(Path(discovery_dir).rglob("*.sock*"))


def test_an_invalid_space_is_refused_with_a_hint() -> None:
    with pytest.raises(WaggleError) as caught:
        Peer(LiveSettings(), PROJECT, ONE, ["no/space"], lambda: None)
    assert caught.value.next_step


def test_a_client_without_its_router_opens_and_closes(discovery_dir: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = f"tcp/127.0.0.1:{silent.getsockname()[1]}"
        settings = LiveSettings(meeting=discovery_dir, mode="client", connect=(endpoint,))
        peer = Peer(settings, PROJECT, ONE, ["main"], lambda: None)
        peer.open()
        assert not peer.list_connected_replicas("main")
        assert peer.close(TIMEOUT_S)


def test_killed_or_suspended_peers_do_not_block_closing(
    nodes: PeerGroup, open_peer: PeerFactory
) -> None:
    killed, suspended, peer_a = nodes.start(), nodes.start(), open_peer(ONE)
    peer_a.wait_for_peers(killed.replica, suspended.replica)
    killed.kill()
    suspended.suspend()
    assert peer_a.peer.close(TIMEOUT_S)


EXIT_SCRIPT = (
    "import sys, threading, time\n"
    "from waggle.core.sync.peer import Peer\n"
    "from waggle.core.sync.zenoh import LiveSettings\n"
    "news = threading.Event()\n"
    "def wake():\n"
    "    news.set()\n"
    "    for _ in range(100): time.sleep(0.001)  # still running when the program exits\n"
    "peer = Peer(LiveSettings(meeting=sys.argv[1]), 'ab' * 16, '1' * 32, ['main'], wake)\n"
    "peer.open()\n"
    "if sys.argv[2] == 'receive and exit': news.wait()\n"
    "if sys.argv[2] == 'close': peer.close(wait_s=0)\n"
)


def run_exit_script(meeting: str, mode: str) -> None:
    """Run a program that opens a peer and exits. It must exit in time and print nothing."""
    result = subprocess.run(
        [sys.executable, "-W", "error", "-c", EXIT_SCRIPT, meeting, mode],
        capture_output=True, check=False, timeout=TIMEOUT_S,
    )  # fmt: skip
    assert (result.returncode, result.stdout, result.stderr) == (0, b"", b"")


def test_program_exits_silently_while_receiving_messages(
    open_peer: PeerFactory, discovery_dir: str
) -> None:
    publisher, ended = open_peer(TWO), threading.Event()

    def publish_continuously() -> None:
        while not ended.wait(0.0002):
            publisher.peer.publish("main", "said", b"x")

    thread = threading.Thread(target=publish_continuously)
    thread.start()
    try:
        for _ in range(5):
            run_exit_script(discovery_dir, "receive and exit")
    finally:
        ended.set()
        thread.join()


def test_program_exits_without_closing_despite_an_unresponsive_peer(discovery_dir: str) -> None:
    directory = os.path.join(discovery_dir, PROJECT[:16])
    os.mkdir(directory, 0o700)
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(os.path.join(directory, "silent-0.sock"))
        silent.listen()
        run_exit_script(discovery_dir, "close")
        run_exit_script(discovery_dir, "leave")
