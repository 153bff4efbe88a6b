"""Keep the tokens that can write to a project's forge out of its sandboxes."""

from __future__ import annotations

import os
from collections.abc import Mapping

from waggle.base.secretscan.local_values import SECRET_CHARS_MIN
from waggle.isolation.catalog.forges import FORGES

OWN_TOKEN_VARIABLE = "WAGGLE_FORGE_TOKEN"  # noqa: S105 - the name of a variable
FILE_VARIABLE = f"{OWN_TOKEN_VARIABLE}_FILE"
COMMAND_VARIABLE = f"{OWN_TOKEN_VARIABLE}_COMMAND"
TOKEN_VARIABLES = frozenset({OWN_TOKEN_VARIABLE}).union(
    *(forge.token_variables for forge in FORGES.values())
)
"""The variables from which waggle and the forges' own programs read a token."""
_CONFIG_DIRS = dict(item for forge in FORGES.values() for item in forge.login_dirs.items())
"""Where those programs keep their logins below `~/.config`, with the variable that moves each."""


def list_token_values(environ: Mapping[str, str]) -> set[str]:
    """Return the forge tokens in `environ`, except values that could occur anywhere by chance."""
    values = {environ.get(name, "").strip() for name in TOKEN_VARIABLES}
    return {value for value in values if len(value) >= SECRET_CHARS_MIN}


def remove_tokens(variables: Mapping[str, str], environ: Mapping[str, str]) -> dict[str, str]:
    """Return `variables` without the forge tokens of `environ`, under any name."""
    tokens = list_token_values(environ)
    withheld = {*TOKEN_VARIABLES, FILE_VARIABLE, COMMAND_VARIABLE}
    kept = {name: value for name, value in variables.items() if name not in withheld}
    # git refuses to run if one of its numbered settings is missing, so those are only masked.
    for token in tokens:
        kept = {
            name: value.replace(token, "withheld")
            for name, value in kept.items()
            if token not in value or name.startswith("GIT_CONFIG_")
        }
    return kept


def list_token_paths(environ: Mapping[str, str]) -> list[str]:
    """Return the path that hides the token's file, if the user has named one.

    That is its directory if it holds nothing else, or is a Kubernetes secret. A file that replaces
    the hidden one is then hidden too.
    """
    path = os.path.join(os.sep, environ.get(FILE_VARIABLE, ""))
    directory = os.path.dirname(path)
    names = (
        os.listdir(directory) if os.path.isdir(directory) and os.access(directory, os.R_OK) else []
    )
    is_dedicated = len(names) == 1 or "..data" in names
    return [os.path.realpath(directory if is_dedicated else path)] if path != os.sep else []


def list_login_dirs(home: str, environ: Mapping[str, str]) -> list[str]:
    """Return the existing directories in which the forges' own programs keep their tokens."""
    roots = (os.path.join(home, ".config"), environ.get("XDG_CONFIG_HOME"))
    paths = [os.path.join(root, name) for root in roots if root for name in _CONFIG_DIRS]
    paths += [environ.get(variable, "") for variable in _CONFIG_DIRS.values()]
    return [path for path in dict.fromkeys(paths) if os.path.isabs(path) and os.path.isdir(path)]
