"""Helpers for crash tests: start writers, collect their acknowledgements and verify the store.

Verification does not trust the code under test. It reads the log with `git cat-file` and computes
the hash chain itself.
"""

from __future__ import annotations

import hashlib
import json
import os
import random
import select
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import msgspec
import pytest
from tests.support.crash.writer import Job

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.tasks import TaskAdd
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

SPACE = "main"
LOST_TALLY = "acknowledged entries lost"
_WRITER_SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "writer.py")
_TIMEOUT_S = 60


def make_seeded_random(request: pytest.FixtureRequest) -> random.Random:
    """Return a randomly seeded generator. Failures print the seed, and CRASH_SEED sets it."""
    seed = int(os.environ.get("CRASH_SEED", time.time_ns() % 1_000_000_000))
    request.node.add_report_section("call", "seed", f"repeat with CRASH_SEED={seed}")
    return random.Random(seed)


def git(directory: str, *args: str, data: bytes = b"") -> str:
    """Run git as a user would and return its output."""
    completed = subprocess.run(
        ["git", "-C", directory, *args], input=data, capture_output=True, check=False
    )
    assert completed.returncode == 0, f"git {' '.join(args)}: {completed.stderr.decode()}"
    return completed.stdout.decode(errors="replace").rstrip("\n")


def create_store(directory: str) -> str:
    """Create a repository with an initial commit and a store."""
    os.makedirs(directory, exist_ok=True)
    git(directory, "init", "--quiet", "--initial-branch=main")
    git(directory, "config", "user.name", "tester")
    git(directory, "config", "user.email", "tester@example.invalid")
    git(directory, "commit", "--quiet", "--allow-empty", "--message=start")
    initialize_store(find_repository(directory, {}), create_runtime())
    return directory


def open_space(directory: str) -> LocalSpace:
    return LocalSpace(find_repository(directory, {}), SPACE, REGISTRY, create_runtime())


def get_own_ref(directory: str) -> str:
    """Return the ref of the only replica, or "" if nothing has been committed."""
    names = git(directory, "for-each-ref", "--format=%(refname)", f"refs/waggle/{SPACE}").split()
    assert len(names) < 2, f"a second replica appeared: {names}"
    return names[0] if names else ""


class Writer:
    """A running writer process and the entries that it has acknowledged, by key."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.acked: dict[str, str] = {}
        self.committed: list[tuple[int, int]] = []
        self.errors: list[dict[str, str]] = []
        self.crashed = False
        self._partial_line = b""
        self._process = subprocess.Popen(
            [sys.executable, _WRITER_SCRIPT, msgspec.json.encode(job).decode()],
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        assert self._process.stdout is not None
        self._pipe = self._process.stdout.fileno()
        os.set_blocking(self._pipe, False)

    @property
    def pid(self) -> int:
        return self._process.pid

    def read(self, seconds: float) -> bool:
        """Read output for up to `seconds`. Return False once the writer has closed the pipe."""
        ready, _, _ = select.select([self._pipe], [], [], max(0.0, seconds))
        if not ready:
            return True
        data = os.read(self._pipe, 1 << 20)
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        for line in lines:
            self._handle_line(line.decode())
        return bool(data)

    def _handle_line(self, line: str) -> None:
        event, _, rest = line.partition(" ")
        if event == "ack":
            key, entry = rest.split(" ")
            self.acked[key] = entry
        elif event == "sealed":
            first, last = rest.split(" ")
            self.committed.append((int(first), int(last)))
        elif event == "error":
            self.errors.append(json.loads(rest))
        else:
            assert event == "strike", line
            self.crashed = True

    def read_for(self, seconds: float) -> None:
        """Read all output that arrives within `seconds`."""
        deadline = time.monotonic() + seconds
        while (remaining_s := deadline - time.monotonic()) > 0 and self.read(remaining_s):
            pass

    def read_until(self, count: int) -> None:
        """Read output until `count` entries have been acknowledged."""
        deadline = time.monotonic() + _TIMEOUT_S
        while len(self.acked) < count:
            assert self.read(1), f"the writer ended after {len(self.acked)}: {self.errors}"
            assert time.monotonic() < deadline, f"{len(self.acked)} of {count} in {_TIMEOUT_S} s"

    def kill(self, *, group: bool = False) -> None:
        """Send SIGKILL to the writer, or with `group` also to its git process."""
        if group:
            os.killpg(self.pid, signal.SIGKILL)
        else:
            os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> int:
        """Read the remaining output and return the exit status."""
        deadline = time.monotonic() + _TIMEOUT_S
        while self.read(1):
            assert time.monotonic() < deadline, f"the writer runs for more than {_TIMEOUT_S} s"
        self._process.stdout.close() if self._process.stdout else None
        return self._process.wait(_TIMEOUT_S)


@contextmanager
def start_writer(job: Job) -> Iterator[Writer]:
    """Yield a writer that is always terminated afterwards."""
    writer = Writer(job)
    try:
        yield writer
    finally:
        if writer._process.poll() is None:  # noqa: SLF001 - same module
            writer.kill(group=True)
            writer.wait()


def read_log_from_git(directory: str, ref: str) -> list[tuple[str, bytes]]:
    """Return every `(id, line)` of a log, oldest first, recomputing and checking the hashes."""
    replica = ref.rsplit("/", 1)[1]
    segments = _list_segments(directory, ref)
    query = "".join(f"{oid}\n{oid}:entries.jsonl\n" for oid in segments).encode()
    completed = subprocess.run(
        ["git", "-C", directory, "cat-file", "--batch"],
        input=query,
        capture_output=True,
        check=True,
    )
    last = hashlib.blake2b(f"waggle/1\0{SPACE}\0{replica}".encode(), digest_size=32).digest()
    log: list[tuple[str, bytes]] = []
    for message, blob in _group_in_pairs(_parse_batch_output(completed.stdout)):
        fields = dict(row.split(": ", 1) for row in message.decode().split("\n") if ": " in row)
        assert int(fields["first"]) == len(log) + 1, "a gap or an overlap between segments"
        assert blob.endswith(b"\n")
        for line in blob[:-1].split(b"\n"):
            last = hashlib.blake2b(last + line, digest_size=32).digest()
            log.append((last.hex(), line))
        assert int(fields["last"]) == len(log)
        assert fields["hash"] == last.hex(), "the segment states a different chain hash"
    return log


def _list_segments(directory: str, ref: str) -> list[str]:
    """Return the segments, oldest first. The first one's parent may be an attached commit."""
    segments: list[str] = []
    for row in git(directory, "log", "--first-parent", "--format=%H %s", ref).splitlines():
        oid, _, subject = row.partition(" ")
        segments.insert(0, oid)
        if subject.startswith("waggle 1-"):
            break
    return segments


def _parse_batch_output(output: bytes) -> Iterator[bytes]:
    while output:
        header, _, rest = output.partition(b"\n")
        oid, kind, size = header.split(b" ")
        assert kind in {b"commit", b"blob"}, oid
        yield rest[: int(size)]
        output = rest[int(size) + 1 :]


def _group_in_pairs(parts: Iterator[bytes]) -> Iterator[tuple[bytes, bytes]]:
    return zip(parts, parts, strict=True)


def commit_after_group_kill(space: LocalSpace, tally: Counter[str]) -> None:
    """Commit the journal. If a killed git left its lock, make the lock stale and retry."""
    common = space.repository.common_dir
    name = f"refs/waggle/{SPACE}/{space.replica}"
    lock = os.path.join(common, *name.split("/")) + ".lock"
    try:
        space.commit_journal()
    except WaggleError as error:
        if error.code != "busy":
            raise
        tally["stale locks of refs, refused while young, then cleared"] += 1
        if os.path.exists(lock):
            os.utime(lock, (1, 1))
        space.commit_journal()


def verify_recovery(directory: str, acked: Sequence[dict[str, str]], tally: Counter[str]) -> None:
    """Reopen, append and commit, then check for one history with every acknowledged entry."""
    before = get_own_ref(directory)
    tip = git(directory, "rev-parse", before) if before else ""
    with open_space(directory) as space:
        if before:
            assert before.endswith(space.replica), "the store continues as a different replica"
        marker = space.append(Draft(body=TaskAdd(title="after the crash")), Agent(name="examiner"))
        commit_after_group_kill(space, tally)
        _, admitted, digest = space.compute_digest()
        ref = get_own_ref(directory)
        log = read_log_from_git(directory, ref)
        ids = {entry for entry, _ in log}
        acknowledged = {key: entry for part in acked for key, entry in part.items()}
        lost = [key for key, entry in acknowledged.items() if entry not in ids]
        tally[LOST_TALLY] += len(lost)
        assert not lost, f"{len(lost)} of {len(acknowledged)} acknowledged entries lost: {lost[:5]}"
        assert log[-1][0] == marker.id
        assert marker.seq == len(log) == admitted[space.replica].seq
        keys = Counter(json.loads(line).get("key") for _, line in log)
        del keys[None]
        assert not [key for key, count in keys.items() if count > 1], "a key was written twice"
        space.rebuild_view()
        assert space.compute_digest()[2] == digest, "rebuilding produces a different view"
    if tip:
        git(directory, "merge-base", "--is-ancestor", tip, ref)
    problems = git(directory, "fsck", "--strict", "--no-dangling", "--no-progress")
    assert problems == "", problems
