"""Quote what a git hook printed, in a comment that anyone on the forge may read."""

from __future__ import annotations

import re
from functools import partial

from waggle.forge.feedback_text import clean_log_tail, redact_secrets
from waggle.forge.round import Round
from waggle.workqueue.integration.model import QueueState

HOOK_OUTPUT_CHARS_MAX = 3000
_HOOK_REJECTION = re.compile(r"the \S+ hook .*\n")
"""How a commit hook's rejection starts. Other notes quote tests or agents, and are not posted."""


def quote_hook_output(round_: Round, output: str) -> str:
    """Return the first line and the end of `output` as a code block, without any secret."""
    scan = partial(round_.space.scan_for_secrets, place="hook output")
    first, _, rest = redact_secrets(round_.driver.redact_token(output), scan).partition("\n")
    heading = clean_log_tail(first, HOOK_OUTPUT_CHARS_MAX, scan)
    tail = clean_log_tail(rest, HOOK_OUTPUT_CHARS_MAX - len(heading), scan)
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
