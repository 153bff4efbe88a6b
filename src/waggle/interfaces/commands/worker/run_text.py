"""What `answer` and `remark` print about an agent's run that gave no candidate."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.utils.text import end_sentence, sanitize_line
from waggle.core.events import format_run_status
from waggle.core.votes.stored_reasons import explain_reason

OUTPUT_LINES_MAX = 5


def format_failed_run(summary: str, status: str, note: str) -> Iterator[str]:
    """Yield `summary` with the run's `status`, the reason in `note`, and the end of its output."""
    yield f"{summary} Its run ended as “{format_run_status(status)}”."
    reason, _, output = explain_reason(note.strip()).partition("\n")
    if reason:
        yield end_sentence(sanitize_line(reason, len(reason)))
    # A program usually prints the cause of its failure last.
    for line in output.splitlines()[-OUTPUT_LINES_MAX:]:
        yield f"  | {sanitize_line(line)}"
