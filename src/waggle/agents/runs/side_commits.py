"""Finding work that an agent left on a branch, in an abandoned commit or in a stash.

The agent's repository, and any nested in its directory, are queried inside the sandbox, where their
configuration can do no harm. The output is a pack, and git validates its objects before they enter
the user's repository.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from collections.abc import Collection, Iterator, Sequence

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository, find_repository
from waggle.base.git.lookups import list_submodules
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.clock import CONTENT_BYTES_HARD_MAX
from waggle.base.utils.process import run_process
from waggle.isolation.sandbox import ignored_files
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.worktree import capture, commits, nested_repos
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.run_dirs import TreeGit, Worktree

GIT_TIMEOUT_S = 60.0
"""The time limit for a git command in one of the agent's repositories."""
_LIST_TIPS_SCRIPT = """\
branch="%(committerdate:unix) %(objectname) %(tree) branch %(refname:short)"
for dir; do (
    cd "./$dir" && export GIT_DIR=.git || exit
    echo "in $dir"
    git for-each-ref --format="$branch" refs/heads
    git symbolic-ref --quiet HEAD >&2 || git log -1 --format="%ct %H %T detached" HEAD --
    git log -g --format="%ct %H %T stash" refs/stash --
    git log -g --format="%ct %H %T %gs" HEAD --
); done
exit 0
"""
"""Lists branches, stashes and the reflog of HEAD, newest first."""
_LIST_NEW_BLOBS_SCRIPT = """\
cd "./$1" && export GIT_DIR=.git || exit
[ -n "$(git rev-list --ignore-missing -1 "$2" --not --remotes)" ] || exit 0
tree() { git rev-parse --quiet --verify "$1^{tree}"; }
head=$(tree HEAD) base=$(tree "$3") untracked=$(tree "$2^3")
git rev-list --objects --filter=object:type=blob "$2^{tree}" $untracked \
${head:+"^$head"} ${base:+"^$base"}
"""
"""Lists a commit's files that are in neither HEAD nor the base, and a stash's untracked files."""
_LIST_DIRTY_SCRIPT = """\
for dir; do
    [ -z "$(git -C "./$dir" status --porcelain | head -c 1)" ] || echo "$dir"
done
exit 0
"""
"""Lists the working trees that have uncommitted changes."""
_CHECKOUT_REFLOG_PREFIX = "checkout: moving from "
"""The start of a reflog entry that records a checkout."""


class SideCommit(Struct, frozen=True, kw_only=True):
    """A commit by an agent that may contain work."""

    repo_dir: str
    """The repository's directory, relative to the root of the run's worktree."""
    commit: str
    tree: str
    name: str
    """Where the commit was found: `branch x`, `stash` or `commit 1234abcd`."""
    committed_at_s: int
    """The commit time in Unix seconds, by the agent's clock."""


def list_side_commits(
    repository: Repository, sandbox: Sandbox, tree: Worktree, repo_dirs: Sequence[str]
) -> list[SideCommit]:
    """Return the agent's commits that are on branches, in stashes, or that HEAD moved away from."""
    if not repo_dirs:
        return []
    output = _run_in_sandbox(sandbox, tree, "sh", "-c", _LIST_TIPS_SCRIPT, "sh", *repo_dirs).decode(
        errors="surrogateescape"
    )
    side_commits: dict[tuple[str, str], SideCommit] = {}
    linked_worktrees = set(
        nested_repos.find_nested_worktrees(os.path.join(tree.tree, ".git"), tree.tree)
    )
    repo_dir, was_checked_out = "", False
    for row in output.splitlines():
        if row.startswith("in "):
            repo_dir, was_checked_out = row[3:], False
            if repo_dir in linked_worktrees:  # a linked worktree shares the repository
                repo_dir = os.curdir
            continue
        timestamp, commit, tree_id, name = row.split(" ", 3)
        if name.startswith("branch ") or name in {"stash", "detached"} or was_checked_out:
            name = f"commit {commit[:12]}" if was_checked_out or name == "detached" else name
            side_commit = SideCommit(
                repo_dir=repo_dir,
                commit=commit,
                tree=tree_id,
                name=name,
                committed_at_s=int(timestamp),
            )
            side_commits.setdefault((repo_dir, commit), side_commit)
        # After a checkout, the next row is the commit that HEAD moved from.
        was_checked_out = name.startswith(_CHECKOUT_REFLOG_PREFIX)
    return [
        side_commit
        for side_commit in side_commits.values()
        if not _is_user_commit(repository, side_commit)
    ]


def _is_user_commit(repository: Repository, side_commit: SideCommit) -> bool:
    """Return whether the user's repository has the commit, so that it is not the agent's work."""
    git = open_common_git(repository)
    if side_commit.repo_dir != os.curdir:
        user_repo_dir = os.path.join(repository.work_tree or "", side_commit.repo_dir)
        if not os.path.exists(os.path.join(user_repo_dir, ".git")):
            return False
        git = Git(find_repository(user_repo_dir, {}).git_dir)
    return git.has_object(side_commit.commit)


def find_uncaptured_commits(
    repository: Repository, sandbox: Sandbox, tree: Worktree, candidate_commit: str | None
) -> Iterator[tuple[str, str]]:
    """Yield the repository directory and name of the side work that the candidate lacks."""
    changes = (
        commits.list_file_changes(repository, tree.base, candidate_commit)
        if candidate_commit
        else []
    )
    captured_blobs = {entry.blob for entry in changes}
    repo_dirs = list(find_agent_repositories(repository, tree))
    project_copies = _find_project_copies(repository, tree, repo_dirs)
    if project_copies:
        output = _run_in_sandbox(
            sandbox, tree, "sh", "-c", _LIST_DIRTY_SCRIPT, "sh", *project_copies
        )
        yield from ((os.fsdecode(repo_dir), "changes") for repo_dir in output.splitlines())
    for entry in list_side_commits(repository, sandbox, tree, repo_dirs):
        argv = ("sh", "-c", _LIST_NEW_BLOBS_SCRIPT, "sh", entry.repo_dir, entry.commit, tree.base)
        rows = (row.split(b" ", 1) for row in _run_in_sandbox(sandbox, tree, *argv).splitlines())
        if {row[0].decode() for row in rows if len(row) == 2 and row[1]} - captured_blobs:
            yield entry.repo_dir, entry.name


def _find_project_copies(
    repository: Repository, tree: Worktree, repo_dirs: Collection[str]
) -> list[str]:
    """Return the `repo_dirs` that are copies of the project. No candidate includes their files."""
    git, git_dir = open_common_git(repository), os.path.join(tree.tree, ".git")
    linked_worktrees = set(nested_repos.find_nested_worktrees(git_dir, tree.tree))
    nested_dirs = (repo_dir for repo_dir in repo_dirs if repo_dir != os.curdir)
    return [
        nested_dir
        for nested_dir in nested_dirs
        if nested_dir in linked_worktrees
        or nested_repos.is_project_clone(git, tree.tree, nested_dir)
    ]


def find_agent_repositories(repository: Repository, tree: Worktree) -> Iterator[str]:
    """Yield the directories in `tree` with a repository in which the agent may have committed."""
    if _has_files(os.path.join(tree.tree, ".git", "objects"), ignoring={"info", "pack"}):
        yield os.curdir
    submodules = list_submodules(TreeGit(repository, tree))
    if _has_files(os.path.join(tree.overlay_dir, "modules", "up")):
        yield from submodules
    for parent, subdirs, _ in os.walk(tree.tree):
        relative_dir = os.path.relpath(parent, tree.tree)
        if (
            relative_dir != os.curdir
            and os.path.exists(os.path.join(parent, ".git"))
            and relative_dir not in submodules
        ):
            yield relative_dir
        subdirs[:] = [
            name
            for name in subdirs
            if not ignored_files.is_generated_dir(os.path.join(parent, name))
        ]


def _has_files(directory: str, ignoring: Collection[str] = ()) -> bool:
    with contextlib.suppress(OSError):  # the agent removed it
        return bool(set(os.listdir(directory)) - set(ignoring))
    return False


def _lacks_own_objects(tree: Worktree) -> bool:
    """Return whether the agent's repository still has only the objects that it borrows."""
    directory = os.path.join(tree.tree, ".git", "objects")
    with contextlib.suppress(OSError):  # the agent has replaced the repository
        return set(os.listdir(directory)) == {"info", "pack"} and not os.listdir(
            f"{directory}/pack"
        )
    return False


def restore_newest_side_commit(repository: Repository, sandbox: Sandbox, tree: Worktree) -> None:
    """Check out the agent's newest commit if its worktree is identical to the base.

    The final checkpoint then captures that work as if the agent had stayed on its branch.
    """
    if _lacks_own_objects(tree):  # then every commit there is the user's
        return
    if capture.capture_tree(repository, tree) != commits.get_tree_id(repository, tree.base):
        return
    side_commits = list_side_commits(repository, sandbox, tree, [os.curdir])
    if not side_commits:
        return
    # Copy only the tree: a copied commit would count as the user's.
    newest_tree = max(side_commits, key=lambda side_commit: side_commit.committed_at_s).tree
    revisions = f"{newest_tree}\n^{tree.base}^{{tree}}\n".encode()
    pack = _run_in_sandbox(
        sandbox, tree, "git", "pack-objects", "--revs", "--stdout", "-q", data=revisions
    )
    if not pack:
        return
    open_common_git(repository).run("unpack-objects", "-q", "--strict", data=pack)
    commits.enforce_changed_file_limit(repository, tree.base, newest_tree)
    with tempfile.NamedTemporaryFile(dir=tree.run_dir) as index:
        # Use a copy of waggle's index, because the agent's work is whatever differs from the
        # original.
        shutil.copyfile(tree.index, index.name)
        env = {"GIT_INDEX_FILE": index.name}
        TreeGit(repository, tree).run("read-tree", "--reset", "-u", newest_tree, env=env)


def _run_in_sandbox(sandbox: Sandbox, tree: Worktree, *argv: str, data: bytes = b"") -> bytes:
    """Run `argv` in the run's sandbox and return its output; b"" if it fails or prints too much.

    The agent may have left its repository in any state. If so, only its files count as its work.
    """
    try:
        start = sandbox.wrap_command(tree, argv, os.environ, network=False)
    except WaggleError:  # the agent removed something that the sandbox needs
        return b""
    completed = run_process(
        start.argv, cwd=start.cwd, environ=start.env, timeout_s=GIT_TIMEOUT_S, data=data
    )
    return (
        completed.stdout
        if completed.status == 0 and len(completed.stdout) <= CONTENT_BYTES_HARD_MAX
        else b""
    )
