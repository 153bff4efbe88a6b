"""Sync benchmarks: gossip, sync daemons, many writers to one remote, and bulk transfers by git."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from bench.speed import daemons, devices, gossip_latency, writers
from bench.speed.sizes import Sizes
from bench.speed.table import Section
from bench.speed.vote_logs import VoteLog

_GOSSIP_SETTING = (
    "Clones and their sync daemons run on one machine, without a remote. Each time starts before "
    "the append and ends when another process's daemon has folded the entry into its view. It "
    "includes a durable insert, a signature, a message, its verification, and two transactions "
    "on the receiver. The baseline inserts the same bytes into a plain SQLite file (WAL, "
    "synchronous=FULL) and sends them to another process over a plain Zenoh session. The two are "
    "measured alternately. In a flood, every receiver is a process with its own clone, and all "
    "must end with the sender's running hash. All processes share the cores listed above."
)
_WRITERS_SETTING = (
    "Concurrent processes each add entries, and push each entry to one local bare repository "
    "before adding the next. With waggle, each pushes its own log, and every sync fetches and "
    "verifies what all others have pushed. The baseline writers share one branch. They fetch it, "
    "add a commit (with an empty tree and the entry as its message), push, and retry if the push "
    "is rejected: either immediately, or after a random backoff of up to {pause} ms that doubles "
    "with each rejection, up to {most:g} s. They stop after {limit} s. If entries are left then, "
    "their rejected pushes and times are lower bounds."
)
_GIT_SETTING = (
    "Remotes are local bare repositories, and stores sync with them in this process. Everything "
    "that arrives is verified (signatures, running hashes, order, limits) and folded. The "
    "baseline transfers the same data with plain git, which does neither. The two are measured "
    "alternately."
)


def measure(sizes: Sizes, steps: Sequence[VoteLog], directory: Path) -> list[Section]:
    """Run all sync benchmarks. New devices fetch some of the logs in `steps`."""
    work_dir = directory / "syncing"
    work_dir.mkdir()
    writers_setting = _WRITERS_SETTING.format(
        pause=writers.PAUSE_MS, most=writers.PAUSE_MS_MAX / 1000, limit=sizes.writer_limit_s
    )
    return [
        Section(
            title="Live sync",
            setting=_GOSSIP_SETTING,
            rows=(*gossip_latency.measure(sizes, work_dir), *daemons.measure(sizes, work_dir)),
        ),
        Section(
            title="Concurrent writers",
            setting=writers_setting,
            rows=writers.measure(sizes, work_dir),
        ),
        Section(
            title="Syncing through git",
            setting=_GIT_SETTING,
            rows=devices.measure(sizes, steps, work_dir),
        ),
    ]
