"""The cost of work, summed from the usage that clients report for their runs.

Some runs have no price, for example those of a script. Unknown is not zero: such runs are counted
next to each sum, and `format_cost` says so.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Collection, Iterable, Sequence

import msgspec
from msgspec import Struct

from waggle.agents.records.query_costs import list_query_usage
from waggle.agents.records.runs import Usage, list_run_usage
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_cost
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state import tasks
from waggle.core.votes import candidates, checks
from waggle.core.votes.candidates import RulingEffect, WorkerStatus
from waggle.core.votes.verdicts import read_verdicts

QUERY_KINDS = {
    "reviewer": "review",
    "judge": "judgment",
    "plan": "plan",
    "draft": "draft",
    "sample": "sample",
}
"""What a query is called, by the role that its log entry names."""


class Cost(Model, frozen=True, kw_only=True):
    """The total usage of a set of runs."""

    runs: int
    """The number of runs."""
    unpriced: int
    """The runs and queries whose cost is not known. No sum includes their cost."""
    cost_microusd: int | None
    """In millionths of a dollar. None if no run has a price."""
    tokens: int | None
    """The tokens that were used, or None if they were not reported."""
    accepted: int
    """How many of their candidates pass their tests or were approved."""
    answers: int = 0
    """The number of additional queries to an agent for a plan or a judgment."""
    queries: dict[str, int] = msgspec.field(default_factory=dict)
    """Those queries, counted by kind: one of the values of `QUERY_KINDS`, or `other`."""


class AgentPrice(Struct, frozen=True, kw_only=True):
    """An agent's average cost per accepted candidate, including its failed runs."""

    agent: str
    """Its client or command line, as recorded in the log."""
    accepted: int
    microusd: int | None
    """None if its client reports no price."""


def sum_costs(usages: Iterable[Usage], accepted_ids: Collection[str]) -> Cost:
    """Sum the usage of some runs. `accepted_ids` are the ids of accepted candidates."""
    usages = list(usages)
    prices = [usage.cost_microusd for usage in usages if usage.cost_microusd is not None]
    tokens = [usage.tokens for usage in usages if usage.tokens is not None]
    queries = Counter(QUERY_KINDS.get(usage.name, "other") for usage in usages if usage.is_query)
    answers = queries.total()
    # Summed in Python, because values from untrusted devices could overflow SQLite's sum.
    return Cost(
        runs=len(usages) - answers,
        answers=answers,
        queries=dict(queries),
        unpriced=len(usages) - len(prices),
        cost_microusd=sum(prices) if prices else None,
        tokens=sum(tokens) if tokens else None,
        accepted=len({usage.candidate for usage in usages}.intersection(accepted_ids)),
    )


def describe_spending(db: sqlite3.Connection, task: str) -> str:
    """Return what the attempts and reviews of `task` have cost, or "" if that is known for none."""
    total = sum_costs([*list_run_usage(db, task=task), *list_query_usage(db, task=task)], ())
    if total.cost_microusd is None:
        return ""
    return format_cost(total.cost_microusd, total.unpriced)


def rank_agents_by_price(view: ViewSnapshot, labels: Iterable[str] = ()) -> list[AgentPrice]:
    """Return the agents that have accepted candidates, cheapest per candidate first.

    Only tasks with one of `labels` are considered. If there are no labels, or no such task was
    worked on, all tasks are. Agents without a price come last, ordered by their number of accepted
    candidates, highest first.
    """
    db = view.db
    usages = [item for item in list_run_usage(db) if view.trusts(item.replica)]
    if label_set := set(labels):
        labeled_tasks = {
            item.id
            for item in tasks.list_tasks_by_id(db, {usage.task for usage in usages})
            if label_set.intersection(item.body.labels)
        }
        usages = [item for item in usages if item.task in labeled_tasks] or usages
    accepted_ids = find_accepted_candidates(view, usages)
    prices = [
        _compute_agent_price(
            agent, [item for item in usages if item.command == agent], accepted_ids
        )
        for agent in dict.fromkeys(item.command for item in usages)
    ]
    return sorted((item for item in prices if item.accepted), key=_get_price_sort_key)


def find_accepted_candidates(view: ViewSnapshot, usages: Iterable[Usage]) -> set[str]:
    """Return the runs' candidates that passed their tests or were approved on any device."""
    ids = {item.candidate for item in usages if item.candidate}
    verdicts = candidates.list_verdicts(view.db, ids)
    # A candidate can pass the existing tests, and still fail its own, a hook or its review.
    failed = {id_ for id_, verdict in read_verdicts(view, ids).items() if verdict.kind == "failed"}
    race_authors = {
        item.number: item.author for item in verdicts if item.worker_status == WorkerStatus.NONE
    }
    passes: dict[int, bool] = {}
    for number, _, fails, *_ in checks.read_test_runs(view.db, race_authors):
        passes[number] = passes.get(number, True) and not fails
    accepted = set()
    for item in verdicts:
        has_passed = item.worker_status >= WorkerStatus.PASSED or passes.get(item.number)
        if item.id in failed:
            has_passed = False
        is_chosen = item.ruling_effect == RulingEffect.CHOSEN
        if is_chosen or (item.ruling_effect == RulingEffect.NONE and has_passed):
            accepted.add(item.id)
    return accepted


def _compute_agent_price(
    agent: str, usages: Sequence[Usage], accepted_ids: Collection[str]
) -> AgentPrice:
    priced = sum_costs((usage for usage in usages if usage.cost_microusd is not None), accepted_ids)
    has_price = priced.cost_microusd is not None and priced.accepted
    return AgentPrice(
        agent=agent,
        accepted=sum_costs(usages, accepted_ids).accepted,
        microusd=(priced.cost_microusd or 0) // priced.accepted if has_price else None,
    )


def _get_price_sort_key(price: AgentPrice) -> tuple[bool, int, int, str]:
    return price.microusd is None, price.microusd or 0, -price.accepted, price.agent
