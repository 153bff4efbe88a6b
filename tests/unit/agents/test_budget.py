"""The share of a budget that an agent gets."""

from random import Random

import pytest
from msgspec.structs import replace

from waggle.agents.budget import SMALLEST_SHARE_PARTS, BudgetState, describe_used_budget
from waggle.isolation.clients.pricing import SpendingLimits


@pytest.mark.parametrize(
    ("state", "is_author", "jobs", "expected"),
    [
        ({}, True, 1, 450),
        ({}, True, 2, 300),
        ({"held": 300}, True, 2, 200),
        ({"usual": 700}, True, 2, 700),
        ({"spent": 870}, True, 2, 20),
        ({"spent": 895}, True, 2, 5),
        ({"spent": 900}, True, 2, 0),
        ({"spent": 900}, False, 1, 100),
        ({"held": 900}, False, 1, 100),
        ({"spent": 1200}, False, 1, 0),
        ({"spent": 950, "kind": "table"}, True, 1, 25),
        ({"limit": 0}, False, 1, 0),
    ],
)
def test_share(state, is_author, jobs, expected):
    budget = replace(BudgetState(kind="day", limit=1000, spent=0), **state)
    assert budget.compute_share(is_author=is_author, jobs=jobs) == expected


@pytest.mark.parametrize("seed", range(50))
def test_shares_fit_into_the_remainder_and_soon_use_it_up(seed):
    random = Random(seed)
    state = BudgetState(kind="day", limit=random.randrange(10**3, 10**8), spent=0)
    jobs, running, starts = random.randint(1, 64), [], 0
    while running or state.compute_remainder(is_author=True) > 0:
        share = replace(state, held=sum(running)).compute_share(is_author=True, jobs=jobs)
        if share and len(running) < jobs:
            running.append(share)
            starts += 1
        else:
            state = replace(state, spent=state.spent + running.pop(random.randrange(len(running))))
        assert sum(running) <= state.compute_remainder(is_author=True)
    assert starts <= SMALLEST_SHARE_PARTS
    assert state.compute_share(is_author=False, jobs=1) > 0, "a review is still paid for"


def test_a_used_budget_names_the_amount_that_is_only_estimated():
    state = BudgetState(kind="day", limit=10**7, spent=9 * 10**6, estimated=2 * 10**6)
    assert "$2.00" in describe_used_budget(state, SpendingLimits(day=state.limit))
