"""What the agents of a routine have cost, as their clients reported it."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from waggle.agents.records import costs
from waggle.agents.records.query_costs import list_query_usage
from waggle.agents.records.runs import list_run_usage
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.workqueue.records.routines import map_tasks_to_periods


class Spending(Struct, frozen=True):
    """The cost of a routine's attempts, reviews and judgments."""

    recent: costs.Cost | None = None
    """None if no agent has run lately."""
    by_period: Mapping[int, costs.Cost] = {}

    def get_period_cost(self, start_ms: int) -> costs.Cost:
        return self.by_period.get(start_ms) or costs.sum_costs((), ())


def read_spending(view: ViewSnapshot, name: str, *, recent_ms: int, oldest_ms: int) -> Spending:
    """Return the cost of the routine `name` since `recent_ms`, and of periods since `oldest_ms`."""
    starts = map_tasks_to_periods(view, name)
    if not starts:
        return Spending()
    since_ms = max(0, min(recent_ms, oldest_ms))
    all_usages = (*list_run_usage(view.db, since_ms), *list_query_usage(view.db, since_ms))
    usages = [usage for usage in all_usages if usage.task in starts]
    by_period = {
        start_ms: costs.sum_costs(group, ())
        for start_ms, group in group_by(usages, lambda usage: starts[usage.task]).items()
    }
    recent = [usage for usage in usages if timestamp_to_millis(usage.at) >= recent_ms]
    if not recent:
        return Spending(None, by_period)
    return Spending(
        costs.sum_costs(recent, costs.find_accepted_candidates(view, recent)), by_period
    )
