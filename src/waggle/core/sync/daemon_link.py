"""What other processes on this device learn from the sync daemon, and what they ask of it.

The daemon describes its scope in a file. A request and its reply are datagrams on the wake-up
socket. Any local process could forge them, so they only ever save a wait, and allow nothing.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote
from waggle.base.utils import local_files
from waggle.core.log.journal import wakeup
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import pools
from waggle.core.log.view.accepted_vector import get_accepted_seqs
from waggle.core.state.retirement import get_retired_replicas

EXCHANGE_REQUEST = b"?"
"""Precedes the name of a space."""
EXCHANGE_COMPLETE, EXCHANGE_INCOMPLETE = b"+", b"-"
EXCHANGE_TIMEOUT_S = 3.0


class DaemonScope(Struct, frozen=True, kw_only=True):
    """What a running daemon syncs."""

    pid: int
    spaces: tuple[str, ...]
    remotes: tuple[str, ...]
    """The cache key of each remote."""

    def covers(self, space: str, remotes: Sequence[Remote]) -> bool:
        """Return whether the daemon syncs `space` with all of `remotes`."""
        return space in self.spaces and all(item.cache_key in self.remotes for item in remotes)


class Peers(Struct, frozen=True):
    """The other devices that may be writing to a space."""

    replicas: frozenset[str]
    has_open_invitation: bool
    """Whether devices may have joined that are not known here yet."""

    @property
    def exist(self) -> bool:
        return bool(self.replicas) or self.has_open_invitation


def find_peers(space: LocalSpace) -> Peers:
    """Return the devices that are trusted or have a log here, and have not retired."""
    view = space.read_snapshot()
    known = view.trusted | get_accepted_seqs(view.db).keys()
    gone = get_retired_replicas(view.db) | space.get_distrusted_replicas()
    now_ms = space.runtime.now_ms()
    has_open_invitation = any(
        item.revoked_ms is None and now_ms <= item.expires_ms
        for item in pools.list_invitations(view.db)
    )
    return Peers(frozenset(known - gone - {space.replica}), has_open_invitation)


@contextmanager
def publish_scope(store_dir: str, scope: DaemonScope) -> Iterator[None]:
    """Tell other processes during this block what the daemon syncs. Hold the daemon lock."""
    local_files.DAEMON_SCOPE.save(store_dir, scope)
    try:
        yield
    finally:
        with suppress(OSError):  # harmless: the file is read only while the lock is held
            os.remove(local_files.DAEMON_SCOPE.get_path(store_dir))


def read_daemon_scope(store_dir: str) -> DaemonScope | None:
    """Return what the daemon syncs, or None if none is running or it is too old to say."""
    scope = local_files.DAEMON_SCOPE.load(store_dir, DaemonScope)
    if scope is None or not wakeup.is_daemon_running(store_dir):
        return None
    # A daemon that was killed leaves its file to a successor that may not write one.
    if scope.pid != local_files.DAEMON_PID.load(store_dir, int):
        return None
    return scope


def require_served_space(store_dir: str, space: str) -> None:
    """Raise `busy` if the running daemon is known not to serve `space`."""
    scope = read_daemon_scope(store_dir)
    if scope is not None and space not in scope.spaces:
        raise WaggleError(
            "busy",
            f"process {scope.pid} already runs this clone's sync daemon, but does "
            f"not sync the space {space}",
            f"Stop that process and try again, or replace it with `waggle up --space {space}`.",
        )


async def request_live_exchange(store_dir: str, space: str) -> bool:
    """Return True once the daemon has seen that every peer has this log, and has fetched theirs.

    That gives the guarantee of a push and then a fetch: of two devices that each append and then
    call this, at least one has the other's entry. Return False if some peer is not connected.
    """
    loop = asyncio.get_running_loop()
    # The daemon has stopped or does not answer, so the caller has to use git.
    with suppress(OSError, ValueError, OverflowError):
        port = wakeup.read_port(local_files.DAEMON_PORT.get_path(store_dir))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
            link.settimeout(0)
            link.connect((wakeup.LOOPBACK, port))
            link.send(EXCHANGE_REQUEST + space.encode())
            async with asyncio.timeout(EXCHANGE_TIMEOUT_S):
                return await loop.sock_recv(link, 1) == EXCHANGE_COMPLETE
    return False
