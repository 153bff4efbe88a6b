"""Review a candidate that was published without its review, because it is one of several.

`QueueState.find_due_review` says which candidate that is.
"""

from __future__ import annotations

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.events import Event
from waggle.agents.reviews.reviewer import ReviewerVote, record_review
from waggle.ranking.verdicts import REASON_CHARS_MAX, Verdict
from waggle.state.tasks import find_task
from waggle.testrunner.verdicts.gate import record_verdict
from waggle.utils.ids import get_writer_name
from waggle.utils.text import truncate_at_word
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.workers.delivery import DeliveryContext, describe_rejection
from waggle.worktree import commits


def select_reviewer(context: DeliveryContext, queue: QueueState, candidate: str) -> str | None:
    """Return the agent that reviews `candidate`; None if this worker lacks one, or its files."""
    if not context.space.objects.is_object_readable(queue.candidates[candidate].commit):
        return None
    authors = (item.command for item in queue.attempts if item.candidate == candidate)
    return context.reviews.select([*map(command_lines.expand_home, authors)])


async def run_owed_review(context: DeliveryContext, queue: QueueState, candidate_id: str) -> bool:
    """Have a candidate reviewed and record the outcome. Return False if this worker cannot."""
    space, candidate = context.space, queue.candidates[candidate_id]
    reviewer = select_reviewer(context, queue, candidate_id)
    if reviewer is None or candidate.verdict is None:
        return False
    if not candidate.verdict.is_untested:
        # The setup worked for the tests. If it fails now, the review must stay owed.
        await context.tests.runner.environments.prepare(candidate.commit)
    local_runs = (item for item in queue.attempts if item.replica == space.replica)
    started = Event(
        event="reviewing",
        task=candidate.task,
        slot=next((item.slot for item in local_runs if item.candidate == candidate_id), None),
        agent=get_writer_name(candidate.author),
    )
    vote = await context.request_review(
        reviewer,
        find_task(space.refresh_view(), candidate.task),
        (candidate.base, candidate.commit),
        candidate.verdict,
        started,
    )
    # Asking again about an identical change would let chance overturn a rejection.
    for item in queue.candidates.values():
        is_covered = item is candidate or (vote and _is_unreviewed_copy(context, item, candidate))
        if is_covered and item.verdict:
            record_verdict(space, item.id, _apply_vote(item.verdict, vote))
            if vote:
                record_review(space, item.id, vote, is_unranked=not vote.rejects)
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


def _apply_vote(verdict: Verdict, vote: ReviewerVote | None) -> Verdict:
    verdict = replace(verdict, is_review_owed=False)
    if vote is None:
        return verdict
    if not vote.rejects:
        return replace(verdict, approved_by=vote.by.name)
    reason = truncate_at_word(describe_rejection(vote), REASON_CHARS_MAX)
    return replace(
        verdict, kind="failed", reason=reason, proving_tests=(), failing_tests=(), approved_by=""
    )


def _describe_vote(vote: ReviewerVote | None) -> str:
    if vote is None:
        return "no decision"
    if vote.rejects:
        return describe_rejection(vote).partition("\n")[0]
    return f"the reviewer {vote.by.name} approved it"
