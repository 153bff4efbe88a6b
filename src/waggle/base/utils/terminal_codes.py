"""Remove the escape sequences with which a program controls a terminal."""

from __future__ import annotations

import re

TERMINAL_CODE_PATTERN = (
    r"\x1b\[[0-?]*[ -/]*[@-~]"  # a control sequence, such as a color or a private mode
    r"|\x1b[]P^_][^\x07\x1b\n]*(?:\x07|\x1b\\)"  # a string for the terminal, such as a title
    r"|\x1b[ -/]*[0-~]"  # any other sequence, such as the choice of a character set
)
"""A string must end on its line, so that a broken one cannot hide what follows it."""
_COLOR_PATTERN = r"\x1b\[[0-9;:]*m"


def strip_terminal_codes(text: str, *, only_colors: bool = False) -> str:
    """Return `text` without its escape sequences, or without those for colors if `only_colors`.

    Other control characters stay, so the result is not yet safe to print.
    """
    if only_colors:
        return re.sub(_COLOR_PATTERN, "", text)
    return re.sub(TERMINAL_CODE_PATTERN, "", text)
