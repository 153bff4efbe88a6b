"""The prices that the view keeps are those of the full usage of every run."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.properties.folded_views import SEEDS, open_folded_view
from tests.support.properties.worlds import START_MS, GeneratedWorld, shuffle_into_batches, worlds

from waggle.agents.records import runs
from waggle.agents.records.runs import RunEnd, RunPlan, RunUsage
from waggle.core.state.task_entries import TaskAdd


@pytest.mark.slow
@given(
    worlds(TaskAdd, RunPlan, RunPlan, RunEnd, RunUsage),
    SEEDS,
    st.integers(START_MS - 1, START_MS + 600),
)
def test_prices_are_those_of_the_full_usage(
    world: GeneratedWorld, seed: int, since_ms: int
) -> None:
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        prices = [usage.cost_microusd for usage in runs.list_run_usage(view.db, since_ms)]
        assert Counter(runs.list_run_prices(view.db, since_ms)) == Counter(prices)
