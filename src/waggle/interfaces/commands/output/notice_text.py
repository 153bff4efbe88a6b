"""The queue's notices as text."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from waggle.base.utils.text import (
    format_count,
    sanitize_line,
    shorten_id,
    shorten_prose,
)
from waggle.workqueue.attention.items import format_hinted_candidate
from waggle.workqueue.attention.queue_notices import QueueNotice
from waggle.workqueue.integration.task_targets import format_onto_option

NOTICES_SHOWN_MAX = 10


def format_notices(notices: Sequence[QueueNotice]) -> Iterator[str]:
    """Yield each of `notices` with its whole reason."""
    for notice in notices[:NOTICES_SHOWN_MAX]:
        label = "conflict" if notice.done else "on hold"
        title = shorten_prose(notice.title, 50) + format_hinted_candidate(notice.answer, notice.why)
        yield f"{label:<8} task {shorten_id(notice.task)} {title}"
        yield f"  {sanitize_line(notice.why, len(notice.why))}"
    if len(notices) > NOTICES_SHOWN_MAX:
        yield (
            f"… and {len(notices) - NOTICES_SHOWN_MAX} more on hold. To see all, run `waggle "
            "status --json`."
        )


def format_other_targets(counts: Mapping[str, int]) -> Iterator[str]:
    """Yield how many tasks have yet to land on each branch in `counts`."""
    for onto, count in counts.items():
        tasks, command = format_count(count, "task"), f"waggle next{format_onto_option(onto)}"
        yield (
            f"The branch {sanitize_line(onto)} has {tasks} still to land. To see that queue, run "
            f"`{command}`."
        )
