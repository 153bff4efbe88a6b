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
        secret_line_numbers = {finding.line for finding in find_secrets(text)} if text else set()
        if not secret_line_numbers or not text:
            return text
        lines, kept_lines, in_key_block = text.split("\n"), [], False
        for number, line in enumerate(lines, 1):
            in_key_block = in_key_block or (number in secret_line_numbers and "-----BEGIN" in line)
            if not in_key_block and number not in secret_line_numbers:
                kept_lines.append(line)
            in_key_block = in_key_block and "-----END" not in line
        text = "\n".join(kept_lines)
    return ""


def restore_secret_lines(text: Text, local_text: Text, find_secrets: SecretFinder) -> Text:
    """Return `text` with the secret lines of this device's `local_text` merged back in."""
    stripped = strip_secret_lines(local_text, find_secrets)
    return text if stripped == local_text else merge_text(stripped, text, local_text)
