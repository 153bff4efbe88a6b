"""`waggle -C DIR` and WAGGLE_REPO, which run a command as if started in another directory."""

from __future__ import annotations

import os
from collections.abc import Sequence

from waggle.base.errors import WaggleError

REPO_VARIABLE = "WAGGLE_REPO"
_AGENT_RUN_VARIABLES = ("WAGGLE_RUN", "WAGGLE_REPOSITORY")
"""Set by waggle for agent runs, which use their own directory and ignore WAGGLE_REPO."""


def get_repo_dir_from_env() -> str | None:
    """Return the directory in WAGGLE_REPO, or None if it is unset or this is an agent run."""
    return (
        None
        if any(name in os.environ for name in _AGENT_RUN_VARIABLES)
        else os.environ.get(REPO_VARIABLE)
    )


def apply_directory_options(arguments: Sequence[str], *, in_agent_run: bool) -> list[str] | int:
    """Change to the requested directory. Return the other arguments, or an error's status.

    As in git, each `-C` is relative to the previous one. It may also follow the command.
    """
    other_arguments, directories, remaining = list[str](), list[str](), iter(arguments)
    for argument in remaining:
        if argument == "-C":
            directories.append(next(remaining, ""))
            continue
        other_arguments.append(argument)
        if argument == "--":  # the remaining arguments belong to another program
            other_arguments += remaining
    env_dir = None if directories or in_agent_run else get_repo_dir_from_env()
    try:
        for directory in directories or ([env_dir] if env_dir else []):
            _change_directory(directory, "-C" if directories else REPO_VARIABLE)
    except WaggleError as error:
        from waggle.interfaces.cli.main import report_error

        return report_error(error, as_json="--json" in other_arguments)
    if env_dir:
        del os.environ[REPO_VARIABLE]  # child processes use their own working directory
    return other_arguments


def _change_directory(directory: str, source: str) -> None:
    try:
        os.chdir(directory)
    except OSError as error:
        raise WaggleError(
            "no_repository",
            f"cannot change to directory {directory!r} (from {source}): {error.strerror}",
            "Specify a directory in a git repository; nothing was done.",
        ) from error
