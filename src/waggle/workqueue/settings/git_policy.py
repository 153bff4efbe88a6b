"""What the user's git configuration and `.waggle.toml` require of a commit, apart from hooks."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git, GitFailedError
from waggle.workqueue.settings import policy


def requires_signature(repository: Repository, environ: Mapping[str, str]) -> bool:
    """Return whether `commit.gpgsign` is set."""
    return _read_git_config_bool(repository, "commit.gpgsign", environ)


def find_required_signoff_trailer(
    repository: Repository, commit: str, environ: Mapping[str, str]
) -> str:
    """Return the user's `Signed-off-by` trailer, or "" if none is required on top of `commit`."""
    if not (
        _read_git_config_bool(repository, "format.signoff", environ)
        or policy.read_policy(repository, commit).signoff
    ):
        return ""
    try:
        identity = Git(repository.git_dir, environ=environ).run_text("var", "GIT_COMMITTER_IDENT")
    except GitFailedError as error:
        raise WaggleError(
            "environment",
            "waggle cannot add the Signed-off-by line that commits in this repository need, "
            "because git does not know your name and email address",
            "Set them with `git config user.name NAME` and `git config user.email ADDRESS`.",
        ) from error
    return f"Signed-off-by: {identity.rpartition('>')[0]}>"


def _read_git_config_bool(repository: Repository, name: str, environ: Mapping[str, str]) -> bool:
    git = Git(repository.git_dir, environ=environ)
    return git.read_config_value(name, "bool") == "true"
