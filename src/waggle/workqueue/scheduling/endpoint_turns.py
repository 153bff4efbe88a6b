"""When an endpoint returns to a task on which it has failed. Pure.

It tries another task first, so that one task cannot stop the queue. That also gives the evidence
by which `endpoint_faults` tells a fault of the task from an outage.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from waggle.agents.command_lines import abbreviate_home
from waggle.agents.runs.endpoint_faults import EndpointHistory, RunResponse
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_pairs
from waggle.workqueue.integration.model import QueueState
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.scheduling.start_order import iter_startable_tasks

TASK_FAULT_DELAY_MS = 60_000
"""How long an agent leaves a task that is at fault. A lead has no delay between its samples."""


class EndpointTurns:
    """The turns of the endpoints on the device `replica`, in a worker started at `started_ms`."""

    def __init__(self, queue: QueueState, replica: str, started_ms: int) -> None:
        self._queue = queue
        self._started_ms = started_ms
        outcomes = group_pairs(
            (attempt.command, attempt.request)
            for attempt in queue.attempts
            if attempt.request and attempt.replica == replica
        )
        self._histories = {agent: EndpointHistory(items) for agent, items in outcomes.items()}
        self._failed_tasks = {
            outcome.task for items in outcomes.values() for outcome in items if outcome.error_kind
        }

    def get_due_ms(self, task: str, agent: str) -> int:
        """Return when `agent` may return to `task`; 0 means immediately."""
        failure = self._find_failure(task, agent)
        # The user may have removed the cause before starting this worker.
        if failure and failure.task_at_fault and failure.ended_ms >= self._started_ms:
            return failure.ended_ms + TASK_FAULT_DELAY_MS
        return 0

    def select_agents(
        self, task: str, agents: Sequence[str], busy_elsewhere: Collection[str], now_ms: int
    ) -> list[str]:
        """Return those of `agents` that should take `task` now."""
        due = [agent for agent in agents if self.get_due_ms(task, agent) <= now_ms]
        if preferred := [agent for agent in due if not self._get_deferral_ms(task, agent)]:
            return preferred
        # The other task has to end first, or a second failure here would prove nothing.
        return [agent for agent in due if agent not in busy_elsewhere]

    def iter_startable_tasks(
        self,
        states: Mapping[str, ScheduledTask],
        list_agents: Callable[[ScheduledTask], Sequence[str]],
        now_ms: int,
        is_eligible: Callable[[ScheduledTask], bool] | None = None,
    ) -> Iterator[ScheduledTask]:
        """Yield the eligible tasks to start, in order. Those that all agents defer come last."""
        deferred = {}
        for task in self._failed_tasks.intersection(states):
            if is_eligible and not is_eligible(states[task]):
                continue
            times = [self._get_deferral_ms(task, agent) for agent in list_agents(states[task])]
            if all(times):
                deferred[task] = min(times, default=now_ms)
        others = {task: state for task, state in states.items() if task not in deferred}
        yield from iter_startable_tasks(self._queue, others, now_ms, is_eligible)
        # They take turns and none waits for another, since any of them may be at fault.
        for task in sorted(deferred, key=lambda task: (deferred[task], task)):
            yield from iter_startable_tasks(self._queue, {task: states[task]}, now_ms)

    def _get_deferral_ms(self, task: str, agent: str) -> int:
        """Return since when `agent` prefers other tasks to `task`, or 0 if it does not."""
        failure = self._find_failure(task, agent)
        if failure is None:
            return 0
        history = self._histories[abbreviate_home(agent)]
        if history.has_served_since(failure) and not failure.task_at_fault:
            return 0
        return failure.ended_ms

    def _find_failure(self, task: str, agent: str) -> RunResponse | None:
        if task not in self._failed_tasks:
            return None
        history = self._histories.get(abbreviate_home(agent))
        failure = history.find_failure(task) if history else None
        edited_ms = timestamp_to_millis(self._queue.tasks[task].edited_at)
        return failure if failure and failure.ended_ms >= edited_ms else None
