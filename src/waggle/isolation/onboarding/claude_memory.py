"""Where Claude Code keeps a repository's memory, and the setting that moves it.

The memory is shared where Claude Code keeps it by default, so it needs no setting and `git clean`
cannot reach it. Only an agent's run has a setting, which points to the run's own copy. A symbolic
link would not do, because Claude Code asks before writing through one (observed with 2.1.349).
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
from waggle.isolation.onboarding.managed_blocks import MarkedLines, UnsafeEditError

MEMORY_DIR = "claude-memory"
"""The memory's name in the log, and the directory of its copy in a run."""
SETTINGS_FILE = ".claude/settings.local.json"
_SETTING_NAME = "autoMemoryDirectory"
_NAME_MAX = 200
_GIT_EXCLUDES = MarkedLines(
    begin="# waggle:begin",
    end="# waggle:end",
    body=f" Claude Code's memory\n/{MEMORY_DIR}/\n/{SETTINGS_FILE}",
)
"""Marks a clone whose memory is still in the working tree, with a setting that points there."""


def get_config_dir(environ: Mapping[str, str]) -> str:
    """Return the directory with the user's settings of Claude Code."""
    default = os.path.join(get_home_dir(environ), ".claude")
    return os.path.abspath(environ.get("CLAUDE_CONFIG_DIR") or default)


def get_memory_dir(work_tree: str, config_dir: str) -> str:
    """Return the directory in which Claude Code keeps a repository's memory by default."""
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


def find_redirection(work_tree: str, config_dir: str) -> tuple[str, str] | None:
    """Return the settings file that moves the memory elsewhere, and the directory that it names."""
    local_file = os.path.join(work_tree, SETTINGS_FILE)
    project_file = os.path.join(work_tree, ".claude", "settings.json")
    default_dir = os.path.realpath(get_memory_dir(work_tree, config_dir))
    for path in (local_file, project_file, os.path.join(config_dir, "settings.json")):
        directory = _read_setting(path)
        if not directory or (path == local_file and _is_own_setting(directory)):
            continue
        if os.path.realpath(os.path.expanduser(directory)) == default_dir:
            return None
        return path, directory
    return None


def _read_setting(path: str) -> str | None:
    try:
        text = read_text_file(path)
        return JsonSetting(name=_SETTING_NAME, value="").read_value(text or "{}")
    except UnsafeEditError, OSError:  # Claude Code cannot use such a file either.
        return None


def _is_own_setting(directory: str) -> bool:
    # The repository may have been moved since waggle wrote it.
    return os.path.basename(os.path.normpath(directory)) == MEMORY_DIR


def was_shared_in_work_tree(git_dir: str) -> bool:
    """Return whether `share --claude` has ever put the memory into the working tree."""
    text = read_text_file(os.path.join(git_dir, "info/exclude")) or ""
    return _GIT_EXCLUDES.remove(text).text != text


def remove_own_setting(work_tree: str, git_dir: str) -> None:
    """Remove the setting that points into the working tree.

    May raise UnsafeEditError, OSError or `environment`.
    """
    local_file = os.path.join(work_tree, SETTINGS_FILE)
    directory = _read_setting(local_file)
    if directory and _is_own_setting(directory):
        path = resolve_work_tree_path(work_tree, SETTINGS_FILE)
        setting = JsonSetting(name=_SETTING_NAME, value=directory)
        write_or_delete_file(path, setting.remove(read_text_file(path) or "").text)
    if was_shared_in_work_tree(git_dir):
        path = os.path.join(git_dir, "info/exclude")
        text = _GIT_EXCLUDES.remove(read_text_file(path) or "").text or ""
        if os.path.exists(local_file):  # The user's other settings must stay out of commits.
            text = f"/{SETTINGS_FILE}\n{text}"
        write_or_delete_file(path, text)


def point_to_copy(settings: str | None, directory: str) -> str | None:
    """Return a run's `settings` with the memory in `directory`. May raise UnsafeEditError."""
    return JsonSetting(name=_SETTING_NAME, value=directory).add(settings).text
