"""Which of several workers that claim the same task or tree goes ahead. Pure.

A worker pushes its claim and then fetches, so of two rivals at least one sees the other. Timestamps
alone cannot decide, because the earlier claim may be pushed after its rival has looked and started.
The worker that goes ahead therefore confirms its claim by renewing it, and the earliest claimant
first waits for its rivals to confirm or withdraw. That wait is limited, since a rival may be dead.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis

Turn = Literal["go", "wait", "yield"]


class Bid(Struct, frozen=True):
    """A claim in force. `writer` is `replica/agent`."""

    writer: str
    at: int
    is_confirmed: bool


def build_bid(writer: str, at: int, ends_ms: int, first_lease_s: int) -> Bid:
    """Return the bid of a claim, which is confirmed if it ends later than its first lease."""
    return Bid(writer, at, ends_ms > timestamp_to_millis(at) + first_lease_s * 1000)


def decide_turn(bids: Iterable[Bid], writer: str, waited_ms: int, patience_ms: int) -> Turn:
    """Return what `writer` does about its bid, which it pushed `waited_ms` before it fetched."""
    by_writer = {bid.writer: bid for bid in bids}
    own, rivals = by_writer.pop(writer, None), by_writer.values()
    if own is None or any(
        bid.is_confirmed > own.is_confirmed
        or (bid.is_confirmed == own.is_confirmed and (bid.at, bid.writer) < (own.at, writer))
        for bid in rivals
    ):
        return "yield"
    return "wait" if rivals and waited_ms < patience_ms else "go"
