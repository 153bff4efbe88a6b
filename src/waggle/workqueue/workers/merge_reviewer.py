"""A worker's reviews of the merges that kept two insertions: when one is due, and who gives it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence

from msgspec import Struct

from waggle.agents import command_lines
from waggle.agents.budget import BudgetUsedError
from waggle.agents.runs.availability import QUICK_RETRIES_MS
from waggle.agents.runs.query import Payer
from waggle.base.errors import WaggleError
from waggle.base.utils.text import end_sentence, format_count
from waggle.core.events import Event, EventName
from waggle.isolation.worktree import commits
from waggle.workqueue.integration.merge_reviews import review_and_record_merges
from waggle.workqueue.integration.model import PendingMerge
from waggle.workqueue.records.branch import MERGE_REVIEW_DIGEST, read_merge_reviews
from waggle.workqueue.scheduling.review_turns import ReviewTurn
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.background import run_in_background
from waggle.workqueue.workers.delivery import DeliveryContext
from waggle.workqueue.workers.log_link import LogLink
from waggle.workqueue.workers.reviewers import list_authors
from waggle.workqueue.workers.tree_claims import TreeClaims

BUDGET_DELAY_MS = 60_000
"""The wait after a budget has stopped a review, which does not use up the reviewer's tries."""


class DueReview(Struct, frozen=True, kw_only=True):
    """The merges that a worker should have reviewed now."""

    context: DeliveryContext
    onto: str
    merges: Sequence[PendingMerge]
    turn: ReviewTurn
    paying_task: str
    """The task whose budget the query counts against."""


class MergeReviewer:
    """Runs one review of merges at a time, beside the tests of the branch."""

    def __init__(self, logs: LogLink, wakeup: asyncio.Event) -> None:
        self._logs = logs
        self._wakeup = wakeup
        self._job: asyncio.Task[None] | None = None
        self._retry_ms = 0

    @property
    def is_idle(self) -> bool:
        """Whether no review is running on this device."""
        return self._job is None or self._job.done()

    def find_due_review(
        self, context: DeliveryContext, snapshot: Snapshot, *, allows_forge_tasks: bool
    ) -> DueReview | None:
        """Return the review that this worker can give now, or after a quick retry's delay.

        There is none if the reviewers have failed, are at a usage limit or cannot be paid. The
        merges then stay held, and nothing waits for them.
        """
        queue, now_ms = snapshot.queue, context.space.runtime.now_ms()
        merges = snapshot.list_merges_to_review(needs_pass=bool(context.tests.branch_commands))
        if not merges or now_ms < self._retry_ms:
            return None
        tasks = (queue.candidates[item].task for item in snapshot.review_branch.candidates)
        if not allows_forge_tasks and any(queue.tasks[task].is_from_forge for task in tasks):
            return None  # the reviewer would read text from an issue, without the sandbox for that
        last = merges[-1]
        failures = queue.failed_reviews.get(last.task, ())
        turn = context.reviewers.find_turn(
            list_authors(queue, [merge.candidate for merge in merges]),
            [failure for failure in failures if failure.commit == last.commit],
        )
        if turn is None or turn.due_ms > now_ms + max(QUICK_RETRIES_MS):
            return None
        for merge in merges:
            if context.reviewers.can_pay(turn.agent, merge.task):
                return DueReview(
                    context=context,
                    onto=snapshot.target.commit,
                    merges=merges,
                    turn=turn,
                    paying_task=merge.task,
                )
        return None

    def start(self, due: DueReview | None) -> None:
        """Start `due`, unless a worker is already at it. Raise any error of the previous review."""
        if self._job is not None:
            if not self._job.done():
                return
            job, self._job = self._job, None
            job.result()
            if self._wakeup.is_set():  # `due` may predate the job's outcome
                return
        if due is None:
            return
        space = due.context.space
        claims = TreeClaims(space, due.context.by, MERGE_REVIEW_DIGEST, self._logs)
        # The first merge stays the same while later candidates arrive.
        tree = commits.get_tree_id(space.repository, due.merges[0].commit)
        if tree not in claims.list_claimed_by_others():
            self._job = asyncio.create_task(self._claim_and_review(due, claims, tree))

    async def _claim_and_review(self, due: DueReview, claims: TreeClaims, tree: str) -> None:
        space = due.context.space
        await asyncio.sleep(max(0, due.turn.due_ms - space.runtime.now_ms()) / 1000)
        if not await claims.acquire(tree):
            return
        try:
            # The claim's sync may have brought another device's decisions.
            reviews = read_merge_reviews(space.read_snapshot())
            if not any(merge.is_among(reviews.get(merge.candidate, ())) for merge in due.merges):
                with run_in_background(claims.hold(tree)):
                    await self._review(due)
                self._logs.send_soon()
        finally:
            self._wakeup.set()

    async def _review(self, due: DueReview) -> None:
        context, agent, last = due.context, due.turn.agent, due.merges[-1]
        runner = context.tests.runner

        def report(event: EventName, message: str, task: str = "") -> None:
            context.listen(Event(event=event, task=task, message=message))

        name = command_lines.resolve_agent_spec(agent).name
        changes = format_count(len(due.merges), "change")
        report(
            "reviewing",
            f"Asking {name} to check {changes} whose lines were merged with lines that another "
            "change added at the same place.",
        )
        payer = Payer(context.space, context.by, "reviewer", due.paying_task)
        try:
            decisions = await review_and_record_merges(
                runner.environments, due.onto, due.merges, agent, runner.directory, payer
            )
        except WaggleError as error:
            context.reviewers.record_failure(agent, last.task, last.commit, error, context.by)
            if isinstance(error, BudgetUsedError):
                self._retry_ms = context.space.runtime.now_ms() + BUDGET_DELAY_MS
            report(
                "warning",
                f"The review of the merged lines did not succeed, so no worker lands {changes} "
                f"until a later review does: {end_sentence(error.message)} {error.next_step}",
            )
            return
        for decision in decisions:
            event: EventName = "unfit" if decision.review.objection else "reviewed"
            report(event, decision.describe(), decision.merge.task)

    async def stop(self) -> None:
        """Cancel the running review. The next worker gives it."""
        if self._job is not None:
            self._job.cancel()
            with contextlib.suppress(asyncio.CancelledError):  # the cancellation was requested
                await self._job
