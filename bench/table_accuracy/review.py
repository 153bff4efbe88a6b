"""How many rows are still wrong after a person has corrected some."""

from __future__ import annotations

from collections.abc import Sequence

REVIEWED_PERCENT = 30


def compute_wrong_after_review(is_wrong: Sequence[bool]) -> float:
    """Return the share of all rows that stays wrong. `is_wrong` is in the order of review."""
    reviewed = len(is_wrong) * REVIEWED_PERCENT // 100
    return sum(is_wrong[reviewed:]) / len(is_wrong)


def compute_wrong_after_random_review(is_wrong: Sequence[bool]) -> float:
    """Return the mean of `compute_wrong_after_review` over all orders of `is_wrong`."""
    wrong_share = sum(is_wrong) / len(is_wrong)
    return wrong_share * compute_wrong_after_review([True] * len(is_wrong))


def format_percent(share: float) -> str:
    """Return `share` as a percentage with one decimal."""
    return f"{100 * share:.1f} %"
