"""Resolve the revisions that a user names."""

from __future__ import annotations

import os

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git


def resolve_head_commit(repository: Repository) -> str:
    """Return the commit at the user's HEAD. Raise `not_found` if there is none yet."""
    commit = Git(repository.git_dir).find_commit("HEAD")
    if not commit:
        raise WaggleError(
            "not_found",
            "this repository has no commits yet, so agents have nothing to start from",
            "Create a first commit (`git commit --allow-empty` is enough), then repeat the "
            "command.",
        )
    return commit


def resolve_and_fetch_revision(repository: Repository, source: Repository, revision: str) -> str:
    """Resolve `revision` in `source`, and fetch the commit from there if it is another clone."""
    commit = Git(source.git_dir).resolve_commit(revision)
    if os.path.realpath(source.common_dir) != os.path.realpath(repository.common_dir):
        git = Git(repository.common_dir)
        git.run("fetch", "--quiet", "--no-tags", "--no-write-fetch-head", source.git_dir, commit)
    return commit
