"""Builds committed logs with increasing numbers of votes, each in its own repository."""

from __future__ import annotations

import random
from dataclasses import dataclass
from pathlib import Path

from bench.speed import fixtures
from bench.speed.fixtures import Poll
from bench.speed.sizes import Sizes
from bench.speed.timing import report_progress


@dataclass(frozen=True, slots=True, kw_only=True)
class VoteLog:
    """One log: its numbers of votes and entries, its poll and its directory."""

    votes: int
    entries: int
    poll: Poll
    directory: Path


def build_vote_logs(sizes: Sizes, directory: Path) -> list[VoteLog]:
    """Write the logs. No voter votes twice on a candidate, so every vote counts."""
    return [
        _build_vote_log(sizes, votes, directory / f"votes-{votes}") for votes in sizes.vote_counts
    ]


def _build_vote_log(sizes: Sizes, votes: int, directory: Path) -> VoteLog:
    report_progress(f"writing and committing {votes:,} votes")
    per_task = sizes.voters * sizes.candidates
    tasks = -(-votes // per_task)
    fixtures.create_repository(directory)
    with fixtures.open_space(directory) as space:
        poll = fixtures.create_poll(space, tasks, sizes.candidates, sizes.voters, sizes.families)
        remaining = votes
        for cast in poll.iter_rounds(random.Random(votes)):
            space.write(cast[:remaining])
            remaining -= min(remaining, len(cast))
            if not remaining:
                break
        assert not remaining, "there are fewer pairs of voters and candidates than votes"
        space.commit_journal()
        entries = space.journal.get_head("main")[0]
        assert space.journal.get_committed_seq("main") == entries
    return VoteLog(votes=votes, entries=entries, poll=poll, directory=directory)
