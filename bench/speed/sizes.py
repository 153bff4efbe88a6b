"""Benchmark sizes: the full ones that the goals refer to, and small ones for a smoke test."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """Sizes and repetitions of one run."""

    append_block: int
    append_blocks: int
    batch: int
    batches: int
    writers: int
    writer_appends: int
    writer_rounds: int
    opens: int
    voters: int
    families: int
    candidates: int
    vote_counts: tuple[int, ...]
    """Increasing numbers of votes, each in its own log."""
    reads: int
    """The number of ranking reads for each log.

    At most twice a task's candidates, because each check that changes a track record must be new
    for its candidate.
    """
    small_tasks: int
    goal_vote_count: int
    """The entry of `vote_counts` whose rebuild has a goal."""
    rebuilds: tuple[int, ...]
    """The repetitions for each entry of `vote_counts`."""
    verifies: int
    pack_votes: int
    segment_sizes: tuple[int, ...]
    commands: int
    test_runs: int
    """The number of test runs. The project has 20 times as many tests."""
    gossip_entries: int
    """The number of entries sent one at a time by gossip."""
    idle_s: float
    """The duration of each measurement of an idle sync daemon, in seconds."""
    idles: int
    receivers: int
    floods: tuple[tuple[int, int], ...]
    """The number of entries appended at full speed, and the batch size, for each flood."""
    git_syncs: int
    sync_writers: tuple[int, ...]
    """The numbers of concurrent writers to one remote, each measured separately."""
    writer_syncs: int
    """The entries per writer, with a sync after each."""
    writer_limit_s: int
    """The time limit for shared-branch writers, which might otherwise never finish."""
    devices: tuple[tuple[int, int], ...]
    """The vote counts that a new device fetches, with their repetitions."""
    replicas: int
    """The number of logs on the remote with many logs."""
    shared_rounds: int
    """The number of batches of each kind of shared entry."""
    shared_singles: int
    """The number of single entries of each kind."""
    open_tasks: tuple[int, ...]
    """The sizes of the task sets whose ready lists are compared."""
    facts: tuple[int, ...]
    """The sizes of the fact views whose reads are compared."""
    shared_reads: int
    """The repetitions of each of those reads."""
    server_starts: int
    server_calls: int
    heartbeat_agents: int
    """The total number of agents in the heartbeat simulation."""
    day_s: int
    """The simulated time, in seconds."""
    day_sync_s: int
    """Simulated seconds between two syncs of a device."""
    effects: int
    """The number of run-once effects on each kind of ledger."""
    test_files: int
    """The test files in the race project, with 15 tests each."""
    agent_s: float
    """How long each agent in that race takes."""
    base_size: int
    """The tasks, tags, lines and files of the smaller repository. The larger has ten times more."""


FULL = Sizes(
    append_block=4096,
    append_blocks=3,
    batch=1000,
    batches=40,
    writers=8,
    writer_appends=250,
    writer_rounds=5,
    opens=100,
    voters=1000,
    families=20,
    candidates=50,
    vote_counts=(1_000, 10_000, 100_000, 1_000_000),
    reads=50,
    small_tasks=20,
    goal_vote_count=100_000,
    rebuilds=(5, 5, 5, 2),
    verifies=3,
    pack_votes=20_000,
    segment_sizes=(100, 1000),
    commands=40,
    test_runs=10,
    gossip_entries=300,
    idle_s=10.0,
    idles=4,
    receivers=8,
    floods=((20_000, 100), (3_000, 1)),
    git_syncs=9,
    sync_writers=(1, 4, 16, 32),
    writer_syncs=10,
    writer_limit_s=20,
    devices=((100_000, 3), (1_000_000, 1)),
    replicas=1000,
    shared_rounds=10,
    shared_singles=100,
    open_tasks=(10_000, 100_000),
    facts=(10_000, 1_000_000),
    shared_reads=200,
    server_starts=10,
    server_calls=200,
    heartbeat_agents=50,
    day_s=86_400,
    day_sync_s=600,
    effects=40,
    test_files=60,
    agent_s=10.0,
    base_size=2_000,
)
QUICK = Sizes(
    append_block=10,
    append_blocks=2,
    batch=20,
    batches=2,
    writers=2,
    writer_appends=5,
    writer_rounds=1,
    opens=1,
    voters=20,
    families=4,
    candidates=5,
    vote_counts=(20, 40, 200),
    reads=4,
    small_tasks=4,
    goal_vote_count=40,
    rebuilds=(1, 1, 1),
    verifies=1,
    pack_votes=100,
    segment_sizes=(20, 50),
    commands=1,
    test_runs=1,
    gossip_entries=5,
    idle_s=0.5,
    idles=1,
    receivers=1,
    floods=((100, 20),),
    git_syncs=1,
    sync_writers=(2,),
    writer_syncs=1,
    writer_limit_s=5,
    devices=((200, 1),),
    replicas=5,
    shared_rounds=2,
    shared_singles=2,
    open_tasks=(40, 80),
    facts=(100, 400),
    shared_reads=3,
    server_starts=1,
    server_calls=2,
    heartbeat_agents=4,
    day_s=60,
    day_sync_s=30,
    effects=2,
    test_files=1,
    agent_s=0.1,
    base_size=10,
)
