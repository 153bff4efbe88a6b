"""Read what people have written on a pull request, and keep only what may reach an agent."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from waggle.base.secretscan.line_redaction import Scanner
from waggle.base.utils.text import sanitize_line
from waggle.forge.feedback_text import clean_comment
from waggle.forge.model import Review
from waggle.forge.pull_model import ObservedPull
from waggle.forge.round import Round, find_marker
from waggle.workqueue.records.forge_entries import PATH_CHARS_MAX


def read_conversation(round_: Round, observed: ObservedPull) -> ObservedPull:
    """Return `observed` with its reviews, among which a maintainer's comment counts as one."""
    comments = round_.driver.list_comments(observed.pull)
    reviews = round_.driver.list_reviews(observed.pull, round_.settings.trusted_reviewers)
    reviews += [
        Review(
            id=f"conversation-{comment.id}",
            author=comment.author,
            state="commented",
            body=comment.body,
            created_ms=comment.created_ms,
        )
        for comment in comments
        if not find_marker(comment) and round_.is_maintainer(comment.author)
    ]
    scan = partial(round_.space.scan_for_secrets, place="feedback")
    official = sorted(
        (review for review in reviews if review.is_official), key=lambda review: review.created_ms
    )
    return replace(
        observed,
        reviews=tuple(_clean_review(review, scan) for review in official),
        is_reviewed=bool(reviews),
        markers=round_.list_own_markers(comments),
    )


def _clean_review(review: Review, scan: Scanner) -> Review:
    comments = tuple(
        replace(
            item, body=clean_comment(item.body, scan), path=sanitize_line(item.path, PATH_CHARS_MAX)
        )
        for item in review.comments
    )
    return replace(review, body=clean_comment(review.body, scan), comments=comments)
