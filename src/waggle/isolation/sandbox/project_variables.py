"""Applies the `[env]` table of `.waggle.toml`, only inside the sandbox.

The variables are arguments of `env`, directly before the program. As part of the environment, they
would also reach the launchers that build the sandbox, and the code that chooses its mounts.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from waggle.isolation.sandbox.base import ProgramStart

_OPTION_SEPARATORS = {
    "NODE_OPTIONS": " ", "PYTEST_ADDOPTS": " ", "TOX_OVERRIDE": ";", "JAVA_TOOL_OPTIONS": " ",
    "GRADLE_OPTS": " ", "MAVEN_OPTS": " ",
}  # fmt: skip
"""The lists of options that carry waggle's reporters and proxy. The last option wins."""


def add_variables(
    start: ProgramStart, argv: Sequence[str], variables: Mapping[str, str]
) -> ProgramStart:
    """Return `start`, which ends with the program `argv`, with `variables` for that program."""
    launchers, program = start.argv[: -len(argv)], start.argv[-len(argv) :]
    if variables and "=" in program[0]:  # `env` would take it for another variable
        program = ("sh", "-c", 'exec "$@"', "sh", *program)
    return replace(start, argv=(*launchers, *build_env_argv(variables, start.env), *program))


def build_env_argv(variables: Mapping[str, str], inherited: Mapping[str, str]) -> tuple[str, ...]:
    """Return the command that adds `variables` to the `inherited` ones, if there are any."""
    assignments = [
        f"{name}={_merge_values(name, value, inherited.get(name, ''))}"
        for name, value in variables.items()
    ]
    return ("/usr/bin/env", *assignments) if assignments else ()


def _merge_values(name: str, value: str, inherited: str) -> str:
    """Return `value`, with what waggle may have put into the variable `name` taking precedence."""
    if name == "PYTHONPATH":
        return os.pathsep.join(filter(None, (inherited, value)))
    if name in _OPTION_SEPARATORS:
        return _OPTION_SEPARATORS[name].join(filter(None, (value, inherited)))
    return value
