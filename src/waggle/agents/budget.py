"""What the agents have spent, and the share of the rest that an agent gets.

The window to which the daily budget applies is in agents/records/budget_windows.py.

A client that reports its cost only when it exits may be killed before, with a model that has no
list price. The budget must not treat such a run as free, so it estimates a price. That estimate is
never stored or shown as a cost.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Literal

from msgspec import Struct

from waggle.agents import command_lines
from waggle.agents.records.charges import HeldShare, read_budget_day, sum_carried_costs
from waggle.agents.records.query_costs import list_query_usage
from waggle.agents.records.runs import Usage, list_run_usage
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_dollars, format_local_time
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.isolation.clients import get_client
from waggle.isolation.clients.pricing import LimitSource, SpendingLimits

REVIEW_PARTS = 10
"""Authors leave one of this many parts of a budget, so that their work can still be reviewed."""
SMALLEST_SHARE_PARTS = 50
"""A share is at least one of this many parts of a budget, or else all that is free."""


class BudgetUsedError(WaggleError):
    """A budget does not let an agent start or go on."""


class ShareRequest(Struct, frozen=True, kw_only=True):
    """Who asks for a share."""

    agent: str
    """Its command line, as the log records it."""
    task: str | None
    is_author: bool = True
    """False for a reviewer, a judge or a planner, which may use the part that authors leave."""
    jobs: int = 1
    """How many agents its race or worker runs at a time."""
    unlogged: int = 0
    """What it has spent that the log does not have yet, in millionths of a dollar."""


class BudgetState(Struct, frozen=True, kw_only=True):
    """One budget at some instant, in millionths of a dollar."""

    kind: Literal["day", "task", "table"]
    limit: int
    spent: int
    estimated: int = 0
    """The part of `spent` that is an estimate for runs whose cost is unknown."""
    held: int = 0
    """The shares of other running agents."""
    usual: int = 0
    """What a run of the agent that asks has cost on average."""

    def compute_remainder(self, *, is_author: bool) -> int:
        """Return what is left for an author or for a reviewer, including the shares of others."""
        has_reviews = self.kind != "table"
        reserve = self.limit // REVIEW_PARTS if is_author and has_reviews else 0
        return self.limit - reserve - self.spent

    def compute_share(self, *, is_author: bool, jobs: int) -> int:
        """Return the next share, or 0 if nothing is free.

        It leaves a part for agents in other processes. It is never tiny unless it is all that is
        free, so an agent that is stopped at each share soon reaches the end of the budget.
        """
        free = max(0, self.compute_remainder(is_author=is_author) - self.held)
        smallest = self.limit // (SMALLEST_SHARE_PARTS if is_author else REVIEW_PARTS)
        # An agent that reports only at its end cannot be stopped, so it reserves its usual cost.
        return min(free, max(free // (jobs + 1), smallest, self.usual, 1))


def read_budgets(
    view: ViewSnapshot,
    limits: SpendingLimits,
    request: ShareRequest,
    now_ms: int,
    held: Sequence[HeldShare] = (),
) -> list[BudgetState]:
    """Return the state of each of `limits` that applies to `request`, given the `held` shares."""

    def read_state(
        kind: Literal["day", "task", "table"], limit: int, since_ms: int, task: str | None
    ) -> BudgetState:
        usages = _list_trusted_usage(view, since_ms, task)
        own = [
            usage.cost_microusd
            for usage in usages
            if usage.cost_microusd
            and (usage.command, not usage.is_query) == (request.agent, request.is_author)
        ]
        estimated = _estimate_unpriced(view, usages)
        return BudgetState(
            kind=kind,
            limit=limit,
            spent=_sum_known_costs(view, usages, since_ms) + estimated + request.unlogged,
            estimated=estimated,
            held=sum(share.microusd for share in held if task in {None, share.task}),
            usual=sum(own) // max(1, len(own)),
        )

    states = []
    if limits.task is not None and request.task:
        states.append(read_state("task", limits.task, 0, request.task))
    if limits.table is not None:
        states.append(read_state("table", limits.table, 0, None))
    if limits.day is not None:
        states.append(read_state("day", limits.day, read_budget_day(view, now_ms).since_ms, None))
    return states


def has_remainder(
    view: ViewSnapshot, limits: SpendingLimits, request: ShareRequest, now_ms: int
) -> bool:
    """Return whether `request` would get a share, at the latest when other agents have ended."""
    states = read_budgets(view, limits, request, now_ms)
    return all(state.compute_remainder(is_author=request.is_author) > 0 for state in states)


def grant_share(
    view: ViewSnapshot,
    limits: SpendingLimits,
    request: ShareRequest,
    held: Sequence[HeldShare],
    now_ms: int,
) -> int:
    """Return the share for `request`, or 0 if others hold the rest. Raise if there is no rest."""
    states = read_budgets(view, limits, request, now_ms, held)
    for state in states:
        if state.compute_remainder(is_author=request.is_author) <= 0:
            raise _build_used_error(state, limits, read_budget_day(view, now_ms).window.end_ms)
    shares = (
        state.compute_share(is_author=request.is_author, jobs=request.jobs) for state in states
    )
    return min(shares)


def describe_budget(limits: SpendingLimits, kind: Literal["day", "task", "table"]) -> LimitSource:
    """Return the name of one of `limits` with its amount and origin, and how to raise it."""
    if kind == "day":
        name, limit, source = "the daily budget", limits.day, limits.day_source
    elif kind == "task":
        name, limit, source = "the task's budget", limits.task, limits.task_source
    else:
        name, limit = "the table's budget", limits.table
        source = LimitSource("`--budget`", "run the command again with a larger `--budget`")
    origin = f" (from {source.where})" if source.where else ""
    return LimitSource(f"{name} of {format_dollars(limit or 0)}{origin}", source.remedy)


def _build_used_error(
    state: BudgetState, limits: SpendingLimits, day_end_ms: int
) -> BudgetUsedError:
    budget = describe_budget(limits, state.kind)
    next_step = f"To continue, {budget.remedy}."
    if state.kind == "day" and state.limit:
        # The text is stored and read on later days, so it always names the day.
        renewal = format_local_time(day_end_ms, now_ms=0)
        next_step = f"It starts again at {renewal}. To continue sooner, {budget.remedy}."
    return BudgetUsedError("limit", describe_used_budget(state, limits), next_step)


def describe_used_budget(state: BudgetState, limits: SpendingLimits) -> str:
    """Return the clause that says that one of `limits`, which is in `state`, is used up."""
    clause = f"{describe_budget(limits, state.kind).where} is used up"
    if state.spent < state.limit:
        clause += ", apart from what is kept for reviews"
    if state.estimated:  # `waggle cost` leaves this out of its total
        amount = format_dollars(state.estimated)
        clause += f" (counting an estimated {amount} for runs of unknown cost)"
    return clause


def compute_budget_use(view: ViewSnapshot, *, since_ms: int = 0, task: str | None = None) -> int:
    """Return what trusted devices spent since `since_ms` or on `task`, in microdollars."""
    usages = _list_trusted_usage(view, since_ms, task)
    return _sum_known_costs(view, usages, since_ms) + _estimate_unpriced(view, usages)


def _list_trusted_usage(view: ViewSnapshot, since_ms: int, task: str | None) -> list[Usage]:
    usages = [*list_run_usage(view.db, since_ms, task), *list_query_usage(view.db, since_ms, task)]
    return [usage for usage in usages if view.trusts(usage.replica)]


def _sum_known_costs(view: ViewSnapshot, usages: Sequence[Usage], since_ms: int) -> int:
    carried = sum_carried_costs(view, since_ms) if since_ms else 0
    return max(0, sum(usage.cost_microusd or 0 for usage in usages) - carried)


def _estimate_unpriced(view: ViewSnapshot, usages: Sequence[Usage]) -> int:
    unpriced = [usage for usage in usages if _count_unpriced_tokens(usage)]
    return estimate_microusd(unpriced, _list_trusted_usage(view, 0, None)) if unpriced else 0


def estimate_microusd(unpriced: Sequence[Usage], history: Iterable[Usage]) -> int:
    """Price the tokens of `unpriced` at each agent's average rate in `history`, if it has one."""
    tokens, costs, unpriced_tokens = Counter[str](), Counter[str](), Counter[str]()
    for usage in history:
        if usage.tokens and usage.cost_microusd:
            tokens[usage.command] += max(1, usage.tokens - usage.unpriced_tokens)
            costs[usage.command] += usage.cost_microusd
    for usage in unpriced:
        unpriced_tokens[usage.command] += _count_unpriced_tokens(usage)
    return sum(
        count * costs[command] // tokens[command]
        if tokens[command]
        else count * _find_assumed_rate(command)
        for command, count in unpriced_tokens.items()
    )


def _count_unpriced_tokens(usage: Usage) -> int:
    return usage.unpriced_tokens if usage.cost_microusd else usage.tokens or 0


def _find_assumed_rate(spec: str) -> int:
    try:
        command = command_lines.resolve_logged_spec(spec)
    except WaggleError:  # another device logged an invalid command line
        return 0
    return 0 if command.price else get_client(command.client).assumed_microusd_per_token
