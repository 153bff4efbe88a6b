"""Which devices a write must reach, and how many messages it takes if nothing fails.

Each count is for one write on a device that is not the coordinator, up to its acknowledgment. The
counts follow the rounds in the papers, with every device being asked and answering.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal

from msgspec import Struct

Reach = Literal["nobody", "server", "majority", "two thirds", "all", "person"]


class Protocol(Struct, frozen=True, kw_only=True):
    """How devices agree on who does what, and on what was done."""

    name: str
    reach: Reach
    messages: Callable[[int], int]
    """The number of messages for one write, given the number of devices."""
    paper: str = ""
    merge_s: float = 0.0
    """The interval at which a person merges, or 0 if nobody has to."""

    def compute_quorum(self, devices: int) -> int:
        """Return how many devices must reach each other, including the writer."""
        if self.reach == "majority":
            return devices // 2 + 1
        if self.reach == "two thirds":
            faulty = (devices - 1) // 3
            return (devices + faulty) // 2 + 1
        return devices if self.reach == "all" else 1

    @property
    def has_shared_state(self) -> bool:
        """Whether all devices see one state, rather than each syncing its own log."""
        return self.reach != "nobody"


APPEND = Protocol(name="append-only logs, selection", reach="nobody", messages=lambda _: 0)
SERVER = Protocol(name="central server", reach="server", messages=lambda _: 2)
RAFT = Protocol(
    name="Raft", reach="majority", messages=lambda n: 2 + 2 * (n - 1), paper="Ongaro 2014"
)
PAXOS = Protocol(
    name="Paxos", reach="majority", messages=lambda n: 2 + 4 * (n - 1), paper="Lamport 2001"
)
PBFT = Protocol(
    name="PBFT",
    reach="two thirds",
    messages=lambda n: 1 + (n - 1) + (n - 1) ** 2 + n * (n - 1) + n,
    paper="Castro, Liskov 1999",
)
TWO_PHASE = Protocol(
    name="2PC", reach="all", messages=lambda n: 2 + 4 * (n - 1), paper="Gray, Lamport 2006"
)
THREE_PHASE = Protocol(
    name="3PC", reach="all", messages=lambda n: 2 + 6 * (n - 1), paper="Skeen 1981"
)
PEOPLE = Protocol(
    name="git merge, by a person every 2 hours",
    reach="person",
    messages=lambda _: 2,
    merge_s=7200.0,
)
ASLEEP = Protocol(
    name="git merge, by a person at the end", reach="person", messages=lambda _: 2, merge_s=28800.0
)
