"""A judge's ballot combines what it says about both orders of the answers."""

from __future__ import annotations

from itertools import product

from waggle.agents.reviews.answer_vote import ABSTENTION, APPROVAL, REJECTION, combine_orders


def test_a_ballot_counts_only_what_both_orders_say():
    assert combine_orders([True, False, True], [True, False, False]) == [
        APPROVAL, REJECTION, ABSTENTION,
    ]  # fmt: skip
    for size, place in product(range(2, 6), range(2)):
        liked = [index == place for index in range(size)]
        if liked != liked[::-1]:
            assert set(combine_orders(liked, liked[::-1])) == {ABSTENTION}
