"""Give the reviews that are still owed: of a published candidate, and of a task's rivals.

`QueueState.find_due_review` says which candidate that is, and `Reviewers` who is asked.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.agents.reviews.reviewer import ReviewerVote, record_review
from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import truncate_at_word
from waggle.core.events import Event
from waggle.core.state.tasks import find_task
from waggle.core.votes.verdicts import REASON_CHARS_MAX, Verdict
from waggle.core.votes.warning_list import read_flags
from waggle.isolation.worktree import commits
from waggle.testrunner.verdicts.gate import record_verdict
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.scheduling.review_turns import ReviewTurn
from waggle.workqueue.workers.delivery import DeliveryContext, describe_rejection
from waggle.workqueue.workers.reviewers import list_authors
from waggle.workqueue.workers.revision_prompts import describe_forge_requests

_WITHOUT_REVIEWER = ReviewTurn(agent="", due_ms=0)


def find_turn_to_review(
    context: DeliveryContext, queue: QueueState, candidate_id: str
) -> ReviewTurn | None:
    """Return who reviews a candidate and when, or None if this worker cannot end its wait.

    A turn without an agent waives the review.
    """
    candidate = queue.candidates[candidate_id]
    if context.reviewers.waives_review(queue, candidate.task):
        return _WITHOUT_REVIEWER
    if not context.space.objects.is_object_readable(candidate.commit):
        return None
    authors = list_authors(queue, [candidate_id])
    return context.reviewers.find_turn(authors, queue.list_failed_reviews(candidate_id))


def find_turn_to_compare(
    context: DeliveryContext, queue: QueueState, task: str, rivals: Sequence[str]
) -> ReviewTurn | None:
    """Return who compares the `rivals` of `task` and when, or None if this worker cannot.

    In a turn without an agent, only their tests compare them.
    """
    reviewers, authors = context.reviewers, list_authors(queue, rivals)
    failures = queue.list_failed_comparisons(task, rivals)
    if len(rivals) < 2 or reviewers.waives_review(queue, task):
        return _WITHOUT_REVIEWER
    if not failures and not reviewers.list_suitable(authors):
        return _WITHOUT_REVIEWER
    return reviewers.find_turn(authors, failures)


async def run_owed_review(context: DeliveryContext, queue: QueueState, candidate_id: str) -> bool:
    """Have a candidate reviewed and record the outcome. Return False if the review stays owed."""
    space, candidate = context.space, queue.candidates[candidate_id]
    turn = find_turn_to_review(context, queue, candidate_id)
    if turn is None or turn.due_ms > space.runtime.now_ms() or candidate.verdict is None:
        return False
    if not turn.agent:
        record_verdict(space, candidate_id, replace(candidate.verdict, is_review_owed=False))
        message = (
            "The change will not be reviewed, because its review failed and this worker runs with "
            "--no-reviewer. Its test results now decide whether it can land, unless it also needs "
            "your approval."
        )
        context.listen(Event(event="warning", task=candidate.task, message=message))
        return True
    if not candidate.verdict.is_untested:
        # The setup worked for the tests, so a failure now is not the reviewer's.
        await context.tests.runner.environments.prepare(candidate.commit)
    local_runs = (item for item in queue.attempts if item.replica == space.replica)
    started = Event(
        event="reviewing",
        task=candidate.task,
        slot=next((item.slot for item in local_runs if item.candidate == candidate_id), None),
        agent=get_writer_name(candidate.author),
    )
    vote = await context.request_review(
        turn.agent,
        find_task(space.refresh_view(), candidate.task),
        (candidate.base, candidate.commit),
        candidate.verdict,
        started,
        flags=read_flags(space.read_snapshot(), candidate_id),
        begun_at=next((item.at for item in queue.attempts if item.candidate == candidate_id), 0),
        requests=describe_forge_requests(space, candidate.task, [candidate_id]),
    )
    if vote is None:
        return False
    # Asking again about an identical change would let chance overturn a rejection.
    for item in queue.candidates.values():
        is_covered = item is candidate or _is_unreviewed_copy(context, item, candidate)
        if is_covered and item.verdict:
            # The grade comes first, because `hold_risk` reads it once the review is not owed.
            record_review(space, item.id, vote, is_unranked=not vote.rejects)
            record_verdict(space, item.id, _apply_vote(item.verdict, vote))
    context.listen(replace(started, event="reviewed", message=_describe_vote(vote)))
    return True


def _is_unreviewed_copy(
    context: DeliveryContext, other: QueuedCandidate, candidate: QueuedCandidate
) -> bool:
    repository = context.space.repository
    return (
        other.lacks_agent_review
        and (other.task, other.base) == (candidate.task, candidate.base)
        and context.space.objects.is_object_readable(other.commit)
        and commits.get_tree_id(repository, other.commit)
        == commits.get_tree_id(repository, candidate.commit)
    )


def _apply_vote(verdict: Verdict, vote: ReviewerVote) -> Verdict:
    verdict = replace(verdict, is_review_owed=False)
    if not vote.rejects:
        return replace(verdict, approved_by=vote.by.name)
    reason = truncate_at_word(describe_rejection(vote), REASON_CHARS_MAX)
    return replace(
        verdict, kind="failed", reason=reason, proving_tests=(), failing_tests=(), approved_by=""
    )


def _describe_vote(vote: ReviewerVote) -> str:
    if vote.rejects:
        reason = vote.check or vote.reason.partition("\n")[0]
        return f"The reviewer {vote.by.name} rejected the change: {reason}"
    return f"The reviewer {vote.by.name} approved the change."
