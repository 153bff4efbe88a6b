"""The `[forge]` settings on the target branch and in the working tree, and the driver for them."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.commands.context import Context
from waggle.errors import WaggleError
from waggle.git.locate import Repository
from waggle.workqueue.integration import target
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.forge_settings import ForgeSettings
from waggle.workqueue.settings.policy import POLICY_FILE
from waggle.worktree.commits import open_common_git

if TYPE_CHECKING:
    from waggle.forge.driver import ForgeDriver
    from waggle.forge.http import HttpOptions
    from waggle.forge.model import Access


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
            return f"your working tree has a mistake in {self.local_error}"
        if self.local is None or self.local == self.active:
            return ""
        if self.active is None:
            return (
                f"[forge] is in your working tree but not on {self.target_label}, so it is unused"
            )
        return f"[forge] in your working tree differs from the one in use, on {self.target_label}"

    def advise_on_unused_settings(self) -> str:
        """Return the next step for the problem that `describe_unused_settings` reports."""
        if self.local_error:
            return f"Fix the file. waggle uses the one on {self.target_label}."
        advice = f"Commit {POLICY_FILE} and merge it into {self.target.name}"
        if self.active is None:
            return f"{advice}; until then, `waggle forge sync --dry-run` previews its effect."
        return f"{advice}, or run `git pull` if your checkout is behind."


def load_forge_config(context: Context, onto: Target | None = None) -> ForgeConfig:
    """Read the settings from the working tree and from `onto`, by default the worker's target."""
    repository = context.repository
    if onto is None:
        saved = load_settings(repository.store_dir)
        onto = target.fetch_target_branch(repository, saved.onto if saved else "", context.environ)
    active = policy.read_policy(repository, onto.commit).policy.forge
    try:
        data = read_local_policy_file(context)
        local = policy.parse_policy(data).policy.forge if _mentions_forge(data) else None
    except WaggleError as error:
        return ForgeConfig(target=onto, active=active, local=None, local_error=error.message)
    return ForgeConfig(target=onto, active=active, local=local)


def _mentions_forge(data: bytes) -> bool:
    return b"forge" in data.replace(b"\0", b"")  # UTF-16 has a NUL next to each letter


def has_local_forge_table(context: Context) -> bool:
    """Return whether the working tree's policy file may have settings, without fetching."""
    return _mentions_forge(read_local_policy_file(context))


def read_local_policy_file(context: Context) -> bytes:
    """Return the working tree's policy file, which is empty if there is none."""
    work_tree = context.repository.work_tree
    path = os.path.join(work_tree or "", POLICY_FILE)
    return context.read_file(path) if work_tree and os.path.isfile(path) else b""


# --- connecting ----------------------------------------------------------------------------------


def read_remote_url(repository: Repository) -> str:
    """Return the URL of the remote that has the target branch, or raise `not_found`."""
    git = open_common_git(repository)
    remote = target.choose_remote(git)
    if remote is None:
        raise WaggleError(
            "not_found",
            "the forge was not contacted, because this repository has no remote named origin",
            "Add the forge's repository with `git remote add origin URL`, and push your branch.",
        )
    return git.run_text("remote", "get-url", remote)


def build_http_options(context: Context, *, is_dry_run: bool = False) -> HttpOptions:
    from waggle.forge.http import HttpOptions  # only commands that use the forge may load httpx
    from waggle.forge.http_transport import apply_git_settings

    git, remote_url = open_common_git(context.repository), read_remote_url(context.repository)
    store_dir = context.repository.store_dir
    return HttpOptions(
        now_ms=context.runtime.now_ms,
        sleep_s=time.sleep,
        environ=apply_git_settings(git, remote_url, context.environ),
        cache_dir=os.path.join(store_dir, "forge") if os.path.isdir(store_dir) else None,
        is_dry_run=is_dry_run,
    )


def open_forge_driver(
    context: Context, settings: ForgeSettings, *, is_dry_run: bool = False
) -> ForgeDriver:
    """Return a driver that the caller must close. Raise if there is no token for the forge."""
    from waggle.forge import detect, factory

    remote_url = read_remote_url(context.repository)
    options = build_http_options(context, is_dry_run=is_dry_run)
    location = detect.detect_forge(
        remote_url,
        options,
        kind=settings.kind,
        url=settings.url,
        repository=settings.repository,
    )
    return factory.open_driver(location, remote_url, options)


def require_write_access(driver: ForgeDriver) -> Access:
    """Return what the token may do. Raise if it is refused, or if its user cannot write."""
    access, location = driver.get_access(), driver.location
    if not access.can_write:
        raise WaggleError(
            "environment",
            f"the token of {access.login or 'this user'} cannot write to {location.repository}, so "
            "waggle could not open pull requests",
            "Nothing was changed. Give that user write access, and use a token that has "
            f"{location.traits.token_requirements}.",
        )
    return access
