"""The target branch: finding, fetching and moving it."""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.host_messages import extract_host_message
from waggle.base.git.locate import Repository, find_repository
from waggle.base.git.remote import find_project_remote, normalize_url
from waggle.base.git.remote_errors import RemoteProblem
from waggle.base.git.subprocess_git import Git, GitFailedError
from waggle.base.git.transport import Transport, classify_push_failure
from waggle.base.utils.process import ProcessResult
from waggle.base.utils.text import format_count, sanitize_line
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration import push_errors, remote_branches
from waggle.workqueue.integration.task_targets import format_onto_option
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings, save_settings


class Target(Struct, frozen=True, kw_only=True):
    """The branch that candidates land on, either on a remote or only in this repository."""

    name: str
    """Without `refs/heads/`."""
    remote: str | None
    ref: str
    """The local ref that holds its commit."""
    commit: str
    renamed_from: str = ""
    """The name that was asked for, if the remote has renamed that branch."""
    is_stale: bool = False
    """Whether fetching it failed, so that the remote may have moved on."""
    is_primary: bool = True
    """Whether commands in this clone use it unless they are given another."""

    @property
    def selector(self) -> str:
        """The name that selects it in commands, refs and files; "" for the primary target."""
        return "" if self.is_primary else self.name


def fetch_target_branch(
    repository: Repository,
    requested: str,
    environ: Mapping[str, str],
    *,
    list_timeout_s: float | None = None,
) -> Target:
    """Fetch and return the named branch, or the remote's default branch if no name is given.

    If the remote is unreachable, use its last fetched state. If it has renamed its default branch,
    follow it. Raise `not_found` if the branch does not exist, or is gone from the remote.

    With `list_timeout_s`, first list the branch, and take a remote that needs longer for that as
    unreachable. A branch that has not moved is then not fetched: even a fetch of nothing walks the
    commits of all refs, which include the archived logs.
    """
    target = _fetch_branch(repository, requested, environ, list_timeout_s)
    return _mark_if_secondary(repository, target, is_requested=bool(requested))


def read_primary_target(repository: Repository) -> Target | None:
    """Return this clone's primary target as it was last fetched, or None if it has no commit."""
    saved = load_settings(repository.store_dir) or WorkSettings()
    return read_fetched_target(repository, saved.onto)


def read_fetched_target(repository: Repository, name: str) -> Target | None:
    """Return the branch `name`, or the default one, as it was last fetched, if it has a commit."""
    git = open_common_git(repository)
    remote = choose_remote(git)
    name = name or find_default_branch(repository, remote)
    tracking_ref, local_ref = f"refs/remotes/{remote}/{name}", f"refs/heads/{name}"
    if remote and (commit := git.find_commit(tracking_ref)):
        return Target(name=name, remote=remote, ref=tracking_ref, commit=commit)
    if commit := git.find_commit(local_ref):
        return Target(name=name, remote=None, ref=local_ref, commit=commit)
    return None


def reread_target(repository: Repository, target: Target) -> Target:
    """Return `target` as this clone has it now, which any fetch or push may have changed."""
    commit = open_common_git(repository).find_commit(target.ref) or target.commit
    return _mark_if_secondary(repository, replace(target, commit=commit), is_requested=True)


def read_other_target(repository: Repository, sibling: Target, name: str) -> Target | None:
    """Return the branch `name` beside `sibling` as it was last fetched, if it ever was."""
    ref = sibling.ref.removesuffix(sibling.name) + name
    commit = open_common_git(repository).find_commit(ref)
    if not commit:
        return None
    return replace(sibling, name=name, ref=ref, commit=commit, renamed_from="", is_primary=False)


def _mark_if_secondary(repository: Repository, target: Target, *, is_requested: bool) -> Target:
    saved = load_settings(repository.store_dir) or WorkSettings()
    if not (saved.onto or is_requested):
        return target
    primary = saved.onto or find_default_branch(repository, target.remote)
    return replace(target, is_primary=target.name == primary)


def find_default_branch(repository: Repository, remote: str | None) -> str:
    """Return the default branch of `remote` as git last recorded it, or else the current one."""
    remote_default = _read_remote_default(open_common_git(repository), remote) if remote else ""
    return remote_default or _read_current_branch(repository)


def learn_remote_default(repository: Repository, environ: Mapping[str, str]) -> None:
    """Ask the remote for its default branch and record that, unless git already has.

    Before git 2.48, a repository that was pushed instead of cloned has no such record. A queue
    would then build on whichever branch is checked out, which may be private.
    """
    git = open_common_git(repository)
    remote = choose_remote(git)
    if remote is None or _read_remote_default(git, remote):
        return
    listed = remote_branches.list_remote_branches(
        repository, remote, environ, timeout_s=remote_branches.STALL_S
    )
    if listed.default:
        prefix = f"refs/remotes/{remote}/"
        git.run("symbolic-ref", f"{prefix}HEAD", f"{prefix}{listed.default}")


def _fetch_branch(
    repository: Repository, requested: str, environ: Mapping[str, str], list_timeout_s: float | None
) -> Target:
    git = open_common_git(repository)
    remote = choose_remote(git)
    name = requested
    if remote and requested.startswith(f"{remote}/"):
        name = requested.removeprefix(f"{remote}/")
    remote_default = _read_remote_default(git, remote) if remote else ""
    is_default = not name or name == remote_default
    name = name or remote_default or _read_current_branch(repository)
    if remote is not None:
        ref = f"refs/remotes/{remote}/{name}"
        if list_timeout_s is None:
            outcome = remote_branches.fetch_branch(repository, remote, name, environ)
        else:
            outcome = remote_branches.fetch_branch_if_moved(
                Transport(repository.common_dir, environ, list_timeout_s), repository, remote, name
            )
        exists = outcome != "gone"
        commit = git.find_commit(ref)
        tracked = Target(
            name=name, remote=remote, ref=ref, commit=commit, is_stale=outcome == "failed"
        )
        if exists and tracked.commit:
            remote_branches.record_seen_branch(
                repository.store_dir, ref, tracked.commit, is_default=is_default
            )
            return tracked
        if not exists and (
            renamed := _follow_renamed_branch(
                repository, remote, tracked, environ, is_default=is_default
            )
        ):
            return renamed
    ref = f"refs/heads/{name}"
    if commit := git.find_commit(ref):
        return Target(name=name, remote=None, ref=ref, commit=commit)
    raise WaggleError(
        "not_found",
        f"there is no branch {name!r} to land on",
        "Name an existing branch with `--onto BRANCH`. If this repository is new, make a first "
        "commit, and push it if there is a remote.",
    )


def choose_remote(git: Git) -> str | None:
    """Return the remote that has the target branch: `origin`, or else the only one."""
    return find_project_remote(git.list_remotes())


def _read_remote_default(git: Git, remote: str) -> str:
    """Return the remote's default branch as git last recorded it, or ""."""
    prefix = f"refs/remotes/{remote}/"
    return git.read_symbolic_ref(f"{prefix}HEAD").removeprefix(prefix)


def _read_current_branch(repository: Repository, default: str = "main") -> str:
    return Git(repository.git_dir).read_symbolic_ref("HEAD").removeprefix("refs/heads/") or default


def _follow_renamed_branch(
    repository: Repository,
    remote: str,
    missing: Target,
    environ: Mapping[str, str],
    *,
    is_default: bool,
) -> Target | None:
    """Return the new name of a branch that `remote` lacks, or None if it never had that branch.

    Only a default branch is followed, and only to a branch that contains its last known commit.
    Otherwise raise `not_found`.
    """
    git, name = open_common_git(repository), missing.name
    seen = remote_branches.load_seen_branches(repository.store_dir).get(missing.ref)
    last_commit = missing.commit or (git.find_commit(seen.commit) if seen else "")
    upstream = git.run_text("for-each-ref", "--format=%(upstream)", f"refs/heads/{name}")
    was_remote_head = _read_remote_default(git, remote) == name
    if not (last_commit or was_remote_head or upstream == missing.ref):
        return None
    branches = remote_branches.list_remote_branches(repository, remote, environ)
    if not (last_commit or branches.names):
        return None  # a clone of an empty repository has an upstream before its first push
    new_name = branches.likely_target
    if new_name and (is_default or (seen and seen.was_default)):
        remote_branches.fetch_branch(repository, remote, new_name, environ)
        ref = f"refs/remotes/{remote}/{new_name}"
        commit = git.find_commit(ref)
        if commit and (not last_commit or git.is_ancestor(last_commit, commit)):
            if was_remote_head:
                git.run("symbolic-ref", f"refs/remotes/{remote}/HEAD", ref)
            store_dir = repository.store_dir
            remote_branches.record_seen_branch(
                store_dir, missing.ref, last_commit or commit, is_default=True
            )
            if (settings := load_settings(store_dir)) and settings.onto == name:
                save_settings(store_dir, replace(settings, onto=new_name), as_primary=True)
            return Target(name=new_name, remote=remote, ref=ref, commit=commit, renamed_from=name)
    raise remote_branches.make_branch_gone_error(remote, name, last_commit, branches)


def describe_rename(target: Target) -> str:
    """Return the notice for a target that was found under a new name."""
    return (
        f"The branch {target.renamed_from} was renamed to {target.name} on {target.remote}, so "
        f"waggle now uses {target.name}."
    )


def list_target_warnings(
    repository: Repository, target: Target, environ: Mapping[str, str], *, is_requested: bool
) -> list[str]:
    """Return what the user should know before agents start to build on `target`."""
    warnings = [describe_rename(target)] if target.renamed_from else []
    git = open_common_git(repository)
    if target.remote and not (is_requested or target.is_stale):
        default = remote_branches.list_remote_branches(repository, target.remote, environ).default
        if default and default != target.name:
            default = sanitize_line(default)
            warnings.append(
                f"The agents will build on {target.name}, but the default branch of "
                f"{target.remote} is {default}. To build on {default} instead, run the command "
                f"with `--onto {default}`."
            )
    for name in filter(None, (target.name, target.renamed_from) if target.remote else ()):
        revisions = ("--ignore-missing", f"refs/heads/{name}", f"^{target.commit}", "--")
        if count := int(git.run_text("rev-list", "--count", *revisions)):
            warnings.append(
                f"Your local branch {name} has {format_count(count, 'unpushed commit')}, which "
                f"the agents will not see, because they build on {target.remote}/{target.name}. "
                f"To let them see your work, run `git push {target.remote} {name}:{target.name}`."
            )
    return warnings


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
) -> str:
    """Atomically move the target from the commit that the branch was built on to the tested `tip`.

    Return what the host has printed, which is untrusted.

    Raise `busy` if the target has moved since, `not_allowed` if the remote refuses the push, and
    `would_lose` if local changes are in the way. Raise `unreachable` if the outcome is unknown.
    """
    if target.remote is None:
        _move_local_branch(repository, target, tip)
        return ""
    ref = f"refs/heads/{target.name}"
    lease = f"--force-with-lease={ref}:{target.commit}"
    result = _run_push(repository, target.remote, {ref: tip}, environ, lease)
    if result.status != 0:
        failure = classify_push_failure(result)
        raise _make_push_error(repository, target.remote, target, tip, failure)
    git = open_common_git(repository)
    if git.read_ref(target.ref) != tip:  # usually the push has moved it
        git.run("update-ref", "--no-deref", target.ref, tip)
    return extract_host_message(result.stderr)


def build_update_command(repository: Repository, target: Target, tip: str) -> str:
    """Return the command that gets the `tip` pushed to `target`; "" if no local branch needs it."""
    git = open_common_git(repository)
    local = git.find_commit(f"refs/heads/{target.name}")
    if target.remote is None or not local:
        return ""
    has_diverged = git.run_text("rev-list", "--max-count=1", local, f"^{tip}")
    options = ("--rebase", "--autostash") if has_diverged else ("--no-rebase", "--ff-only")
    pull = shlex.join(["git", "pull", *options, target.remote, target.name])
    is_current = _read_current_branch(repository, default="") == target.name
    return pull if is_current else f"git switch {shlex.quote(target.name)} && {pull}"


def push_refs(
    repository: Repository,
    remote: str,
    refs: Mapping[str, str],
    environ: Mapping[str, str],
    *options: str,
) -> RemoteProblem | None:
    """Push `refs` (name to commit) to a remote, and return the failure or None on success."""
    result = _run_push(repository, remote, refs, environ, *options)
    return None if result.status == 0 else classify_push_failure(result)


def _run_push(
    repository: Repository,
    remote: str,
    refs: Mapping[str, str],
    environ: Mapping[str, str],
    *options: str,
) -> ProcessResult:
    specs = [f"{commit}:{name}" for name, commit in refs.items()]
    # git refuses to push single refs to a remote that is configured as a mirror.
    settings = () if "=" in remote else ("-c", f"remote.{remote}.mirror=false")
    arguments = (*settings, "push", "--porcelain", "--no-follow-tags", *options, remote, *specs)
    return remote_branches.run_transfer(repository, environ, *arguments)


def find_separate_push_url(repository: Repository, remote: str) -> str | None:
    """Return the URL that git pushes to, if it is not the repository that git fetches from."""
    git = open_common_git(repository)
    push_url = git.run_text("remote", "get-url", "--push", remote)
    is_same = normalize_url(push_url) == normalize_url(git.run_text("remote", "get-url", remote))
    return None if is_same else push_url


def _make_push_error(
    repository: Repository, remote: str, target: Target, tip: str, failure: RemoteProblem
) -> WaggleError:
    command = f"waggle land --as NAME{format_onto_option(target.selector)}"
    use_pull_request = (
        f"To push the changes to a separate branch for a pull request instead, run `{command}`."
    )
    if failure.kind == "rewound" and find_separate_push_url(repository, remote):
        return WaggleError(
            "busy",
            f"nothing landed, because {remote} has different URLs for fetching and pushing, and "
            f"at the push URL {target.name} is not at the commit that the changes were tested on",
            f"Bring {target.name} to the same commit at both URLs, and run the command again. "
            f"{use_pull_request}",
        )
    if failure.kind == "rewound":
        return _make_moved_error(target)
    if failure.kind == "busy":
        return WaggleError(
            "busy",
            f"nothing landed, because {target.name} could not be updated just now: {failure.text}",
            "Run the command again.",
        )
    if not push_errors.is_refused(failure):
        return push_errors.make_unconfirmed_push_error(remote, target.name, failure)
    next_step = push_errors.advise_on_refused_push(
        repository, failure, target.commit, tip, use_pull_request
    )
    error = push_errors.PushRefusedError(
        "not_allowed",
        f"{remote} refused the push to {target.name}: {failure.text}",
        f"Nothing landed. {next_step}",
    )
    allow = f"Change the git host's settings so that they allow the push to {target.name}."
    error.refusal = push_errors.describe_refusal(repository, failure, target.commit, tip, allow)
    return error


def _make_moved_error(target: Target) -> WaggleError:
    return WaggleError(
        "busy",
        f"nothing landed, because {target.name} has moved since the changes were tested on it",
        f"Run the command again. waggle will merge the changes into the current {target.name} and "
        "test them again.",
    )


def _open_checkout(repository: Repository, directory: str, target: Target) -> Git:
    """Return a Git with the HEAD and index of `directory`, where `target` is checked out."""
    is_linked = os.path.isfile(os.path.join(directory, ".git"))
    git_dir = find_repository(directory, {}).git_dir if is_linked else repository.common_dir
    git = Git(git_dir, directory)
    if git.read_symbolic_ref("HEAD") != target.ref:  # a merge would move another branch
        raise WaggleError(
            "environment",
            f"git lists the branch {target.name} as checked out in {directory}, but waggle did "
            "not find it checked out there",
            "Nothing landed. If you deleted that directory, run `git worktree prune`; if you moved "
            "it, run `git worktree repair` there. Then run the command again.",
        )
    return git


def _move_local_branch(repository: Repository, target: Target, tip: str) -> None:
    """Move a local-only branch, and update its working tree if it is checked out."""
    # After a reset, a fast-forward would succeed, and bring back the commits that were removed.
    if open_common_git(repository).find_commit(target.ref) != target.commit:
        raise _make_moved_error(target)
    directory = find_checkout_dir(repository, target.ref)
    if directory is None:
        open_common_git(repository).run("update-ref", target.ref, tip, target.commit)
        return
    git = _open_checkout(repository, directory, target)
    try:
        git.run("merge", "--ff-only", "--quiet", tip)
    except GitFailedError as error:
        raise WaggleError(
            "would_lose",
            f"{target.name} is checked out in {directory}, and git could not update it there, "
            "probably because that would overwrite uncommitted changes",
            "Nothing landed. Commit or stash those changes, then run the command again.",
        ) from error
