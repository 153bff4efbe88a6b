"""When an idle agent may attempt a task that another agent is already working on."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.ids import get_writer_replica
from waggle.workqueue.integration.model import Attempt, QueueState
from waggle.workqueue.scheduling import retries
from waggle.workqueue.scheduling.scheduler import ScheduledTask

JOIN_DELAY_MS = 120_000
"""No agent joins an attempt before this much time, so that quick tasks are not paid for twice."""
DURATION_SAMPLES_MIN = 3
"""The number of accepted attempts needed to estimate how long a client usually takes."""
RECENT_ATTEMPTS = 20
"""A client is judged by this many of its latest attempts with each outcome."""


def list_joinable_tasks(
    queue_state: QueueState,
    states: Mapping[str, ScheduledTask],
    now_ms: int,
    until_ms: int | None = None,
) -> list[ScheduledTask]:
    """Return the highest-priority running tasks that a second agent may attempt in parallel.

    The first passing candidate is accepted, so this saves time when an agent would otherwise be
    idle. `until_ms` is when the second agent would have to stop.
    """
    # Once an agent has finished, its verdict will probably come before a second agent's change.
    unfinished = [task for task in states.values() if is_awaiting_change(queue_state, task.task)]
    joinable = [task for task in unfinished if _may_join(queue_state, task, now_ms, until_ms)]
    top_priority = min((queue_state.tasks[task.task].priority for task in joinable), default=0)
    return [task for task in joinable if queue_state.tasks[task.task].priority == top_priority]


def _may_join(
    queue_state: QueueState, scheduled: ScheduledTask, now_ms: int, until_ms: int | None
) -> bool:
    holder = queue_state.holders.get(scheduled.task)
    running = find_running_attempt(queue_state, scheduled.task)
    if scheduled.state != "running" or holder is None or holder.is_joined or running is None:
        return False
    task = queue_state.tasks[scheduled.task]
    if scheduled.round or task.wants_answer:
        return False  # the task says how many agents attempt it
    if (
        task.assignee
        or task.is_stopped
        or running.rebases
        or scheduled.is_revision
        or scheduled.failures + 2 > retries.ATTEMPTS_MAX
    ):
        return False  # it is assigned, a rebase or a revision, or two more failures are too many
    if any(
        other.ended_ms > timestamp_to_millis(running.at)
        for other in queue_state.attempts
        if other.task == scheduled.task
    ):
        return False  # it was joined before
    worked_ms = now_ms - holder.since_ms
    usual_ms = _get_median_duration_ms(queue_state, running.vendor)
    if worked_ms < JOIN_DELAY_MS or usual_ms / 2 < worked_ms < usual_ms * 2:
        return False  # it will probably finish before a second agent could
    return until_ms is None or now_ms + (usual_ms or worked_ms) < until_ms


def is_awaiting_change(queue_state: QueueState, task: str) -> bool:
    """Return whether agents work under the claim on `task`, and none of them has finished."""
    running = find_running_attempt(queue_state, task)
    if running is None or running.is_delivering:
        return False
    # A race has several attempts. One from before the claim was killed, and never gets a verdict.
    claimed_ms = queue_state.holders[task].since_ms
    return not any(
        other.is_delivering and timestamp_to_millis(other.at) >= claimed_ms
        for other in queue_state.attempts
        if other.task == task
    )


def find_running_attempt(queue_state: QueueState, task: str) -> Attempt | None:
    """Return the running attempt of the worker that claimed a task, or None if there is none."""
    holder = queue_state.holders.get(task)
    if holder is None or not holder.is_worker:
        return None
    replica = get_writer_replica(holder.writer)
    running = (
        attempt
        for attempt in queue_state.attempts
        if attempt.task == task and attempt.outcome == "running" and attempt.replica == replica
    )
    return max(running, key=lambda attempt: attempt.at, default=None)


def _get_median_duration_ms(queue_state: QueueState, vendor: str) -> int:
    """Return the median duration of a client's accepted attempts, or 0 if there are too few."""
    done = (
        item for item in queue_state.attempts if (item.vendor, item.outcome) == (vendor, "done")
    )
    recent = sorted(done, key=lambda item: item.ended_ms)[-RECENT_ATTEMPTS:]
    durations = sorted(item.ended_ms - timestamp_to_millis(item.at) for item in recent)
    return durations[len(durations) // 2] if len(durations) >= DURATION_SAMPLES_MIN else 0
