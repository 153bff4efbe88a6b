"""Where environment variables move the clients' settings and logins."""

from __future__ import annotations

import os
from collections.abc import Mapping

from waggle.isolation.clients import CLIENTS

_CLIENT_OVERRIDES = dict(item for client in CLIENTS for item in client.files.relocations.items())
_LOCATION_OVERRIDES: Mapping[str, tuple[str, str]] = {
    **_CLIENT_OVERRIDES,
    ".config/gh": ("GH_CONFIG_DIR", ""),
    ".config": ("XDG_CONFIG_HOME", ""),
    ".local/share": ("XDG_DATA_HOME", ""),
}
"""Paths that an environment variable can relocate.

Each maps to the variable and to the path within the directory that it names. The first match wins.
"""


def resolve_user_path(home: str, environ: Mapping[str, str], relative_path: str) -> str:
    """Return the real location of a path that is normally relative to the user's `home`."""
    for prefix, (variable, subpath) in _LOCATION_OVERRIDES.items():
        directory = environ.get(variable, "")
        if os.path.isabs(directory) and f"{relative_path}/".startswith(f"{prefix}/"):
            return os.path.normpath(f"{directory}/{subpath}/{relative_path.removeprefix(prefix)}")
    return os.path.join(home, relative_path)


def redirect_config_dir_env_vars(environ: Mapping[str, str], run_home: str) -> dict[str, str]:
    """Return `environ` such that clients look for their settings at the usual paths in `run_home`.

    Variables that name a client's directory are redirected for its hooks; the others are dropped.
    """
    overrides = {variable for variable, _ in _LOCATION_OVERRIDES.values()}
    redirected = {name: path for path, (name, subpath) in _CLIENT_OVERRIDES.items() if not subpath}
    return {
        name: os.path.join(run_home, redirected[name]) if name in redirected else value
        for name, value in environ.items()
        if name not in overrides or (name in redirected and value)
    }
