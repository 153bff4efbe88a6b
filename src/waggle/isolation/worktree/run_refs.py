"""The refs of a run's repository, which look like those of CI's checkout of a pull request."""

from __future__ import annotations

import os
import re
from pathlib import Path

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import write_file
from waggle.isolation.worktree.commits import find_merge_base

CANDIDATE_REF = "refs/heads/waggle-candidate"
CANDIDATES_BRANCH = re.compile(r"refs/(heads|remotes/[^/]+)/waggle[/-](?!(onto/.+/)?next$)")
"""Matches waggle's branches that can hold the work of a rival, which is all but the merge queue."""
_PACKED_REFS_HEADER = "# pack-refs with: "
"""Other readers than git, such as .NET's SDK, require this first line.

It names no trait, because the refs are neither sorted nor peeled.
"""


class RunTarget(Struct, frozen=True, kw_only=True):
    """The branch that the commit of a run is meant for."""

    branch: str = ""
    """Its name, or "" for the user's current branch."""
    commit: str | None = None
    """Its commit, or None if that is the run's own."""
    hides_candidates: bool = False
    """Whether the run lacks the branches with other candidates, whose objects it cannot read."""

    def for_author(self) -> RunTarget:
        """Return the target as an author sees it: at the run's base, with all accepted changes.

        An author that starts a branch from an older commit would undo those changes.
        """
        return RunTarget(branch=self.branch, hides_candidates=True)

    def find_start(self, repository: Repository, commit: str) -> str:
        """Return the last commit of the target that `commit` contains.

        A diff against a later one would show `commit` as undoing what has landed since.
        """
        if self.commit is None or self.commit == commit:
            return commit
        return find_merge_base(repository, self.commit, commit) or self.commit


def write_refs(repository: Repository, git_dir: str, commit: str, target: RunTarget | None) -> None:
    """Give the new repository `git_dir` the user's branches and tags, with HEAD at `commit`.

    Without a `target`, HEAD is on the user's current branch. The target's refs are the only ones
    whose commit is in a file of its own, so that reading them can be observed.
    """
    git = Git(repository.git_dir)
    user_refs = git.list_refs_with_targets("refs/heads", "refs/remotes", "refs/tags")
    packed, files = {}, {}
    for ref, (oid, destination) in user_refs.items():
        if target is not None and target.hides_candidates and CANDIDATES_BRANCH.match(ref):
            continue
        if destination:
            files[ref] = f"ref: {destination}"
        else:
            packed[ref] = oid
    head = git.read_symbolic_ref("HEAD")
    if head not in user_refs:  # the branch has no commits yet
        head = ""
    if target is not None:
        if branch := target.branch or head.removeprefix("refs/heads/"):
            remotes = {ref.split("/")[2] for ref in packed if ref.startswith("refs/remotes/")}
            refs = [f"refs/remotes/{remote}/{branch}" for remote in remotes | {"origin"}]
            start = target.find_start(repository, commit)
            files |= dict.fromkeys([f"refs/heads/{branch}", *refs], start)
        head = CANDIDATE_REF
    files["HEAD"] = commit
    if head and head not in files:
        packed[head] = commit
        files["HEAD"] = f"ref: {head}"
    if packed:
        rows = [f"{oid} {ref}" for ref, oid in packed.items()]
        files["packed-refs"] = "\n".join([_PACKED_REFS_HEADER, *rows])
    for name, text in files.items():
        path = os.path.join(git_dir, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        write_file(path, os.fsencode(f"{text}\n"))


def read_target_refs(root: str) -> dict[str, str]:
    """Return the target's commit by the path of each of its refs, in the new checkout `root`."""
    files = (path for path in Path(root, ".git", "refs").rglob("*") if path.is_file())
    values = {str(path.relative_to(root)): path.read_bytes().strip() for path in files}
    return {path: value.decode() for path, value in values.items() if value.isalnum()}
