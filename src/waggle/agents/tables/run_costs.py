"""What one run of a table has cost, and what the remaining rows would. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from operator import attrgetter

from waggle.agents.records.query_costs import AgentUsage
from waggle.agents.tables.table_result import CostEstimate, RunCost
from waggle.base.utils.grouping import group_by

ROWS_MEASURED_MAX = 100
"""How many known rows, and how many others, an estimate reads from the log."""

type RowUsages = Sequence[Sequence[AgentUsage]]
"""What the agents have used for each of some rows."""


def sum_usages(usages: Iterable[AgentUsage]) -> AgentUsage:
    """Return the total of `usages`. What none of them reports stays None, which is not zero."""
    usages = list(usages)
    tokens = [usage.tokens for usage in usages if usage.tokens is not None]
    costs = [usage.cost_microusd for usage in usages if usage.cost_microusd is not None]
    unpriced = sum(usage.unpriced for usage in usages)
    return AgentUsage("", sum(tokens) if tokens else None, sum(costs) if costs else None, unpriced)


def measure_run(before: Sequence[AgentUsage], after: Sequence[AgentUsage], rows: int) -> RunCost:
    """Return the cost of a run that asked about so many `rows`, from the table's usages."""
    earlier = group_by(before, attrgetter("command"))
    added = []
    for command, usages in group_by(after, attrgetter("command")).items():
        old = sum_usages(earlier.get(command, ()))
        new = sum_usages(usages)
        if new != old:  # an agent that was not asked must not turn an unknown price into zero
            tokens = _subtract(new.tokens, old.tokens)
            cost = _subtract(new.cost_microusd, old.cost_microusd)
            added.append(AgentUsage("", tokens, cost, new.unpriced - old.unpriced))
    total = sum_usages(added)
    return RunCost(
        rows=rows, tokens=total.tokens, cost_microusd=total.cost_microusd, unpriced=total.unpriced
    )


def _subtract(total: int | None, earlier: int | None) -> int | None:
    return None if total is None else total - (earlier or 0)


def estimate_remaining(
    votes: RowUsages, scorings: RowUsages, rows: int, known_rows: int
) -> CostEstimate | None:
    """Return the cost of so many `rows`, of which `known_rows` are known, if any was reported.

    `votes` has what the vote on a row has used, and `scorings` what all agents have on a known row.
    """
    if not votes:
        return None
    measured_known = known_rows if scorings else 0
    parts = [_scale_usages(votes, rows - measured_known)]
    if measured_known:
        parts.append(_scale_usages(scorings, measured_known))
    total = sum_usages(parts)
    if not (total.tokens or total.cost_microusd):
        return None
    return CostEstimate(
        rows=rows,
        tokens=total.tokens,
        cost_microusd=total.cost_microusd,
        unpriced=total.unpriced,
        measured_rows=len(votes),
        unmeasured_known_rows=known_rows - measured_known,
    )


def _scale_usages(measured: RowUsages, rows: int) -> AgentUsage:
    total = sum_usages(usage for usages in measured for usage in usages)
    tokens, cost = (
        None if value is None else round(value * rows / len(measured))
        for value in (total.tokens, total.cost_microusd)
    )
    return AgentUsage("", tokens, cost, math.ceil(total.unpriced * rows / len(measured)))
