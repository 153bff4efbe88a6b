"""Remove the lines that may hold a secret from the output of another program."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection

from waggle.base.secretscan.scanner import FINDINGS_MAX, SecretFinding

Scanner = Callable[[str], Collection[SecretFinding]]
REDACTED = "[removed: it may contain a secret]"
_PRIVATE_KEY = re.compile(
    r"-----BEGIN [A-Z ]*PRIVATE KEY.*?(?:-----END [A-Z ]*PRIVATE KEY[A-Z ]*-----|\Z)", re.DOTALL
)
_END_OF_CUT_KEY = re.compile(r"\A.*-----END [A-Z ]*PRIVATE KEY[A-Z ]*-----", re.DOTALL)


def redact_secrets(text: str, scan: Scanner) -> str:
    """Replace private keys, and each line in which `scan` finds a secret."""
    text = _END_OF_CUT_KEY.sub(REDACTED, _PRIVATE_KEY.sub(REDACTED, text))
    findings = scan(text)
    if len(findings) >= FINDINGS_MAX:
        return REDACTED
    suspect = {finding.line for finding in findings}
    lines = enumerate(text.split("\n"), 1)
    return "\n".join(REDACTED if number in suspect else line for number, line in lines)
