"""A worker's reviewers: whose turn it is, and the record of their failures."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from waggle.agents import command_lines
from waggle.agents.agent_prices import is_free
from waggle.agents.budget import BudgetUsedError, ShareRequest, has_remainder
from waggle.agents.records.query_costs import FailedReview, ReviewFailure, list_outages
from waggle.agents.reviews.reviewer import NoDecisionError, clean_reason, rank_reviewers
from waggle.agents.runs.availability import OUTAGE_MS_MAX
from waggle.base.errors import WaggleError
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.pauses import get_last_resume_ms
from waggle.isolation.clients.pricing import SpendingLimits
from waggle.workqueue.integration.model import Attempt, QueueState
from waggle.workqueue.scheduling.review_turns import ReviewTurn, find_review_turn
from waggle.workqueue.scheduling.usage_limits import get_agent_backoffs


class Reviewers:
    """The agents that review on this device, under one configuration of a worker."""

    def __init__(
        self,
        space: LocalSpace,
        *,
        named: str | None = None,
        pool: Sequence[str] = (),
        is_disabled: bool = False,
        started_ms: int = 0,
        manual_start_ms: int = 0,
        has_end_time: bool = False,
    ) -> None:
        self.named = named
        """The agent that `--reviewer` names."""
        self.pool = pool
        """Otherwise the known clients among these agents review."""
        self.attempts: Sequence[Attempt] = ()
        """The attempts in the worker's last snapshot, in which an author may have met its limit."""
        self.budget = SpendingLimits()
        """Once its daily limit is used up, the free agents in the pool review, if it has any."""
        self.is_held: Callable[[], bool] = lambda: False
        """Whether reviews wait because of unpublished settings, which may forbid a reviewer."""
        self._space = space
        self._is_disabled = is_disabled
        self._started_ms = started_ms
        self._manual_start_ms = manual_start_ms
        self._has_end_time = has_end_time

    def list_suitable(self, authors: Sequence[str]) -> list[str]:
        """Return the agents that can review the work of the agents `authors`, best first."""
        if self.named:
            return [self.named]
        ranked = rank_reviewers(authors, self.pool)
        free = list(filter(is_free, ranked))
        if free and free != ranked and not self._has_remainder(None):
            return free
        return ranked

    def can_pay(self, agent: str, task: str) -> bool:
        """Return whether the budgets let `agent` give a review at the cost of `task`."""
        return is_free(agent) or self._has_remainder(task)

    def _has_remainder(self, task: str | None) -> bool:
        space, request = self._space, ShareRequest(agent="", task=task, is_author=False)
        return has_remainder(space.read_snapshot(), self.budget, request, space.runtime.now_ms())

    def find_turn(
        self, authors: Sequence[str], failures: Iterable[FailedReview] = ()
    ) -> ReviewTurn | None:
        """Return who reviews the work of `authors` after `failures`; None if nobody here does."""
        space, now_ms = self._space, self._space.runtime.now_ms()
        outages = list_outages(space.refresh_view(), now_ms - OUTAGE_MS_MAX)
        retry_ms = max(self._manual_start_ms, get_last_resume_ms(space.view.db, now_ms))
        backoffs = get_agent_backoffs(
            self.attempts, outages, space.replica, now_ms, self._started_ms, retry_ms
        )
        return find_review_turn(
            self.list_suitable(authors),
            [failure for failure in failures if failure.replica == space.replica],
            backoffs,
            now_ms=now_ms,
            started_ms=self._started_ms,
            has_end_time=self._has_end_time,
        )

    def select_available(
        self, authors: Sequence[str], failures: Iterable[FailedReview] = ()
    ) -> str | None:
        """Return the agent whose turn it is, unless the review has to wait."""
        turn = self.find_turn(authors, failures)
        if turn is None or turn.due_ms > self._space.runtime.now_ms() or self.is_held():
            return None
        return turn.agent

    def waives_review(self, queue: QueueState, task: str) -> bool:
        """Return whether the user has answered a failed review of `task` with `--no-reviewer`.

        The option does not waive a review that only another device has asked for.
        """
        failures = queue.failed_reviews.get(task, ())
        return self._is_disabled and any(item.replica == self._space.replica for item in failures)

    def record_failure(
        self, agent: str, task: str, commit: str | None, error: WaggleError, by: Agent
    ) -> None:
        """Log that `agent` gave no review of `commit`, or no comparison if that is None."""
        name = command_lines.resolve_agent_spec(agent).name
        reason, until_ms = (
            f"waggle could not run the reviewer {name}. The worker's output has the error.",
            None,
        )
        if isinstance(error, NoDecisionError):
            reason, until_ms = f"{name} reached no decision. {error.observation}", error.until_ms
        if isinstance(error, BudgetUsedError):  # with a time, it does not use up the agent's tries
            reason = f"{name} did not review the change: {error.message}."
            until_ms = self._space.runtime.now_ms()
        if self._space.scan_for_secrets(reason, place="reason"):
            reason = f"{name} reached no decision."
        failure = ReviewFailure(
            command=command_lines.abbreviate_home(agent),
            task=task,
            commit=commit,
            reason=clean_reason(reason),
            until=until_ms,
        )
        self._space.append(Draft(body=failure), by)


def list_authors(queue: QueueState, candidates: Sequence[str]) -> list[str]:
    """Return the agents that made `candidates`."""
    commands = (attempt.command for attempt in queue.attempts if attempt.candidate in candidates)
    return [command_lines.expand_home(command) for command in commands]
