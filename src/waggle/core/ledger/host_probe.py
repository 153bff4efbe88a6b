"""Test a git host by racing writers on scratch refs, the way that ledger writers would.

Two writers repeatedly build on the same commit and push concurrently, and a reader then checks what
the host serves. linearizability.py finds the violations. Requests to the host respect the limits in
sync/rate_limit.py.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.remote import Remote, get_remote_url
from waggle.base.git.remote_errors import RemoteProblem, make_remote_failure
from waggle.base.git.subprocess_git import EMPTY_TREE
from waggle.base.git.transport import HOST_LAG_S, Transport
from waggle.base.utils import local_files
from waggle.base.utils.sqlite import hold_lock
from waggle.core.ledger.linearizability import KeyAccess, find_violations
from waggle.core.sync.rate_limit import Backoff, compute_sync_interval_s

if TYPE_CHECKING:
    from waggle.base.git.libgit2 import Objects

WRITERS = ("ann", "bob")
READS_MIN = 3
"""The minimum number of reads after each race."""
READ_INTERVAL_S = 0.1
"""The delay between two reads."""
LATE_PUSH_MS = 600_000
"""How long after the planned end of a killed probe its last push may still reach the host."""
_COMMITTER = b"waggle <trial@waggle.invalid> 0 +0000"


class ScratchRefs(Struct, frozen=True):
    """The refs of a probe, saved so that they can be deleted after a crash."""

    remote: Remote
    refs: tuple[str, ...]
    pushes_end_ms: int = 0
    """Until when a push may create one of them again, because git outlives a killed probe."""


class ProbeResult(Struct, kw_only=True):
    """The findings of a host probe."""

    races: int = 0
    overlapping_races: int = 0
    """The races that the host had to decide. In the others, the two pushes did not overlap."""
    reads: int = 0
    unanswered: int = 0
    rate_limited: int = 0
    """How often the host rate-limited a request."""
    both_won: int = 0
    vanished: int = 0
    late_ms: int = 0
    """For the stalest read, how long a newer version had already existed."""
    error: RemoteProblem | None = None
    """Why the probe could not run."""
    history: str = ""
    """The path of the history file, which has one line of JSON for each operation."""


class HostProbe:
    """One probe of one git host."""

    def __init__(
        self,
        store_dir: str,
        remote: Remote,
        transport: Transport,
        objects: Objects,
        now_ms: Callable[[], int],
        entropy: Callable[[int], bytes],
    ) -> None:
        ref_prefix = "refs/waggle-trial"
        if remote.prefix.startswith("refs/heads/"):
            ref_prefix = "refs/heads/waggle-trial"
        self._ref_prefix = f"{ref_prefix}/{entropy(8).hex()}/"
        self._raced_ref = f"{self._ref_prefix}raced"
        self._idle_ref = f"{self._ref_prefix}still"
        self._remote = remote
        self._transport = transport
        self._objects = objects
        self._clock = now_ms
        self._entropy = entropy
        self._store_dir = store_dir
        self._lock = threading.Lock()
        self._last_ms = 0
        self._versions = {"": 0}
        """The version of each commit that was created."""
        self._newest_versions = {self._raced_ref: 0, self._idle_ref: 0}
        """The newest version that the host has reported for each ref."""
        self._expected_versions = dict(self._newest_versions)
        """The lowest version that a read must return. A vanished version is no longer expected."""
        self._served_commits = dict.fromkeys(self._newest_versions, "")
        self._history: list[KeyAccess] = []
        self._pace = Backoff(
            base_interval_s=compute_sync_interval_s(
                get_remote_url(objects.git, remote), len(WRITERS)
            )
        )
        self._result = ProbeResult(
            history=local_files.PROBE_HISTORY.get_path(store_dir, remote.cache_key)
        )

    def run(self, seconds: float, report_progress: Callable[[str], None]) -> ProbeResult:
        """Race writers for `seconds`. `delete_scratch_refs` cleans up, also after a crash."""
        result = self._result
        os.makedirs(os.path.dirname(result.history), exist_ok=True)
        with hold_lock(self._store_dir, "trial", 0), open(result.history, "wb") as self._file:
            deadline_ms = self._get_nondecreasing_wall_ms() + int(seconds * 1000)
            self._save_scratch_refs(pushes_end_ms=deadline_ms + LATE_PUSH_MS)
            result.error = self._push_concurrently(self._idle_ref, WRITERS[:1])[0]
            while result.error is None:
                self._run_push_race()
                self._poll_until_current()
                report_progress(
                    f"{result.races} races, "
                    f"{max(0, deadline_ms - self._get_nondecreasing_wall_ms()) // 1000} s left"
                )
                pause = self._pace.compute_delay_s(self._entropy(1)[0] / 256)
                if self._get_nondecreasing_wall_ms() + pause * 1000 >= deadline_ms:
                    break
                time.sleep(pause)
            self._save_scratch_refs(pushes_end_ms=0)
        faults = find_violations(self._history)
        result.both_won = sum(fault.kind == "two writes" for fault in faults)
        result.late_ms = max((fault.late for fault in faults), default=0)
        return result

    def _save_scratch_refs(self, pushes_end_ms: int) -> None:
        refs = ScratchRefs(self._remote, (self._raced_ref, self._idle_ref), pushes_end_ms)
        local_files.PROBE_REFS.save(self._store_dir, refs)

    def _get_nondecreasing_wall_ms(self) -> int:
        """Return the wall clock time, but never less than before, which would blame the host."""
        with self._lock:
            self._last_ms = max(self._last_ms, self._clock())
            return self._last_ms

    def _record_access(self, access: KeyAccess) -> None:
        with self._lock:
            self._history.append(access)
            self._file.write(msgspec.json.encode(access) + b"\n")
            self._file.flush()

    def _run_push_race(self) -> None:
        failures = self._push_concurrently(self._raced_ref, WRITERS)
        refused = [failure for failure in failures if failure is not None]
        self._result.races += 1
        self._result.overlapping_races += (
            any(failure.kind == "busy" for failure in refused) or not refused
        )
        self._result.rate_limited += any(failure.kind == "limited" for failure in refused)
        unanswered = [failure for failure in refused if failure.kind not in {"busy", "rewound"}]
        self._result.unanswered += len(unanswered)
        self._pace = self._pace.adjust_after_sync(next(iter(unanswered), None))

    def _push_concurrently(self, ref: str, writers: tuple[str, ...]) -> list[RemoteProblem | None]:
        """Have all writers push the next version of `ref` concurrently, and return their errors."""
        version = self._newest_versions[ref] + 1
        base = self._served_commits[ref]
        commits = [self._create_commit(version, base) for _ in writers]
        barrier = threading.Barrier(len(writers))

        def push(by: str, commit: str) -> RemoteProblem | None:
            barrier.wait()
            start = self._get_nondecreasing_wall_ms()
            push_result = self._transport.push(self._remote, {ref: commit}, {ref: base})
            end = self._get_nondecreasing_wall_ms()
            ref_result = push_result.refs.get(ref)
            if ref_result:
                failure = ref_result.failure
            else:
                failure = push_result.failure or make_remote_failure(
                    "broken", "the host gave no response"
                )
            write = KeyAccess(
                by=by, start=start, end=end, does="write", key=ref, version=version, value=commit
            )
            if failure is not None:  # it may still take effect
                write = msgspec.structs.replace(write, end=None, said=failure.text)
            self._record_access(write)
            return failure

        with ThreadPoolExecutor(len(writers)) as pool:
            failures = list(pool.map(push, writers, commits))
        if None in failures:
            self._newest_versions[ref] = self._expected_versions[ref] = version
        return failures

    def _create_commit(self, version: int, base: str) -> str:
        text = f"trial {version} {self._entropy(8).hex()}\n"
        parents = (base,) if base else ()
        data = encode_commit(tree=EMPTY_TREE, parents=parents, author=_COMMITTER, text=text)
        commit = self._objects.write_commit(data)
        self._versions[commit] = version
        return commit

    def _poll_until_current(self) -> None:
        """Read the refs until they are current, or until a write counts as vanished.

        The timeout is as long as a ledger waits for a stale ref.
        """
        deadline_ms = self._get_nondecreasing_wall_ms() + int(HOST_LAG_S * 1000)
        reads_left = READS_MIN
        while True:
            stale_refs = self._find_stale_refs()
            reads_left -= 1
            if not stale_refs and reads_left <= 0:
                return
            if stale_refs and self._get_nondecreasing_wall_ms() > deadline_ms:
                self._result.vanished += len(stale_refs)
                self._expected_versions.update(
                    {ref: self._get_served_version(ref) for ref in stale_refs}
                )
                return
            time.sleep(READ_INTERVAL_S)

    def _find_stale_refs(self) -> list[str]:
        """Read both refs and return those that are older than the host has reported."""
        start = self._get_nondecreasing_wall_ms()
        remote_refs = self._transport.list_refs(self._remote, [self._ref_prefix])
        end = self._get_nondecreasing_wall_ms()
        if isinstance(remote_refs, RemoteProblem):
            self._result.unanswered += 1
            self._pace = self._pace.adjust_after_sync(remote_refs)
            return []
        self._result.reads += 1
        for ref in self._newest_versions:
            commit = remote_refs.get(ref, "")
            version = self._versions.get(commit, 0)
            self._record_access(
                KeyAccess(by="eve", start=start, end=end, key=ref, version=version, value=commit)
            )
            self._served_commits[ref] = commit
            self._newest_versions[ref] = max(self._newest_versions[ref], version)
        return [
            ref
            for ref, expected in self._expected_versions.items()
            if self._get_served_version(ref) < expected
        ]

    def _get_served_version(self, ref: str) -> int:
        return self._versions.get(self._served_commits[ref], 0)


def delete_scratch_refs(
    store_dir: str, transport: Transport, now_ms: int | None = None
) -> Mapping[str, RemoteProblem]:
    """Delete the refs of a finished or killed probe, and return those that remain, with errors.

    The refs are remembered for the next call if a failure may be temporary, or if a push of the
    probe may still arrive after `now_ms`. Raises `busy` while a probe is running.
    """
    scratch_refs = local_files.PROBE_REFS.load(store_dir, ScratchRefs)
    if scratch_refs is None:
        return {}
    with hold_lock(store_dir, "trial", 0):
        remaining: dict[str, RemoteProblem] = {}
        for ref in scratch_refs.refs:  # one at a time, because git deletes none if one is missing
            push_result = transport.push(scratch_refs.remote, {ref: ""})
            ref_result = push_result.refs.get(ref)
            failure = ref_result.failure if ref_result else push_result.failure
            if failure is not None and failure.kind != "absent":
                remaining[ref] = failure
        may_return = now_ms is not None and now_ms < scratch_refs.pushes_end_ms
        if not (may_return or any(failure.again for failure in remaining.values())):
            os.remove(local_files.PROBE_REFS.get_path(store_dir))
    return remaining
