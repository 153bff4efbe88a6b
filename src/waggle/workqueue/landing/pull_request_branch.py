"""Branches for pull requests: waggle creates them, and updates only those that are still its own.

A branch is waggle's own while it points at a commit that this device put there.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils import local_files
from waggle.isolation.worktree import lfs
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration import push_errors, refs
from waggle.workqueue.integration.remote_branches import run_transfer
from waggle.workqueue.integration.target import (
    Target,
    find_checkout_dir,
    find_separate_push_url,
    push_refs,
)
from waggle.workqueue.integration.task_targets import format_onto_option

_COMMITS_MAX = 20
"""How many of a branch's past commits are remembered: a push may have failed, or seemed to."""
_DERIVED_BRANCHES = ("waggle/next", "waggle/review")
"""These may be pushed, but the local ones always show the queue."""
_OTHER_NAME_STEP = (
    "If the remote objects to the branch, choose another name with --as. If it objects to one of "
    "the changes, leave that change out with `waggle reject CANDIDATE`."
)


class PullRequestBranch(Struct, frozen=True, kw_only=True):
    """A branch name and the commits that it has now; "" where it does not exist."""

    name: str
    remote: str | None
    local_commit: str
    remote_commit: str
    base: str
    """The target's commit, which the branch is built on."""

    @property
    def ref(self) -> str:
        """The full name."""
        return f"refs/heads/{self.name}"

    @property
    def commit(self) -> str | None:
        """The commit that reviewers see, or None if the branch is new."""
        return (self.remote_commit if self.remote else self.local_commit) or None


def require_valid_branch_name(repository: Repository, name: str) -> None:
    """Raise `invalid` unless git accepts `name` for a branch."""
    if open_common_git(repository).run_with_status(
        "check-ref-format", f"refs/heads/{name}", ok_statuses=(0, 1)
    )[0]:
        raise WaggleError(
            "invalid",
            f"{name!r} is not a valid branch name; nothing was pushed",
            "Choose a name such as `waggle/feature`.",
        )


def require_overwritable_branch(
    repository: Repository, target: Target, name: str, tip: str, environ: Mapping[str, str]
) -> PullRequestBranch:
    """Find the branch `name`. Raise `would_lose` unless it is new, at `tip`, or waggle's own."""
    if name == target.name:
        raise WaggleError(
            "would_lose",
            "nothing was pushed, because --as needs a separate branch for the pull request, and "
            f"{name} is the branch that the changes are meant for",
            f"Choose another name with --as. To land all accepted changes directly on {name}, run "
            f"`waggle land{format_onto_option(target.selector)}`.",
        )
    ref, pushed = f"refs/heads/{name}", refs.read_pull_request_commits(repository).get(name, [])
    local = "" if name in _DERIVED_BRANCHES else open_common_git(repository).find_commit(ref)
    remote = _find_remote_commit(repository, target.remote, ref, environ) if target.remote else ""
    if remote is None:  # the lease still protects it, and the push will report the error
        remote = local if local in pushed else ""
    for location, commit in (("in this repository", local), (f"on {target.remote}", remote)):
        if commit and commit != tip and commit not in pushed:
            raise WaggleError(
                "would_lose",
                f"nothing was pushed, because the branch {name} already exists {location}, and "
                f"overwriting it could lose work. It is at {commit[:12]}, which `waggle land` on "
                "this device did not put there",
                "Choose another name with --as.",
            )
    return PullRequestBranch(
        name=name,
        remote=target.remote,
        local_commit=local,
        remote_commit=remote,
        base=target.commit,
    )


def _find_remote_commit(
    repository: Repository, remote: str, ref: str, environ: Mapping[str, str]
) -> str | None:
    """Return the commit of `ref` on `remote`, "" if it has none, or None if it does not answer."""
    location = find_separate_push_url(repository, remote) or remote
    result = run_transfer(repository, environ, "ls-remote", "--", location, ref)
    rows = (row.partition("\t") for row in result.stdout.decode(errors="replace").splitlines())
    remote_commit = next((commit for commit, _, name in rows if name == ref), "")
    return remote_commit if result.status == 0 else None


def update_and_push_branch(
    repository: Repository, branch: PullRequestBranch, commit: str, environ: Mapping[str, str]
) -> None:
    """Point `branch` at `commit`, locally and on its remote, unless someone has moved it since."""
    moves_locally = branch.name not in _DERIVED_BRANCHES and branch.local_commit != commit
    if moves_locally and (directory := find_checkout_dir(repository, branch.ref)):
        raise WaggleError(
            "would_lose",
            f"nothing was pushed, because the branch {branch.name} is checked out in {directory}, "
            "and waggle does not move a branch that is in use",
            "Switch to another branch there and run the command again, or choose another name "
            "with --as.",
        )
    pushed = refs.read_pull_request_commits(repository)
    commits = (*pushed.get(branch.name, [])[-_COMMITS_MAX:], branch.remote_commit, commit)
    pushed[branch.name] = list(dict.fromkeys(filter(None, commits)))
    local_files.PULL_REQUEST_COMMITS.save(repository.store_dir, pushed)
    if moves_locally:
        open_common_git(repository).run("update-ref", branch.ref, commit, branch.local_commit)
    if branch.remote is None:
        return
    lease = f"--force-with-lease={branch.ref}:{branch.remote_commit}"
    lfs.push_content_of_commits(repository, branch.remote, branch.base, commit, environ)
    if failure := push_refs(repository, branch.remote, {branch.ref: commit}, environ, lease):
        outcome, next_step = "failed", f"{failure.next_step} Then run the command again."
        if push_errors.is_refused(failure) or failure.kind == "rewound":
            outcome = "was refused"
            next_step = push_errors.advise_on_refused_push(
                repository, failure, branch.base, commit, _OTHER_NAME_STEP
            )
        push = f"the branch {branch.name} was updated locally, but the push"
        if branch.name in _DERIVED_BRANCHES:
            push = f"the push of the branch {branch.name}"
        raise WaggleError(
            "unreachable", f"{push} to {branch.remote} {outcome}: {failure.text}", next_step
        )
