"""Git LFS: commits contain pointers, whose content is in a separate, possibly remote, store."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.remote_errors import (
    RemoteProblem,
    classify_remote_failure,
    make_remote_failure,
)
from waggle.base.git.subprocess_git import Git
from waggle.base.git.transport import build_noninteractive_env, create_remote_job
from waggle.base.utils.process import Job, start_daemon_thread
from waggle.isolation.worktree.commits import (
    FileChange,
    get_object_sizes,
    list_file_changes,
    open_common_git,
    read_blobs,
)

POINTER_BYTES_MAX = 1024
"""The maximum size of a pointer file."""
UPLOAD_TIMEOUT_S = 3600.0
"""The time limit for one upload, even if it makes progress."""
PROGRESS_POLL_S = 0.25
OBJECTS_PER_PUSH_MAX = 400
"""Command lines are limited in length."""
_POINTER = re.compile(
    rb"version https://git-lfs\.github\.com/spec/.*^oid sha256:([0-9a-f]{64})$",
    re.DOTALL | re.MULTILINE,
)


def parse_pointer_oid(pointer: bytes) -> str | None:
    """Return the object ID in `pointer`, or None if it is not an LFS pointer."""
    match = _POINTER.match(pointer)
    return match[1].decode() if match else None


def get_store_dir(repository: Repository) -> str:
    """Return the directory in which this device stores LFS objects."""
    directory = open_common_git(repository).read_config_value("lfs.storage", "path", default="lfs")
    return os.path.join(repository.common_dir, directory, "objects")


def get_object_path(store: str, oid: str) -> str:
    """Return the path of the object `oid` in `store`."""
    return os.path.join(store, oid[:2], oid[2:4], oid)


def find_pointers(repository: Repository, files: Iterable[FileChange]) -> dict[str, str]:
    """Return the object ID, by path, of each of `files` that is an LFS pointer."""
    regular_files = [change for change in files if change.is_regular_file]
    with_sizes = zip(
        regular_files,
        get_object_sizes(repository, [change.blob for change in regular_files]),
        strict=True,
    )
    small = {change.path: change.blob for change, size in with_sizes if size <= POINTER_BYTES_MAX}
    texts = read_blobs(repository, list(small.values()))
    ids = {path: parse_pointer_oid(texts[blob]) for path, blob in small.items()}
    return {path: oid for path, oid in ids.items() if oid}


# --- uploading -----------------------------------------------------------------------------------
# git-lfs uploads from its pre-push hook, but waggle runs hooks without a network.


def push_objects(
    repository: Repository,
    remote: str,
    oids: Sequence[str],
    environ: Mapping[str, str],
    stall_s: float,
) -> RemoteProblem | None:
    """Upload LFS objects for `remote`, and return the failure or None on success.

    Give up after `stall_s` seconds without progress. A limit on the total time would keep a large
    file from ever arriving, because an upload cannot be resumed.
    """
    for start in range(0, len(oids), OBJECTS_PER_PUSH_MAX):
        batch = oids[start : start + OBJECTS_PER_PUSH_MAX]
        if failure := _run_lfs_push(repository, environ, ("--object-id", remote, *batch), stall_s):
            return failure
    return None


def push_content_of_commits(
    repository: Repository, remote: str, base: str, tip: str, environ: Mapping[str, str]
) -> None:
    """Ensure that `remote` has the LFS content of `base..tip`, or raise `unreachable`."""
    if not shutil.which("git-lfs"):
        return  # then git would not upload anything either
    has_store = os.path.isdir(get_store_dir(repository))
    if not (has_store or find_pointers(repository, list_file_changes(repository, base, tip))):
        return
    if failure := _run_lfs_push(repository, environ, (remote, tip), UPLOAD_TIMEOUT_S):
        raise WaggleError(
            "unreachable",
            f"nothing was pushed, because the Git LFS content did not reach {remote}: "
            f"{failure.text}",
            "If content is missing here, run `waggle sync` on the device that made the candidate. "
            f"Otherwise, `git lfs push {remote} {tip}` shows what to fix first.",
        )


def _run_lfs_push(
    repository: Repository, environ: Mapping[str, str], args: Sequence[str], stall_s: float
) -> RemoteProblem | None:
    if environ.get("GIT_LFS_SKIP_PUSH", "").lower() in {"1", "true", "yes", "on"}:
        return None  # as in git-lfs's own hook
    with tempfile.NamedTemporaryFile(prefix="waggle-lfs-") as progress:
        env = {**build_noninteractive_env(environ), "GIT_LFS_PROGRESS": progress.name}
        git = Git(repository.common_dir, repository.work_tree, env)
        with (
            create_remote_job(git, UPLOAD_TIMEOUT_S) as job,
            _stop_when_stalled(job, progress.fileno(), stall_s) as stalled,
        ):
            result = job.run(git.build_command(("lfs", "push", *args)))
    if result.status == 0:
        return None
    if stalled.is_set():
        return make_remote_failure("slow", f"the upload made no progress for {stall_s:g} s")
    output = f"{result.stdout.decode(errors='replace')}\n{result.stderr}"
    return classify_remote_failure(output, result.status)


@contextmanager
def _stop_when_stalled(job: Job, progress_fd: int, stall_s: float) -> Iterator[threading.Event]:
    """Stop `job` and set the yielded event if the progress file stops growing for `stall_s`."""
    finished, stalled = threading.Event(), threading.Event()

    def watch() -> None:
        size, quiet_s = 0, 0.0
        while quiet_s < stall_s:
            if finished.wait(PROGRESS_POLL_S):
                return
            previous, size = size, os.fstat(progress_fd).st_size
            quiet_s = 0.0 if size > previous else quiet_s + PROGRESS_POLL_S
        stalled.set()
        job.stop()

    watcher = start_daemon_thread(watch)
    try:
        yield stalled
    finally:
        finished.set()
        watcher.join()
