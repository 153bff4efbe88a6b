"""The `[forge]` settings on the target branch and in the working tree."""

from __future__ import annotations

import os
from collections.abc import Mapping

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import end_sentence, join_sentences
from waggle.base.utils.user_files import read_user_file
from waggle.workqueue.integration import target
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.forge_settings import ForgeSettings
from waggle.workqueue.settings.policy import POLICY_FILE


class ForgeConfig(Struct, frozen=True, kw_only=True):
    """The settings that apply, and those that the user may believe to apply."""

    target: Target
    active: ForgeSettings | None
    """The settings on the target branch."""
    local: ForgeSettings | None
    """The settings in the working tree."""
    local_error: str = ""
    """Why the working tree's file, which mentions a forge, cannot be read."""

    @property
    def target_label(self) -> str:
        """The target branch as git shows it, such as `origin/main`."""
        return "/".join(filter(None, (self.target.remote, self.target.name)))

    def describe_unused_settings(self) -> str:
        """Describe settings in the working tree that have no effect, or return ""."""
        if self.local_error:
            return end_sentence(
                "The [forge] settings in your working tree cannot be read, because of a mistake "
                f"in {self.local_error}"
            )
        if self.local is None or self.local == self.active:
            return ""
        if self.active is None:
            return (
                "The [forge] settings in your working tree have no effect yet, because waggle "
                f"reads {POLICY_FILE} from {self.target_label}, where they are missing."
            )
        return (
            "The [forge] settings in your working tree have no effect, because waggle uses those "
            f"in {POLICY_FILE} on {self.target_label}, which are different."
        )

    def advise_on_unused_settings(self) -> str:
        """Return the next step for the problem that `describe_unused_settings` reports."""
        if self.local_error:
            return (
                f"Correct {POLICY_FILE} in your working tree. waggle uses the version on "
                f"{self.target_label}."
            )
        advice = f"Commit {POLICY_FILE} and merge it into {self.target.name}"
        if self.active is None:
            return (
                f"{advice}. Until then, `waggle forge sync --dry-run` previews what the settings "
                "would do."
            )
        return f"{advice}, or run `git pull` if your checkout is behind."


def load_forge_config(
    repository: Repository, environ: Mapping[str, str], onto: Target | None = None
) -> ForgeConfig:
    """Read the settings from the working tree and from `onto`, by default the worker's target."""
    if onto is None:
        saved = load_settings(repository.store_dir)
        onto = target.fetch_target_branch(repository, saved.onto if saved else "", environ)
    active = policy.read_policy(repository, onto.commit).forge
    try:
        data = _read_local_policy_file(repository)
        local = policy.parse_policy(data).forge if _mentions_forge(data) else None
    except WaggleError as error:
        return ForgeConfig(target=onto, active=active, local=None, local_error=error.message)
    return ForgeConfig(target=onto, active=active, local=local)


def _mentions_forge(data: bytes) -> bool:
    return b"forge" in data.replace(b"\0", b"")  # UTF-16 has a NUL next to each letter


def has_local_forge_table(repository: Repository) -> bool:
    """Return whether the working tree's policy file may have settings, without fetching."""
    return _mentions_forge(_read_local_policy_file(repository))


def _read_local_policy_file(repository: Repository) -> bytes:
    """Return the working tree's policy file, which is empty if there is none."""
    work_tree = repository.work_tree
    path = os.path.join(work_tree or "", POLICY_FILE)
    return read_user_file(path) if work_tree and os.path.isfile(path) else b""


def select_sync_settings(config: ForgeConfig, *, dry_run: bool) -> ForgeSettings:
    """Return the settings for `forge sync`. Only a dry run may use those in the working tree."""
    if settings := config.active or (config.local if dry_run else None):
        return settings
    message = (
        f"no issues or pull requests were synced, because {POLICY_FILE} on {config.target_label} "
        "has no [forge] table"
    )
    if unused := config.describe_unused_settings():
        next_step = join_sentences(unused, config.advise_on_unused_settings())
        raise WaggleError("invalid", message, next_step)
    next_step = "To connect this project to GitHub, GitLab or Gitea, run `waggle forge init`."
    raise WaggleError("not_found", message, next_step)
