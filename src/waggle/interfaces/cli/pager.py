"""Coloring and paging of diffs on a terminal.

Both follow the user's git settings: GIT_PAGER, `pager.diff`, `core.pager`, PAGER, `color.diff` and
`color.ui`.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterable, Iterator

from waggle.base.utils.signals import use_signal_handler
from waggle.interfaces.system import print_line

_DIFF_COLORS = {"meta": "bold", "frag": "cyan", "old": "red", "new": "green"}
"""Git's color slots for a diff, with git's default colors."""
_RESET = "\x1b[m"


def page_diff(rows: Iterable[str]) -> None:
    """Show a diff in the user's pager, and return when the pager exits."""
    if _read_git_setting("config", "--get-colorbool", "color.diff", "true") == "true":
        rows = _colorize_diff(rows)
    pager = _find_pager()
    if not pager:
        for row in rows:
            print_line(row)
        return
    # Like git, treat the pager setting as a shell command.
    environ = {"LESS": "FRX", "LV": "-c", **os.environ}
    with (
        subprocess.Popen(["sh", "-c", pager], stdin=subprocess.PIPE, env=environ) as process,
        use_signal_handler([signal.SIGINT], lambda *_: None),  # the pager handles Ctrl-C
    ):
        process.communicate("".join(f"{row}\n" for row in rows).encode(errors="replace"))


def _read_git_setting(*arguments: str) -> str:
    """Run git with `arguments` and return its output, which is empty for an unset value."""
    process = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    return process.stdout.strip("\n")


def _find_pager() -> str:
    """Return the pager command, or an empty string if the user has disabled paging."""
    diff_pager = _read_git_setting("config", "--get", "pager.diff")
    if diff_pager.lower() in {"false", "no", "off", "0"}:
        return ""
    is_command = diff_pager.lower() not in {"", "true", "yes", "on", "1"}
    pager = (
        diff_pager
        if is_command and "GIT_PAGER" not in os.environ
        else _read_git_setting("var", "GIT_PAGER")
    )
    return "" if pager == "cat" else pager


def _colorize_diff(rows: Iterable[str]) -> Iterator[str]:
    colors = {
        slot: _read_git_setting("config", "--get-color", f"color.diff.{slot}", default)
        for slot, default in _DIFF_COLORS.items()
    }
    in_hunk = False
    for row in rows:
        if row.startswith("diff --git "):
            in_hunk = False
        in_hunk = in_hunk or row.startswith("@@ ")
        slot = {"@": "frag", "-": "old", "+": "new"}.get(row[:1], "") if in_hunk else "meta"
        color = colors.get(slot, "")
        yield f"{color}{row}{_RESET}" if color else row
