"""Nothing is lost when `git gc --prune=now` runs in a loop next to a writer.

Git does not guarantee this, because it may prune unreferenced objects at any time. The journal
keeps the newest segment, and `Objects.pin_commits` protects an attached commit until its segment
does.
"""

from __future__ import annotations

import os
import socket
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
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

from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate

COLLECTIONS = 12
CANDIDATES = 25
ANN = Agent(name="ann")


class Collector(threading.Thread):
    """Runs `git gc --prune=now` until it is stopped, and counts the successful runs."""

    def __init__(self, directory: str) -> None:
        super().__init__()
        self.directory = directory
        self.run_count = 0
        self.failures: list[str] = []
        self.stop_event = threading.Event()

    def run(self) -> None:
        while not self.stop_event.is_set():
            gc = subprocess.run(
                ["git", "-C", self.directory, "gc", "--quiet", "--prune=now"],
                capture_output=True,
                check=False,
            )
            if gc.returncode:
                self.failures.append(gc.stderr.decode())
            else:
                self.run_count += 1


@contextmanager
def run_gc_loop(directory: str) -> Iterator[Collector]:
    collector = Collector(directory)
    collector.start()
    try:
        yield collector
    finally:
        collector.stop_event.set()
        collector.join()


def test_entries_survive_concurrent_gc(tmpfs_path: Path, tally: Counter[str]) -> None:
    directory = create_store(str(tmpfs_path))
    job = Job(directory=directory, name="writer", entries=1_000_000, commit_every=3)
    with run_gc_loop(directory) as collector, start_writer(job) as writer:
        while collector.run_count < COLLECTIONS:
            count = len(writer.acked)
            writer.read_until(count + 1)
        writer.kill()
        writer.wait()
    tally["git gc --prune=now with a concurrent writer"] += collector.run_count
    tally["entries acknowledged during git gc"] += len(writer.acked)
    assert not writer.errors, writer.errors
    verify_recovery(directory, [writer.acked], tally)


def test_journal_is_not_trimmed_while_gc_is_running(tmpfs_path: Path, tally: Counter[str]) -> None:
    """The gc may not have seen the segment's ref, and could prune it after it was verified."""
    directory = create_store(str(tmpfs_path))
    pid = Path(directory, ".git", "gc.pid")
    acked: dict[str, str] = {}

    def add_and_commit(title: str) -> list[int]:
        acked[title] = space.append(Draft(body=TaskAdd(title=title)), ANN).id
        space.commit_journal()
        return [seq for seq, _, _ in space.journal.read_entries(space.name, 0)]

    with open_space(directory) as space:
        add_and_commit("a")
        pid.write_text(f"{os.getpid()} {socket.gethostname()}")
        assert add_and_commit("b") == [1, 2]
        assert add_and_commit("c") == [1, 2, 3]
        with subprocess.Popen(["git", "version"], stdout=subprocess.PIPE) as finished:
            finished.communicate()
        pid.write_text(f"{finished.pid} {socket.gethostname()}")
        assert add_and_commit("d") == [4]
    verify_recovery(directory, [acked], tally)


def publish_commit(
    space: LocalSpace, directory: str, number: int, task: str
) -> tuple[str, str, int]:
    """Publish an unreferenced commit. Return the entry, the commit and how often gc pruned it."""
    for lost in range(100):
        text = f"answer {number}, attempt {lost}"
        try:
            blob = git(directory, "hash-object", "-w", "--stdin", data=text.encode())
            tree = git(directory, "mktree", data=f"100644 blob {blob}\ta.txt\n".encode())
            commit = git(directory, "commit-tree", tree, "-m", text)
            space.objects.pin_commits([commit])
        except AssertionError, WaggleError:
            continue  # gc pruned it before it was acknowledged
        body = Candidate(task=task, commit=commit, result=tree, size=number)
        return space.append(Draft(body=body, commits=(commit,)), ANN).id, commit, lost
    raise AssertionError("gc won 100 times in a row")


def test_attached_commits_survive_concurrent_gc(tmpfs_path: Path, tally: Counter[str]) -> None:
    directory = create_store(str(tmpfs_path))
    acked: dict[str, str] = {}
    commits: list[str] = []
    with open_space(directory) as space, run_gc_loop(directory) as collector:
        task = space.append(Draft(body=Candidate(task="0" * 64, result="00" * 16)), ANN).id
        while len(commits) < CANDIDATES or collector.run_count < COLLECTIONS:
            entry, commit, lost = publish_commit(space, directory, len(commits), task)
            acked[commit] = entry
            commits.append(commit)
            tally["commits pruned before they were published"] += lost
            if len(commits) % 3 == 0:
                segments = space.commit_journal()
                assert not [segment for segment in segments if segment.missing]
    tally["git gc --prune=now with attached commits"] += collector.run_count
    tally["attached commits"] += len(commits)
    verify_recovery(directory, [acked], tally)
    reachable = set(git(directory, "rev-list", get_own_ref(directory)).split())
    assert reachable.issuperset(commits)
    assert not list(Path(directory, ".git", "objects", "pack").glob("*.keep"))
