"""What keeps work from landing apart from tests and reviews, and the text that reports it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from waggle.agents.runs.chosen_answers import AnswerReader
from waggle.commands.answer_status import update_cached_tasks
from waggle.space import LocalSpace
from waggle.state.branch import list_replicas_with_older_rules
from waggle.state.retirement import get_retired_replicas
from waggle.state.tasks import list_tasks_by_id
from waggle.utils.clock import make_timestamp
from waggle.utils.model import Model
from waggle.utils.text import (
    format_count,
    format_truncated_list,
    sanitize_line,
    shorten_id,
    shorten_prose,
)
from waggle.workqueue.integration.task_targets import format_onto_option
from waggle.workqueue.scheduling import status_cache

NOTICES_SHOWN_MAX = 10
OLDER_DEVICE_REPORT_MS = 30 * 24 * 3600 * 1000
"""How long a device is named after it last ran the queue with an older version."""
UPGRADE_STEP = "Upgrade waggle there; this notice ends with its next `waggle work`."


class QueueNotice(Model, frozen=True, kw_only=True):
    """A task that does not start or land until a person acts."""

    task: str
    title: str
    why: str
    """The reason, and the commands that resolve it."""
    done: bool = False
    """Whether it has an answer, so that `why` reports a conflict and not a hold."""


def build_notices(space: LocalSpace, reasons: Mapping[str, str]) -> tuple[QueueNotice, ...]:
    """Return a notice for each task in `reasons` that is still wanted."""
    reader = AnswerReader(space)
    return tuple(
        QueueNotice(
            task=task.id,
            title=task.body.title,
            why=reasons[task.id],
            done=reader.read_decision(task).chosen is not None,
        )
        for task in list_tasks_by_id(space.refresh_view(), reasons)
        if task.visible and task.state != "dropped"
    )


def load_cached_notices(space: LocalSpace) -> tuple[QueueNotice, ...]:
    """Return the notices of every target's last snapshot, and the current ones of answers."""
    tasks = update_cached_tasks(space, status_cache.load_tasks(space.store_dir))
    return build_notices(space, {task: item.notice for task, item in tasks.items() if item.notice})


def format_notices(notices: Sequence[QueueNotice]) -> Iterator[str]:
    """Yield each of `notices` with its whole reason."""
    for notice in notices[:NOTICES_SHOWN_MAX]:
        label = "conflict" if notice.done else "on hold"
        yield f"{label:<8} task {shorten_id(notice.task)} {shorten_prose(notice.title, 50)}"
        yield f"  {sanitize_line(notice.why, len(notice.why))}"
    if len(notices) > NOTICES_SHOWN_MAX:
        yield f"… {len(notices) - NOTICES_SHOWN_MAX} more on hold: `waggle status --json`"


def format_other_targets(counts: Mapping[str, int]) -> Iterator[str]:
    """Yield how many tasks have yet to land on each branch in `counts`."""
    for onto, count in counts.items():
        tasks, command = format_count(count, "task"), f"waggle next{format_onto_option(onto)}"
        yield f"for {sanitize_line(onto)}: {tasks} not landed yet: `{command}`"


def list_older_devices(space: LocalSpace) -> tuple[str, ...]:
    """Return the other devices that recently ran the queue without knowing its current rules."""
    db = space.refresh_view()
    since = make_timestamp(max(0, space.runtime.now_ms() - OLDER_DEVICE_REPORT_MS))
    devices = {*list_replicas_with_older_rules(db, since)} - {space.journal.replica}
    return tuple(sorted(devices - get_retired_replicas(db)))


def describe_older_devices(devices: Sequence[str]) -> str:
    """Return the warning about `devices`, which `list_older_devices` has listed."""
    names = format_truncated_list([*map(shorten_id, devices)], 5)
    return (
        f"{format_count(len(devices), 'device')} ({names}) last ran the queue with an older "
        "version of waggle, which can land a change twice or on another branch"
    )
