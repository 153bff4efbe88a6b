"""Which agents are alive and which are silent, as far as this device can tell."""

from __future__ import annotations

import math
from collections.abc import Hashable, Iterable
from typing import Literal

from msgspec import Struct

from waggle.base.utils.clock import DRIFT_MS_MAX, LEASE_S_MIN, timestamp_to_millis
from waggle.core.log.format.heartbeat import Heartbeat
from waggle.core.log.journal.heartbeats import DetectorState, ReceivedHeartbeat
from waggle.core.state.members import Membership

# --- Failure detection ---------------------------------------------------------------------------
# This is the phi accrual failure detector, which uses only arrival times (Hayashibara, Defago,
# Yared and Katayama, "The phi accrual failure detector", SRDS 2004, sections 4 and 5). Phi is
# -log10 of the probability that the next heartbeat arrives even later than now, under a normal
# distribution with the mean and deviation of the recent intervals. At phi = 3, the suspicion is
# therefore wrong once in a thousand silences, if the agent keeps its pace.
#
# Agents think for minutes and live sync may drop a message, so the detector is extended:
#
#   - The deviation is at least DEVIATION_MIN of the mean, because no agent is exactly regular.
#   - A pause is tolerated on top of the mean: one more interval (a lost message), and at least
#     the longest silence in the window that the agent recovered from.
#   - A silence longer than the lease is not learned, because the membership had expired.
#   - Until INTERVALS_MIN intervals are known, a heartbeat is expected every third of the lease.
#
# Times are seconds on the receiver's monotonic clock, so a jump of the wall clock has no effect.
# Floats are safe here because none of this is in the view, and only integers are stored on disk.

INTERVAL_WINDOW = 64
"""The number of intervals that are remembered."""
INTERVALS_MIN = 8
"""The number of intervals needed before they replace the estimate from the lease."""
DEVIATION_MIN = 0.25
"""The smallest deviation, as a fraction of the mean."""
DEVIATION_S_MIN = 1.0
PHI_THRESHOLDS = (3.0, 5.0, 8.0)
"""The phi values at which suspicion reaches levels 1, 2 and 3."""
PHI_MAX = 100.0
AGENTS_MAX = 16_384
"""The number of agents that one detector tracks. The one silent for longest is evicted."""


class ArrivalHistory(Struct, frozen=True, kw_only=True):
    """One agent's last heartbeat arrival and the intervals before it, oldest first."""

    lease_s: float
    last_s: float
    """When the last heartbeat arrived, on the receiver's monotonic clock."""
    intervals: tuple[float, ...] = ()
    """In seconds. At most `INTERVAL_WINDOW` are kept."""

    def with_arrival(self, now_s: float, lease_s: float) -> ArrivalHistory:
        """Return the history after another arrival. `lease_s` is the agent's current lease."""
        interval = max(0.0, now_s - self.last_s)
        intervals = self.intervals
        if interval <= self.lease_s:
            intervals = (*intervals[1 - INTERVAL_WINDOW :], interval)
        return ArrivalHistory(lease_s=lease_s, last_s=max(now_s, self.last_s), intervals=intervals)

    def compute_phi(self, now_s: float) -> float:
        """Return the suspicion, from 0 to `PHI_MAX`. It never falls during a silence."""
        mean, deviation, longest = self._compute_interval_stats()
        lateness = now_s - self.last_s - max(2 * mean, longest)
        tail = math.erfc(lateness / deviation / math.sqrt(2)) / 2
        if tail <= 10**-PHI_MAX:
            return PHI_MAX
        return max(0.0, -math.log10(tail))

    def _compute_interval_stats(self) -> tuple[float, float, float]:
        """Return the mean, deviation and maximum of the intervals, in seconds."""
        if len(self.intervals) < INTERVALS_MIN:
            mean = self.lease_s / 3
            return mean, max(DEVIATION_S_MIN, DEVIATION_MIN * mean), 0.0
        mean = math.fsum(self.intervals) / len(self.intervals)
        squared_errors = ((interval - mean) ** 2 for interval in self.intervals)
        variance = math.fsum(squared_errors) / len(self.intervals)
        deviation = max(DEVIATION_S_MIN, DEVIATION_MIN * mean, math.sqrt(variance))
        return mean, deviation, max(self.intervals)


def get_suspicion_level(phi: float) -> int:
    """Return the suspicion level for `phi`, from 0 (none) to 3."""
    return sum(phi >= threshold for threshold in PHI_THRESHOLDS)


class Suspicion(Struct, frozen=True, kw_only=True):
    """A detector's assessment of an agent, in integers so that it can be stored on disk."""

    level: int
    phi_milli: int
    """Phi in thousandths."""
    intervals_ms: tuple[int, ...]


class FailureDetector[A: Hashable]:
    """Tracks agents by their heartbeat arrivals. All times are seconds on one monotonic clock."""

    def __init__(self) -> None:
        self._histories: dict[A, ArrivalHistory] = {}
        """The history of each agent, with the most recently active one last."""
        self._restored_intervals: dict[A, tuple[float, ...]] = {}
        """The saved intervals of agents that have sent no heartbeat since this process started."""

    def restore_intervals(self, agent: A, intervals_ms: Iterable[int]) -> None:
        """Load an agent's intervals from an earlier process, for use from its next arrival."""
        if len(self._restored_intervals) < AGENTS_MAX:
            intervals = tuple(interval / 1000 for interval in intervals_ms)
            self._restored_intervals[agent] = intervals[-INTERVAL_WINDOW:]

    def record_arrival(self, agent: A, now_s: float, lease_s: float) -> None:
        """Record the arrival of a new heartbeat."""
        history = self._histories.pop(agent, None)
        if history is None:
            restored = self._restored_intervals.pop(agent, ())
            self._histories[agent] = ArrivalHistory(
                lease_s=lease_s, last_s=now_s, intervals=restored
            )
        else:
            self._histories[agent] = history.with_arrival(now_s, lease_s)
        if len(self._histories) > AGENTS_MAX:
            del self._histories[next(iter(self._histories))]

    def forget_agent(self, agent: A) -> None:
        """Stop tracking an agent that has left."""
        self._histories.pop(agent, None)
        self._restored_intervals.pop(agent, None)

    def compute_suspicions(self, now_s: float) -> dict[A, Suspicion]:
        """Return the current suspicion of every tracked agent."""
        return {
            agent: _compute_suspicion(history, now_s) for agent, history in self._histories.items()
        }


def _compute_suspicion(history: ArrivalHistory, now_s: float) -> Suspicion:
    phi = history.compute_phi(now_s)
    return Suspicion(
        level=get_suspicion_level(phi),
        phi_milli=round(phi * 1000),
        intervals_ms=tuple(round(interval * 1000) for interval in history.intervals),
    )


# --- Presence ------------------------------------------------------------------------------------
# An agent's state combines its entries, its heartbeats and the failure detector:
#
#     left      it wrote a leave entry and has sent no heartbeat since
#     lapsed    its lease has expired; nothing more is known, as it may only be offline
#     suspect   it is connected live and has been silent for unusually long
#     alive     its lease is running
#
# No agent is ever declared dead. A lease starts at the earlier of a heartbeat's own timestamp and
# its arrival, so neither a fast clock nor a delayed old record keeps an agent alive. A slow clock
# makes agents expire early, which is why `waggle doctor` checks the clocks.

State = Literal["alive", "suspect", "lapsed", "left"]


class Presence(Struct, frozen=True, kw_only=True):
    """One agent's presence. Times are milliseconds since the epoch."""

    replica: str
    name: str
    state: State
    since: int
    """When it entered this state, or 0 if that is unknown."""
    has_returned: bool
    """Whether it is alive again after its lease had expired."""
    level: int
    """The suspicion level, from 1 to 3, or 0 if it is not suspected."""
    phi_milli: int | None
    """Phi in thousandths, or None if no running sync daemon receives the agent's heartbeats."""
    last_seen: int
    """The time of its last plausible join or heartbeat, or 0 if there was none."""
    until: int
    """When its lease ends or ended, or 0 if that is unknown."""
    member: Membership | None
    """Its membership, once its join entry has arrived."""
    heartbeat: Heartbeat | None


def compute_presences(
    members: Iterable[Membership],
    heartbeats: Iterable[ReceivedHeartbeat],
    detector_states: Iterable[DetectorState],
    now_ms: int,
) -> list[Presence]:
    """Return the presence of all agents that joined or sent a heartbeat, by replica and name.

    `detector_states` come from a running sync daemon.
    """
    memberships = {(record.replica, record.name): record for record in members}
    heartbeats_by_agent = {(record.replica, record.heartbeat.name): record for record in heartbeats}
    states_by_agent = {(record.replica, record.name): record for record in detector_states}
    return [
        _compute_presence(
            agent_key,
            memberships.get(agent_key),
            heartbeats_by_agent.get(agent_key),
            states_by_agent.get(agent_key),
            now_ms,
        )
        for agent_key in sorted({*memberships, *heartbeats_by_agent})
    ]


def _compute_presence(
    agent_key: tuple[str, str],
    member: Membership | None,
    received: ReceivedHeartbeat | None,
    detector_state: DetectorState | None,
    now_ms: int,
) -> Presence:
    joined = 0
    if member and not member.has_left:
        joined = timestamp_to_millis(member.joined)
    last_seen = max(
        _zero_time_if_in_future(joined, now_ms), _get_last_heartbeat_ms(received, now_ms)
    )
    heartbeat = None
    since = joined
    lease = member.lease if member else 0
    if received:
        heartbeat = received.heartbeat
        since = max(joined, heartbeat.since)
        lease = heartbeat.lease
    until = 0
    if last_seen:
        until = last_seen + lease * 1000
    # Ignore the detector's state if a heartbeat has arrived since it was computed.
    current = None
    phi_milli = None
    if detector_state and received and received.received_ms <= detector_state.received_ms:
        current = detector_state
        phi_milli = detector_state.phi_milli
    state: State = "alive"
    level = 0
    if member is not None and member.has_left and last_seen <= timestamp_to_millis(member.left):
        state = "left"
        since = timestamp_to_millis(member.left)
    elif now_ms > until:
        state = "lapsed"
        since = until
    elif current is not None and current.level:
        state = "suspect"
        since = current.received_ms
        level = current.level
    return Presence(
        replica=agent_key[0],
        name=agent_key[1],
        state=state,
        since=since,
        has_returned=state in {"alive", "suspect"} and _has_returned_after_expiry(joined, received),
        level=level,
        phi_milli=phi_milli,
        last_seen=last_seen,
        until=until,
        member=member,
        heartbeat=heartbeat,
    )


def _get_last_heartbeat_ms(received: ReceivedHeartbeat | None, now_ms: int) -> int:
    if received is None:
        return 0
    lease_start_ms = min(received.heartbeat.at, received.received_ms)
    return _zero_time_if_in_future(lease_start_ms, now_ms)


def _zero_time_if_in_future(at_ms: int, now_ms: int) -> int:
    """Return `at_ms`, or 0 if it is in the future, which means that a clock was wrong."""
    if at_ms > now_ms + DRIFT_MS_MAX:
        return 0
    return at_ms


def _has_returned_after_expiry(joined: int, received: ReceivedHeartbeat | None) -> bool:
    """Return whether an agent's current activity began after an expiry, not with its join.

    The first heartbeat follows the join immediately, and a lease cannot expire sooner than the
    minimum lease.
    """
    return (
        received is not None
        and bool(joined)
        and received.heartbeat.since > joined + LEASE_S_MIN * 1000
    )
