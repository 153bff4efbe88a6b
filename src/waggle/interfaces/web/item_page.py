"""The page of one item that needs a person, to which its notification links."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.shared_types import ReviewDiff
from waggle.interfaces.commands.context import Context
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.workqueue.attention.items import AttentionItem, sort_for_inbox
from waggle.workqueue.decisions.review_diffs import read_review_diff

DIFFS_MAX = 50
"""A page shows the test diffs of this many candidates in review."""


def build_item_page(context: Context, request: PageRequest) -> PageView:
    """Build the page of an item, or one that says that it no longer waits."""
    items = sort_for_inbox(request.attention.items)
    found = [item for item in items if item.id == request.path["item"]]
    return PageView(
        template="item.html",
        title=found[0].label if found else "No longer waiting",
        nav="overview",
        status=200 if found else 404,
        values={
            "entry": found[0] if found else None,
            "position": items.index(found[0]) + 1 if found else 0,
            "count": len(items),
        },
    )


def is_queued_review(item: AttentionItem) -> bool:
    """Return whether `item` is a change that enters the merge queue once it is approved."""
    return item.kind == "review" and not item.is_race


def read_review_diffs(context: Context, items: Sequence[AttentionItem]) -> dict[str, ReviewDiff]:
    """Return how the changes in review among `items` alter tests, by candidate."""
    reviews = list(filter(is_queued_review, items))[:DIFFS_MAX]
    return {
        item.subject: read_review_diff(
            context.space, context.repository, item.subject, item.verdict
        )
        for item in reviews
    }
