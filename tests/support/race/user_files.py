"""A snapshot of the user's files, which shows whether a command changed any."""

from __future__ import annotations

import os
import stat
from pathlib import Path

WAGGLE_GIT_PATHS = ("waggle", "objects", "refs/waggle", "logs/refs/waggle")
"""Where waggle writes inside .git. Objects are only ever added."""


def snapshot_files(root: Path) -> dict[str, tuple[int, bytes]]:
    """Return the mode and content of every file below `root`, except waggle's own."""
    files_by_path = {}
    for parent, subdirs, files in os.walk(root):
        for name in [*subdirs, *files]:
            path = Path(parent) / name
            relative = path.relative_to(root).as_posix()
            if relative.removeprefix(".git/").startswith(WAGGLE_GIT_PATHS) and relative.startswith(
                ".git/"
            ):
                continue
            mode = path.lstat().st_mode
            files_by_path[relative] = (mode, path.read_bytes() if stat.S_ISREG(mode) else b"")
    return files_by_path
