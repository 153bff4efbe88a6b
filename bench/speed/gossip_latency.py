"""Gossip latency: from an append to another process's view, compared with the plain parts."""

from __future__ import annotations

import asyncio
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from time import perf_counter

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from bench.speed import clones, fixtures
from bench.speed.child import read_child_line
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row
from bench.speed.timing import Samples, Timer, make_timer, measure_alternately, report_progress
from waggle.git.remote import Remote
from waggle.git.subprocess_git import EMPTY_TREE
from waggle.log.entry import Agent
from waggle.log.line import prepend_timestamp
from waggle.ranking.votes import Vote
from waggle.space import Draft, LocalSpace
from waggle.sync.node import create_daemon

_PLAIN_BASELINE = "a plain durable insert, then a plain Zenoh message to another process"
_GIT_BASELINE = "`git commit-tree` and `git push` on the sender, `git fetch` on the receiver"


def measure(sizes: Sizes, work_dir: Path) -> tuple[Row, ...]:
    """Measure the latency through gossip and through git."""
    report_progress("gossip")
    pair = _ClonePair(sizes, work_dir)
    with clones.shared_discovery_dir():
        library, bare = asyncio.run(_measure_in_daemon_process(sizes.gossip_entries, pair))
        command, bare_too = _measure_with_separate_daemon(sizes.gossip_entries, pair)
    synced, plain = _measure_git_sync(sizes.git_syncs, pair)
    goals = (Goal(limit=2), Goal(limit=1e-3, of="figure"))
    return (
        Row(
            label=(
                "a vote, from its append in the sync daemon's process to the view of another "
                "process"
            ),
            measured=library,
            baseline=bare,
            baseline_label=_PLAIN_BASELINE,
            goals=goals,
        ),
        Row(
            label="the same, 99th percentile",
            measured=library.p99,
            baseline=bare.p99,
            baseline_label=_PLAIN_BASELINE,
        ),
        Row(
            label="signing and verifying a message alone, which is part of the first row",
            measured=_measure_signing(sizes.gossip_entries),
        ),
        Row(
            label="from its append in a process other than the sync daemon's",
            measured=command,
            baseline=bare_too,
            baseline_label=_PLAIN_BASELINE,
        ),
        Row(
            label="the first row, compared with git",
            measured=library,
            baseline=plain,
            baseline_label=_GIT_BASELINE,
        ),
        Row(
            label="the same without gossip, with both sides syncing",
            measured=synced,
            baseline=plain,
            baseline_label=_GIT_BASELINE,
        ),
    )


def _measure_signing(number: int) -> Samples:
    """Measure signing and verifying a message, which every accepted entry needs."""
    key, message = Ed25519PrivateKey.generate(), bytes(400)
    public = key.public_key()
    (samples,) = measure_alternately(
        number, make_timer(lambda: public.verify(key.sign(message), message))
    )
    return samples


class _ClonePair:
    """Two clones that share a poll, and the votes that one sends to the other."""

    def __init__(self, sizes: Sizes, work_dir: Path) -> None:
        self.work_dir = work_dir
        self.hub = clones.create_bare_remote(work_dir, "pair.git")
        self.sender, self.receiver = clones.create_clones(work_dir, "sender", "hearer")
        with (
            fixtures.open_space(self.sender) as writer,
            fixtures.open_space(self.receiver) as reader,
        ):
            self._poll = fixtures.create_poll(
                writer, 1, sizes.candidates, sizes.voters, sizes.families
            )
            clones.sync_once(writer, self.hub)
            clones.sync_once(reader, self.hub)
        self.sent = 1 + sizes.candidates
        """The number of entries in the sender's log."""

    def make_vote(self) -> tuple[Vote, Agent]:
        """Return the next vote and its voter."""
        number = self.sent
        (candidates,) = self._poll.candidates
        chosen = candidates[(number // self._poll.voters + number) % len(candidates)]
        return Vote(candidate=chosen, score=100), self._poll.get_voter(number % self._poll.voters)

    def send(self, space: LocalSpace) -> float:
        """Append the next vote and return the time just before."""
        vote, by = self.make_vote()
        self.sent += 1
        started_at = perf_counter()
        space.append(Draft(body=vote), by)
        return started_at


async def _measure_in_daemon_process(number: int, pair: _ClonePair) -> tuple[Samples, Samples]:
    """Measure appends in the sync daemon's process, as by a program that uses the library."""
    latencies, reference = list[float](), list[float]()
    daemon = create_daemon(
        lambda _: fixtures.open_space(pair.sender),
        ["main"],
        str(pair.sender),
        os.environ,
        offline=True,
    )
    first = str(pair.sent + 1)
    with (
        clones.run_peers(("peers", "node", str(pair.receiver), "1", first, "1")) as (receiver,),
        _open_plain_baseline(pair, "beside-node.db") as bare,
        fixtures.open_space(pair.sender) as space,
    ):
        async with daemon.serve():
            await asyncio.to_thread(read_child_line, receiver)
            await clones.wait_for_peers(daemon, 1)
            for _ in range(number):
                started_at = pair.send(space)
                latencies.append(float(await _read_line_async(receiver)) - started_at)
                reference.append(bare())
    return Samples(tuple(latencies)), Samples(tuple(reference))


async def _read_line_async(process: subprocess.Popen[str]) -> str:
    """Read a process's next line on the event loop. A thread would slow down the daemon."""
    assert process.stdout is not None
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(process.stdout, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(process.stdout)
    return read_child_line(process)


def _measure_with_separate_daemon(number: int, pair: _ClonePair) -> tuple[Samples, Samples]:
    """Measure appends while the sync daemon runs in its own process, as with commands."""
    first = str(pair.sent + 1)
    with (
        clones.run_peers(
            ("peers", "node", str(pair.sender), "1", str(clones.NEVER), "1"),
            ("peers", "node", str(pair.receiver), "1", first, "1"),
        ) as (daemon, receiver),
        _open_plain_baseline(pair, "beside-process.db") as bare,
        fixtures.open_space(pair.sender) as space,
    ):
        read_child_line(daemon)
        read_child_line(receiver)

        def time_delivery() -> float:
            started_at = pair.send(space)
            return float(read_child_line(receiver)) - started_at

        measured, reference = measure_alternately(number, time_delivery, bare)
    return measured, reference


@contextmanager
def _open_plain_baseline(pair: _ClonePair, name: str) -> Iterator[Timer]:
    """Yield a timer that inserts the same bytes durably and sends them to another process."""
    vote, by = pair.make_vote()
    payload = prepend_timestamp(time.time_ns(), fixtures.encode_vote(by, vote).encoded)
    table = fixtures.PlainSqlite(pair.work_dir / name)
    with clones.open_bare_session() as (publisher, process):

        def time_delivery() -> float:
            started_at = perf_counter()
            table.insert(payload)
            publisher.put(payload)
            return float(read_child_line(process)) - started_at

        yield time_delivery
    table.db.close()


def _measure_git_sync(number: int, pair: _ClonePair) -> tuple[Samples, ...]:
    """Measure a sync on both sides, and plain git with a commit instead of an entry."""
    with fixtures.open_space(pair.sender) as writer, fixtures.open_space(pair.receiver) as reader:

        def send_and_sync() -> None:
            pair.send(writer)
            clones.sync_once(writer, pair.hub)
            clones.sync_once(reader, pair.hub)
            reader.refresh_view()
            assert reader.view.get_accepted_heads()[writer.replica].seq == pair.sent

        plain = _PlainGitTransfer(pair.sender, pair.receiver, pair.hub)
        for transfer in (send_and_sync, plain.transfer):
            transfer()  # The first sync also carries everything that was gossiped before.
        return measure_alternately(number, make_timer(send_and_sync), make_timer(plain.transfer))


class _PlainGitTransfer:
    """Transfers empty commits from one repository to another with plain git."""

    def __init__(self, sender: Path, receiver: Path, hub: Remote) -> None:
        self._sender = sender
        self._receiver = receiver
        self._hub = hub.location
        self._tip = fixtures.run_git(sender, "rev-parse", "HEAD")
        self._numbers = count(1)

    def transfer(self) -> None:
        """Transfer one more commit."""
        arguments = (
            "commit-tree",
            EMPTY_TREE,
            "-p",
            self._tip,
            "-m",
            f"line {next(self._numbers)}",
        )
        self._tip = fixtures.run_git(self._sender, *arguments)
        fixtures.run_git(
            self._sender, "push", "--quiet", self._hub, f"{self._tip}:refs/heads/plain"
        )
        spec = "+refs/heads/plain:refs/remotes/plain"
        fixtures.run_git(self._receiver, "fetch", "--quiet", self._hub, spec)
