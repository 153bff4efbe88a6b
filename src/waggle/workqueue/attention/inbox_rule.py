"""Which items the inbox lists, so that one decision is one row. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from waggle.workqueue.attention.items import AttentionItem


def list_inbox_items(items: Sequence[AttentionItem]) -> list[AttentionItem]:
    """Return those of `items` that have a row of their own."""
    return [
        item for item in items if not is_settled_denial(item) and find_row_item(item, items) is item
    ]


def is_settled_denial(item: AttentionItem) -> bool:
    """Return whether `item` is a denied effect about which nothing is left to decide."""
    if item.effect is None or item.effect.state != "refused":
        return False
    # Its dependents would wait unnoticed, and someone whose approval was blocked must learn of it.
    return item.is_own_decision and not item.blocks


def find_row_item(item: AttentionItem, items: Iterable[AttentionItem]) -> AttentionItem:
    """Return the item whose row shows `item`. A skipped routine offers the actions of its cause."""
    if item.kind != "routine" or not item.actions:
        return item
    causes = (other for other in items if other.kind != "routine" and other.actions == item.actions)
    return next((cause for cause in causes if not is_settled_denial(cause)), item)


def list_skipped_routines(
    row_item: AttentionItem, items: Sequence[AttentionItem]
) -> list[AttentionItem]:
    """Return the skipped routines among `items` that share the row of `row_item`."""
    routines = [item for item in items if item.kind == "routine" and item.id != row_item.id]
    return [item for item in routines if find_row_item(item, items).id == row_item.id]
