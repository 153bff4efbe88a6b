"""The replicas whose logs are known on this device, and how much of each log is accepted."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from waggle.core.log.format.chain import Head
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage import fork_proofs
from waggle.core.log.view import trust
from waggle.core.log.view.pools import InvitedDevice
from waggle.core.log.view.trust import EffectiveDecision, LogScan, TrustLimits
from waggle.core.state import device_names
from waggle.core.state.claims import FENCE_NAMES
from waggle.core.votes.question_records import COUNTER_NAME

HoldReason = Literal["unlisted", "distrusted", "future", "forked"]
"""Why entries are not accepted: nobody trusts the log, the operator distrusts it from that point
on, the next entry is dated in the future, or there are two next entries.
"""

_EMPTY_SCAN = LogScan(
    head=Head(0, "", 0), ends="", limits=TrustLimits(0, ()), wake_timestamp=0, forked=False
)
"""The scan of a replica that is known only by name."""
_NOT_AGENTS = frozenset({*FENCE_NAMES, COUNTER_NAME})
"""The names under which waggle itself writes entries for the sake of older versions."""


class Replica(Struct, frozen=True, kw_only=True):
    """One replica and its log, as known on this device."""

    replica: str
    own: bool
    entries: int
    """The number of verified entries. For a forked log, those of its longest history."""
    admitted: int
    """How many of them are accepted."""
    last: str
    """The id of the last entry, or empty if there is none."""
    at: int
    """The timestamp of the last entry, or 0 if there is none."""
    held_back: HoldReason | None
    """Why some entries are not accepted, or None if all are."""
    decision: EffectiveDecision | None
    """The trust decision in force, if there is one."""
    invited: InvitedDevice | None
    """Its pool, if it is an invited worker."""
    forked: Literal["no", "open", "settled", "heard"]
    """`heard` means that a fork is proven, one side arrived live, and the git side is accepted."""
    future: int
    """The timestamp of the first entry that is dated in the future, or 0 if there is none."""
    agents: tuple[str, ...]
    """The agent names in the log, sorted, including those of entries that are not accepted."""
    name: str | None = None
    """Its name, if it is this device or a trusted one."""
    claimed_name: str | None = None
    """What it calls itself, if it is not trusted."""


def list_replicas(space: LocalSpace) -> list[Replica]:
    """Return, by id, the replicas that have a log here or that a decision or setting names."""
    view = space.read_snapshot()
    db = view.db
    decisions = trust.load_decisions(db)
    scans = trust.load_scans(db)
    agents = trust.load_agent_names(db)
    admitted = space.view.get_accepted_heads()
    own = space.journal.replica
    proven_forks = fork_proofs.get_fork_seqs_by_replica(space.journal, space.name)
    names = device_names.load_shown_names(view)
    claimed_names = device_names.load_claimed_names(db)
    replicas = []
    mentioned = {*decisions.effective, *decisions.admitted, *space.view.policy.trusted}
    for replica in sorted({own, *scans, *mentioned}):
        scan = scans.get(replica, _EMPTY_SCAN)
        accepted_count = admitted[replica].seq if replica in admitted else 0
        decision = decisions.effective.get(replica)
        invited = decisions.invited.get(replica)
        reason = _find_hold_reason(scan, accepted_count, is_listed=bool(decision or invited))
        replicas.append(
            Replica(
                replica=replica,
                own=replica == own,
                entries=scan.head.seq,
                admitted=accepted_count,
                last=scan.head.id,
                at=scan.head.at,
                held_back=reason,
                decision=decision,
                invited=invited,
                forked=_classify_fork(scan, is_proven=replica in proven_forks),
                future=scan.wake_timestamp,
                agents=tuple(name for name in agents.get(replica, ()) if name not in _NOT_AGENTS),
                name=names.get(replica),
                claimed_name=None if replica in names else claimed_names.get(replica),
            )
        )
    return replicas


def is_distrusted(space: LocalSpace, replica: str) -> bool:
    """Return whether the operator has ended the log of `replica`, at its start or later."""
    decision = trust.load_device_decisions(space.view.db).effective.get(replica)
    return decision is not None and decision.limit < trust.UNLIMITED_SEQ


def _find_hold_reason(scan: LogScan, accepted_count: int, *, is_listed: bool) -> HoldReason | None:
    """Return why only `accepted_count` entries of a log are accepted, or None if all are."""
    if accepted_count >= scan.head.seq:
        return None
    if accepted_count == scan.limits.limit:
        return "distrusted" if is_listed else "unlisted"
    if scan.wake_timestamp:
        return "future"
    return "forked"


def _classify_fork(scan: LogScan, *, is_proven: bool) -> Literal["no", "open", "settled", "heard"]:
    if scan.forked:
        return "open"
    if scan.has_multiple_histories:
        return "settled"
    if is_proven:
        return "heard"
    return "no"
