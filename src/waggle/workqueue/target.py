"""The target branch: finding, fetching and moving it, and reading which candidates it contains."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.errors import WaggleError
from waggle.git.locate import Repository
from waggle.git.remote_errors import Trouble, classify_remote_failure
from waggle.git.subprocess_git import Git, GitFailedError
from waggle.git.transport import build_noninteractive_env, create_remote_job, parse_push_porcelain
from waggle.utils.files import read_cache_file, write_private_file
from waggle.workqueue.branch import parse_landed_candidates
from waggle.workqueue.commit_message import CANDIDATE_TRAILER
from waggle.workqueue.model import QueueState
from waggle.worktree.commits import open_common_git

TRANSFER_TIMEOUT_S = 900.0
"""The time limit for a push or fetch. The user's hooks may run tests during it."""
_SETTINGS_FILE = "work.json"


class WorkSettings(Struct, frozen=True, kw_only=True):
    """The settings of this device's last worker, which `next`, `land` and `sync` also use."""

    onto: str = ""
    tests: tuple[str, ...] = ()
    setup: str | None = None


def load_settings(store_dir: str) -> WorkSettings | None:
    """Return the settings of the last local worker, or None if none has run."""
    return read_cache_file(f"{store_dir}/{_SETTINGS_FILE}", WorkSettings)


def save_settings(store_dir: str, settings: WorkSettings) -> None:
    """Store the settings for later commands."""
    write_private_file(f"{store_dir}/{_SETTINGS_FILE}", msgspec.json.encode(settings).decode())


class Target(Struct, frozen=True, kw_only=True):
    """The branch that candidates land on, either on a remote or only in this repository."""

    name: str
    """Without `refs/heads/`."""
    remote: str | None
    ref: str
    """The local ref that holds its commit."""
    commit: str


def fetch_target_branch(
    repository: Repository, requested: str, environ: Mapping[str, str]
) -> Target:
    """Fetch and return the named branch, or the remote's default branch if no name is given.

    If the remote is unreachable, use its last fetched state. Raise `not_found` if the branch does
    not exist.
    """
    git = open_common_git(repository)
    remotes = git.run_text("remote").split()
    remote = "origin" if "origin" in remotes else remotes[0] if len(remotes) == 1 else None
    name = requested
    if remote and requested.startswith(f"{remote}/"):
        name = requested.removeprefix(f"{remote}/")
    name = name or _get_default_branch(repository, git, remote)
    if remote is not None:
        _fetch_branch(repository, remote, name, environ)
        ref = f"refs/remotes/{remote}/{name}"
        if commit := find_commit(git, ref):
            return Target(name=name, remote=remote, ref=ref, commit=commit)
    ref = f"refs/heads/{name}"
    if commit := find_commit(git, ref):
        return Target(name=name, remote=None, ref=ref, commit=commit)
    raise WaggleError(
        "not_found",
        f"there is no branch {name!r} to land on",
        "Specify one with --onto. A new repository needs a first commit, and a push if it has a "
        "remote.",
    )


def find_commit(git: Git, ref: str) -> str:
    """Return the commit of `ref`, or "" if there is none."""
    return git.run_text(
        "rev-parse", "--verify", "--quiet", f"{ref}^{{commit}}", ok_statuses=(0, 1, 128)
    )


def _get_default_branch(repository: Repository, git: Git, remote: str | None) -> str:
    """Return the remote's default branch, or else the current branch."""
    if remote is not None:
        head = git.run_text(
            "symbolic-ref", "--quiet", f"refs/remotes/{remote}/HEAD", ok_statuses=(0, 1, 128)
        )
        if head:
            return head.removeprefix(f"refs/remotes/{remote}/")
    worktree_git = Git(repository.git_dir)
    return (
        worktree_git.run_text("symbolic-ref", "--quiet", "--short", "HEAD", ok_statuses=(0, 1, 128))
        or "main"
    )


def _fetch_branch(
    repository: Repository, remote: str, name: str, environ: Mapping[str, str]
) -> None:
    git = Git(repository.common_dir, environ=build_noninteractive_env(environ))
    spec = f"+refs/heads/{name}:refs/remotes/{remote}/{name}"
    arguments = ("fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-maintenance")
    with create_remote_job(git, TRANSFER_TIMEOUT_S) as job:
        job.run(git.build_command((*arguments, "--refmap=", remote, spec)))


# --- landed candidates ---------------------------------------------------------------------------


def list_landed_candidates(
    repository: Repository, commit: str, queue_state: QueueState, recorded: Iterable[str]
) -> list[str]:
    """Return the candidates in `commit`, oldest first, from its trailers and from `recorded`."""
    if not queue_state.candidates:
        return []
    # Do not limit by date: a commit with an old date would hide its ancestors.
    oldest_base = min(queue_state.candidates.values(), key=lambda candidate: candidate.at).base
    arguments = ("log", "--reverse", "--topo-order", "--format=%B%x00", "--ignore-missing")
    filters = ("--fixed-strings", "--grep=Waggle-", commit, f"^{oldest_base}")
    output = open_common_git(repository).run(*arguments, *filters)
    messages = output.decode(errors="replace").split("\0")
    in_history = parse_landed_candidates(messages)
    # A squashed candidate has no trailer, but a commit that reverts it still applies.
    squashed = parse_landed_candidates(
        [
            *(
                f"{CANDIDATE_TRAILER}: {candidate}"
                for candidate in recorded
                if candidate in queue_state.candidates
            ),
            *messages,
        ]
    )
    return [*(candidate for candidate in squashed if candidate not in in_history), *in_history]


def filter_still_landed(
    repository: Repository, commit: str, recorded: Sequence[tuple[str, str]]
) -> list[str]:
    """Return the recorded candidates whose landing commit is still an ancestor of `commit`."""
    git, is_ancestor = open_common_git(repository), dict[str, bool]()
    for _, landed_commit in recorded:
        if landed_commit not in is_ancestor:
            arguments = ("merge-base", "--is-ancestor", landed_commit, commit)
            is_ancestor[landed_commit] = (
                git.run_with_status(*arguments, ok_statuses=(0, 1, 128))[0] == 0
            )
    return [candidate for candidate, landed_commit in recorded if is_ancestor[landed_commit]]


# --- moving branches -----------------------------------------------------------------------------


def find_checkout_dir(repository: Repository, ref: str) -> str | None:
    """Return the directory in which a branch is checked out, or None."""
    rows = open_common_git(repository).run_text("worktree", "list", "--porcelain").split("\n")
    directory = None
    for row in rows:
        if row.startswith("worktree "):
            directory = row.removeprefix("worktree ")
        if row == f"branch {ref}":
            return directory
    return None


def move_target(
    repository: Repository, target: Target, tip: str, environ: Mapping[str, str]
) -> None:
    """Atomically move the target from the commit that the branch was built on to the tested `tip`.

    The user's hooks run. Raise `busy` if the target has moved since, `not_allowed` if the remote
    refuses pushes to it, `unreachable` if the push fails otherwise, and `would_lose` if local
    changes are in the way.
    """
    if target.remote is None:
        _move_local_branch(repository, target, tip)
        return
    ref = f"refs/heads/{target.name}"
    lease = f"--force-with-lease={ref}:{target.commit}"
    if error := push_refs(repository, target.remote, {ref: tip}, environ, lease):
        raise _make_push_error(target, error)
    open_common_git(repository).run("update-ref", "--no-deref", target.ref, tip)


def push_refs(
    repository: Repository,
    remote: str,
    refs: Mapping[str, str],
    environ: Mapping[str, str],
    *options: str,
) -> Trouble | None:
    """Push `refs` (name to commit) to a remote, and return the failure or None on success."""
    git = Git(repository.common_dir, environ=build_noninteractive_env(environ))
    specs = [f"{commit}:{name}" for name, commit in refs.items()]
    command = git.build_command(
        ("push", "--porcelain", "--no-follow-tags", *options, remote, *specs)
    )
    with create_remote_job(git, TRANSFER_TIMEOUT_S) as job:
        result = job.run(command)
    if result.status == 0:
        return None
    failures = parse_push_porcelain(result.stdout.decode(errors="replace"), result.stderr).values()
    return next(filter(None, failures), None) or classify_remote_failure(
        result.stderr, result.status or 1
    )


def _make_push_error(target: Target, error: Trouble) -> WaggleError:
    if error.kind in {"rewound", "busy"}:
        return WaggleError(
            "busy",
            f"{target.name} has moved since it was tested; nothing landed",
            "Run the command again to rebuild the branch on the new target and retest it.",
        )
    if error.kind in {"denied", "readonly", "layout"}:
        return WaggleError(
            "not_allowed",
            f"{target.remote} does not allow pushes to {target.name}: {error.text}",
            "Nothing landed. `waggle land --as NAME` pushes a branch for a pull request.",
        )
    return WaggleError(
        "unreachable",
        f"could not confirm that {target.name} was updated; {target.remote}: {error.text}",
        f"{error.next_step} Then run the command again; nothing lands twice.",
    )


def _move_local_branch(repository: Repository, target: Target, tip: str) -> None:
    """Move a local-only branch, and update its working tree if it is checked out."""
    directory = find_checkout_dir(repository, target.ref)
    if directory is None:
        open_common_git(repository).run("update-ref", target.ref, tip, target.commit)
        return
    git = Git(
        open_common_git(repository).run_text("-C", directory, "rev-parse", "--absolute-git-dir"),
        directory,
    )
    try:
        git.run("merge", "--ff-only", "--quiet", tip)
    except GitFailedError as error:
        raise WaggleError(
            "would_lose",
            f"{target.name} is checked out in {directory}, where local changes would be "
            "overwritten",
            "Nothing landed. Commit or stash those changes, then run the command again.",
        ) from error
