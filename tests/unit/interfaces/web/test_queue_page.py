"""Which diffs the page of the merge queue folds, and how it shows warnings."""

from __future__ import annotations

import pytest

from waggle.core.votes.briefings import Briefing, ChangeReview
from waggle.core.votes.doubts import OMISSION_START
from waggle.core.votes.verdicts import Verdict
from waggle.interfaces.commands.landing.output import QueuedTaskState
from waggle.interfaces.web.queue_page import (
    PAGE_LINES_MAX,
    UNFOLDED_DIFFS_MAX,
    UNFOLDED_LINES_MAX,
    DiffBudget,
    is_calm,
    list_common_warnings,
)


def admit_sizes(sizes):
    budget = DiffBudget()
    return [budget.admit_diff(Briefing(lines_added=size)) for size in sizes]


def test_a_long_diff_is_folded_and_leaves_room_for_later_ones():
    assert admit_sizes([UNFOLDED_LINES_MAX + 1, UNFOLDED_LINES_MAX]) == [False, True]


@pytest.mark.parametrize(
    ("size", "count"),
    [(1, UNFOLDED_DIFFS_MAX), (100, 40), (None, PAGE_LINES_MAX // UNFOLDED_LINES_MAX)],
)
def test_a_page_is_bounded_however_many_changes_it_has(size, count):
    assert sum(admit_sizes([size] * 500)) == count


def test_only_a_warning_that_every_change_has_moves_to_the_top():
    assert list_common_warnings([["a", "b"], ["b", "a"], ["b"]]) == ["b"]
    assert list_common_warnings([["a"]]) == []


@pytest.mark.parametrize(
    ("risk", "kind", "flags", "expected"),
    [
        ("low", "verified", (), True),
        ("low", "verified", (f"{OMISSION_START}a file",), False),
        ("high", "no_code_change", (), False),
        (None, "no_code_change", (), True),
        (None, "verified", (), False),
    ],
)
def test_warnings_lose_their_color_only_where_the_risk_is_known_to_be_low(
    risk, kind, flags, expected
):
    review = ChangeReview(reviewer="bob", decision="graded", risk=risk)
    change = QueuedTaskState(
        task="t",
        title="Title",
        state="done",
        why="",
        result="c",
        agent="ann",
        verdict=Verdict(kind=kind, reason=""),
        briefing=Briefing(review=review),
        flags=flags,
    )
    assert is_calm(change) is expected
