"""QR codes for the terminal."""

from __future__ import annotations

import io

import segno

_WHITE_ON_BLACK = "\x1b[97;40m"
_RESET = "\x1b[0m"
BORDER_MODULES = 2


def format_qr_code(text: str, *, color: bool) -> list[str]:
    """Return the lines of a QR code for `text`. Without `color`, it needs a dark background."""
    output = io.StringIO()
    segno.make_qr(text, error="l").terminal(output, border=BORDER_MODULES, compact=True)
    lines = output.getvalue().splitlines()
    if color:
        return [f"{_WHITE_ON_BLACK}{line}{_RESET}" for line in lines]
    return lines
