"""Keep the user's git filters from running an agent's files.

Git starts a clean or smudge filter in the working tree, and waggle reads and writes an agent's tree
outside the sandbox. There, `./clean.sh` would be the agent's script, and `python -m nbstripout`
would import the agent's modules. So filters start in the user's checkout instead. They get their
input from git, and gitattributes(5) tells them not to read the file from the disk.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable

from waggle.base.errors import WaggleError
from waggle.base.git.config_cache import ConfigEntry

_COMMAND_SETTING = re.compile(r"filter\..*\.(clean|smudge|process)")
_STAYS_IN_TREE = re.compile(
    r"(/[\w.+@/-]+/)?git[ -](lfs|annex) (clean|smudge|filter-process)( --[a-z]*)*( %f)?"
)
"""Filters that do look at the file on the disk, and that run no program from the tree."""


def build_filter_overrides(entries: Iterable[ConfigEntry], directory: str) -> list[str]:
    """Return the options that make git start the filters of `entries` in `directory`."""
    commands = {
        entry.name: entry.value for entry in entries if _COMMAND_SETTING.fullmatch(entry.name)
    }
    options = []
    for name, command in commands.items():
        if not command or _STAYS_IN_TREE.fullmatch(command):
            continue
        if "=" in name:  # `-c` would end the name there
            raise WaggleError(
                "environment",
                f"git was not run on an agent's files, because waggle cannot override {name}",
                "Give the filter a name without `=`, in git's configuration and in .gitattributes.",
            )
        quoted = shlex.quote(directory)
        # With the variable, `git rev-parse --show-toplevel` names that directory too.
        prefix = f"cd {quoted} || exit; export GIT_WORK_TREE={quoted}; "
        if not name.endswith(".process"):  # git expands `%f` in the other two
            prefix = prefix.replace("%", "%%")
        options += ["-c", f"{name}={prefix}{command}"]
    return options
