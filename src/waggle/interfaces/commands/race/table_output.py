"""The summary that `race --rows` prints."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.agents.races.running import format_usage
from waggle.agents.tables.table_result import AgentScore, TableSummary
from waggle.base.utils.text import format_count, sanitize_line
from waggle.interfaces.commands.output import table_status

NAME_CHARS_MAX = 40


def format_table_summary(table: TableSummary) -> Iterator[str]:
    """Yield the state of the rows, the scores of the agents, and the next steps."""
    rows = format_count(sum(table.counts.values()), "row")
    yield f"{rows}: {table_status.format_row_counts(table)}"
    for item in table.problems:
        others = f" and {format_count(item.rows - 1, 'other')}" if item.rows > 1 else ""
        yield f"  row {item.first}{others}: {sanitize_line(item.problem, 400)}"
    if table.counts["failed"]:
        yield "  the next run retries a row that has samples left; --attempts allows more"
    if table.stopped:
        yield f"stopped: {table.stopped}."
    yield ""
    yield f"{table_status.describe_scores(table)}:"
    names = [sanitize_line(agent.name, NAME_CHARS_MAX) for agent in table.agents]
    for name, agent in zip(names, table.agents, strict=True):
        yield f"  {name:<{max(map(len, names))}}  {_format_agent(table, agent)}"
    yield table_status.describe_accuracy(table)
    if not table.has_schema and _has_poor_agreement(table):
        yield (
            "Answers in different words count as different. If they are labels, list them with "
            """--schema '{"enum": ["first", "second"]}', which asks about every row again."""
        )
    yield ""
    yield from _format_next_steps(table)


def _has_poor_agreement(table: TableSummary) -> bool:
    is_mostly_wrong = 2 * table.agents[0].right < table.scored
    return is_mostly_wrong or table.counts["open"] > table.counts["decided"]


def _format_agent(table: TableSummary, agent: AgentScore) -> str:
    part, whole = table_status.get_score(table, agent)
    details = ["not asked on a decided row"]
    if whole:
        details = [f"{table_status.format_share(part, whole):>5} ({part:,} of {whole:,})"]
    details.append(format_usage(agent.tokens, agent.cost_microusd))
    if agent.unanswered:
        details.append(f"no reply to {agent.unanswered:,}")
    if not agent.is_asked:
        has_replied = agent.unanswered < table.scored
        details.append("left out: clearly worse than the best" if has_replied else "left out")
    return ", ".join(filter(None, details))


def _format_next_steps(table: TableSummary) -> Iterator[str]:
    if usage := format_usage(table.tokens, table.cost_microusd):
        has_unpriced = any(item.tokens and item.cost_microusd is None for item in table.agents)
        remark = ", without the agents that report no price"
        yield f"cost of all runs: {usage}{remark if table.cost_microusd and has_unpriced else ''}"
    if table.out:
        yield f"wrote {sanitize_line(table.out)}"
    else:
        yield "no file was written; repeat the command with --out FILE, which asks nothing again"
    if table.counts["open"] or table.counts["decided"]:
        yield "review the doubtful rows in `waggle web`, then repeat this command to write them"
    if table.not_shared:
        yield f"not shared: {table.not_shared}"
    if table.shared_with:
        yield f"shared with {sanitize_line(table.shared_with)}, whose readers see every row"
    yield f"`waggle clean --table {table.name}` deletes the table from this device"
