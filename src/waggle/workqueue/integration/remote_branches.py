"""Notice that the target branch is gone from its remote, and follow a renamed default branch.

git keeps a deleted branch's tracking ref until someone prunes it, and forgets the branch once
someone has. The store therefore remembers the branches that waggle has seen on the remote.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Literal

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.local_listings import list_unless_unchanged
from waggle.base.git.locate import Repository
from waggle.base.git.remote_errors import RemoteProblem, classify_remote_failure
from waggle.base.git.transport import Transport
from waggle.base.utils import local_files
from waggle.base.utils.process import ProcessResult
from waggle.base.utils.text import sanitize_line
from waggle.core.log.journal.wakeup import wake_watchers
from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.worker_notes import decode_worker_notes

TRANSFER_TIMEOUT_S = 900.0
"""The time limit for a push or fetch."""
STALL_S = 10.0
"""A remote that takes longer than this is not waited for by work that can do without it."""
LIST_TIMEOUT_S = 120.0
"""The time limit for asking where a branch is."""
FetchOutcome = Literal["fetched", "gone", "failed"]


class SeenBranch(Struct, frozen=True, kw_only=True):
    """What is known about a branch from the time when the remote had it."""

    commit: str
    was_default: bool


class RemoteBranches(Struct, frozen=True, kw_only=True):
    """The branches that a remote has now, except waggle's own."""

    names: tuple[str, ...]
    default: str
    """The branch that the remote's HEAD names, or "" if that does not exist."""

    @property
    def likely_target(self) -> str:
        """The default branch, or else the only one, or else ""."""
        return self.default or (self.names[0] if len(self.names) == 1 else "")


def run_transfer(repository: Repository, environ: Mapping[str, str], *args: str) -> ProcessResult:
    """Run a git command that contacts a remote, without prompts and with a time limit."""
    return Transport(repository.common_dir, environ, TRANSFER_TIMEOUT_S).run_command(args)


def fetch_branch(
    repository: Repository, remote: str, name: str, environ: Mapping[str, str], *options: str
) -> FetchOutcome:
    """Update a branch's tracking ref. It is `gone` only if the remote says that it lacks it."""
    transport = Transport(repository.common_dir, environ, TRANSFER_TIMEOUT_S)
    return _fetch_with(transport, remote, name, options)


def fetch_branch_if_moved(
    transport: Transport, repository: Repository, remote: str, name: str
) -> FetchOutcome:
    """List a branch within the time limit of `transport`, and fetch it unless it is unchanged."""
    git = open_common_git(repository)
    commit = git.find_commit(f"refs/remotes/{remote}/{name}")
    if commit:
        ref = f"refs/heads/{name}"
        run_ls_remote = partial(transport.run_command, ("ls-remote", "--heads", remote, ref))
        result = list_unless_unchanged(git, remote, [ref], run_ls_remote)
        if result.status != 0:
            return "failed"
        if f"{commit}\t{ref}" in result.stdout.decode(errors="replace").split("\n"):
            return "fetched"
    return _fetch_with(transport, remote, name, ())


def try_fetch_branch(
    repository: Repository, remote: str, name: str, environ: Mapping[str, str]
) -> RemoteProblem | None:
    """Update a branch's tracking ref, and return the failure or None on success."""
    transport = Transport(repository.common_dir, environ, TRANSFER_TIMEOUT_S)
    result = _run_fetch(transport, remote, name, ())
    if result.status == 0:
        return None
    return classify_remote_failure(result.stderr, result.status)


def _fetch_with(
    transport: Transport, remote: str, name: str, options: Sequence[str]
) -> FetchOutcome:
    result = _run_fetch(transport, remote, name, options)
    if result.status == 0:
        return "fetched"
    return "gone" if "find remote ref" in result.stderr else "failed"


def _run_fetch(
    transport: Transport, remote: str, name: str, options: Sequence[str]
) -> ProcessResult:
    spec = f"+refs/heads/{name}:refs/remotes/{remote}/{name}"
    quiet = ("--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-maintenance")
    arguments = ("fetch", *options, *quiet, "--refmap=", remote, spec)
    return transport.run_command(arguments, TRANSFER_TIMEOUT_S)


def poll_worker_targets(space: LocalSpace, transport: Transport, notes: Sequence[bytes]) -> None:
    """Fetch the targets in the `notes` of running workers, and wake those if any has moved."""
    git = open_common_git(space.repository)
    targets = {(note.remote, note.branch) for note in decode_worker_notes(notes) if note.remote}
    for remote, name in sorted(targets):
        ref = f"refs/remotes/{remote}/{name}"
        before = git.find_commit(ref)
        # The worker finds out about a failure itself, before it lands anything.
        fetch_branch_if_moved(transport, space.repository, remote, name)
        if git.find_commit(ref) != before:
            wake_watchers(space.store_dir)


def list_remote_branches(
    repository: Repository,
    remote: str,
    environ: Mapping[str, str],
    timeout_s: float = TRANSFER_TIMEOUT_S,
) -> RemoteBranches:
    """Ask `remote` for its branches. There are none if it does not answer."""
    transport = Transport(repository.common_dir, environ, timeout_s)
    result = transport.run_command(("ls-remote", "--symref", remote, "HEAD", "refs/heads/*"))
    names, default = list[str](), ""
    for row in result.stdout.decode(errors="replace").split("\n"):
        value, _, ref = row.partition("\t")
        if value.startswith("ref: "):
            default = value.removeprefix("ref: refs/heads/") if ref == "HEAD" else default
        elif ref.startswith("refs/heads/") and not ref.startswith("refs/heads/waggle"):
            names.append(ref.removeprefix("refs/heads/"))
    return RemoteBranches(names=tuple(names), default=default if default in names else "")


def load_seen_branches(store_dir: str) -> dict[str, SeenBranch]:
    """Return the branches that were targets on a remote, by the name of their tracking ref."""
    return local_files.SEEN_BRANCHES.load(store_dir, dict[str, SeenBranch]) or {}


def record_seen_branch(store_dir: str, ref: str, commit: str, *, is_default: bool) -> None:
    """Remember that the branch with the tracking ref `ref` is at `commit`."""
    seen = load_seen_branches(store_dir)
    was_default = is_default or (ref in seen and seen[ref].was_default)
    branch = SeenBranch(commit=commit, was_default=was_default)
    if seen.get(ref) != branch and os.path.isdir(store_dir):
        local_files.SEEN_BRANCHES.save(store_dir, {**seen, ref: branch})


def make_branch_gone_error(
    remote: str, name: str, last_commit: str, branches: RemoteBranches
) -> WaggleError:
    """Return the error for a target branch that `remote` no longer has."""
    other = sanitize_line(branches.likely_target) or "BRANCH"
    next_step = (
        f"To use another branch, name it in the command: `waggle work --onto {other}`, `waggle "
        f"next {other}` or `waggle land {other}`. To move a task to that branch, run `waggle task "
        f"edit TASK --onto {other}`."
    )
    if last_commit:
        next_step += (
            f" To restore {name} instead, run `git push {remote} "
            f"{last_commit[:12]}:refs/heads/{name}`."
        )
    return WaggleError(
        "not_found",
        f"the branch {name} no longer exists on {remote}, so nothing can land on it. It was "
        "renamed or deleted",
        next_step,
    )
