"""What daemons send each other directly. The protocol is the real one, and the transport a call."""

from __future__ import annotations

import asyncio
from contextlib import closing
from itertools import permutations
from random import Random

from waggle import Space
from waggle.core.log.format.signed_lines import Signer, sign_lines
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.live_ingest import LiveIngester
from waggle.core.log.storage.segments import SegmentReader
from waggle.core.sync.gossip import Gossip
from waggle.core.sync.live_exchange import exchange_logs
from waggle.core.sync.space_session import Executors, SpaceSession
from waggle.interfaces.registry import REGISTRY

from .faults import pick_other
from .promises import read_accepted
from .world import World


def send_entries(world: World, user: str, space: Space, rng: Random) -> None:
    """Hand another device this one's entries as the daemon does, without their attachments."""
    _send_entries_to(world, space, pick_other(world, user, rng).name)


def send_between_all(world: World) -> None:
    """Do as `send_entries` from every device to every other."""
    for sender, receiver in permutations(world.devices, 2):
        with world.use(sender) as space:
            _send_entries_to(world, space, receiver)


def _send_entries_to(world: World, space: Space, receiver: str) -> None:
    with space.stored() as local:
        signer = Signer(local.owner.get_private_key())
        replica = local.replica
        has_entries = replica in read_accepted(space)
        links = list(local.get_accepted_entries().iter_links(replica)) if has_entries else []
    with world.use(receiver) as other:
        known = read_accepted(other).get(replica, 0)
        with other.stored() as local:
            segments = SegmentReader(local.objects)
            with closing(LiveIngester(local.store_dir, "main", local.journal, segments)) as buffer:
                for link in links[known:]:
                    buffer.ingest_message(
                        sign_lines(signer, "main", link.seq, [link.line], link.id)
                    )


class _DirectPeer:
    """Passes each request straight to the other daemon."""

    def __init__(self, other: Gossip) -> None:
        self._other = other

    def send_request(self, _space, _node, data, **_options):
        return self._other.build_response(data)


def exchange_claims(world: World, user: str, space: Space, rng: Random) -> None:
    """Ask for what a worker needs before it trusts its claim: all entries of another device."""
    name = pick_other(world, user, rng).name
    _send_entries_to(world, space, name)
    with world.use(name) as other, other.stored() as theirs, closing(Gossip(theirs)) as gossip:
        replica = theirs.replica
        written, _, _ = theirs.journal.get_head(theirs.name)
        is_complete = _run_exchange(world, user, space, gossip)
        world.oracle.count(f"a live exchange {'is complete' if is_complete else 'needs git'}")
        stored = {member.id: member.entries for member in space.members(all=True).members}
        is_true = not is_complete or stored.get(replica, 0) >= written
        world.oracle.require("whole-exchange", is_true, f"{user} lacks entries of {name}")


def _run_exchange(world: World, user: str, space: Space, other: Gossip) -> bool:
    runtime = world.devices[user].process.runtime
    with space.stored() as local:
        repository = local.repository

    async def exchange(own: LocalSpace) -> bool:
        executors = Executors(lambda name: LocalSpace(repository, name, REGISTRY, runtime))
        session = SpaceSession(own, _DirectPeer(other), executors, lambda: None, lambda _: None)
        with closing(session):
            async with executors.run():
                return await exchange_logs(session, other.space.replica)

    with (
        LocalSpace(repository, space.name, REGISTRY, runtime) as own,
        asyncio.Runner(loop_factory=runtime.create_loop) as runner,
    ):
        return runner.run(exchange(own))
