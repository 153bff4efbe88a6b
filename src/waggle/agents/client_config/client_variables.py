"""The variables that could send a client's credentials elsewhere, which a project cannot set."""

from __future__ import annotations

import re

from waggle.agents.client_config.cloud import CLOUDS
from waggle.isolation.clients import CLIENTS, providers

_PATTERNS = (
    providers.KEY_PATTERN,
    *(client.key_pattern for client in CLIENTS if client.key_pattern),
    *(client.files.variable_prefix for client in CLIENTS),
    *(cloud.variable_pattern for cloud in CLOUDS),
    # Further endpoints, and the directories of settings.
    r"GH_|GITHUB_\w+_URL|CODE_ASSIST_|CLOUD_ML_|VERTEXAI_|GCE_|\w+_API_BASE$|XDG_",
    # Name resolution and trusted certificates.
    r"HOSTALIASES|LOCALDOMAIN|RES_OPTIONS|GRPC_|(?:OPEN)?SSL|\w+_CA_BUNDLE",
    # Code that the client's runtime or launcher would load.
    r"LD_|DYLD_|GCONV_PATH|BASH_ENV|ZDOTDIR|SHELL|NODE_(?!ENV$)|BUN_|NPM_CONFIG_|UV_\w*INDEX",
    r"PYTHON(?!UNBUFFERED|DONTWRITEBYTECODE|HASHSEED|UTF8)",
)


def can_redirect_client(name: str) -> bool:
    """Return whether the variable `name` configures a client, its provider or its runtime."""
    return any(re.match(pattern, name.upper()) for pattern in _PATTERNS)
