"""Notice that the target branch is gone from its remote, and follow a renamed default branch.

git keeps a deleted branch's tracking ref until someone prunes it, and forgets the branch once
someone has. The store therefore remembers the branches that waggle has seen on the remote.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Literal

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.git.transport import build_noninteractive_env, create_remote_job
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.base.utils.process import ProcessResult
from waggle.base.utils.text import sanitize_line

TRANSFER_TIMEOUT_S = 900.0
"""The time limit for a push or fetch."""
_SEEN_FILE = "target-branches.json"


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
    git = Git(repository.common_dir, environ=build_noninteractive_env(environ))
    with create_remote_job(git, TRANSFER_TIMEOUT_S) as job:
        return job.run(git.build_command(args))


def fetch_branch(
    repository: Repository, remote: str, name: str, environ: Mapping[str, str], *options: str
) -> Literal["fetched", "gone", "failed"]:
    """Update a branch's tracking ref. It is `gone` only if the remote says that it lacks it."""
    spec = f"+refs/heads/{name}:refs/remotes/{remote}/{name}"
    options += ("--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-maintenance")
    result = run_transfer(repository, environ, "fetch", *options, "--refmap=", remote, spec)
    if result.status == 0:
        return "fetched"
    return "gone" if "find remote ref" in result.stderr else "failed"


def has_branch_changed(
    repository: Repository, remote: str, name: str, commit: str, environ: Mapping[str, str]
) -> bool:
    """Return whether `remote` answers, and its branch is gone or no longer at `commit`."""
    ref = f"refs/heads/{name}"
    result = run_transfer(repository, environ, "ls-remote", "--heads", remote, ref)
    rows = result.stdout.decode(errors="replace").split("\n")
    return result.status == 0 and f"{commit}\t{ref}" not in rows


def list_remote_branches(
    repository: Repository, remote: str, environ: Mapping[str, str]
) -> RemoteBranches:
    """Ask `remote` for its branches. There are none if it does not answer."""
    result = run_transfer(
        repository, environ, "ls-remote", "--symref", remote, "HEAD", "refs/heads/*"
    )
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
    return read_cache_file(os.path.join(store_dir, _SEEN_FILE), dict[str, SeenBranch]) or {}


def record_seen_branch(store_dir: str, ref: str, commit: str, *, is_default: bool) -> None:
    """Remember that the branch with the tracking ref `ref` is at `commit`."""
    seen = load_seen_branches(store_dir)
    was_default = is_default or (ref in seen and seen[ref].was_default)
    branch = SeenBranch(commit=commit, was_default=was_default)
    if seen.get(ref) != branch and os.path.isdir(store_dir):
        path = os.path.join(store_dir, _SEEN_FILE)
        write_cache_file(path, msgspec.json.encode({**seen, ref: branch}))


def make_branch_gone_error(
    remote: str, name: str, last_commit: str, branches: RemoteBranches
) -> WaggleError:
    """Return the error for a target branch that `remote` no longer has."""
    other = sanitize_line(branches.likely_target) or "BRANCH"
    next_step = (
        f"Name the branch to use: `waggle work --onto {other}`, `waggle next {other}` or "
        f"`waggle land {other}`. `waggle task edit TASK --onto {other}` moves a task there."
    )
    if last_commit:
        next_step += (
            f" To restore it, run `git push {remote} {last_commit[:12]}:refs/heads/{name}`."
        )
    return WaggleError(
        "not_found",
        f"branch {name} no longer exists on {remote}: it was renamed or deleted; nothing landed",
        next_step,
    )
