"""A daemon publishes what other processes append, whatever else they do to the journal."""

from __future__ import annotations

from contextlib import closing

from waggle.core.sync import wire
from waggle.core.sync.gossip import Gossip


def collect_heads(gossip):
    return [wire.decode_message(data).head.seq for data in gossip.collect_new_messages()]


def test_publishing_goes_on_after_entries_were_trimmed_before_their_turn(world, space):
    with closing(Gossip(space)) as gossip:
        for title in ("trimmed", "kept"):
            world.add_task(space, title)
            space.commit_journal()
        assert [seq for seq, _, _ in space.journal.read_entries(space.name, 0)] == [2]
        assert collect_heads(gossip) == [2]

        world.add_task(space, "later")
        assert collect_heads(gossip) == [3]
        assert collect_heads(gossip) == []
