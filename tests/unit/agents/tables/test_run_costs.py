"""A cost is given only as far as the agents have reported it."""

from waggle.agents.records.query_costs import AgentUsage
from waggle.agents.tables.run_costs import estimate_remaining, measure_run
from waggle.agents.tables.table_result import RunCost

PRICED = AgentUsage("a", 10, 100)
UNPRICED = AgentUsage("b", 5, None)


def test_a_run_counts_only_what_it_has_added():
    before = [PRICED, UNPRICED]
    assert measure_run(before, before, 0) == RunCost(rows=0, tokens=None, cost_microusd=None)
    assert measure_run(before, [*before, UNPRICED], 1).cost_microusd is None
    after = [AgentUsage("a", 30, 300), UNPRICED, UNPRICED]
    assert measure_run(before, after, 2) == RunCost(rows=2, tokens=25, cost_microusd=200)


def test_known_rows_are_estimated_by_themselves_once_one_was_measured():
    votes = [[PRICED], [PRICED, PRICED, PRICED]]
    estimate = estimate_remaining(votes, [[PRICED] * 5], 10, 2)
    assert (estimate.cost_microusd, estimate.unmeasured_known_rows) == (8 * 200 + 2 * 500, 0)
    estimate = estimate_remaining(votes, [], 10, 2)
    assert (estimate.cost_microusd, estimate.unmeasured_known_rows) == (10 * 200, 2)


def test_nothing_is_estimated_that_was_not_reported():
    assert estimate_remaining([[UNPRICED]], [], 10, 0).cost_microusd is None
    assert estimate_remaining([[]], [], 10, 0) is None
    assert estimate_remaining([], [], 10, 0) is None
