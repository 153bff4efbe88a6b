"""Branches for pull requests: waggle creates them, and updates only those that are still its own.

A branch is waggle's own while it points at a commit that this device put there.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.files import read_note, write_private
from waggle.git.host import job_at, unattended
from waggle.git.locate import Repository
from waggle.git.program import Git
from waggle.work.target import PUSH_S, Target, checked_out, find_commit, push
from waggle.worktree.commits import main_git

_NOTE = "pull-request-branches.json"
_COMMITS_MAX = 20
"""How many of a branch's past commits are remembered: a push may have failed, or seemed to."""
_DERIVED_BRANCHES = ("waggle/next", "waggle/review")
"""These may be pushed, but the local ones always show the queue."""


class PullRequestBranch(Struct, frozen=True, kw_only=True):
    """A branch name and the commits that it has now; "" where it does not exist."""

    name: str
    remote: str | None
    local_commit: str
    remote_commit: str

    @property
    def ref(self) -> str:
        """The full name."""
        return f"refs/heads/{self.name}"

    @property
    def commit(self) -> str | None:
        """The commit that reviewers see, or None if the branch is new."""
        return (self.remote_commit if self.remote else self.local_commit) or None


def check_branch_name(repository: Repository, name: str) -> None:
    """Raise `invalid` unless git accepts `name` for a branch."""
    if main_git(repository).call("check-ref-format", f"refs/heads/{name}", ok=(0, 1))[0]:
        raise WaggleError(
            "invalid",
            f"{name!r} is not a valid branch name; nothing was pushed",
            "Choose a name such as `waggle/night`.",
        )


def find_own_branch(
    repository: Repository, target: Target, name: str, tip: str, environ: Mapping[str, str]
) -> PullRequestBranch:
    """Look up the branch `name`. Raise `would_lose` unless it is new, at `tip`, or waggle's own."""
    if name == target.name:
        raise WaggleError(
            "would_lose",
            f"{name} is the target branch; it was not touched",
            "Run `waggle land` to move it, or choose another name.",
        )
    ref, pushed = f"refs/heads/{name}", _read_pushed(repository).get(name, [])
    local = "" if name in _DERIVED_BRANCHES else find_commit(main_git(repository), ref)
    remote = _find_remote_commit(repository, target.remote, ref, environ) if target.remote else ""
    if remote is None:  # the lease still protects it, and the push will say what is wrong
        remote = local if local in pushed else ""
    for place, commit in (("in this repository", local), (f"on {target.remote}", remote)):
        if commit and commit != tip and commit not in pushed:
            raise WaggleError(
                "would_lose",
                f"branch {name} {place} is at {commit[:12]}, which `waggle land` on this device"
                " did not put there; it was not touched",
                "Choose another name.",
            )
    return PullRequestBranch(
        name=name, remote=target.remote, local_commit=local, remote_commit=remote
    )


def _find_remote_commit(
    repository: Repository, remote: str, ref: str, environ: Mapping[str, str]
) -> str | None:
    """Return the commit of `ref` on `remote`, "" if it has none, or None if it does not answer."""
    git = Git(repository.common_dir, environ=unattended(environ))
    with job_at(git, PUSH_S) as job:
        done = job.run(git.command(("ls-remote", remote, ref)))
    rows = (row.partition("\t") for row in done.out.decode(errors="replace").splitlines())
    found = next((commit for commit, _, name in rows if name == ref), "")
    return found if done.status == 0 else None


def update_branch(
    repository: Repository, branch: PullRequestBranch, commit: str, environ: Mapping[str, str]
) -> None:
    """Point `branch` at `commit`, here and on its remote, unless somebody has moved it since."""
    moves_here = branch.name not in _DERIVED_BRANCHES and branch.local_commit != commit
    if moves_here and (directory := checked_out(repository, branch.ref)):
        raise WaggleError(
            "would_lose",
            f"branch {branch.name} is checked out in {directory}; it was not touched",
            "Switch to another branch there and repeat the command, or choose another name.",
        )
    pushed = _read_pushed(repository)
    known = (*pushed.get(branch.name, [])[-_COMMITS_MAX:], branch.remote_commit, commit)
    pushed[branch.name] = list(dict.fromkeys(filter(None, known)))
    write_private(os.path.join(repository.store_dir, _NOTE), msgspec.json.encode(pushed).decode())
    if moves_here:
        main_git(repository).run("update-ref", branch.ref, commit, branch.local_commit)
    if branch.remote is None:
        return
    lease = f"--force-with-lease={branch.ref}:{branch.remote_commit}"
    if trouble := push(repository, branch.remote, {branch.ref: commit}, environ, lease):
        raise WaggleError(
            "unreachable",
            f"branch {branch.name} is here, but {branch.remote} did not take it: {trouble.text}",
            "Fix that and repeat the command.",
        )


def _read_pushed(repository: Repository) -> dict[str, list[str]]:
    return read_note(os.path.join(repository.store_dir, _NOTE), dict[str, list[str]]) or {}
