"""Fetch and push with the user's git executable.

Every call has a timeout that also terminates its child processes. All functions are thread-safe.

The user's credentials, proxies, ssh and host settings apply. Git never prompts, and the user's
hooks do not run.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.local_listings import list_unless_unchanged
from waggle.base.git.locate import LOG_REF_PREFIX
from waggle.base.git.remote import (
    UNKNOWN_REFS_MAX,
    LocalState,
    Mirror,
    RejectedRef,
    Remote,
    compute_mirror_after_fetch,
    list_log_refs,
    select_archive_refs,
)
from waggle.base.git.remote_errors import (
    REMOTE_WIDE_KINDS,
    RemoteProblem,
    classify_remote_failure,
    make_remote_failure,
)
from waggle.base.git.small_packs import consolidate_small_packs
from waggle.base.git.subprocess_git import EMPTY_TREE, Git, make_git_unavailable_error
from waggle.base.utils.process import Job, JobGroup, ProcessResult

if TYPE_CHECKING:
    from waggle.base.git.libgit2 import Objects


_CONFIG_ARGS = (
    "-c",
    "fetch.fsckObjects=true",
    # Make git stream larger files: 100 MB of zeros take only 100 KB to transfer.
    "-c",
    "core.bigFileThreshold=16m",
    # A minute of silence means a dead connection, because git hosts send a keepalive every 5 s
    # (uploadpack.keepAlive, receive.keepAlive). This also stops a git process that was orphaned
    # when waggle was killed.
    "-c",
    "http.lowSpeedLimit=1",
    "-c",
    "http.lowSpeedTime=60",
)
FETCH_ARGS = (
    "fetch",
    "--quiet",
    "--no-prune",
    "--no-tags",
    "--no-write-fetch-head",
    "--no-auto-maintenance",
    "--no-recurse-submodules",
    "--no-filter",  # a partial clone needs waggle's files in full
    "--refmap=",  # do not update the user's remote-tracking refs
)
PUSH_ARGS = (
    "push",
    "--porcelain",
    "--no-verify",
    "--no-signed",
    "--no-follow-tags",
    "--recurse-submodules=no",
)


def build_noninteractive_env(environ: Mapping[str, str]) -> dict[str, str]:
    """Return an environment in which git and ssh never prompt for credentials.

    Git has no terminal (utils/process.py), but with a display both programs would open a dialog on
    every sync, once a minute. ssh's `BatchMode` would prevent that too, but only by overriding the
    user's `core.sshCommand`. Credential helpers, ssh-agent and GIT_ASKPASS keep working, and so
    does SSH_ASKPASS if the user has set SSH_ASKPASS_REQUIRE.
    """
    env = {"GCM_INTERACTIVE": "never", **environ}
    if "SSH_ASKPASS_REQUIRE" not in env:
        env.pop("SSH_ASKPASS", None)
        env["SSH_ASKPASS_REQUIRE"] = "never"
    return env


def build_remote_config_args(remote: Remote) -> list[str]:
    """Return the `-c` options for a remote, which is either configured in git or a URL.

    A URL may come from an untrusted source, so it must never run a command (`ext::sh -c ...`),
    whatever the user allows for configured remotes.
    """
    is_named_remote = remote.location == remote.name and not os.path.isabs(remote.location)
    if not is_named_remote or set(remote.location) & set(":="):
        return [*_CONFIG_ARGS, "-c", "protocol.ext.allow=never"]
    return [*_CONFIG_ARGS, "-c", f"remote.{remote.name}.mirror=false"]


def parse_push_porcelain(stdout: str, stderr: str) -> dict[str, RemoteProblem | None]:
    """Parse `git push --porcelain` into a map from remote ref to its failure, or None if pushed."""
    outcomes: dict[str, RemoteProblem | None] = {}
    for row in stdout.split("\n"):
        flag, tab, rest = row.partition("\t")
        if not tab or flag not in {" ", "*", "=", "!", "+", "-"}:
            continue
        refspec, _, summary = rest.partition("\t")
        name = refspec.partition(":")[2]
        if flag == "!":
            outcomes[name] = classify_remote_failure(
                f"{stderr}\n{summary}" if _is_rejection_reason_in_stderr(summary) else summary, 1
            )
        else:
            outcomes[name] = None
    return outcomes


def classify_push_failure(result: ProcessResult) -> RemoteProblem:
    """Return why a `git push --porcelain` failed: the first ref's failure, or else git's own."""
    outcomes = parse_push_porcelain(result.stdout.decode(errors="replace"), result.stderr)
    failure = next(filter(None, outcomes.values()), None)
    return failure or classify_remote_failure(result.stderr, result.status)


def _is_rejection_reason_in_stderr(summary: str) -> bool:
    """Return whether the actual reason for a rejection is in the host's stderr output."""
    return "declined" in summary or "remote rejected" in summary or "failure" in summary


ULIMIT_BLOCK_BYTES = 512
"""The unit of `ulimit -f` (POSIX, "ulimit"). Old shells, such as bash 3.2, may use twice that."""


def wrap_with_file_size_limit(argv: Sequence[str], file_bytes_max: int) -> list[str]:
    """Wrap `argv` so that it cannot write files above `file_bytes_max`."""
    blocks = str(file_bytes_max // ULIMIT_BLOCK_BYTES)
    return ["sh", "-c", 'ulimit -f "$0" && exec "$@"', blocks, *argv]


def remove_truncated_packs(common_dir: str, file_bytes_max: int) -> None:
    """Remove temporary packs whose size is exactly the file size limit."""
    truncated_size = file_bytes_max // ULIMIT_BLOCK_BYTES * ULIMIT_BLOCK_BYTES
    truncated_sizes = {truncated_size, 2 * truncated_size}  # see ULIMIT_BLOCK_BYTES
    for entry in os.scandir(os.path.join(common_dir, "objects", "pack")):
        if entry.name.startswith("tmp_pack_") and entry.stat().st_size in truncated_sizes:
            os.remove(entry.path)


FETCH_SIZE_FACTOR = 10
"""One fetch may transfer this many times the size limit of an entry's content."""
FETCH_ATTEMPTS_MAX = 5
"""How often a fetch starts again because the logs that it wanted have just been archived."""
_REF_GONE = "find remote ref"
REFS_MAX = 1000
"""The maximum number of refs per fetch or push, because command lines are limited in length."""


HOST_LAG_S = 5.0
"""How long a host may keep serving stale refs after acknowledging a push."""
HOST_LAG_POLLS = 10
"""How many times the host is polled during that time."""


class _ArchiveChangedError(Exception):
    """Refs that a fetch had listed were moved into an archive before it got to them."""


class FetchResult(Struct, frozen=True, kw_only=True):
    """The result of a fetch. The mirror reflects the remote unless there is a failure."""

    failure: RemoteProblem | None
    mirror: Mirror = Mirror()
    other_prefix: str = ""
    """The prefix under which the remote has logs, if it has none under the configured prefix."""


class RefPushResult(Struct, frozen=True, kw_only=True):
    """The result of pushing one ref."""

    oid: str
    """The object that was pushed, or "" for a deletion."""
    failure: RemoteProblem | None
    """Why the ref was not updated, or None if it was updated or already up to date."""


class PushResult(Struct, frozen=True, kw_only=True):
    """The result of a push: an outcome for each ref, or a failure of the whole push."""

    failure: RemoteProblem | None
    refs: Mapping[str, RefPushResult]


class Transport:
    """Fetches and pushes for one repository, with a timeout of `timeout_s` seconds per call."""

    def __init__(
        self,
        common_dir: str,
        environ: Mapping[str, str],
        timeout_s: float,
    ) -> None:
        self._git = Git(common_dir, environ=build_noninteractive_env(environ))
        self._timeout_s = timeout_s
        self._jobs: set[Job] = set()
        self._cancelled = False

    def fetch(
        self, remote: Remote, ref_dirs: Sequence[str], local_state: LocalState
    ) -> FetchResult:
        """Fetch the refs under `ref_dirs` that have changed, up to the limits for one fetch.

        No local refs are written. Git verifies the objects. If one is invalid, missing or too
        large, the affected refs are identified and skipped, and the rest are fetched.
        """
        for _ in range(FETCH_ATTEMPTS_MAX):
            with suppress(_ArchiveChangedError):  # the new archive has the logs
                return self._fetch_once(remote, ref_dirs, local_state)
        failure = make_remote_failure("busy", "other devices are archiving logs at the same time")
        return FetchResult(failure=failure, mirror=local_state.mirror)

    def _fetch_once(
        self, remote: Remote, ref_dirs: Sequence[str], local_state: LocalState
    ) -> FetchResult:
        with self._open_job() as job:
            advertised = self._list_refs(job, remote, ref_dirs)
            if isinstance(advertised, RemoteProblem):
                return FetchResult(failure=advertised, mirror=local_state.mirror)
            other_prefix = (
                "" if advertised else self._find_other_prefix_with_logs(job, remote, ref_dirs)
            )
            planned = compute_mirror_after_fetch(local_state, advertised, ref_dirs)
            wanted = self._find_refs_to_fetch(local_state.mirror, planned, ref_dirs)
            archives = select_archive_refs(advertised, ref_dirs)

            def fetch_batch(names: Sequence[str]) -> RemoteProblem | None:
                # An archive stands for many logs, which cannot be fetched separately.
                factor = UNKNOWN_REFS_MAX if archives.keys() >= {*names} else FETCH_SIZE_FACTOR
                failure = self._fetch_refs(job, remote, factor * local_state.entry_bytes, names)
                if failure is not None and _REF_GONE in failure.text:
                    current = self._list_refs(job, remote, ref_dirs)
                    if _were_refs_archived(advertised, current, ref_dirs):
                        raise _ArchiveChangedError
                return failure

            outcome = fetch_with_bisection(fetch_batch, wanted)
        with suppress(WaggleError):  # disk full or concurrent sync; the next sync retries
            consolidate_small_packs(self._git)
        rejected = {
            name: RejectedRef(planned.refs[name], reason)
            for name, reason in outcome.rejected.items()
        }
        unfetched = {
            name: local_state.mirror.refs.get(name, "")
            for name in {*wanted} - outcome.fetched - {*rejected}
        }
        mirror = planned.with_refs_marked_bad(rejected).with_updated_refs(unfetched)
        return FetchResult(failure=outcome.failure, mirror=mirror, other_prefix=other_prefix)

    def _find_other_prefix_with_logs(
        self, job: Job, remote: Remote, ref_dirs: Sequence[str]
    ) -> str:
        """Return the other prefix under which the remote has logs, or ""."""
        for prefix in LOG_REF_PREFIXES:
            other_dirs = [
                ref_dir.replace(f"{remote.prefix}/", f"{prefix}/") for ref_dir in ref_dirs
            ]
            remote_refs = (
                {} if prefix == remote.prefix else self._list_refs(job, remote, other_dirs)
            )
            if not isinstance(remote_refs, RemoteProblem) and list_log_refs(
                Mirror(refs=remote_refs), other_dirs
            ):
                return prefix
        return ""

    def _find_refs_to_fetch(
        self, before: Mirror, planned: Mirror, ref_dirs: Sequence[str]
    ) -> list[str]:
        """Return the refs that have changed or whose commits are no longer present locally."""
        names = list_log_refs(planned, ref_dirs)
        unchanged_oids = [
            planned.refs[name] for name in names if before.refs.get(name) == planned.refs[name]
        ]
        present_oids = self._git.filter_present_objects(unchanged_oids)
        return [name for name in names if planned.refs[name] not in present_oids]

    def _fetch_refs(
        self, job: Job, remote: Remote, bytes_max: int, names: Sequence[str]
    ) -> RemoteProblem | None:
        args = (*FETCH_ARGS, "--", remote.location, *names)
        status, _, stderr = self._run_git(job, remote, args, bytes_max)
        failure = None if status == 0 else classify_remote_failure(stderr, status)
        if failure is None or failure.kind != "large":
            return failure
        remove_truncated_packs(self._git.git_dir, bytes_max)
        return make_remote_failure("large", f"the fetch exceeds the limit of {bytes_max} bytes")

    def list_refs(self, remote: Remote, ref_dirs: Sequence[str]) -> dict[str, str] | RemoteProblem:
        """Return the object id of each remote ref under `ref_dirs` that has a printable name."""
        with self._open_job() as job:
            return self._list_refs(job, remote, ref_dirs)

    def _list_refs(
        self, job: Job, remote: Remote, ref_dirs: Sequence[str]
    ) -> dict[str, str] | RemoteProblem:
        patterns = [f"{ref_dir}*" for ref_dir in ref_dirs]
        args = ("ls-remote", "--refs", "--quiet", "--", remote.location, *patterns)
        run_ls_remote = partial(self._run_git, job, remote, args)
        if all(ref_dir.endswith("/") for ref_dir in ref_dirs):  # not the start of a name
            result = list_unless_unchanged(self._git, remote.location, ref_dirs, run_ls_remote)
        else:
            result = run_ls_remote()
        status, stdout, stderr = result
        if status != 0:
            return classify_remote_failure(stderr, status)
        # A ref name may contain any non-control byte, so split only on \n.
        rows = (row.partition(b"\t") for row in stdout.split(b"\n"))
        names = ((name.decode("ascii", "backslashreplace"), oid) for oid, _, name in rows)
        return {name: oid.decode() for name, oid in names if name.startswith(tuple(ref_dirs))}

    def push(
        self,
        remote: Remote,
        refs: Mapping[str, str],
        expected_oids: Mapping[str, str] | None = None,
    ) -> PushResult:
        """Push `refs` (ref name to commit id), each independently and fast-forward only.

        A commit id prefixed with `+` is force-pushed, and an empty one deletes the ref. Refs in
        `expected_oids` may be replaced or deleted as long as they still have the given value. At
        most REFS_MAX refs are pushed; the rest are left for the next call.
        """
        wanted = dict(list(refs.items())[:REFS_MAX])
        refspecs = [f"{oid}:{name}" for name, oid in wanted.items()]
        leases = [
            f"--force-with-lease={name}:{oid}"
            for name, oid in (expected_oids or {}).items()
            if name in wanted
        ]
        args = (*PUSH_ARGS, *leases, "--", remote.location, *refspecs)
        with self._open_job() as job:
            result = self._push_refs(job, remote, args, wanted)
            if self._delete_blocking_refs(job, remote, result):
                result = self._push_refs(job, remote, args, wanted)
        return result

    def _push_refs(
        self, job: Job, remote: Remote, args: Sequence[str], wanted: Mapping[str, str]
    ) -> PushResult:
        status, stdout, stderr = self._run_git(job, remote, args)
        outcomes = {
            name: RefPushResult(oid=wanted[name], failure=failure)
            for name, failure in parse_push_porcelain(
                stdout.decode(errors="replace"), stderr
            ).items()
            if name in wanted
        }
        failure = classify_remote_failure(stderr, status) if status != 0 and not outcomes else None
        return PushResult(failure=failure, refs=outcomes)

    def _delete_blocking_refs(self, job: Job, remote: Remote, result: PushResult) -> bool:
        """Delete remote refs named like a space, which block its logs. Return whether any were.

        Anyone with push access could otherwise lock everyone out with such a ref. Branches are
        never deleted, because they belong to the user.
        """
        blocking_names = {
            name.rpartition("/")[0]
            for name, outcome in result.refs.items()
            if outcome.failure
            and outcome.failure.kind == "layout"
            and name.startswith(f"{LOG_REF_PREFIX}/")
        }
        if not blocking_names:
            return False
        _, stdout, _ = self._run_git(
            job, remote, ("ls-remote", "--refs", "--", remote.location, *blocking_names)
        )
        rows = (row.partition("\t") for row in stdout.decode(errors="replace").split("\n"))
        remote_refs = {name: oid for oid, _, name in rows if name in blocking_names}
        leases = [f"--force-with-lease={name}:{oid}" for name, oid in remote_refs.items()]
        deletions = [f":{name}" for name in remote_refs]
        return bool(deletions) and (
            self._run_git(job, remote, (*PUSH_ARGS, *leases, "--", remote.location, *deletions))[0]
            == 0
        )

    def detect_hidden_ref(self, remote: Remote, name: str) -> RemoteProblem | None:
        """Return a failure if the remote accepted the ref `name` but does not advertise it."""
        for polls_left in reversed(range(HOST_LAG_POLLS)):
            remote_refs = self.list_refs(remote, [name])
            if isinstance(remote_refs, RemoteProblem) or name in remote_refs:
                return None
            time.sleep(HOST_LAG_S / HOST_LAG_POLLS if polls_left else 0)
        return make_remote_failure(
            "layout",
            f"the remote accepted the ref {name}, but does not allow fetching it, so other "
            "devices cannot get it",
        )

    def delete_probe_ref(self, remote: Remote, name: str) -> bool:
        """Delete a probe ref (never a log) on the remote and return whether that succeeded."""
        with self._open_job() as job:
            return (
                self._run_git(job, remote, (*PUSH_ARGS, "--", remote.location, f":{name}")).status
                == 0
            )

    def run_command(self, args: Sequence[str], timeout_s: float | None = None) -> ProcessResult:
        """Run any git command that contacts a remote, optionally with another time limit."""
        with self._open_job(timeout_s) as job:
            return job.run(self._git.build_command(args))

    def cancel(self) -> None:
        """Terminate all running git processes and prevent new ones from starting."""
        self._cancelled = True
        for job in self._jobs.copy():
            job.stop()

    @contextmanager
    def _open_job(self, timeout_s: float | None = None) -> Iterator[Job]:
        """Yield a job with its own timeout. Raise `interrupted` if `cancel` was called."""
        with create_remote_job(self._git, timeout_s or self._timeout_s) as job:
            self._jobs.add(job)  # before the check, so that `cancel` cannot miss it
            try:
                if self._cancelled:
                    raise WaggleError(
                        "interrupted", "the sync was interrupted", "Run `waggle sync` again."
                    )
                yield job
            finally:
                self._jobs.discard(job)

    def _run_git(
        self, job: Job, remote: Remote, args: Sequence[str], file_bytes_max: int = 0
    ) -> ProcessResult:
        return run_remote_command(job, self._git, remote, args, file_bytes_max)


REMOTE_JOBS = JobGroup()
"""This process's jobs that contact a remote. A worker that must exit interrupts them."""


def _were_refs_archived(
    before: Mapping[str, str], after: Mapping[str, str] | RemoteProblem, ref_dirs: Sequence[str]
) -> bool:
    """Return whether refs have disappeared between two listings of a remote with an archive."""
    if isinstance(after, RemoteProblem):
        return False
    return bool(select_archive_refs(after, ref_dirs) and before.keys() - after.keys())


def create_remote_job(git: Git, timeout_s: float) -> Job:
    """Create a job for git commands that contact the repository's remotes."""
    # A remote's path may be relative to the working tree, or to the repository if it is bare.
    parent_dir, name = os.path.split(git.git_dir.rstrip(os.sep))
    return Job(parent_dir if name == ".git" else git.git_dir, git.environ, timeout_s, REMOTE_JOBS)


def run_remote_command(
    job: Job, git: Git, remote: Remote, args: Sequence[str], file_bytes_max: int = 0
) -> ProcessResult:
    """Run git with the options for `remote`. Raise `environment` if git is not installed.

    `file_bytes_max` limits the size of the files that git may write; 0 means no limit.
    """
    command = git.build_command([*build_remote_config_args(remote), *args])
    try:
        return job.run(
            wrap_with_file_size_limit(command, file_bytes_max) if file_bytes_max else command
        )
    except OSError as error:
        raise make_git_unavailable_error(error) from error


class PartialFetch(Struct, frozen=True, kw_only=True):
    """The result of fetching refs in batches."""

    failure: RemoteProblem | None
    """A failure that is not specific to one ref, after which the remaining refs were not tried."""
    fetched: frozenset[str]
    """The refs that were fetched."""
    rejected: Mapping[str, RemoteProblem]
    """The refs that git rejected, with the reason for each."""


def fetch_with_bisection(
    fetch: Callable[[Sequence[str]], RemoteProblem | None], wanted: Sequence[str]
) -> PartialFetch:
    """Fetch refs in batches, bisecting each batch that fails.

    One invalid, missing or oversized object fails the whole fetch. Finding the affected log takes
    one more fetch for each halving.
    """
    fetched: set[str] = set()
    rejected: dict[str, RemoteProblem] = {}
    busy_failure: RemoteProblem | None = None
    batches = [wanted[start : start + REFS_MAX] for start in range(0, len(wanted), REFS_MAX)][::-1]
    while batches:
        names = batches.pop()
        failure = fetch(names)
        if failure is None:
            fetched.update(names)
        elif failure.kind in REMOTE_WIDE_KINDS:
            return PartialFetch(failure=failure, fetched=frozenset(fetched), rejected=rejected)
        elif len(names) > 1:
            half = len(names) // 2
            batches += [names[half:], names[:half]]
        elif failure.kind == "busy":
            busy_failure = failure
        elif _REF_GONE not in failure.text:  # otherwise the ref was just deleted
            rejected[names[0]] = failure
    return PartialFetch(failure=busy_failure, fetched=frozenset(fetched), rejected=rejected)


LOG_REF_PREFIXES = (LOG_REF_PREFIX, "refs/heads/waggle")
"""The prefixes for logs in order of preference. Branches would clutter branch listings."""
_PROBE_IDENTITY = b"waggle <probe@waggle.invalid> 0 +0000"


class PrefixSupport(Struct, frozen=True, kw_only=True):
    """Whether a remote accepts refs under a prefix."""

    prefix: str
    failure: RemoteProblem | None
    """Why the prefix cannot be used, or None if it can."""
    leftover_ref: str | None
    """The probe ref, if the host did not allow deleting it."""


def probe_ref_prefixes(
    transport: Transport, objects: Objects, remote: Remote, entropy: Callable[[int], bytes]
) -> list[PrefixSupport]:
    """Test each ref prefix on a remote by pushing an empty commit and deleting it again.

    Nothing is left on the remote unless the host forbids deleting refs.
    """
    tree = objects.write_tree({})
    assert tree == EMPTY_TREE  # noqa: S101 - git's well-known id
    commit = objects.write_commit(
        encode_commit(tree=tree, parents=(), author=_PROBE_IDENTITY, text="probe\n")
    )
    name = f"probe-{entropy(8).hex()}"
    return [
        _probe_prefix(transport, msgspec.structs.replace(remote, prefix=prefix), name, commit)
        for prefix in dict.fromkeys((*LOG_REF_PREFIXES, remote.prefix))
    ]


def _probe_prefix(transport: Transport, remote: Remote, name: str, commit: str) -> PrefixSupport:
    ref = f"{remote.prefix}/{name}"
    result = transport.push(remote, {ref: commit})
    outcome = result.refs.get(ref)
    failure = result.failure or (outcome.failure if outcome else None)
    if failure is not None:
        return PrefixSupport(prefix=remote.prefix, failure=failure, leftover_ref=None)
    hidden_failure = transport.detect_hidden_ref(remote, ref)
    leftover_ref = None if transport.delete_probe_ref(remote, ref) else ref
    return PrefixSupport(prefix=remote.prefix, failure=hidden_failure, leftover_ref=leftover_ref)
