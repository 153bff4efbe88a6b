"""Support: which voter groups are for and against a change, and how strongly."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from waggle.base.utils.grouping import group_pairs
from waggle.base.utils.text import format_count
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.track_records import UNTRUSTED_GROUP, TrackRecords, VoterGroup
from waggle.core.votes.voter_weights import ONE, SCALE_BITS, count_effective_family_voters
from waggle.core.votes.votes import STRENGTH_MAX

LISTED_GROUPS_MAX = 3
"""The number of voter groups that are named for a candidate. The rest are only counted."""


def count_authors_by_group(group: Sequence[BallotCandidate]) -> dict[str, tuple[VoterGroup, int]]:
    """Count the distinct authors that each voter group has among identical candidates."""
    authors_by_group: dict[str, tuple[VoterGroup, set[str]]] = {}
    for candidate in group:
        _, authors = authors_by_group.setdefault(candidate.group.key, (candidate.group, set()))
        authors.add(candidate.author)
    return {
        key: (voter_group, len(authors)) for key, (voter_group, authors) in authors_by_group.items()
    }


GroupSupport = dict[str, tuple[VoterGroup, int, int]]
"""For each voter group: its number of voters and their total strength, times 2**16."""


def collect_groups_for_and_against(
    group: Sequence[BallotCandidate],
    competing_groups: Mapping[str, VoterGroup],
    *,
    count_authors: bool,
) -> tuple[GroupSupport, GroupSupport]:
    """Return the voter groups for and against a set of identical candidates.

    With `count_authors`, authoring a candidate is equivalent to approving it. A group is counted
    for only one of the identical candidates, because the same voters may vote on each.
    `competing_groups` have a candidate of their own for the task, so their rejections are ignored,
    unless the group stands for many unverified names.
    """
    pro: GroupSupport = {}
    if count_authors:
        for key, (voter_group, n) in count_authors_by_group(group).items():
            pro[key] = voter_group, n, n * ONE
    con: GroupSupport = {}
    has_verified_rival = not all(item.unverified for item in competing_groups.values())
    for candidate in group:
        for tally in (*candidate.votes, *candidate.opinions):
            voter_group = tally.group
            is_own = voter_group.key == candidate.group.key
            # Votes under unverified names may be the author's own, and must not beat a race agent.
            is_self_support = is_own and voter_group.unverified and has_verified_rival
            if tally.ups and (count_authors or not is_self_support):
                authors = int(is_own and count_authors)
                strength = authors * ONE + tally.pro * ONE // STRENGTH_MAX
                _keep_strongest_group_support(pro, voter_group, authors + tally.ups, strength)
            if tally.downs and (voter_group.unverified or voter_group.key not in competing_groups):
                strength = tally.con * ONE // STRENGTH_MAX
                _keep_strongest_group_support(con, voter_group, tally.downs, strength)
    return pro, con


def _keep_strongest_group_support(
    support: GroupSupport, voter_group: VoterGroup, n: int, strength: int
) -> None:
    """Record a group's support, unless it already gave more to an identical candidate."""
    before = support.get(voter_group.key)
    support_now = voter_group, n, strength
    if before is None or combine_group_strength(*support_now) > combine_group_strength(*before):
        support[voter_group.key] = support_now


def list_trusted_group_strengths(support: GroupSupport) -> list[tuple[int, int]]:
    """Return (weight index, combined strength) for each trusted voter group."""
    return [
        (voter_group.number, combine_group_strength(voter_group, n, strength))
        for key, (voter_group, n, strength) in support.items()
        if key != UNTRUSTED_GROUP
    ]


def combine_group_strength(voter_group: VoterGroup, n: int, strength: int) -> int:
    """Return the combined strength of `n` voters of a group. It stays below 1 if unverified."""
    if voter_group.unverified:
        effective_voters = ONE - (ONE >> min(n + 2, SCALE_BITS))
    else:
        effective_voters = count_effective_family_voters(n)
    return effective_voters * (strength // n) >> SCALE_BITS


def describe_support(
    group: Sequence[BallotCandidate],
    pro: GroupSupport,
    con: GroupSupport,
    group_count: int,
    track_records: TrackRecords,
) -> str:
    """Describe which of the task's voter groups support a candidate, and how many reject it."""
    weights = track_records.weights.approvals
    order = sorted(pro.values(), key=lambda item: (-weights[item[0].number], item[0].key))
    names = group_pairs((item.group.key, item.name) for item in group)
    named = [
        format_group_name(voter_group, names.get(voter_group.key, ()), n)
        for voter_group, n, _ in order[:LISTED_GROUPS_MAX]
    ]
    against = sum([n for key, (_, n, _) in con.items() if key != UNTRUSTED_GROUP])
    if not pro:
        return f"opposed by {format_count(against, 'vote')}" if against else "unopposed"
    participants = format_count(group_count, "participant")
    text = f"backed by {len(pro)} of {participants}: {', '.join(named)}"
    if len(order) > LISTED_GROUPS_MAX:
        text += f" and {len(order) - LISTED_GROUPS_MAX} more"
    if against:
        text += f", with {format_count(against, 'vote')} against"
    return text


def format_group_name(voter_group: VoterGroup, authors: Sequence[str], n: int = 1) -> str:
    """Return a voter group's name with its track record, or a note that it is unverified."""
    if voter_group.key == UNTRUSTED_GROUP:
        return "untrusted devices"
    # A family's key ends with its kind and name. A device's key is only its id.
    name = voter_group.key.partition(":")[2] or "a voter"
    if authors:
        name = authors[0]
    if voter_group.unverified and n > 1:
        return f"{name} and {format_count(n - 1, 'other unverified name')}"
    if not voter_group.judged:
        return f"{name} (no record of earlier results)"
    return f"{name} (right {voter_group.right} of {format_count(voter_group.judged, 'time')})"
