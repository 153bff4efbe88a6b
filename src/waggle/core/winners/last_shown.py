"""Remembers which top candidate each reader last saw, so that `apply` can warn of a change.

The ranking is derived from the log. A vote, a newly synced candidate or a change in an agent's
track record can reorder it between viewing and applying.
"""

from __future__ import annotations

from waggle.base.utils import local_files
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import LocalSpace
from waggle.core.votes import votes
from waggle.core.votes.ballot import Ballot, BallotCandidate

MAX_RECORDS = 200
"""The number of records kept. The oldest are dropped first."""


def record_leader(space: LocalSpace, reader: Agent, task: str, candidate: str) -> None:
    """Record that `reader` has seen, or chosen, `candidate` as the top one."""
    reader_key = _build_reader_key(reader, task)
    records = _read_shown_leaders(space)
    if records.pop(reader_key, None) != candidate:
        newest = [*records.items(), (reader_key, candidate)][-MAX_RECORDS:]
        local_files.SHOWN_LEADERS.save(space.store_dir, dict(newest))


def find_previous_leader(
    space: LocalSpace, reader: Agent, ballot: Ballot, leader: BallotCandidate
) -> BallotCandidate | None:
    """Return the last shown leader if `leader` differs and `reader` did not vote for it."""
    last_id = _read_shown_leaders(space).get(_build_reader_key(reader, ballot.task))
    shown = next((candidate for candidate in ballot.candidates if candidate.id == last_id), leader)
    writer = f"{space.replica}/{reader.name}"
    if shown.result == leader.result or votes.has_approved(space.refresh_view(), writer, leader.id):
        return None
    return shown


def _read_shown_leaders(space: LocalSpace) -> dict[str, str]:
    return local_files.SHOWN_LEADERS.load(space.store_dir, dict[str, str]) or {}


def _build_reader_key(reader: Agent, task: str) -> str:
    """Return a key per task and agent: what an agent saw says nothing about the user."""
    return f"{task} {reader.name}"
