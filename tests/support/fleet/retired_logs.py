"""Write the logs of invited workers that have each finished one task, without running them."""

from __future__ import annotations

import hashlib
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import pygit2
from bench.speed.fixtures import ANN, open_space, run_git
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from waggle.base.git.commit_objects import encode_commit
from waggle.base.utils.ids import compute_genesis_hash, compute_next_hash, derive_replica_id
from waggle.core.log.format import segment
from waggle.core.log.format.entry import get_body_fields
from waggle.core.log.format.invitations import Invitation, certify_replica, decode_secret
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.journal.identity import derive_private_key
from waggle.core.log.space import Draft
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.state.task_entries import TaskAdd
from waggle.workqueue.integration.loader import compute_tests_digest

SPACE = "main"
TEST_COMMAND = "true"
_WORKER, _AGENT = {"name": "worker-1"}, {"name": "sh", "vendor": "sh"}


class _LogWriter:
    """Writes one worker's entries and signed segments into a repository."""

    def __init__(self, repository: pygit2.Repository, number: int, now_ms: int) -> None:
        self._repository = repository
        self._key = Ed25519PrivateKey.from_private_bytes((number + 1).to_bytes(32, "big"))
        self._now_ms = now_ms
        self.replica = derive_replica_id(self._key.public_key().public_bytes_raw())
        self.tip = ""
        self._seq = 0
        self._last_id = compute_genesis_hash(SPACE, self.replica)
        self._pending: list[tuple[str, bytes]] = []

    def append(self, kind: str, by: Mapping[str, str], /, **fields: object) -> str:
        """Add an entry to the next segment and return its id."""
        self._seq += 1
        body = encode_body(kind, by, fields)
        line = prepend_timestamp((self._now_ms << 16) + self._seq, body)
        self._pending.append((kind, line))
        self._last_id = compute_next_hash(self._last_id, line)
        return self._last_id

    def commit(self, *attached: str) -> None:
        """Write the pending entries as one segment."""
        pending, self._pending = self._pending, []
        statement = segment.SegmentStatement(
            space=SPACE,
            replica=self.replica,
            first=self._seq - len(pending) + 1,
            last=self._seq,
            hash=self._last_id,
        )
        content = b"".join(line + b"\n" for _, line in pending)
        unsigned = encode_commit(
            tree=_write_tree(self._repository, segment.ENTRIES_FILE, content),
            parents=[*filter(None, [self.tip]), *attached],
            author=segment.format_commit_identity(self.replica, self._now_ms // 1000),
            text=segment.format_segment_message(statement, [kind for kind, _ in pending]),
        )
        signed = segment.add_commit_signature(unsigned, sign_message(self._key, unsigned))
        self.tip = str(self._repository.write(pygit2.GIT_OBJECT_COMMIT, signed))


def _write_tree(repository: pygit2.Repository, name: str, content: bytes) -> str:
    tree = repository.TreeBuilder()
    tree.insert(name, repository.create_blob(content), pygit2.GIT_FILEMODE_BLOB)
    return str(tree.write())


def write_retired_workers(
    hub: Path, invitation: Invitation, tasks: Sequence[str], now_ms: int
) -> None:
    """Write one retired worker's log for each task, and land all their candidates on `main`."""
    # This data need not survive a power failure, and fsync would take most of the time.
    pygit2.settings.enable_fsync_gitdir(False)  # noqa: FBT003 - pygit2's own signature
    repository, key = pygit2.Repository(str(hub)), derive_private_key(invitation.seed)
    main, commands = run_git(hub, "rev-parse", "main"), []
    author = b"waggle <waggle@localhost> %d +0000" % (now_ms // 1000)
    for number, task in enumerate(tasks):
        log = _LogWriter(repository, number, now_ms - len(tasks) + number)
        certificate = certify_replica(key, SPACE, log.replica)
        log.append(certificate.KIND, _WORKER, **get_body_fields(certificate))
        tree = _write_tree(repository, "counter.txt", b"%d\n" % (number + 1))
        data = encode_commit(tree=tree, parents=[main], author=author, text="candidate\n")
        commit = str(repository.write(pygit2.GIT_OBJECT_COMMIT, data))
        candidate = _write_attempt(log, task, base=main, commit=commit, tree=tree)
        text = f"task {number}\n\nWaggle-Agent: sh\nWaggle-Result: {candidate}\n"
        data = encode_commit(tree=tree, parents=[main], author=author, text=text)
        main = str(repository.write(pygit2.GIT_OBJECT_COMMIT, data))
        commands.append(f"create {format_log_ref(SPACE, log.replica)} {log.tip}\n")
    pygit2.settings.enable_fsync_gitdir(True)  # noqa: FBT003
    commands.append(f"update refs/heads/main {main}\n")
    run_git(hub, "-c", "core.fsync=none", "update-ref", "--stdin", data="".join(commands).encode())
    # Pack the repository, as a host eventually would.
    run_git(hub, "pack-refs", "--all")
    run_git(hub, "repack", "-a", "-d", "-q", "--window=0")


def _write_attempt(log: _LogWriter, task: str, *, base: str, commit: str, tree: str) -> str:
    """Write the entries of `waggle work --max-tasks 1`, and return the candidate's id."""
    tests = compute_tests_digest([TEST_COMMAND])
    claim = log.append("task.claim", _WORKER, task=task, lease_s=900)
    log.append("run.plan", _WORKER, task=task, base=base, command="sh", on=[], slot=1, **_AGENT)
    log.commit()
    log.append("checkpoint.save", _AGENT, task=task, commit=commit, n=1, run="run-1", size=114)
    log.append("tree.check", _WORKER, tree=tree, tests=tests, duration_ms=167, exit=0, ran=0)
    candidate = log.append(
        "candidate.publish", _AGENT, task=task, base=base, commit=commit, result=tree, on=[],
        passed=True, raced=True, person="waggle <waggle@localhost>", size=114,
    )  # fmt: skip
    log.append(
        "check.record", {"name": "waggle-race"}, candidate=candidate, command=TEST_COMMAND,
        digest=hashlib.sha256(tree.encode()).hexdigest(), duration_ms=167, exam=True, exit=0,
        environment="linux-x86_64-py3.11",
    )  # fmt: skip
    log.append(
        "run.end", _AGENT, task=task, candidate=candidate, duration_ms=250, exit=0, slot=1,
        status="done",
    )  # fmt: skip
    log.append("task.release", _WORKER, claims=[claim])
    log.append("task.edit", _WORKER, task=task, over=[task], result=candidate, state="done")
    log.append("device.finish", _WORKER)
    log.commit(commit)
    return candidate


def _run_waggle(directory: Path, *args: str) -> str:
    return subprocess.run(
        [sys.executable, "-m", "waggle", *args],
        cwd=directory,
        capture_output=True,
        check=True,
        text=True,
    ).stdout


def create_fleet(directory: Path, workers: int) -> None:
    """Create `hub.git` with archived workers, and the operator's clone `lead`."""
    directory.mkdir()
    hub, lead = directory / "hub.git", directory / "lead"
    run_git(directory, "init", "-q", "--bare", "-b", "main", str(hub))
    run_git(directory, "clone", "-q", f"file://{hub}", str(lead))
    run_git(lead, "commit", "-q", "--allow-empty", "-m", "start")
    run_git(lead, "push", "-q", "origin", "HEAD:main")
    _run_waggle(lead, "init", "--remote", "origin")
    secret = _run_waggle(lead, "members", "invite", "--pool", "bench").strip()
    with open_space(lead) as space:
        drafts = [Draft(body=TaskAdd(title=f"task {number}")) for number in range(workers)]
        tasks = [written.id for written in space.append_all(drafts, ANN)]
    write_retired_workers(hub, decode_secret(secret), tasks, time.time_ns() // 1_000_000)
    run_git(lead, "pull", "-q", "origin", "main")
    # One sync fetches a limited number of new logs.
    while len(run_git(hub, "for-each-ref", "refs/waggle/main/").splitlines()) > 1:
        _run_waggle(lead, "members", "archive")
    _run_waggle(lead, "sync")
