"""Remembers which top candidate each reader last saw, so that `apply` can warn of a change.

The ranking is derived from the log. A vote, a newly synced candidate or a change in an agent's
track record can reorder it between viewing and applying.
"""

from __future__ import annotations

import os

import msgspec

from waggle.commands.context import Context
from waggle.ranking import votes
from waggle.ranking.ballot import Ballot, BallotCandidate
from waggle.utils.files import read_cache_file, write_cache_file

MAX_RECORDS = 200
"""The number of records kept. The oldest are dropped first."""


def record_leader(context: Context, task: str, candidate: str) -> None:
    """Record that the caller has seen, or chosen, `candidate` as the top one."""
    path, reader_key, records = (
        _get_records_path(context),
        _build_reader_key(context, task),
        _read_shown_leaders(context),
    )
    if records.pop(reader_key, None) != candidate:
        newest = [*records.items(), (reader_key, candidate)][-MAX_RECORDS:]
        write_cache_file(path, msgspec.json.encode(dict(newest)))


def find_previous_leader(
    context: Context, ballot: Ballot, leader: BallotCandidate
) -> BallotCandidate | None:
    """Return the last shown leader if `leader` differs and the caller did not vote for it."""
    last_id = _read_shown_leaders(context).get(_build_reader_key(context, ballot.task))
    shown = next((candidate for candidate in ballot.candidates if candidate.id == last_id), leader)
    if shown.result == leader.result or votes.has_approved(
        context.space.refresh_view(), context.writer, leader.id
    ):
        return None
    return shown


def _get_records_path(context: Context) -> str:
    return os.path.join(context.space.store_dir, "shown.json")


def _read_shown_leaders(context: Context) -> dict[str, str]:
    return read_cache_file(_get_records_path(context), dict[str, str]) or {}


def _build_reader_key(context: Context, task: str) -> str:
    """Return a key per task and agent: what an agent saw says nothing about the user."""
    return f"{task} {context.agent.name}"
