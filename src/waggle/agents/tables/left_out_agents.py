"""Keeps out an agent that was clearly worse, until as many known rows clear it. Pure.

A few known rows can never show that an agent is worse, so they would bring back any.
"""

from __future__ import annotations

from collections.abc import Sequence

from waggle.agents.tables.listing import LeftOutAgent, TableListing
from waggle.agents.tables.track_record import KnownOutcome, count_patterns, select_agents


def list_kept_out(listing: TableListing, outcomes: Sequence[KnownOutcome]) -> list[str]:
    """Return the agents that were left out on more rows than `outcomes` test, best first."""
    shares = {}
    for name, earlier in listing.left_out.items():
        is_same_agent = listing.agents.get(name) == earlier.identity
        if is_same_agent and len(_list_answered(listing, name, outcomes)) < len(earlier.steps):
            shares[name] = earlier.right / len(earlier.steps)
    return sorted(shares, key=lambda name: -shares[name])


def update_left_out(
    listing: TableListing, names: Sequence[str], outcomes: Sequence[KnownOutcome]
) -> dict[str, LeftOutAgent]:
    """Return the `left_out` of the run after `listing`, which has scored `names` on `outcomes`."""
    left_out = dict(listing.left_out)
    kept_out = list_kept_out(listing, outcomes)
    for name in names:
        if name in kept_out:
            continue
        identity = listing.agents[name]
        answered = _list_answered(listing, name, outcomes)
        patterns = count_patterns(answered)
        if name not in select_agents(names, patterns, listing.lead, kept_out):
            left_out[name] = LeftOutAgent(
                identity=identity,
                source=listing.remembered_source or listing.source,
                steps=[outcome.step for outcome in answered],
                right=sum(count for right, count in patterns.items() if name in right),
            )
            continue
        # To be asked only because the lead needs it does not clear an agent.
        is_cleared = name in select_agents(names, patterns, lead=1)
        if is_cleared and name in left_out and left_out[name].identity == identity:
            del left_out[name]
    return left_out


def _list_answered(
    listing: TableListing, name: str, outcomes: Sequence[KnownOutcome]
) -> list[KnownOutcome]:
    """Return the `outcomes` that show how good the agent `name` is, which an outage does not."""
    earlier = listing.left_out.get(name)
    foreign_steps = set()
    if earlier and earlier.identity != listing.agents[name]:  # another model had its name there
        foreign_steps = set(earlier.steps)
    return [
        item
        for item in outcomes
        if name in item.samples and name not in item.unusable and item.step not in foreign_steps
    ]
