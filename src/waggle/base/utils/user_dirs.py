"""The user's home and cache directories, as an environment names them."""

from __future__ import annotations

import os
from collections.abc import Mapping

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files


def get_home_dir(environ: Mapping[str, str]) -> str:
    """Return the home directory of `environ`, or else that of this process's user."""
    return environ.get("HOME") or os.path.expanduser("~")


def get_cache_dir(environ: Mapping[str, str]) -> str:
    """Return the directory for the caches of the user's programs."""
    return environ.get("XDG_CACHE_HOME") or os.path.join(get_home_dir(environ), ".cache")


def get_worktrees_dir(environ: Mapping[str, str]) -> str:
    """Return the directory for agent and test worktrees, which may not exist yet."""
    cache = get_cache_dir(environ)
    configured = environ.get("WAGGLE_WORKTREES")
    return os.path.abspath(configured or local_files.WORKTREES.get_path(cache))


def create_worktrees_dir(environ: Mapping[str, str]) -> str:
    """Create and return the directory for worktrees, which is outside every repository.

    Raise `environment` if it cannot be created.
    """
    directory = get_worktrees_dir(environ)
    try:
        os.makedirs(directory, exist_ok=True)
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot create {directory} for agent and test worktrees: {error.strerror}",
            "Nothing was started. Set WAGGLE_WORKTREES to a writable directory.",
        ) from error
    return directory
