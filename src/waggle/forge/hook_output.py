"""Quote what a git hook printed, in a comment that anyone on the forge may read."""

from __future__ import annotations

import re
from functools import partial

from waggle.base.secretscan.line_redaction import redact_secrets
from waggle.forge.feedback_text import excerpt_log
from waggle.forge.round import Round
from waggle.workqueue.integration.model import QueueState

HOOK_OUTPUT_CHARS_MAX = 3000
_HOOK_REJECTION = re.compile(r"the \S+ hook .*\n")
"""How a commit hook's rejection starts. Other notes quote tests or agents, and are not posted."""


def quote_hook_output(round_: Round, output: str) -> str:
    """Return the first line and an excerpt of `output` as a code block, without secrets."""
    scan = partial(round_.space.scan_for_secrets, place="hook output")
    first, _, rest = redact_secrets(round_.driver.redact_token(output), scan).partition("\n")
    heading = excerpt_log(first, HOOK_OUTPUT_CHARS_MAX, scan)
    tail = excerpt_log(rest, HOOK_OUTPUT_CHARS_MAX - len(heading), scan)
    # Unlike a fence, indentation has no end that the text could contain.
    lines = f"{heading}\n{tail}".strip().splitlines() or ["(no output)"]
    return "\n".join(f"    {line}" for line in lines)


def quote_last_rejection(round_: Round, queue: QueueState, task: str) -> str:
    """Quote the commit hook that refused a task's last failed attempt, or return "" if none did."""
    failed = (item for item in queue.attempts if item.task == task and item.outcome == "spent")
    last = max(failed, key=lambda item: item.at, default=None)
    if last is None or not _HOOK_REJECTION.match(last.note):
        return ""
    return quote_hook_output(round_, last.note)
