"""Explains a worker's scheduling decisions in the debug log of `--verbose`."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from waggle.base.utils.debug import is_debug_enabled, log_debug, log_state_if_changed
from waggle.base.utils.text import format_local_time
from waggle.workqueue.integration.model import AttemptPlan, QueuedTask
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_order import list_startable_tasks
from waggle.workqueue.scheduling.start_point import StartPoint, find_start_point

_COMPONENT = "scheduler"


def log_attempt_start(plans: Iterable[AttemptPlan], start: StartPoint) -> None:
    """Log which agents start on a task, and on which base commit."""
    for plan in plans:
        action = f"rebases {plan.rebases[:8]}" if plan.rebases else "starts"
        # The rest of an agent's command line is logged, redacted, when its process starts.
        program = plan.agent.partition(" ")[0]
        log_debug(_COMPONENT, f"task {plan.task[:8]} {action} on {start.commit[:8]} with {program}")


def log_waiting_tasks(
    snapshot: Snapshot, now_ms: int, blocker: str, may_take: Callable[[QueuedTask], bool]
) -> None:
    """Log each task's state, or why it waits, whenever that changes.

    `blocker` is why this worker can start no agent at all, or "". `may_take` says whether the
    worker is allowed to take a task.
    """
    if not is_debug_enabled():
        return
    own_tasks = {
        task: scheduled
        for task, scheduled in snapshot.tasks.items()
        if scheduled.state in {"ready", "running"} and may_take(snapshot.queue.tasks[task])
    }
    startable = {task.task for task in list_startable_tasks(snapshot.queue, own_tasks, now_ms)}
    for task, scheduled in snapshot.tasks.items():
        if scheduled.state in {"done", "dropped"}:
            continue
        if scheduled.state != "ready":
            state = _describe_state(scheduled)
        elif task not in own_tasks:
            state = (
                "is skipped by this worker, because it comes from an untrusted device, is "
                "assigned to someone else, lacks a label that the worker asks for, or has used up "
                "its budget"
            )
        elif scheduled.ready_ms > now_ms:
            until = format_local_time(scheduled.ready_ms, now_ms)
            state = f"waits until {until}: {scheduled.reason}"
        elif task not in startable:
            state = (
                "waits, because a failed task is retried only after the tasks that come before it"
            )
        elif blocker:
            state = f"waits: {blocker}"
        elif find_start_point(snapshot, scheduled) is None:
            state = "waits, because no commit that it could start from has passed the tests yet"
        else:
            state = "is ready"
        log_state_if_changed(_COMPONENT, f"task {task[:8]}", state)


def _describe_state(scheduled: ScheduledTask) -> str:
    dependencies = ", ".join(task[:8] for task in scheduled.waits_for)
    state = f"waits for {dependencies}" if dependencies else f"is in state {scheduled.state}"
    return f"{state}: {scheduled.reason}" if scheduled.reason else state
