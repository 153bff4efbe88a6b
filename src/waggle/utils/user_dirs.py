"""The user's home and cache directories, as an environment names them."""

from __future__ import annotations

import os
from collections.abc import Mapping


def get_home_dir(environ: Mapping[str, str]) -> str:
    """Return the home directory of `environ`, or else that of this process's user."""
    return environ.get("HOME") or os.path.expanduser("~")


def get_cache_dir(environ: Mapping[str, str]) -> str:
    """Return the directory for the caches of the user's programs."""
    return environ.get("XDG_CACHE_HOME") or os.path.join(get_home_dir(environ), ".cache")
