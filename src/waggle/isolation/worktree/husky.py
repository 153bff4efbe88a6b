"""The start-up files in a user's home directory, which husky reads before each hook."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from waggle.base.utils.files import read_file

_LOADERS = ("h", "_/husky.sh")
"""Where husky 9 and husky 8 have the script that reads these files, in `core.hooksPath`."""
_ENVIRONMENT_LINE = re.compile(
    r"""(export\ )?\w+=("[^"`(]*"|'[^']*'|[\w$/:.~{}-])*
    |(\[\ -[sf]\ [^]`(]+\]\ &&\ )?(\\?\.|source)\ "?[\w$/.~{}-]+/(nvm\.sh|bash_completion)"?
    |nvm\ use[\w .-]*
    |eval\ "\$\((fnm\ env|mise\ activate|[\w/]*brew\ shellenv)[\w -]*\)"
    """,
    re.VERBOSE,
)
"""Lines that are known to check nothing: they set a variable or load a version manager."""
_COMMENT = re.compile(r"(^|\s)#.*")


def list_startup_files(directory: str, environ: Mapping[str, str]) -> tuple[str, ...]:
    """Return the start-up files of the husky hooks in `directory` that may check a commit."""
    loader = "".join(_read_if_readable(os.path.join(directory, name)) for name in _LOADERS)
    home = environ.get("HOME", "")
    paths = []
    if "husky/init.sh" in loader:
        config_home = environ.get("XDG_CONFIG_HOME") or os.path.join(home, ".config")
        paths.append(os.path.join(config_home, "husky/init.sh"))
    if ".huskyrc" in loader and "DEPRECATED" not in loader:  # husky 9.1 only warns about it
        paths.append(os.path.join(home, ".huskyrc"))
    paths = [path for path in paths if os.path.isabs(path)]
    return tuple(path for path in paths if _may_check_commit(_read_if_readable(path)))


def _may_check_commit(script: str) -> bool:
    lines = (_COMMENT.sub("", line).strip() for line in script.splitlines())
    return any(line and not _ENVIRONMENT_LINE.fullmatch(line) for line in lines)


def _read_if_readable(path: str) -> str:
    try:
        return os.fsdecode(read_file(path))
    except OSError:  # most users have no such file, and husky cannot read it either
        return ""
