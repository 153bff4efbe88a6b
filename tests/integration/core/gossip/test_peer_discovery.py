"""Peers in separate processes find each other, even if some are killed, suspended or late."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.support.gossip.nodes import PeerGroup, PeerProcess
from tests.support.ports import reserve_port

pytestmark = pytest.mark.skipif(os.name != "posix", reason="stops and kills by signals")


def assert_all_exchange(*nodes: PeerProcess, text: str) -> None:
    """Have every peer publish a message, and wait until all others have received it."""
    for node in nodes:
        node.send_command("said", text)
    for receiver in nodes:
        for sender in nodes:
            if receiver is not sender:
                receiver.wait_for_event(sender, "said", text)


def test_peers_stay_connected_after_the_first_is_killed_and_a_fourth_joins(
    nodes: PeerGroup,
) -> None:
    first, second, third = (nodes.start() for _ in range(3))
    first.wait_for_connection(second, third)
    second.wait_for_connection(third)
    assert_all_exchange(first, second, third, text="all")
    first.kill()
    second.wait_for_event(first, "gone")
    third.wait_for_event(first, "gone")
    assert_all_exchange(second, third, text="two")
    fourth = nodes.start()
    fourth.wait_for_connection(second, third)
    assert_all_exchange(second, third, fourth, text="four")
    assert fourth.count_events(first.replica, "here") == 0


def test_peers_started_concurrently_all_connect(nodes: PeerGroup) -> None:
    started = [nodes.spawn() for _ in range(5)]
    for number, node in enumerate(started):
        node.wait_for_connection(*started[:number])
    assert_all_exchange(*started, text="hello")


def test_killed_peer_can_restart_with_the_same_id(nodes: PeerGroup) -> None:
    first, other = nodes.start(), nodes.start()
    first.wait_for_connection(other)
    first.kill()
    other.wait_for_event(first, "gone")
    restarted = nodes.start(first.replica)
    restarted.wait_for_event(other, "here")
    other.wait_for_event(restarted, "here", times=2)
    assert_all_exchange(restarted, other, text="back")


def test_suspended_peer_blocks_no_discovery_and_reconnects_on_resume(nodes: PeerGroup) -> None:
    suspended, observer = nodes.start(), nodes.start()
    suspended.wait_for_connection(observer)
    suspended.suspend()
    late = nodes.start()
    late.wait_for_connection(observer)
    assert_all_exchange(observer, late, text="without")
    suspended.resume()
    suspended.wait_for_connection(late)
    assert_all_exchange(suspended, observer, late, text="with")


def test_peers_use_ports_if_the_socket_path_is_too_long(nodes: PeerGroup) -> None:
    nodes.discovery_dir = os.path.join(nodes.discovery_dir, "x" * 100)
    first, other = nodes.start(), nodes.start()
    first.wait_for_connection(other)
    first.kill()
    other.wait_for_event(first, "gone")
    third = nodes.start()
    third.wait_for_connection(other)
    assert_all_exchange(other, third, text="by port")


def test_closing_removes_the_socket_files(nodes: PeerGroup) -> None:
    node = nodes.start()
    node.send_command("close")
    node.wait_for("closed", lambda events: ["closed", True] in events)
    assert [path.name for path in Path(nodes.discovery_dir).rglob("*.sock*")] == []


def test_router_clients_exchange_messages_and_reconnect(nodes: PeerGroup) -> None:
    endpoint = f"tcp/127.0.0.1:{reserve_port()}"
    clients = [
        nodes.start(meeting=None, mode="client", connect=(endpoint,)) for _ in range(2)
    ]  # before the router exists
    router = nodes.start(meeting=None, mode="router", listen=(endpoint,))
    clients[0].wait_for_connection(clients[1], router)
    router.wait_for_connection(clients[1])
    assert_all_exchange(*clients, router, text="through")
    router.kill()
    clients[0].wait_for_event(router, "gone")
    restarted = nodes.start(meeting=None, mode="router", listen=(endpoint,))
    restarted.wait_for_connection(*clients)
    clients[0].wait_for_event(clients[1], "here", times=2)
    clients[1].wait_for_event(clients[0], "here", times=2)
    assert_all_exchange(*clients, restarted, text="again")


def test_peers_with_one_common_endpoint_all_connect(nodes: PeerGroup) -> None:
    endpoint = f"tcp/127.0.0.1:{reserve_port()}"
    listen = ("tcp/127.0.0.1:0",)
    others = [nodes.start(meeting=None, listen=listen, connect=(endpoint,)) for _ in range(2)]
    seed = nodes.start(meeting=None, listen=(endpoint,))
    seed.wait_for_connection(*others)
    others[0].wait_for_connection(others[1])
    seed.kill()
    others[0].wait_for_event(seed, "gone")
    assert_all_exchange(*others, text="by gossip")
