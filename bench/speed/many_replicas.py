"""Creates many replicas cheaply, each as a log of one signed entry in a bare repository."""

from __future__ import annotations

import time
from pathlib import Path

import pygit2
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from bench.speed import fixtures
from waggle.log.entry import get_body_fields
from waggle.log.line import encode_body, prepend_timestamp
from waggle.log.segment import (
    ENTRIES_FILE,
    SegmentStatement,
    add_commit_signature,
    encode_commit,
    format_commit_identity,
    format_segment_message,
)
from waggle.log.sshsig import sign_message
from waggle.logstore.commit import format_log_ref
from waggle.state.tasks import TaskAdd
from waggle.utils.ids import compute_genesis_hash, compute_next_hash, derive_replica_id

SPACE = "main"


def write_replica_logs(repo_dir: Path, number: int) -> int:
    """Write `number` logs, each with its own key, and return how many were written."""
    # This data need not survive a power failure, and fsync would take most of the time.
    pygit2.settings.enable_fsync_gitdir(False)  # noqa: FBT003 - pygit2's own signature
    try:
        repository = pygit2.Repository(str(repo_dir))
        now_ms = time.time_ns() // 1_000_000
        refs = dict(_write_log(repository, n, now_ms) for n in range(number))
    finally:
        pygit2.settings.enable_fsync_gitdir(True)  # noqa: FBT003
    commands = "".join(f"create {name} {oid}\n" for name, oid in refs.items())
    fixtures.run_git(repo_dir, "update-ref", "--stdin", data=commands.encode())
    # Pack the repository, as a host eventually would.
    fixtures.run_git(repo_dir, "pack-refs", "--all")
    fixtures.run_git(repo_dir, "repack", "-a", "-d", "-q")
    return len(refs)


def _write_log(repository: pygit2.Repository, number: int, now_ms: int) -> tuple[str, str]:
    """Write a log of one entry, and return its ref and commit id."""
    key = Ed25519PrivateKey.from_private_bytes((number + 1).to_bytes(32, "big"))
    replica = derive_replica_id(key.public_key().public_bytes_raw())
    task = TaskAdd(title=f"task of replica {number}")
    entry = prepend_timestamp(
        now_ms << 16,
        encode_body(task.KIND, fixtures.ANN.fields(), get_body_fields(task)),
    )
    tree = repository.TreeBuilder()
    tree.insert(ENTRIES_FILE, repository.create_blob(entry + b"\n"), pygit2.GIT_FILEMODE_BLOB)
    statement = SegmentStatement(
        space=SPACE,
        replica=replica,
        first=1,
        last=1,
        hash=compute_next_hash(compute_genesis_hash(SPACE, replica), entry),
    )
    unsigned = encode_commit(
        tree=str(tree.write()),
        parents=(),
        author=format_commit_identity(replica, now_ms // 1000),
        text=format_segment_message(statement, [task.KIND]),
    )
    segment = add_commit_signature(unsigned, sign_message(key, unsigned))
    return format_log_ref(SPACE, replica), str(repository.write(pygit2.GIT_OBJECT_COMMIT, segment))
