"""Connect to the forge that the settings name. httpx is loaded only when that happens."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils import local_files
from waggle.core.log.space import Runtime
from waggle.forge.pacer import Pacer
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration import target
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.forge_settings import ForgeSettings

if TYPE_CHECKING:
    from waggle.forge.driver import ForgeDriver
    from waggle.forge.http import HttpOptions
    from waggle.forge.model import Access


def read_remote_url(repository: Repository) -> str:
    """Return the URL of the remote that has the target branch, or raise `not_found`."""
    git = open_common_git(repository)
    remote = target.choose_remote(git)
    if remote is None:
        raise WaggleError(
            "not_found",
            "waggle cannot tell where this project's issues and pull requests are, because the "
            "repository has no remote named origin",
            "Add the project's address on GitHub, GitLab or Gitea with `git remote add origin "
            "URL`, and push your branch.",
        )
    return git.find_remote_url(remote) or remote


def build_http_options(
    checkout: Checkout, runtime: Runtime, *, is_dry_run: bool = False, pacer: Pacer | None = None
) -> HttpOptions:
    from waggle.forge.http import HttpOptions  # only commands that use the forge may load httpx
    from waggle.forge.http_transport import apply_git_settings

    git = open_common_git(checkout.repository)
    remote_url = read_remote_url(checkout.repository)
    store_dir = checkout.repository.store_dir
    cache_dir = local_files.FORGE_RESPONSES.get_path(store_dir)
    return HttpOptions(
        now_ms=runtime.now_ms,
        sleep_s=time.sleep,
        environ=apply_git_settings(git, remote_url, checkout.environ),
        cache_dir=cache_dir if os.path.isdir(store_dir) else None,
        is_dry_run=is_dry_run,
        pacer=pacer or Pacer(),
    )


def open_forge_driver(
    checkout: Checkout,
    runtime: Runtime,
    settings: ForgeSettings,
    *,
    is_dry_run: bool = False,
    pacer: Pacer | None = None,
) -> ForgeDriver:
    """Return a driver that the caller must close. Raise if there is no token for the forge."""
    from waggle.forge import detect, factory

    remote_url = read_remote_url(checkout.repository)
    options = build_http_options(checkout, runtime, is_dry_run=is_dry_run, pacer=pacer)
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
            f"the token of {access.login or 'this user'} has no write access to "
            f"{location.repository}, so waggle would not be able to open pull requests",
            "Nothing was changed. Give that user write access, and use a token that has "
            f"{location.traits.token_requirements}.",
        )
    return access
