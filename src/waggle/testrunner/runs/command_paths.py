"""Remove device-specific paths from a test command, so that other devices can run it."""

from __future__ import annotations

import os
import re

from waggle.base.errors import WaggleError

_PATH_START = r"(?:(?<![\w./~-])|(?<=\s-[A-Z]))"
"""A path may not continue a longer path, but may follow an option: -I/home/ann/include."""
_PATH_END = r"(?=/|[\s\"':;&|)]|\Z)"
_CD_COMMAND = re.compile(r"\b(cd|pushd)\s+\S+")
_HOME_PATH = re.compile(_PATH_START + r"~(/[^\s\"':;&|)]+)")


def make_command_portable(
    command: str, roots: tuple[str, ...], home: str, *, relative_root: str = os.curdir
) -> str:
    """Return `command` with `relative_root` for the repository root and `~` for `home`.

    Raise `invalid` if it names the root after changing directory.
    """
    for root in sorted({os.path.normpath(path) for path in roots if path}, key=len, reverse=True):
        cd_match = _CD_COMMAND.search(command)
        root_pattern = _compile_path_pattern(root)
        if cd_match and root_pattern.search(command, cd_match.end()):
            raise WaggleError(
                "invalid",
                f"the command cannot be shared, because it names {root}, which exists only on "
                "this device",
                "waggle did not accept the command, because other devices must be able to run it "
                "too. Write that path relative to the command's working directory, as in `cd docs "
                "&& ../check`.",
            )
        command = root_pattern.sub(relative_root, command)
    return (
        _compile_path_pattern(os.path.normpath(home)).sub("~", command)
        if len(home) > 1
        else command
    )


def expand_home_in_command(command: str, home: str) -> str:
    """Expand `~` in a shared command to the real `home`, which differs from the sandbox's.

    Paths that do not exist are left alone: in `awk '$1 ~/x/'`, `~/x/` is not a path.
    """

    def expand_home(match: re.Match[str]) -> str:
        return home + match[1] if os.path.exists(home + match[1]) else match[0]

    return _HOME_PATH.sub(expand_home, command)


def _compile_path_pattern(path: str) -> re.Pattern[str]:
    return re.compile(_PATH_START + re.escape(path) + _PATH_END)
