"""Exhaustive checks on small worlds: the same entries give the same tables in every order.

If each subset of the entries has a single state, which is reached from every subset with one entry
less, then every order leads to that state. For n entries that takes n * 2 ** (n - 1) folds instead
of n!. All tables are compared, including those that no reader sees, because a difference there
would surface later.
"""

from __future__ import annotations

import os
from random import Random

import pytest
from tests.support.properties.fold_orders import ENTRIES, find_order_dependence
from tests.support.properties.worlds import generate_world

from waggle.core.log.view.view import Fold
from waggle.core.state.task_entries import TaskAdd
from waggle.interfaces.registry import REGISTRY

SEEDS = 100 if os.environ.get("WAGGLE_TESTS") == "soak" else 3
"""The number of worlds per fold."""


@pytest.mark.slow
@pytest.mark.parametrize("fold", REGISTRY.folds, ids=lambda fold: fold.name)
def test_every_last_entry_leaves_the_same_tables(fold: Fold) -> None:
    for seed in range(SEEDS):
        assert not find_order_dependence(
            generate_world(Random(seed), ENTRIES, (*fold.kinds, TaskAdd)).entries
        ), seed
