"""Which environment variables a sandboxed program gets."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from waggle.base.secretscan.local_values import HEADERS_SUFFIX
from waggle.core.log.journal.config import REMOTE_VARIABLE
from waggle.isolation.catalog.tools import TOOLS
from waggle.isolation.sandbox import redaction

ENGINE_VARIABLES = ("DOCKER_HOST", "DOCKER_CONTEXT", "CONTAINER_HOST", "CONTAINER_CONNECTION")
"""The variables that select a container engine."""
_SECRET_NAME = re.compile(
    rf"TOKEN|SECRET|PASSW|PASSPHRASE|_KEY|CREDENTIAL|COOKIE|_AUTH$|_AUTH_IDENT$|{HEADERS_SUFFIX}$",
    re.IGNORECASE,
)
_HARMLESS_NAME = re.compile(r"COREPACK_INTEGRITY_KEYS|\w+_KEYRING_(?:PROVIDER|BACKEND)")
_SESSION_NAME = re.compile(
    r"SSH_AUTH_SOCK|DBUS_|XAUTHORITY|WAYLAND|^DISPLAY$|^DOCKER_|^XDG_RUNTIME_DIR$", re.IGNORECASE
)
"""Variables that lead to services of the user's session."""
_GIT_TRANSPORT_NAME = re.compile(
    r"GIT_(?:(?:PROXY_)?SSL_(?:CAINFO|CAPATH|NO_VERIFY|VERSION|CIPHER_LIST)|HTTP_\w+"
    r"|LFS_SKIP_SMUDGE|TERMINAL_PROMPT)"
)
"""Git's other variables could point a run at another repository."""
_PROXY_NAME = re.compile(r"(?:https?|all|ftp)_proxy", re.IGNORECASE)
_REGISTRY_NAME = re.compile(
    "|".join(pattern for tool in TOOLS.values() for pattern in tool.registry_variables),
    re.IGNORECASE,
)
"""The variables of package managers, except those that serve only to publish."""
_URL_PASSWORD = re.compile(r"://[^/@\s]*:[^/@\s]+@")
_LOCAL_URL = re.compile(r"@(localhost|127\.0\.0\.1|\[::1\])[:/]")
"""Matches a URL on this machine. The URL of a local test database is not a secret."""


def filter_variables(
    environ: Mapping[str, str], is_allowed: Callable[[str], bool], *, network: bool
) -> dict[str, str]:
    """Return `environ` without secrets, except in the variables that are allowed.

    A program with `network` access keeps the proxy's password, since it reaches nothing without it.
    """
    filtered = {}
    for name, value in environ.items():
        if name.startswith("GIT_") and not _GIT_TRANSPORT_NAME.fullmatch(name):
            continue
        if name == REMOTE_VARIABLE:  # it chooses for this waggle, and not for one in the sandbox
            continue
        if is_allowed(name) or (network and _PROXY_NAME.fullmatch(name)):
            filtered[name] = value
        elif _SESSION_NAME.search(name) or is_secret_variable(name, value):
            continue
        elif is_registry_variable(name) or _PROXY_NAME.fullmatch(name):
            filtered[name], _ = redaction.redact_value(value)
        elif not _URL_PASSWORD.search(value) or _LOCAL_URL.search(value):
            filtered[name] = value
    return filtered


def is_secret_variable(name: str, value: str) -> bool:
    """Return whether the whole value of a variable is a secret, judging by its name."""
    is_count = name.upper().endswith("TOKENS") and value.isdigit()
    if redaction.is_switch(value) or is_count or _HARMLESS_NAME.fullmatch(name):
        return False
    return bool(_SECRET_NAME.search(name)) or redaction.is_bundler_login(name)


def is_session_variable(name: str) -> bool:
    """Return whether a variable is withheld because it describes the user's session."""
    return name.startswith("GIT_") or _SESSION_NAME.search(name) is not None


def is_registry_variable(name: str) -> bool:
    """Return whether a variable configures how a package manager downloads."""
    return _REGISTRY_NAME.match(name) is not None
