"""The bound on a table's wrong rows, the order of the checks, and the words for both."""

import random
import re
from collections import Counter
from fractions import Fraction
from functools import cache
from math import comb

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from waggle.agents.tables.spot_checks import (
    CHECKS_MIN,
    RowReview,
    bound_wrong_rows,
    list_rows_to_check,
    order_at_random,
    summarize_spot_checks,
)
from waggle.agents.tables.table_result import DecidedRow, SpotChecks, TableSummary
from waggle.interfaces.commands.output.spot_check_text import describe_spot_checks


def build_rows(tasks):
    return [
        DecidedRow(number=number, status="decided", task=f"task-{task}")
        for number, task in enumerate(tasks, 1)
    ]


def summarize(count, reviews_by_place):
    """Summarize `count` different rows, with the reviews at those places of the random order."""
    rows = build_rows(range(count))
    places = {row.number: place for place, row in enumerate(order_at_random(rows))}
    reviews = [reviews_by_place.get(places[row.number], RowReview.UNCHECKED) for row in rows]
    return summarize_spot_checks(rows, reviews)


def confirm(count):
    return dict.fromkeys(range(count), RowReview.CONFIRMED)


def describe(rows, **checks):
    unread = dict.fromkeys(TableSummary.__struct_fields__)
    fields = {"counts": {"decided": rows, "approved": 0}, "spot_checks": SpotChecks(**checks)}
    return describe_spot_checks(TableSummary(**unread | fields))


def compute_exact_bound(rows, checked, errors):
    """Return the largest count that the checks allow. It tries each, and assumes no order."""
    ways = [comb(wrong, errors) * comb(rows - wrong, checked - errors) for wrong in range(rows + 1)]
    for wrong in range(rows, -1, -1):
        alternatives = [ways[wrong * fifths // 5] for fifths in range(5)]
        if Fraction(sum(alternatives), len(alternatives)) < 20 * ways[wrong]:
            return wrong
    raise AssertionError("the likeliest count cannot be ruled out")


@st.composite
def draw_checks(draw):
    rows = draw(st.integers(1, 600))
    checked = draw(st.integers(0, rows))
    return rows, checked, draw(st.integers(0, checked))


@given(draw_checks())
@example((10_000, 200, 2))
@example((200_000, 20, 0))
@example((3_000, 1_500, 700))
def test_the_bound_is_never_below_the_exact_one_and_at_most_one_above(checks):
    assert bound_wrong_rows(*checks) - compute_exact_bound(*checks) in {0, 1}


@pytest.mark.parametrize("rows", [7, 25, 60])
def test_the_bound_is_ever_too_low_in_at_most_one_of_twenty_orders(rows):
    bound = cache(bound_wrong_rows)
    chances = []
    for wrong in range(rows + 1):
        # For each number of errors so far, the ways to get there without a bound that is too low.
        paths = {0: 1}
        for checked in range(1, rows + 1):
            paths = {
                errors: paths.get(errors, 0) + paths.get(errors - 1, 0)
                for errors in range(max(0, checked - rows + wrong), min(checked, wrong) + 1)
                if bound(rows, checked, errors) >= wrong
            }
        chances.append(1 - Fraction(paths.get(wrong, 0), comb(rows, wrong)))
    assert 0 < max(chances) <= Fraction(1, 20)


@given(st.lists(st.integers(0, 30)), st.randoms())
def test_the_order_ignores_that_of_the_file_and_survives_new_rows(tasks, generator):
    order = [row.task for row in list_rows_to_check(build_rows(tasks))]
    assert sorted(order) == sorted({f"task-{task}" for task in tasks})
    more = [*tasks, *range(31, 40)]
    generator.shuffle(more)
    later_order = [row.task for row in list_rows_to_check(build_rows(more))]
    assert [task for task in later_order if task in order] == order


def test_a_row_is_drawn_as_often_as_it_occurs():
    """Otherwise one wrong answer in half of the rows would be as easy to miss as any other."""
    firsts = Counter()
    for table in range(400):
        rows = build_rows([f"common-{table}"] * 10 + [f"{table}-{row}" for row in range(10)])
        firsts["common" in list_rows_to_check(rows)[0].task] += 1
    assert 170 < firsts[True] < 230


def test_each_listed_row_advances_the_count_although_some_equal_rows_are_known():
    statuses = ["known"] * 40 + ["decided"] * 20
    rows = [
        DecidedRow(number=number, status=status, task=f"task-{number % 20}")
        for number, status in enumerate(statuses, 1)
    ]
    reviews = [RowReview.SETTLED] * 40 + [RowReview.UNCHECKED] * 20
    for count, row in enumerate(list_rows_to_check(rows), 1):
        reviews[row.number - 1] = RowReview.CONFIRMED
        assert summarize_spot_checks(rows, reviews).checked == count


def test_equal_rows_count_each_as_a_check_and_as_an_error():
    rows = build_rows([0, 0, 0, 1, 1])
    reviews = [RowReview.CORRECTED] * 3 + [RowReview.CONFIRMED] * 2
    checks = summarize_spot_checks(rows, reviews)
    assert (checks.checked, checks.errors, checks.wrong_at_most) == (5, 3, 0)


def test_a_skipped_row_stops_the_count_and_an_undecided_one_does_not():
    skipped = summarize(200, confirm(100) | {CHECKS_MIN - 1: RowReview.UNCHECKED})
    assert (skipped.checked, skipped.wrong_at_most) == (CHECKS_MIN - 1, None)
    undecided = summarize(200, confirm(22) | {3: RowReview.SETTLED, 4: RowReview.UNSETTLED})
    assert (undecided.checked, undecided.unsettled, undecided.wrong_about) == (20, 1, 1)
    assert undecided.wrong_at_most == bound_wrong_rows(198, 20, 0) + 1


@pytest.mark.parametrize(
    ("review", "removed"),
    [(RowReview.CONFIRMED, 0), (RowReview.CORRECTED, 1), (RowReview.REJECTED, 0)],
)
def test_outside_the_order_only_a_correction_lowers_the_bound(review, removed):
    checks = summarize(200, confirm(30) | {0: RowReview.CORRECTED, 150: review})
    assert (checks.checked, checks.errors) == (30, 1)
    assert checks.wrong_at_most == bound_wrong_rows(200, 30, 1) - 1 - removed


def test_a_bound_that_the_corrections_refute_gives_way_to_all_unchecked_rows():
    checks = summarize(200, confirm(30) | dict.fromkeys(range(100, 200), RowReview.CORRECTED))
    assert checks.wrong_at_most == checks.unchecked == 70


def test_the_numbers_stay_between_the_unsettled_rows_and_all_that_can_be_wrong():
    generator = random.Random(1)
    for _ in range(200):
        start = generator.choices([RowReview.CONFIRMED, RowReview.REJECTED], [9, 1], k=CHECKS_MIN)
        rest = generator.choices(list(RowReview), k=generator.randrange(60))
        checks = summarize(CHECKS_MIN + len(rest), dict(enumerate(start + rest)))
        most = checks.unsettled + checks.unchecked + checks.partly_known
        assert checks.unsettled <= checks.wrong_about <= checks.wrong_at_most <= most


@given(st.integers(1, 100_000), st.integers(0, 100_000))
@example(1, 99_999)
@example(1_001, 8_999)
def test_a_percentage_is_rounded_up_by_less_than_one(wrong, right):
    text = describe(wrong + right, checked=20, unchecked=1, wrong_about=0, wrong_at_most=wrong)
    shown = Fraction(re.search(r"at most ([\d.]+) %", text)[1])
    assert 0 <= shown - Fraction(100 * wrong, wrong + right) < 1


def test_the_text_follows_the_progress():
    assert describe(50, unchecked=50) == ""
    assert describe(50, checked=1, unchecked=49) == (
        "You checked 1 random row and corrected none. From 20 checks on, waggle says how many "
        "rows are still wrong."
    )
    bounded = {"unsettled": 3, "wrong_about": 101, "wrong_at_most": 400}
    assert describe(10_000, checked=200, errors=2, unchecked=9_797, **bounded) == (
        "You checked 200 random rows and corrected 2. About 1.1 % of the 10,000 rows are still "
        "wrong. With 95 % confidence it is at most 4 %, if you noticed every error. This counts 3 "
        "rows without a final answer as wrong."
    )
    assert describe(9, checked=8, errors=2, unsettled=1, wrong_about=1, wrong_at_most=1) == (
        "You checked every row that the models decided, and corrected 2 of 8. That leaves 1 row "
        "without a final answer."
    )
