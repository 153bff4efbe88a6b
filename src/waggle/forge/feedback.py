"""Turn failing CI and requested changes into feedback entries, up to a cap. All of this is pure.

A round is one candidate that received feedback from one source, so two reviewers who respond to the
same version, or a check that is run again, use only one round. A failure, a request for
changes, `/waggle` and a trusted bot's line comments start a revision. Other comments go along.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from fnmatch import fnmatchcase
from itertools import accumulate

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.remarks import format_location
from waggle.base.shared_types import CiState, ReviewState
from waggle.base.utils.text import format_count, format_truncated_list
from waggle.forge.model import BOT_SUFFIX, CiCheck, Review
from waggle.forge.pull_model import (
    BATCH_BRANCH,
    STATUS_NAME,
    BranchChange,
    Lane,
    Notice,
    ObservedPull,
    PullsState,
)
from waggle.forge.pull_notices import (
    describe_delay,
    describe_failed_revision,
    describe_needs_human,
    describe_unsent_comments,
)
from waggle.forge.untrusted_text import has_command
from waggle.workqueue.integration.forge_state import iter_lineage
from waggle.workqueue.integration.model import Attempt
from waggle.workqueue.records.forge_entries import (
    COMMENTS_MAX,
    FeedbackComment,
    FeedbackSource,
    ForgeFeedback,
)
from waggle.workqueue.settings.forge_settings import ForgeSettings

_RETRY_SEPARATOR = "~"
"""Precedes the number in the key of feedback that is sent again after its revision failed."""
COMMENTS_BYTES_MAX = 24_000
"""The encoded size of one entry's comments, which leaves room for the largest CI log."""


class FeedbackPlan(Struct, kw_only=True):
    """The new feedback on a pull request, and the answers to what no agent gets."""

    entries: list[ForgeFeedback] = []
    stops: dict[Notice, str] = {}
    """What is left to a person, with the reasons."""
    notices: list[Notice] = []


class _Request(Struct, frozen=True, kw_only=True):
    """A CI failure, a review or a comment, before it is assigned to tasks."""

    source: FeedbackSource
    key: str
    summary: str = "changes were requested"
    comments: tuple[FeedbackComment, ...] = ()
    log: str = ""
    starts_revision: bool = True
    """If not, it only goes along with a request that does."""
    blocks_merge: bool = True
    """Whether a person is needed even if the agent finds that nothing has to change."""
    redo: BranchChange | None = None
    """The offered change, if it has to be made again on top of what others have pushed."""


def list_relevant_checks(checks: Sequence[CiCheck], settings: ForgeSettings) -> list[CiCheck]:
    """Return `checks` without waggle's own status and those that the project ignores."""
    return [
        check
        for check in checks
        if check.name != STATUS_NAME
        and not any(
            fnmatchcase(check.name.lower(), glob.lower()) for glob in settings.ignore_checks
        )
    ]


def is_ci_running(checks: Sequence[CiCheck], settings: ForgeSettings) -> bool:
    """Return whether a check is pending that can end without a person."""
    relevant = list_relevant_checks(checks, settings)
    return any(check.state == "pending" and not check.needs_person for check in relevant)


def summarize_ci(checks: Sequence[CiCheck], settings: ForgeSettings) -> CiState:
    """Return the state of CI. An approval gate does not hide a failure."""
    states = {check.state for check in list_relevant_checks(checks, settings)}
    if "failure" in states and not is_ci_running(checks, settings):
        return "failed"
    return "pending" if "pending" in states else "passed" if states else "none"


def list_failing_checks(checks: Sequence[CiCheck], settings: ForgeSettings) -> list[CiCheck]:
    """Return the checks that failed once CI has ended, or else those that were cancelled."""
    if summarize_ci(checks, settings) != "failed":
        return []
    failing = [item for item in list_relevant_checks(checks, settings) if item.state == "failure"]
    return [check for check in failing if not check.is_cancelled] or failing


def build_ci_key(number: int, head: str, failing: Sequence[CiCheck]) -> str:
    """Return the key that identifies a CI failure."""
    names = "\0".join(sorted({check.name for check in failing})).encode(errors="replace")
    return f"ci:{number}:{head}:{hashlib.sha256(names).hexdigest()[:16]}"


def _asks(review: Review) -> bool:
    """Return whether `review` addresses waggle."""
    return any(map(has_command, (review.body, *(comment.body for comment in review.comments))))


def list_open_requests(reviews: Sequence[Review]) -> list[Review]:
    """Return the reviews that request changes and whose author has not approved since."""
    approved_at = {item.author: at for at, item in enumerate(reviews) if item.state == "approved"}
    return [
        review
        for at, review in enumerate(reviews)
        if review.state == "changes_requested" and at > approved_at.get(review.author, -1)
    ]


def summarize_reviews(reviews: Sequence[Review]) -> ReviewState:
    """Return the state of the reviews, in which one request outweighs any approval."""
    if list_open_requests(reviews):
        return "changes_requested"
    return (
        "approved"
        if any(review.state == "approved" and not review.is_dismissed for review in reviews)
        else "none"
    )


def _build_review_key(number: int, review: Review) -> str:
    return f"review:{number}:{review.id}"


def _strip_retry(key: str) -> str:
    """Return the key of the request that feedback with `key` was made from."""
    return key.partition(_RETRY_SEPARATOR)[0]


def is_review_answered(
    observed: ObservedPull, recorded: Sequence[ForgeFeedback], attempts: Sequence[Attempt]
) -> bool:
    """Return whether changes were requested, and the head has a revision for every such review."""
    answered = {
        change.task: {
            _strip_retry(key)
            for attempt in iter_lineage(change.candidate, attempts)
            for key in attempt.feedback
        }
        for change in observed.head.changes
    }
    requests = list_open_requests(observed.reviews)
    for key in (_build_review_key(observed.pull.number, review) for review in requests):
        tasks = {entry.task for entry in recorded if entry.feedback_key == key} & answered.keys()
        if not tasks or any(key not in answered[task] for task in tasks):
            return False
    return bool(requests)


def join_comments(observed: ObservedPull, settings: ForgeSettings) -> str:
    """Return what the reviews and comments say, newest first."""
    return "\n\n".join(
        f"{format_location(comment.path, comment.line)}: {comment.text}".removeprefix(": ")
        for request in reversed(_list_review_requests(observed, settings))
        for comment in request.comments
    )


def plan_feedback(
    lane: Lane, observed: ObservedPull, resets: int, state: PullsState, settings: ForgeSettings
) -> FeedbackPlan:
    """Return what follows from the checks and comments of an open pull request.

    `resets` is the value in its record. A request that is left to a person holds back no other.
    """
    number, head = observed.pull.number, observed.head.commit
    earlier = [entry for entry in state.feedback if entry.pull == number]
    unsent, plan = _review_earlier_feedback(lane, observed, resets, state, settings)
    comments = [request for request in unsent if request.source == "review" and not request.redo]
    joins_revision = len(observed.head.changes) == 1 and any(
        entry.source == "review" and entry.feedback_key in state.pending_keys for entry in earlier
    )
    is_requested = joins_revision or any(request.starts_revision for request in comments)
    groups = [[request] for request in unsent if request not in comments]
    if is_requested and any(request.comments for request in comments):
        groups.append(comments)
        if lane.offer is None:
            plan.notices.append(describe_delay(f"{number}-{head}"))
    elif comments and summarize_reviews(observed.reviews) != "approved":
        plan.notices.append(describe_unsent_comments(number))
    for group in groups:
        entries = _build_entries(group, observed, resets)
        counted = [entry for entry in (*earlier, *plan.entries) if entry.resets == resets]
        last = max(reversed(group), key=lambda request: request.starts_revision)
        if reason := _explain_stop(last, entries, counted, settings):
            plan.stops[describe_needs_human(f"{last.key}-{resets}", head, reason)] = reason
        else:
            plan.entries += entries
    return plan


def _review_earlier_feedback(
    lane: Lane, observed: ObservedPull, resets: int, state: PullsState, settings: ForgeSettings
) -> tuple[list[_Request], FeedbackPlan]:
    """Return the requests that are new or may be retried, and the answers to those that failed."""
    number, head = observed.pull.number, observed.head
    requests = _list_requests(lane, observed, settings)
    sent = {_strip_retry(entry.feedback_key): entry for entry in state.feedback}
    current = {item.candidate for item in (*head.changes, *(lane.offer or head).changes)}
    failed = [
        (request, failure)
        for request in requests
        if request.key in sent
        and (failure := state.failed_revisions.get(sent[request.key].feedback_key))
        and failure.candidate in current
    ]
    unmet = [
        (request, failure)
        for request, failure in failed
        if request.blocks_merge or not failure.changed_nothing
    ]
    blocking = {failure.at for _, failure in unmet}
    unsent, plan = [request for request in requests if request.key not in sent], FeedbackPlan()
    for request, failure in failed:
        key = f"{number}-{failure.at}"
        if failure.at not in blocking:
            plan.notices.append(describe_failed_revision(key, failure.reason, failure.details))
        elif sent[request.key].resets < resets:
            unsent.append(replace(request, key=f"{request.key}{_RETRY_SEPARATOR}{resets}"))
        elif (request, failure) in unmet:
            reason = f"{request.summary}, and {failure.reason}"
            plan.stops[describe_needs_human(key, head.commit, reason, failure.details)] = reason
    return unsent, plan


def _list_requests(lane: Lane, observed: ObservedPull, settings: ForgeSettings) -> list[_Request]:
    number, requests = observed.pull.number, _list_review_requests(observed, settings)
    if lane.offer is None:
        return requests
    if lane.overlap:
        change = lane.offer.changes[-1]
        key = f"redo:{number}:{change.candidate}"
        summary = "waggle's next commit conflicts with what others have pushed"
        return [_Request(source="review", key=key, summary=summary, redo=change), *requests]
    if failing := list_failing_checks(observed.checks, settings):
        comments = tuple(
            FeedbackComment(text=f"{check.name} failed: {check.description}".rstrip(": "))
            for check in failing
        )
        key = build_ci_key(number, observed.head.commit, failing)
        summary = f"CI fails ({format_truncated_list([check.name for check in failing], 3, 80)})"
        log = observed.ci_log
        requests.insert(
            0, _Request(source="ci", key=key, summary=summary, comments=comments, log=log)
        )
    return requests


def _list_review_requests(observed: ObservedPull, settings: ForgeSettings) -> list[_Request]:
    """Return a request for each review or comment that has something to say."""
    bots = {login.lower() for login in settings.trusted_reviewers}
    requests = []
    open_requests = list_open_requests(observed.reviews)
    for review in observed.reviews:
        if review.state == "changes_requested" and not (review in open_requests or _asks(review)):
            continue  # its author has approved since
        comments = [
            FeedbackComment(
                text=item.body,
                path=item.path or None,
                line=item.line or None,
                start_line=item.start_line if item.line and item.start_line != item.line else None,
                side=item.side,
            )
            for item in review.comments
            if item.body and not item.is_resolved
        ]
        # Bots such as Copilot never request changes, and also review when they have found nothing.
        is_bot = review.author.endswith(BOT_SUFFIX) or review.author.lower() in bots
        starts_revision = (
            review.state == "changes_requested" or _asks(review) or (is_bot and bool(comments))
        )
        if review.body and (starts_revision or not (is_bot or review.state == "approved")):
            comments.insert(0, FeedbackComment(text=review.body))
        if comments or review.state == "changes_requested":
            requests.append(
                _Request(
                    source="review",
                    key=_build_review_key(observed.pull.number, review),
                    comments=tuple(comments),
                    starts_revision=starts_revision,
                    blocks_merge=review in open_requests,
                )
            )
    return requests


def _build_entries(
    group: Sequence[_Request], observed: ObservedPull, resets: int
) -> list[ForgeFeedback]:
    """Return the entries for `group`. A request that names no task goes where the others go."""
    head = observed.head
    named = [change for request in group for change in _assign_request(request, observed)]
    return [
        ForgeFeedback(
            task=change.task,
            candidate=(request.redo or change).candidate,
            pull=observed.pull.number,
            head=head.commit,
            feedback_key=request.key,
            source=request.source,
            comments=_limit_comments(comments),
            log=request.log,
            resets=resets,
            redo_on=change.candidate if request.redo else None,
        )
        for request in group
        for change, comments in (
            _assign_request(request, observed) or dict.fromkeys(named, request.comments)
        ).items()
        if not (request.redo and observed.pull.branch == BATCH_BRANCH)
    ]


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


def _explain_stop(
    request: _Request,
    entries: Sequence[ForgeFeedback],
    counted: Sequence[ForgeFeedback],
    settings: ForgeSettings,
) -> str:
    """Return why the `entries` for `request` may not follow those `counted`, or "" if they may."""
    what = request.summary
    if not entries:
        return what if request.redo else f"{what}, but no file of any task in the batch is named"
    rounds_max = settings.ci_rounds if request.source == "ci" else settings.review_rounds
    for new in entries:
        revised = {
            old.candidate for old in counted if (old.task, old.source) == (new.task, new.source)
        }
        if new.candidate not in revised and len(revised) >= rounds_max:
            return f"{what}, and the limit of {format_count(rounds_max, 'revision')} is reached"
    return ""


def _limit_comments(comments: Sequence[FeedbackComment]) -> tuple[FeedbackComment, ...]:
    """Return the first `comments` that fit one log entry, and a notice about the rest."""
    sizes = accumulate(len(msgspec.json.encode(comment)) for comment in comments)
    fitting = sum(size <= COMMENTS_BYTES_MAX for size in sizes)
    if fitting == len(comments) <= COMMENTS_MAX:
        return tuple(comments)
    kept = comments[: min(fitting, COMMENTS_MAX - 1)]
    return (*kept, FeedbackComment(text=f"({len(comments) - len(kept)} more are omitted)"))
