"""Simulated writers of live messages, both honest and equivocating."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from waggle.base.utils.clock import make_timestamp
from waggle.base.utils.ids import compute_genesis_hash, compute_next_hash, derive_replica_id
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.format.signed_lines import SignedLines, Signer, sign_lines
from waggle.core.log.storage.segments import SegmentReader

if TYPE_CHECKING:
    from tests.conftest import World

    from waggle.core.log.space import LocalSpace

START_MS = 1_767_225_600_000


class LiveWriter:
    """One history of a writer's log, which can sign messages for any part of it."""

    def __init__(self, seed: int, lines: list[bytes] | None = None) -> None:
        self.seed = seed.to_bytes(32, "big")
        self.key = Ed25519PrivateKey.from_private_bytes(self.seed)
        self.replica = derive_replica_id(self.key.public_key().public_bytes_raw())
        self.lines = list(lines or [])
        self.segments: list[tuple[int, str]] = []
        """The segments that git has, as `(last seq, commit)`."""

    def append_lines(self, count: int, tag: str = "x", size: int = 0) -> LiveWriter:
        """Append `count` lines and return this writer."""
        for seq in range(len(self.lines) + 1, len(self.lines) + count + 1):
            fields = {"title": f"{self.replica[:4]} {tag} {seq} " + "." * size}
            at = make_timestamp(START_MS, seq)
            self.lines.append(
                prepend_timestamp(at, encode_body("task.add", {"name": "ann"}, fields))
            )
        return self

    def fork(self, seq: int, count: int) -> LiveWriter:
        """Return another history of the same writer that diverges after `seq`."""
        return LiveWriter(int.from_bytes(self.seed), self.lines[:seq]).append_lines(count, "other")

    def compute_ids(self) -> list[str]:
        """Return the chain hash before the first line and at each line."""
        chain_ids = [compute_genesis_hash("main", self.replica)]
        for raw_line in self.lines:
            chain_ids.append(compute_next_hash(chain_ids[-1], raw_line))
        return chain_ids

    def make_message(self, first: int, last: int) -> SignedLines:
        """Return a signed message with the lines from `first` to `last`."""
        return sign_lines(
            Signer(self.key), "main", first, self.lines[first - 1 : last], self.compute_ids()[last]
        )

    def commit_through(self, world: World, space: LocalSpace, last: int) -> None:
        """Deliver a segment with the uncommitted lines up to `last`, and verify it."""
        first, parent = (
            (self.segments[-1][0] + 1, self.segments[-1][1]) if self.segments else (1, None)
        )
        forger = world.create_forger(space, self.seed)
        lines = self.lines[first - 1 : last]
        before, parents = self.compute_ids()[first - 1], (parent,) if parent else ()
        oid = forger.write_segment(lines, first=first, before=before, parents=parents)
        self.segments.append((last, oid))
        forger.set_ref(oid)
        space.discover_logs()


def make_segment_reader(space: LocalSpace) -> SegmentReader:
    """Return a reader for the segments of a store."""
    return SegmentReader(space.objects)
