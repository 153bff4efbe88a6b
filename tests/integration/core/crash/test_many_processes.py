"""Concurrent processes of one replica write a single log without gaps or duplicates."""

from __future__ import annotations

import os
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from tests.support.crash.harness import (
    create_store,
    get_own_ref,
    git,
    open_space,
    start_writer,
    verify_recovery,
)
from tests.support.crash.writer import Job

from waggle.core.log.format.chain import Link, Refusal
from waggle.core.log.storage.segments import SegmentReader

WRITERS = 8
ENTRIES = 300
KEYED = 40


def create_worktrees(directory: str, count: int) -> list[str]:
    paths = [os.path.join(os.path.dirname(directory), f"tree{number}") for number in range(count)]
    for path in paths:
        git(directory, "worktree", "add", "--quiet", "--detach", path)
    return paths


def read_verified_links(directory: str) -> list[Link]:
    """Read the log with waggle's own verification, including signatures."""
    with open_space(directory) as space:
        ref = get_own_ref(directory)
        oid = space.objects.refs.get(ref)
        assert oid is not None
        links: list[Link] = []
        for part in SegmentReader(space.objects).walk_forward(oid, space.name, space.replica):
            assert not isinstance(part, Refusal), part
            links += part[1]
    return links


def test_eight_worktrees_write_one_log_while_one_is_killed(
    tmpfs_path: Path, tally: Counter[str]
) -> None:
    directory = create_store(str(tmpfs_path / "repository"))
    with open_space(directory) as committing_space, ExitStack() as stack:
        jobs = [
            Job(directory=path, name=f"w{number}", entries=ENTRIES)
            for number, path in enumerate(create_worktrees(directory, WRITERS))
        ]
        writers = [stack.enter_context(start_writer(job)) for job in jobs]
        victim, rest = writers[0], writers[1:]
        victim.read_until(ENTRIES // 4)
        victim.kill()
        assert victim.wait() == -9
        running = list(rest)
        while running:
            committing_space.commit_journal()
            running = [writer for writer in running if writer.read(0)]
        assert [writer.wait() for writer in rest] == [0] * len(rest), [w.errors for w in rest]
    assert [len(writer.acked) for writer in rest] == [ENTRIES] * len(rest)
    assert ENTRIES // 4 <= len(victim.acked) < ENTRIES
    verify_recovery(directory, [writer.acked for writer in writers], tally)
    log = read_verified_links(directory)
    ids = [link.id for link in log]
    assert len(set(ids)) == len(ids)
    assert [link.seq for link in log] == list(range(1, len(log) + 1))
    keys = {link.envelope.key for link in log} - {None}
    total = sum(len(writer.acked) for writer in writers)
    assert total <= len(keys) <= total + 1, "only the victim's last entry may be unacknowledged"
    tally["entries acknowledged by eight processes"] += total


def test_same_key_yields_same_entry_in_every_process(tmpfs_path: Path, tally: Counter[str]) -> None:
    directory = create_store(str(tmpfs_path / "repository"))
    with ExitStack() as stack:
        jobs = [
            Job(directory=path, name="shared", entries=KEYED, commit_every=7)
            for path in create_worktrees(directory, 4)
        ]
        writers = [stack.enter_context(start_writer(job)) for job in jobs]
        assert [writer.wait() for writer in writers] == [0] * len(writers)
    first = writers[0].acked
    assert len(first) == len(set(first.values())) == KEYED
    assert all(writer.acked == first for writer in writers)
    verify_recovery(directory, [first], tally)
    assert len([link for link in read_verified_links(directory) if link.envelope.key]) == KEYED
