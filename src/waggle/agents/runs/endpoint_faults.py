"""Whether a failed request is an outage of its endpoint, or a fault of its task. Pure.

One error cannot show that: a prompt that exceeds the tokens of a minute gets the usual status of a
rate limit. Nor can a success with another task, since an outage may have ended. So a task is at
fault only if it fails in the same way both before and after such a success.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto

from msgspec import Struct

from waggle.agents.records.runs import PlannedRun
from waggle.agents.runs.availability import REMEDIES_BY_ACCOUNT_ERROR, SHORT_WAIT_MS_MAX, is_outage
from waggle.base.utils.clock import timestamp_to_millis


class FailureCause(Enum):
    """What a failure is attributed to."""

    REQUEST = auto()
    """It uses an attempt."""
    TASK = auto()
    """It uses an attempt, and the agent leaves the task alone for a while."""
    ENDPOINT = auto()
    """The agent is paused."""


class RunResponse(Struct, frozen=True, kw_only=True, gc=False):
    """How a run of an endpoint has last ended."""

    task: str
    started_ms: int
    ended_ms: int
    error_kind: str = ""
    """Why it was not served, or "" if the model has replied."""
    task_at_fault: bool = False


def read_outcome(run: PlannedRun) -> RunResponse | None:
    """Return the outcome of an endpoint's `run`, or None if it shows nothing about the server."""
    was_served = run.status in {"done", "empty"}
    if not was_served and not is_outage(run.error_kind, is_repeated=True):
        return None
    ended_ms = timestamp_to_millis(run.ended_at)
    return RunResponse(
        task=run.task,
        started_ms=ended_ms - run.duration_ms,
        ended_ms=ended_ms,
        error_kind="" if was_served else run.error_kind,
        task_at_fault=bool(run.task_at_fault),
    )


class EndpointHistory:
    """The outcomes of one agent on one device."""

    def __init__(self, outcomes: Iterable[RunResponse]) -> None:
        self._outcomes = sorted(outcomes, key=lambda outcome: outcome.ended_ms)
        self._last_by_task = {outcome.task: outcome for outcome in self._outcomes}
        # The start counts, because a request that preceded an outage can end during it.
        served = (outcome.started_ms for outcome in self._outcomes if not outcome.error_kind)
        self._served_ms = max(served, default=0)

    def find_failure(self, task: str) -> RunResponse | None:
        """Return the last outcome of `task`, if that is a failure."""
        last = self._last_by_task.get(task)
        return last if last and last.error_kind else None

    def has_served_since(self, failure: RunResponse) -> bool:
        """Return whether the model has replied to a request that was sent after `failure`."""
        return self._served_ms >= failure.ended_ms

    def attribute_failure(self, task: str, error_kind: str, wait_ms: int = 0) -> FailureCause:
        """Return the cause of a new error on `task`, after which the server wants `wait_ms`."""
        if not is_outage(error_kind, is_repeated=True):
            return FailureCause.REQUEST
        if wait_ms > SHORT_WAIT_MS_MAX:
            return FailureCause.ENDPOINT
        if self._is_task_at_fault(task, error_kind):
            return FailureCause.TASK
        is_repeated = bool(self._outcomes) and self._outcomes[-1].error_kind == error_kind
        if is_outage(error_kind, is_repeated=is_repeated):
            return FailureCause.ENDPOINT
        return FailureCause.REQUEST

    def _is_task_at_fault(self, task: str, error_kind: str) -> bool:
        earlier = self.find_failure(task)
        if earlier is None or earlier.error_kind != error_kind or self._may_be_down():
            return False
        if self.has_served_since(earlier):
            return True
        # Otherwise the last task of a queue would be sent again all night. An error of the account
        # seldom depends on the task, so each attempt that it uses needs evidence of its own.
        return earlier.task_at_fault and error_kind not in REMEDIES_BY_ACCOUNT_ERROR

    def _may_be_down(self) -> bool:
        """Return whether there is a failure since the last reply that no task accounts for."""
        return any(
            outcome.error_kind and not outcome.task_at_fault and not self.has_served_since(outcome)
            for outcome in self._outcomes
        )
