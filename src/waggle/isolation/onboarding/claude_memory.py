"""Store Claude Code's memory for a repository in a shared directory instead of its default one.

This uses a setting rather than a symbolic link, because Claude Code asks before writing through a
link (observed with 2.1.349). Git ignores the settings file and the directory, so a race gives each
agent copies of both, in which the setting points to the copied directory.
"""

from __future__ import annotations

import os
import string
from collections.abc import Mapping

from waggle.base.utils.user_dirs import get_home_dir
from waggle.isolation.onboarding.installer import (
    read_text_file,
    resolve_work_tree_path,
    write_or_delete_file,
)
from waggle.isolation.onboarding.jsonc import JsonSetting
from waggle.isolation.onboarding.managed_blocks import MarkedLines

MEMORY_DIR = "claude-memory"
SETTINGS_FILE = ".claude/settings.local.json"
_SETTING_NAME = "autoMemoryDirectory"
_NAME_MAX = 200
_GIT_EXCLUDES = MarkedLines(
    begin="# waggle:begin",
    end="# waggle:end",
    body=f" Claude Code's memory\n/{MEMORY_DIR}/\n/{SETTINGS_FILE}",
)


def get_default_memory_dir(work_tree: str, environ: Mapping[str, str]) -> str:
    """Return the directory in which Claude Code keeps a repository's memory by default."""
    home = get_home_dir(environ)
    config_dir = environ.get("CLAUDE_CONFIG_DIR") or os.path.join(home, ".claude")
    return os.path.join(
        config_dir, "projects", derive_project_name(os.path.realpath(work_tree)), "memory"
    )


def derive_project_name(path: str) -> str:
    """Return Claude Code's name for a project: its path with dashes, plus a hash if it is long."""
    units = [*memoryview(path.encode("utf-16-le")).cast("H")]
    letters = (string.ascii_letters + string.digits).encode()
    name = "".join(chr(unit) if unit in letters else "-" for unit in units)
    if len(name) <= _NAME_MAX:
        return name
    path_hash = 0
    for unit in units:  # JavaScript's 32-bit string hash
        path_hash = (31 * path_hash + unit) % 2**32
    path_hash, digits = abs(path_hash - 2**32 if path_hash >= 2**31 else path_hash), ""
    while path_hash:
        path_hash, digit = divmod(path_hash, 36)
        digits = (string.digits + string.ascii_lowercase)[digit] + digits
    return f"{name[:_NAME_MAX]}-{digits}"


def read_configured_memory_dir(work_tree: str) -> str | None:
    """Return the directory in the setting, or None. May raise UnsafeEditError or OSError."""
    text = read_text_file(resolve_work_tree_path(work_tree, SETTINGS_FILE))
    return None if text is None else JsonSetting(name=_SETTING_NAME, value="").read_value(text)


def configure_memory_dir(work_tree: str, git_dir: str, *, remove: bool) -> None:
    """Point the setting at the shared directory, or `remove` it.

    May raise UnsafeEditError or `environment`.
    """
    value = os.path.join(os.path.realpath(work_tree), MEMORY_DIR)
    setting = JsonSetting(name=_SETTING_NAME, value=value)
    for path, block in (
        (os.path.join(git_dir, "info/exclude"), _GIT_EXCLUDES),
        (resolve_work_tree_path(work_tree, SETTINGS_FILE), setting),
    ):
        before = read_text_file(path)
        if not remove:
            after = block.add(before).text
        else:
            after = None if before is None else block.remove(before).text
        if after != before:
            write_or_delete_file(path, after)
