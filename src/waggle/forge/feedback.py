"""Turn failing CI and requested changes into feedback entries, up to a cap. All of this is pure.

A round is one candidate that received feedback from one source, so two reviewers who respond to the
same version, or a check that is run again, use only one round.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate

import msgspec
from msgspec import Struct

from waggle.forge.model import CiCheck, Review
from waggle.forge.pull_model import STATUS_NAME, BranchChange, ObservedPull
from waggle.state.forge_entries import (
    COMMENTS_MAX,
    CiState,
    FeedbackComment,
    FeedbackSource,
    ForgeFeedback,
    ReviewState,
)
from waggle.utils.text import format_count, format_truncated_list, sanitize_line
from waggle.workqueue.integration.model import Attempt
from waggle.workqueue.settings.forge_settings import ForgeSettings

COMMENTS_BYTES_MAX = 24_000
"""The encoded size of one entry's comments, which leaves room for the largest CI log."""


class FeedbackPlan(Struct, frozen=True):
    """The new feedback on a pull request, or why a person has to take over."""

    entries: tuple[ForgeFeedback, ...] = ()
    needs_human: str = ""


class _Request(Struct, frozen=True, kw_only=True):
    """A CI failure or a review, before it is assigned to tasks."""

    source: FeedbackSource
    key: str
    comments: tuple[FeedbackComment, ...]
    log: str = ""


def summarize_ci(checks: Sequence[CiCheck]) -> CiState:
    """Return the state of CI, which is pending until every check but waggle's own has ended."""
    states = {check.state for check in checks if check.name != STATUS_NAME}
    if "pending" in states:
        return "pending"
    return "failed" if "failure" in states else "passed" if states else "none"


def list_failing_checks(checks: Sequence[CiCheck]) -> list[CiCheck]:
    """Return the checks that failed, once CI has ended."""
    if summarize_ci(checks) != "failed":
        return []
    return [check for check in checks if check.state == "failure" and check.name != STATUS_NAME]


def build_ci_key(number: int, head: str, failing: Sequence[CiCheck]) -> str:
    """Return the key that identifies a CI failure."""
    names = "\0".join(sorted({check.name for check in failing})).encode(errors="replace")
    return f"ci:{number}:{head}:{hashlib.sha256(names).hexdigest()[:16]}"


def list_open_requests(reviews: Sequence[Review]) -> list[Review]:
    """Return the reviews that request changes and whose author has not approved since."""
    requests: list[Review] = []
    for review in reviews:
        if review.state == "approved":
            requests = [item for item in requests if item.author != review.author]
        elif review.state == "changes_requested":
            requests.append(review)
    return requests


def summarize_reviews(reviews: Sequence[Review]) -> ReviewState:
    """Return the state of the reviews, in which one request outweighs any approval."""
    if list_open_requests(reviews):
        return "changes_requested"
    return "approved" if any(review.state == "approved" for review in reviews) else "none"


def _build_review_key(number: int, review: Review) -> str:
    return f"review:{number}:{review.id}"


def is_review_answered(
    observed: ObservedPull, recorded: Sequence[ForgeFeedback], attempts: Sequence[Attempt]
) -> bool:
    """Return whether changes were requested, and the head has a revision for every such review."""
    answered = {
        change.task: _list_answered_keys(change.candidate, attempts)
        for change in observed.head.changes
    }
    requests = list_open_requests(observed.reviews)
    for key in (_build_review_key(observed.pull.number, review) for review in requests):
        tasks = {entry.task for entry in recorded if entry.feedback_key == key} & answered.keys()
        if not tasks or any(key not in answered[task] for task in tasks):
            return False
    return bool(requests)


def _list_answered_keys(candidate: str, attempts: Sequence[Attempt]) -> set[str]:
    """Return the feedback that `candidate`, or a version that it was made from, responds to."""
    by_candidate = {attempt.candidate: attempt for attempt in attempts if attempt.candidate}
    keys: set[str] = set()
    while attempt := by_candidate.pop(candidate, None):
        keys.update(attempt.feedback)
        candidate = attempt.revises or attempt.rebases or ""
    return keys


def plan_feedback(
    observed: ObservedPull,
    recorded: Sequence[ForgeFeedback],
    failed_revisions: Mapping[str, str],
    settings: ForgeSettings,
) -> FeedbackPlan:
    """Return the feedback on an open pull request that is not yet among the `recorded` entries."""
    number, changes = observed.pull.number, observed.head.changes
    for change in changes:
        if reason := failed_revisions.get(change.candidate):
            return FeedbackPlan(needs_human=f"the revision failed: {sanitize_line(reason, 300)}")
    earlier = [entry for entry in recorded if entry.pull == number]
    seen = {entry.feedback_key for entry in earlier}
    entries: list[ForgeFeedback] = []
    for request in _iter_requests(observed):
        if request.key in seen:
            continue
        assigned = _assign_request(request, observed)
        if not assigned:
            what = "the CI failure" if request.source == "ci" else "the review"
            return FeedbackPlan(needs_human=f"{what} names no file of any task in the batch")
        for change, comments in assigned.items():
            if reason := _explain_cap(request, change, earlier, observed, settings):
                return FeedbackPlan(needs_human=reason)
            entries.append(
                ForgeFeedback(
                    task=change.task,
                    candidate=change.candidate,
                    pull=number,
                    head=observed.head.commit,
                    feedback_key=request.key,
                    source=request.source,
                    comments=_limit_comments(comments),
                    log=request.log,
                )
            )
    return FeedbackPlan(tuple(entries))


def _iter_requests(observed: ObservedPull) -> Iterator[_Request]:
    number = observed.pull.number
    if failing := list_failing_checks(observed.checks):
        yield _Request(
            source="ci",
            key=build_ci_key(number, observed.head.commit, failing),
            comments=tuple(
                FeedbackComment(text=f"{check.name} failed: {check.description}".rstrip(": "))
                for check in failing
            ),
            log=observed.ci_log,
        )
    for review in list_open_requests(observed.reviews):
        comments = [FeedbackComment(text=review.body)] if review.body else []
        comments += [
            FeedbackComment(text=item.body, path=item.path or None, line=item.line or None)
            for item in review.comments
            if item.body
        ]
        if comments:  # a bare request gives the agent nothing to do
            key = _build_review_key(number, review)
            yield _Request(source="review", key=key, comments=tuple(comments))


def _assign_request(
    request: _Request, observed: ObservedPull
) -> dict[BranchChange, Sequence[FeedbackComment]]:
    """Return the comments for each task. In a batch, those whose files are named get them."""
    changes = observed.head.changes
    if len(changes) == 1:
        return {changes[0]: request.comments}
    general = [comment for comment in request.comments if comment.path is None]
    text = "\n".join((request.log, *(comment.text for comment in general)))
    assigned: dict[BranchChange, Sequence[FeedbackComment]] = {}
    for change in changes:
        paths = observed.paths_by_task.get(change.task, frozenset())
        on_lines = [comment for comment in request.comments if comment.path in paths]
        if on_lines or any(path in text for path in paths):
            assigned[change] = [*general, *on_lines]
    return assigned


def _explain_cap(
    request: _Request,
    change: BranchChange,
    earlier: Sequence[ForgeFeedback],
    observed: ObservedPull,
    settings: ForgeSettings,
) -> str:
    """Return why `change` may not get another round for `request`, or "" if it may."""
    revised = {
        entry.candidate
        for entry in earlier
        if entry.task == change.task and entry.source == request.source
    }
    rounds_max = settings.ci_rounds if request.source == "ci" else settings.review_rounds
    if change.candidate in revised or len(revised) < rounds_max:
        return ""
    limit = f"the limit of {format_count(rounds_max, 'revision')} is reached"
    if request.source == "review":
        return f"changes were requested, and {limit}"
    names = [check.name for check in list_failing_checks(observed.checks)]
    return f"CI fails ({format_truncated_list(names, 3, 80)}), and {limit}"


def _limit_comments(comments: Sequence[FeedbackComment]) -> tuple[FeedbackComment, ...]:
    """Return the first `comments` that fit one log entry, and a notice about the rest."""
    sizes = accumulate(len(msgspec.json.encode(comment)) for comment in comments)
    fitting = sum(size <= COMMENTS_BYTES_MAX for size in sizes)
    if fitting == len(comments) <= COMMENTS_MAX:
        return tuple(comments)
    kept = comments[: min(fitting, COMMENTS_MAX - 1)]
    return (*kept, FeedbackComment(text=f"({len(comments) - len(kept)} more are omitted)"))
