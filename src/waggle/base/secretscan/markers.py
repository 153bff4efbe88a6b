"""The marks by which the placeholders in a sandbox's `.env` files are known not to be secrets."""

from __future__ import annotations

import re

WORD_MARKER = "Placeholder0"
BASE32_MARKER = "PLACEHOLDER"
HEX_MARKER = "facade00"

_TEMPLATE = "<secret>"
"""What no rule of the scanner takes for a secret."""
_PLACEHOLDER = re.compile(
    rf"(?i:{WORD_MARKER}|{HEX_MARKER})[A-Za-z\d]*|{BASE32_MARKER}[A-Z]*", re.ASCII
)
_KEY_HEADER = re.compile(rf"-----BEGIN [A-Z ]{{1,30}}-----(?=(?:\\n|\r?\n){_TEMPLATE})")


def has_placeholder(text: str) -> bool:
    """Return whether `text` contains the whole mark of a placeholder."""
    marks = (WORD_MARKER, WORD_MARKER.lower(), BASE32_MARKER, HEX_MARKER, HEX_MARKER.upper())
    return any(mark in text for mark in marks)


def blank_placeholders(text: str) -> str:
    """Return `text` with a template in place of each placeholder. Its lines stay in place."""
    if not has_placeholder(text):  # far cheaper than the search
        return text
    return _KEY_HEADER.sub("", _PLACEHOLDER.sub(_TEMPLATE, text))


def is_placeholder(value: str) -> bool:
    """Return whether `value` is a blanked placeholder, or one that is too short for its mark."""
    if value.endswith(_TEMPLATE):
        return True
    start = value.removesuffix("A").lower()  # base64 and base32 end with that letter
    return WORD_MARKER.lower().startswith(start) or HEX_MARKER.startswith(start)
