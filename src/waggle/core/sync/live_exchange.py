"""Make sure, on request, that the connected daemons and this one have each other's entries.

Gossip is not acknowledged. A worker that has claimed a task needs to know that its claim has
arrived, and whether another was earlier. The daemon finds out with ordinary requests for logs, so
the other daemons may be of any version.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from msgspec import Struct, field

from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.core.log.format.signed_lines import SignedLines
from waggle.core.log.journal.wakeup import LOOPBACK, WakeupListener
from waggle.core.sync import daemon_link, wire
from waggle.core.sync.gossip import LINES_BYTES_MAX
from waggle.core.sync.peer import Peer
from waggle.core.sync.space_session import Executors, SpaceSession

RESPONSE_TIMEOUT_S = 1.0
RETRY_DELAYS_S = (0.02, 0.05, 0.1, 0.2, 0.4)
"""The pauses in which a peer that lacks the newest entry can fetch it."""
EXCHANGES_MAX = 64
"""How many exchanges may be under way. Any local process can ask for one."""


class ExchangeServer(Struct):
    """Answers `daemon_link.request_live_exchange`. Use it on the daemon's event loop."""

    sessions: Mapping[str, SpaceSession]
    peer: Peer
    executors: Executors
    listener: WakeupListener
    waiting_ports: set[int] = field(default_factory=set)

    def start_requested_exchanges(self, datagrams: Iterable[tuple[bytes, int]]) -> None:
        """Start an exchange for each of the `datagrams` that asks for one."""
        for data, port in datagrams:
            if not data.startswith(daemon_link.EXCHANGE_REQUEST):
                continue
            name = data.removeprefix(daemon_link.EXCHANGE_REQUEST).decode(errors="replace")
            is_new = port not in self.waiting_ports
            if name in self.sessions and is_new and len(self.waiting_ports) < EXCHANGES_MAX:
                self.waiting_ports.add(port)
                self.executors.start_task(self._exchange_and_reply(self.sessions[name], port))

    async def _exchange_and_reply(self, session: SpaceSession, port: int) -> None:
        reply = daemon_link.EXCHANGE_INCOMPLETE
        if await self._exchange_with_all_peers(session):
            reply = daemon_link.EXCHANGE_COMPLETE
        self.waiting_ports.discard(port)
        with suppress(OSError):  # the caller stops waiting, and uses git
            self.listener.socket.sendto(reply, (LOOPBACK, port))

    async def _exchange_with_all_peers(self, session: SpaceSession) -> bool:
        peers = daemon_link.find_peers(session.space)
        connected = self.peer.list_connected_replicas(session.space.name)
        if peers.has_open_invitation or not peers.replicas <= connected:
            return False
        exchanges = [exchange_logs(session, node) for node in peers.replicas]
        return all(await asyncio.gather(*exchanges))


async def exchange_logs(session: SpaceSession, node: str) -> bool:
    """Return whether `node` has this device's log, and its own was fetched after that."""
    return await _confirm_delivery(session, node) and await _fetch_log(session, node)


async def _confirm_delivery(session: SpaceSession, node: str) -> bool:
    space = session.space
    seq, _, _ = space.journal.get_head(space.name)
    # Only a daemon that has the newest entry can respond with it.
    request = session.gossip.build_request(node, space.journal.replica, max(0, seq - 1))
    for delay_s in RETRY_DELAYS_S:
        if await session.request_messages(request, RESPONSE_TIMEOUT_S):
            return True
        await asyncio.sleep(delay_s)
    return False


async def _fetch_log(session: SpaceSession, node: str) -> bool:
    known_seq, _ = session.gossip.get_log_heads().get(node, (0, ""))
    # Asking for a known entry too tells a response without news from a lost one. An empty log has
    # no such entry, so the claim goes through git.
    request = session.gossip.build_request(node, node, max(0, known_seq - 1))
    messages = await session.request_messages(request, RESPONSE_TIMEOUT_S)
    await session.receive_response(node, messages)
    held_seq, _ = session.gossip.get_log_heads().get(node, (0, ""))
    return is_log_complete(messages, request.request.limit, held_seq)


def is_log_complete(response: Sequence[bytes], limit: int, held_seq: int) -> bool:
    """Return whether a log that ends at `held_seq` has all that its writer had at its `response`.

    A writer's response ends with its newest lines, unless it was cut to a size or to `limit` lines.
    Those lines are not stored if a segment before them can come only through git.
    """
    try:
        last = wire.decode_message(response[-1]) if response else None
    except wire.WireError:  # a damaged response proves nothing
        return False
    if not isinstance(last, SignedLines):
        return False
    size = sum(map(len, last.lines))
    may_be_cut = len(last.lines) >= limit or size + ENTRY_BYTES_MAX > LINES_BYTES_MAX
    return held_seq >= last.head.seq and not may_be_cut
