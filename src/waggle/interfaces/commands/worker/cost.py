"""The `cost` command, which reports tokens and money by task, agent and day."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, time, timedelta
from typing import Annotated

from waggle.agents.races.running import format_usage
from waggle.agents.records import costs, query_costs
from waggle.agents.records.charges import iter_budget_days, list_priced_models
from waggle.agents.records.costs import Cost
from waggle.agents.records.runs import Usage, list_run_usage
from waggle.agents.tables.table_result import TableSummary
from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.base.utils.local_time import find_last_time, list_instants, read_local_clock
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_cost,
    format_dollars,
    format_truncated_list,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.tasks import list_tasks_by_id
from waggle.interfaces.commands.context import DEFAULT_SPACE, Context
from waggle.interfaces.commands.operation import LimitOpt, arg, operation, opt
from waggle.interfaces.commands.output.table_status import format_table_source, list_table_summaries
from waggle.interfaces.commands.table_lookup import use_personal_tables

_RELATIVE_TIME = re.compile(r"(\d{1,6})([mhd])")
_UNKNOWN = "?"
_AGENTS_NAMED_MAX = 5
_UNITS = {"m": "minutes", "h": "hours", "d": "days"}


class CostRow(Model, frozen=True, kw_only=True):
    """The cost of one task, agent or day."""

    name: str
    """A task id, an agent's client or command line, or the date of a noon-to-noon day."""
    title: str
    """The task's title; empty for agents and days."""
    cost: Cost
    """What its runs have used."""


CostOf = CostRow  # the released name


class Costs(Model, frozen=True, kw_only=True):
    """The cost of runs, including unfinished ones."""

    total: Cost
    """The usage of all those runs together."""
    tasks: list[CostRow]
    """Most expensive first."""
    agents: list[CostRow]
    """The cost of each agent."""
    nights: list[CostRow]
    """Days from noon to noon, newest first."""
    tables: tuple[TableSummary, ...] = ()
    """This device's tables with the cost of all their runs, which `total` does not include."""
    list_prices: tuple[str, ...] = ()
    """The models whose list prices were used for agents that report only tokens."""


def _format_costs(result: Costs) -> Iterator[str]:
    if result.total.runs or result.total.answers:
        yield from _format_cost_table(result)
    elif not result.tables:
        yield "waggle found no runs of agents to count, so there are no costs to show."
    for table in result.tables:
        usage = format_usage(table.tokens, table.cost_microusd, table.unpriced)
        usage = usage or "no cost was reported"
        details = f"waggle cost --space {table.name}"
        yield (
            f"The table {format_table_source(table, result.tables)} is counted separately: "
            f"{usage}. For details, run `{details}`."
        )


def _format_cost_table(result: Costs) -> Iterator[str]:
    total = _format_cells(result.total)
    # A column that is empty for the total is empty in every row.
    columns = [name for name, cell in total.items() if cell not in {"0", _UNKNOWN}]
    table: list[tuple[Mapping[str, str], str]] = []
    for heading, rows in (
        ("task", result.tasks), ("agent", result.agents), ("day (noon to noon)", result.nights)
    ):  # fmt: skip
        if rows:
            table.append(({name: name for name in columns}, heading))
        for row in rows:
            name = shorten_id(row.name) if heading == "task" else sanitize_line(row.name, 40)
            table.append((_format_cells(row.cost), f"  {name}  {sanitize_line(row.title, 60)}"))
    table.append((total, "total"))
    widths = {name: max(len(cells[name]) for cells, _ in table) for name in columns}
    for cells, label in table:
        aligned = [cells[name].rjust(widths[name]) for name in columns]
        yield "  ".join([*aligned, label]).rstrip()
    yield from _format_unknown_costs(result)
    if result.list_prices:
        models = format_truncated_list(result.list_prices, _AGENTS_NAMED_MAX, 60)
        yield f"Agents that reported only tokens are counted at the list prices of: {models}."


def _format_cells(cost: Cost) -> dict[str, str]:
    """Return the text of `cost` for every possible column, by heading."""
    cells = {
        "cost": _format_price(cost),
        "tokens": _UNKNOWN if cost.tokens is None else f"{cost.tokens:,}",
        "attempts": str(cost.runs),
        "passed or approved": str(cost.accepted),
    }
    for kind in costs.QUERY_KINDS.values():
        cells[f"{kind}s"] = str(cost.queries.get(kind, 0))
    cells["other runs"] = str(cost.queries.get("other", 0))
    return cells


def _format_price(cost: Cost) -> str:
    if cost.cost_microusd is None:
        return _UNKNOWN
    price = format_dollars(cost.cost_microusd)
    return f"{price}+" if cost.unpriced else price


def _format_unknown_costs(result: Costs) -> Iterator[str]:
    total = result.total
    if not total.unpriced:
        return
    if total.cost_microusd is None:
        yield "The cost is not known, because no agent reported one."
        return
    silent = [row.name for row in result.agents if row.cost.unpriced]
    names = format_truncated_list(silent, _AGENTS_NAMED_MAX, 40)
    yield (
        f"The total is {format_cost(total.cost_microusd, total.unpriced)}. Those runs belong "
        f"to these agents: {names}. A sum marked with + leaves such runs out, and "
        f"{_UNKNOWN} means that nothing is known."
    )


@operation("cost", example="waggle cost --since 12h", show=_format_costs, reads=True)
def cost(
    context: Context,
    task: Annotated[str | None, arg("[TASK]", "the task's id; default: all tasks")] = None,
    *,
    since: Annotated[
        str | None,
        opt(
            "count only runs that ended after this time, such as 12h or 7d (ago), 22:00, "
            "2026-01-31 or '2026-01-31 22:00'",
            "TIME",
        ),
    ] = None,
    limit: LimitOpt = 10,
) -> Costs:
    """Show tokens and money spent by agents.

    A cost is what the agent reports, or else its tokens at its --price or at its model's list
    price. The figures are grouped by task, by agent and by day, where a day runs from noon to
    noon.

    Besides attempts at tasks, they include reviews, judges' votes, plans, drafts of settings, and
    the calls to models that `decide` makes in Python. Plans and drafts belong to no task.
    """
    use_personal_tables(context)
    view = context.space.read_snapshot()
    db = view.db
    begin_ms = 0 if since is None else _parse_since(since, context.runtime.now_ms())
    task_id = None if task is None else context.resolve_task(task).id
    usages = [
        *list_run_usage(db, begin_ms, task_id),
        *query_costs.list_query_usage(db, begin_ms, task_id),
    ]
    usages.sort(key=lambda item: item.at)
    dates = _map_times_to_dates(view, [item.at for item in usages])
    accepted = costs.find_accepted_candidates(view, usages)
    titles = {
        item.id: item.body.title for item in list_tasks_by_id(db, {item.task for item in usages})
    }

    def sum_costs_by(key: Callable[[Usage], str]) -> list[CostRow]:
        return [
            CostRow(name=name, title=titles.get(name, ""), cost=costs.sum_costs(group, accepted))
            for name, group in group_by(usages, key).items()
        ]

    is_whole_project = task is None and context.space_name == DEFAULT_SPACE
    return Costs(
        tables=list_table_summaries(context) if is_whole_project else (),
        total=costs.sum_costs(usages, accepted),
        list_prices=tuple(list_priced_models(view, begin_ms, task_id)),
        tasks=_sort_by_cost([item for item in sum_costs_by(lambda item: item.task) if item.name])[
            : limit or None
        ],
        agents=_sort_by_cost(sum_costs_by(lambda item: item.command)),
        nights=sum_costs_by(lambda item: dates[item.at])[::-1][: limit or None],
    )


def _sort_by_cost(rows: Sequence[CostRow]) -> list[CostRow]:
    return sorted(rows, key=lambda row: (-(row.cost.cost_microusd or 0), -(row.cost.tokens or 0)))


def _map_times_to_dates(view: ViewSnapshot, timestamps: Sequence[int]) -> dict[int, str]:
    """Return the local date on which the budget's window began, for ascending `timestamps`."""
    days = iter_budget_days(view, map(timestamp_to_millis, timestamps))
    return {
        at: read_local_clock(day.window.start_ms / 1000).date().isoformat()
        for at, day in zip(timestamps, days, strict=True)
    }


def _parse_since(text: str, now_ms: int) -> int:
    """Parse a local time or an age into milliseconds since the epoch, or raise `invalid`."""
    try:
        if ago := _RELATIVE_TIME.fullmatch(text):
            age = timedelta(**{_UNITS[ago[2]]: int(ago[1])})
            return max(0, now_ms - age // timedelta(milliseconds=1))
        if re.fullmatch(r"\d\d?:\d\d", text):
            hour, minute = map(int, text.split(":"))
            return find_last_time(time(hour, minute), now_ms)
        return max(0, list_instants(datetime.fromisoformat(text))[0])
    except (ValueError, OverflowError) as error:
        raise WaggleError(
            "invalid",
            f"{text!r} is not a valid time for --since",
            "Use a form such as 12h, 7d, 22:00 or 2026-01-31.",
        ) from error
