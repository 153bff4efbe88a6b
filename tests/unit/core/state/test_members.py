"""Membership from log entries, and liveness from entries, heartbeats and suspicion."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import DRIFT_MS_MAX, make_timestamp
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.format.heartbeat import Heartbeat
from waggle.core.log.journal.heartbeats import DetectorState, ReceivedHeartbeat
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.members import Join, Leave, Membership, find_membership, list_memberships
from waggle.core.state.presence import Presence, compute_presences

if TYPE_CHECKING:
    from tests.conftest import World

NOW_MS = 1_767_225_600_000
REPLICA = "ab" * 16
MEMBER = Membership(
    replica=REPLICA, name="ann", joined=make_timestamp(NOW_MS), left=0, reason="", session=None,
    model=None, vendor=None, roles=(), lease=60,
)  # fmt: skip
RECEIVED = ReceivedHeartbeat(
    replica=REPLICA,
    heartbeat=Heartbeat(name="ann", counter=1, at=NOW_MS + 1000, since=NOW_MS, lease=60),
    received_ms=NOW_MS + 1500,
    live=True,
)
SUSPECTED = DetectorState(
    replica=REPLICA, name="ann", level=2, phi_milli=5300, received_ms=NOW_MS + 1500, intervals_ms=()
)


def get_presence(
    after_s: float,
    member: Membership | None = MEMBER,
    received: ReceivedHeartbeat | None = RECEIVED,
    watched: DetectorState | None = None,
) -> Presence:
    members = [member] if member else []
    (presence,) = compute_presences(
        members,
        [received] if received else [],
        [watched] if watched else [],
        NOW_MS + int(after_s * 1000),
    )
    return presence


def build_heartbeat(
    at_ms: int, since_ms: int = NOW_MS, received_ms: int | None = None
) -> ReceivedHeartbeat:
    heartbeat = replace(RECEIVED.heartbeat, at=at_ms, since=since_ms)
    return replace(
        RECEIVED, heartbeat=heartbeat, received_ms=at_ms if received_ms is None else received_ms
    )


# --- entries ----------------------------------------------------------------------------------


def append_entry(
    space: LocalSpace, body: Body, name: str = "ann", model: str | None = None
) -> None:
    space.append(Draft(body=body), Agent(name=name, model=model))


def test_latest_join_or_leave_wins(world: World, space: LocalSpace) -> None:
    append_entry(space, Join(roles=("build",), lease=60), model="m1")
    append_entry(space, Join(roles=("build", "deploy"), lease=90), model="m2")
    append_entry(space, Join(), "bob")
    ann = find_membership(space.refresh_view(), space.replica, "ann")
    assert ann is not None
    assert (ann.roles, ann.lease, ann.model, ann.has_left) == (("build", "deploy"), 90, "m2", False)
    append_entry(space, Leave(reason="done"))
    ann, bob = list_memberships(space.refresh_view())
    assert (ann.has_left, ann.reason, bob.has_left) == (True, "done", False)
    world.clock.advance_ms(1000)
    append_entry(space, Join())
    ann, _ = list_memberships(space.refresh_view())
    assert (ann.has_left, ann.lease, ann.roles) == (False, 300, ())
    assert find_membership(space.refresh_view(), space.replica, "eve") is None


@pytest.mark.parametrize(
    "fields", [{"roles": ("Build",)}, {"roles": ("x",) * 17}, {"lease": 9}, {"lease": 604_801}]
)
def test_invalid_role_or_lease_is_rejected(space: LocalSpace, fields: dict[str, object]) -> None:
    with pytest.raises(WaggleError) as error:
        append_entry(space, Join(**fields))  # type: ignore[arg-type]
    assert error.value.code == "invalid"
    assert list_memberships(space.refresh_view()) == []


# --- states -----------------------------------------------------------------------------------


def test_agent_is_alive_until_its_lease_expires() -> None:
    alive, expired = get_presence(61), get_presence(61.001)
    assert (alive.state, alive.since, alive.until) == ("alive", NOW_MS, NOW_MS + 61_000)
    assert (expired.state, expired.since) == ("lapsed", NOW_MS + 61_000)
    assert not alive.has_returned


def test_agent_without_heartbeats_uses_the_lease_of_its_join() -> None:
    assert get_presence(60, received=None).state == "alive"
    assert get_presence(60.001, received=None).state == "lapsed"


def test_heartbeat_counts_before_the_join_entry_arrives() -> None:
    presence = get_presence(30, member=None)
    assert (presence.state, presence.member, presence.last_seen) == ("alive", None, NOW_MS + 1000)


def test_agent_that_left_stays_left_until_a_heartbeat_or_join() -> None:
    gone = replace(MEMBER, left=make_timestamp(NOW_MS + 20_000), reason="done")
    left = get_presence(30, gone)
    assert (left.state, left.since) == ("left", NOW_MS + 20_000)
    assert get_presence(9999, gone).state == "left", "who left does not lapse"
    assert get_presence(30, gone, build_heartbeat(NOW_MS + 20_001)).state == "alive"
    assert get_presence(30, replace(gone, joined=make_timestamp(NOW_MS + 25_000))).state == "alive"


def test_returning_agent_is_alive_since_its_return() -> None:
    back = get_presence(500, received=build_heartbeat(NOW_MS + 480_000, NOW_MS + 470_000))
    assert (back.state, back.has_returned, back.since) == ("alive", True, NOW_MS + 470_000)


def test_suspicion_needs_a_daemon_that_saw_the_latest_heartbeat() -> None:
    presence = get_presence(30, watched=SUSPECTED)
    assert (presence.state, presence.level, presence.phi_milli) == ("suspect", 2, 5300)
    assert presence.since == SUSPECTED.received_ms
    assert get_presence(30, watched=replace(SUSPECTED, level=0)).state == "alive"
    assert get_presence(30).level == 0
    assert get_presence(100, watched=SUSPECTED).state == "lapsed"
    later = build_heartbeat(NOW_MS + 9000)
    assert get_presence(30, received=later, watched=SUSPECTED).state == "alive", (
        "it has not heard this one"
    )


def test_late_old_heartbeat_does_not_keep_an_agent_alive() -> None:
    late = build_heartbeat(NOW_MS, received_ms=NOW_MS + 3_600_000)
    assert get_presence(3600, received=late).state == "lapsed"


def test_fast_remote_clock_does_not_keep_an_agent_alive() -> None:
    ahead = build_heartbeat(NOW_MS + DRIFT_MS_MAX, received_ms=NOW_MS + 1000)
    assert get_presence(61, received=ahead).state == "alive"
    assert get_presence(62, received=ahead).state == "lapsed"


def test_heartbeat_recorded_under_a_wrong_local_clock_is_ignored() -> None:
    """The clock was a year ahead when the heartbeat was sent or received, and is now correct."""
    year_ms = 365 * 24 * 3600 * 1000
    wrong = build_heartbeat(NOW_MS + year_ms, NOW_MS + year_ms)
    assert get_presence(61, received=wrong).state == "lapsed"
    assert get_presence(30, member=None, received=wrong).state == "lapsed"


def test_agents_are_distinguished_by_replica() -> None:
    other = replace(MEMBER, replica="cd" * 16)
    agents = compute_presences([MEMBER, other], [RECEIVED], [], NOW_MS + 60_500)
    assert [(presence.replica[:2], presence.state) for presence in agents] == [
        ("ab", "alive"),
        ("cd", "lapsed"),
    ]
