"""Keep the lines of a shared file that look like secrets on this device."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from waggle.base.secretscan.scanner import SecretFinding
from waggle.core.files.textmerge.merge import Text, merge_text

_SCAN_PASSES_MAX = 20
"""One scan does not report all findings."""


SecretFinder = Callable[[str], Sequence[SecretFinding]]


def strip_secret_lines(text: Text, find_secrets: SecretFinder) -> Text:
    """Return `text` without the lines that look like secrets. A key block is removed entirely."""
    for _ in range(_SCAN_PASSES_MAX):
        if not text:
            return text
        secret_line_numbers = {finding.line for finding in find_secrets(text)}
        if not secret_line_numbers:
            return text
        text = _remove_lines_and_key_blocks(text, secret_line_numbers)
    return ""


def _remove_lines_and_key_blocks(text: str, line_numbers: set[int]) -> str:
    kept_lines = []
    in_key_block = False
    for number, line in enumerate(text.split("\n"), 1):
        if number in line_numbers and "-----BEGIN" in line:
            in_key_block = True
        if not in_key_block and number not in line_numbers:
            kept_lines.append(line)
        if "-----END" in line:
            in_key_block = False
    return "\n".join(kept_lines)


def restore_secret_lines(text: Text, local_text: Text, find_secrets: SecretFinder) -> Text:
    """Return `text` with the secret lines of this device's `local_text` merged back in."""
    stripped = strip_secret_lines(local_text, find_secrets)
    if stripped == local_text:
        return text
    return merge_text(stripped, text, local_text)
