"""Extract what a host has printed during a push. Pure."""

from __future__ import annotations

import re

from waggle.base.git.remote_errors import redact_credentials
from waggle.base.utils.terminal_codes import strip_terminal_codes

_HOST_PREFIX = "remote:"
"""git puts this before each line that it relays from the host, in every language."""
_PROGRESS_PATTERN = (
    r"(Resolving deltas|Checking connectivity|(Unpacking|Receiving|Indexing) objects): +"
    r"(\d+% \(\d+/\d+\)|\d+)"
    r"(, [\d.]+ \w+ \| [\d.]+ \w+/s)?(, done\.|, completed with \d+ local objects?\.)?"
)
"""The meters of the git that receives the push. Every other line may matter, so it is kept."""


def extract_host_message(stderr: str) -> str:
    """Return the lines in `stderr` that came from the host, apart from git's progress.

    The text is untrusted, and may hold any secret except the credentials in a URL.
    """
    lines = []
    # A meter ends its lines with a carriage return.
    for line in re.split(r"[\r\n]", strip_terminal_codes(stderr)):
        text = line.removeprefix(_HOST_PREFIX).strip()
        if line.startswith(_HOST_PREFIX) and text and not re.fullmatch(_PROGRESS_PATTERN, text):
            lines.append(text)
    return redact_credentials("\n".join(lines))
