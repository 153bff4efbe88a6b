"""The check before a send: whether a remote's copy of this store's log is one that it wrote.

A store that was copied together with its machine looks like the original. It can tell only from a
remote that has entries under its id that it never wrote, and it must find out before it commits a
second history.

Usually the push itself is the check. It is made on the condition that the remote's ref is where
this store last saw it, and the new segment joins the local log only once the remote has accepted
it. The condition is a lease on an ancestor of the segment, so the host sees a fast-forward.
Otherwise the store lists its ref first, which is enough however many other logs the remote has.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.commit import LostSegmentError, PreparedTip
from waggle.core.log.storage.tips import get_verified_seq
from waggle.core.log.view.trust import load_decisions
from waggle.core.sync.filtered_logs import find_locally_filtered_log
from waggle.core.sync.replication_status import RemoteStatus
from waggle.core.sync.sync_round import OwnLogsResult


class ConditionalSend(Struct, frozen=True, kw_only=True):
    """A push of this replica's log that needs no check before it."""

    tip: PreparedTip
    expected_oid: str
    """The commit that the remote's ref must point at. It is an ancestor of `tip`."""
    accepted: OwnLogsResult
    """What the remote has once it has accepted the push."""


def prepare_conditional_send(
    space: LocalSpace, status: RemoteStatus | None, previous_tips: Mapping[str, str]
) -> ConditionalSend | None:
    """Prepare a push to a remote whose last `status` is known, or return None if it needs a check.

    `previous_tips` is as for `check_own_logs`.
    """
    own = space.replica
    if status is None or status.trouble or own not in status.own_tips:
        return None
    expected = check_own_logs(space, status.own_tips, previous_tips, has_archive=False)
    if expected.needs_fetch or not has_unsent_entries(space, status.own_tips):
        return None
    try:
        tip = space.prepare_tip(status.own_tips[own])
    except LostSegmentError:  # the check finds out whether the remote has it
        return None
    if tip is None:
        return None
    accepted = replace(expected, remote_tips={**status.own_tips, own: tip.oid})
    return ConditionalSend(tip=tip, expected_oid=status.own_tips[own], accepted=accepted)


def list_own_replicas(space: LocalSpace) -> list[str]:
    """Return this store's replica id, and its former ones, whose last entries may be unsent."""
    return [space.journal.replica, *space.journal.list_former_replicas()]


def get_hidden_replicas(space: LocalSpace, *, send_only: bool) -> frozenset[str]:
    """Return the replicas whose logs are not transferred. A send does not fold new entries."""
    if send_only:
        return load_decisions(space.view.db).distrusted
    return space.get_distrusted_replicas()


def read_own_tips(space: LocalSpace) -> dict[str, str]:
    """Return the newest segment of each unforked log that this store has written."""
    logs = {name: space.journal.get_tips(space.name, name) for name in list_own_replicas(space)}
    return {replica: tips[0][0] for replica, tips in logs.items() if len(tips) == 1}


def has_unsent_entries(space: LocalSpace, remote_tips: Mapping[str, str]) -> bool:
    """Return whether this replica's log goes beyond what it is in `remote_tips`."""
    head_seq = space.journal.get_head(space.name)[0]
    return head_seq > get_seq_on_remote(space, space.journal.replica, remote_tips)


def get_seq_on_remote(space: LocalSpace, replica: str, remote_tips: Mapping[str, str]) -> int:
    """Return how many entries of a log `remote_tips` has, or 0 if its commit is not verified."""
    oid = remote_tips.get(replica)
    if not oid:
        return 0
    return get_verified_seq(space.journal, space.objects, (space.name, replica), oid)


def check_own_logs(
    space: LocalSpace,
    listed_tips: Mapping[str, str],
    previous_tips: Mapping[str, str],
    *,
    has_archive: bool,
) -> OwnLogsResult:
    """Compare what a remote lists for this store's logs with what is verified here.

    `previous_tips` is what the remote had at the last fetch. If it now has less, it was rolled
    back, which a fetch reports. If the remote has an archive, a log without a ref may be in it.
    """
    own = space.journal.replica
    unknown = frozenset(
        name.partition("/")[0]
        for name in listed_tips
        if "/" in name or not get_seq_on_remote(space, name, listed_tips)
    )
    listed_seq = get_seq_on_remote(space, own, listed_tips)
    previous_seq = get_seq_on_remote(space, own, previous_tips)
    was_rolled_back = listed_seq < previous_seq
    may_be_archived = has_archive and own not in listed_tips
    was_filtered = find_locally_filtered_log(space, own) is not None
    return OwnLogsResult(
        remote_tips=listed_tips,
        diverged=unknown,
        needs_fetch=own in unknown or was_rolled_back or may_be_archived or was_filtered,
    )
