"""Which of the ready tasks may start now, and in which order."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping

from waggle.base.utils.text import join_sentences
from waggle.workqueue.integration.model import Attempt, QueuedTask, QueueState
from waggle.workqueue.scheduling.scheduler import ScheduledTask

ENTANGLED_REBASES_MIN = 2
ENTANGLED_SHARE = 1 / 3
"""Tasks are not independent if this share of them needed a rebase."""


def get_task_sort_key(task: QueuedTask) -> tuple[int, int]:
    """Return the key by which tasks start: priority, then the order in which they were written."""
    return task.priority, task.at


def list_startable_tasks(
    queue_state: QueueState, states: Mapping[str, ScheduledTask], now_ms: int
) -> list[ScheduledTask]:
    """Return the tasks in `states` that an agent may start now, in the order to start them."""
    return list(iter_startable_tasks(queue_state, states, now_ms))


def iter_startable_tasks(
    queue_state: QueueState,
    states: Mapping[str, ScheduledTask],
    now_ms: int,
    is_eligible: Callable[[ScheduledTask], bool] | None = None,
) -> Iterator[ScheduledTask]:
    """Yield those tasks, as if `states` had only the ones for which `is_eligible` holds.

    It is called only for as many tasks as the caller needs.

    A retry waits until no earlier task is ready or running, because it may need one of them.
    """
    tasks = queue_state.tasks
    unblocked = [task for task in states.values() if task.state in {"ready", "running"}]
    unblocked.sort(key=lambda task: get_task_sort_key(tasks[task.task]))
    is_earlier_task_open = False
    for task in filter(is_eligible, unblocked):
        is_due = task.state == "ready" and task.ready_ms <= now_ms
        if is_due and not (task.is_retry and is_earlier_task_open):
            yield task
        is_running = task.state == "running" and queue_state.holders[task.task].is_worker
        is_earlier_task_open = is_earlier_task_open or is_running or task.state == "ready"


def find_deferred_retries(queue_state: QueueState, states: Mapping[str, ScheduledTask]) -> set[str]:
    """Return the retries in `states` that wait for an earlier task, even after their delay."""
    retries = [task for task in states.values() if task.state == "ready" and task.is_retry]
    if not retries:
        return set()
    startable = iter_startable_tasks(
        queue_state,
        states,
        max(task.ready_ms for task in retries),
        lambda task: not queue_state.tasks[task.task].is_for_effect,
    )
    return {task.task for task in retries} - {task.task for task in startable}


def describe_deferred_retry(task: ScheduledTask) -> str:
    """Return what one of those retries waits for, and why its last attempt failed."""
    return join_sentences(
        "waggle will retry this task after the tasks that come before it in the queue.", task.reason
    )


def are_tasks_entangled(attempts: Iterable[Attempt], tasks: Collection[str]) -> bool:
    """Return whether `tasks` needed so many rebases that starting one early wastes an agent run."""
    rebased = {attempt.task for attempt in attempts if attempt.rebases and attempt.task in tasks}
    return len(rebased) >= max(ENTANGLED_REBASES_MIN, len(tasks) * ENTANGLED_SHARE)


def has_started_since_claim(queue_state: QueueState, task: str, claims: Mapping[str, int]) -> bool:
    """Return whether a device started a task after claiming it. `claims` maps devices to times.

    The device may have learned too late that another claim was earlier. The earlier claim then
    gives way.
    """
    return any(
        attempt.task == task
        and attempt.outcome == "running"
        and attempt.at > claims[attempt.replica]
        for attempt in queue_state.attempts
        if attempt.replica in claims
    )
