"""The summary that `race --rows` prints."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from waggle.agents.races.running import format_usage
from waggle.agents.tables.table_result import AgentScore, TableSummary
from waggle.base.utils.text import (
    format_count,
    format_truncated_list,
    quote_untrusted,
    sanitize_line,
)
from waggle.core.votes.json_values import format_json
from waggle.interfaces.commands.output import table_status

NAME_CHARS_MAX = 40
LABELS_SHOWN_MAX = 10


def format_labels_option(source: str) -> str:
    """Return `--labels-from` with the value `source`, as a shell needs it."""
    return f"--labels-from {shlex.quote(source)}"


def _format_value(value: object) -> str:
    return quote_untrusted(value if isinstance(value, str) else format_json(value), 120)


def format_table_summary(table: TableSummary) -> Iterator[str]:
    """Yield the state of the rows, the scores of the agents, and the next steps."""
    rows = format_count(sum(table.counts.values()), "row")
    yield f"{rows}: {table_status.format_row_counts(table)}"
    for item in table.problems:
        others = f" and {format_count(item.rows - 1, 'other')}" if item.rows > 1 else ""
        yield f"  row {item.first}{others}: {sanitize_line(item.problem, 400)}"
    if table.counts["failed"]:
        yield "  once the cause is fixed, repeat the command; it asks agents that gave no reply"
        yield "  --attempts also asks the others again, so one model may then decide a row alone"
        yield "  to answer a row yourself: `waggle approve ID --text ANSWER`, with its answer_task"
    if table.self_agreed:
        yield (
            f"  one model agreed with itself on {format_count(table.self_agreed, 'decided row')}: "
            "no other model gave the chosen answer"
        )
    if table.labels_taken:
        shown = [f"row {item.row} {_format_value(item.value)}" for item in table.labels_taken]
        listed = format_truncated_list(shown, LABELS_SHOWN_MAX)
        yield f"took {format_count(len(shown), 'label')}: {listed}"
    if table.stopped:
        yield f"stopped: {table.stopped}."
    yield ""
    yield f"{table_status.describe_scores(table)}:"
    names = [sanitize_line(agent.name, NAME_CHARS_MAX) for agent in table.agents]
    for name, agent in zip(names, table.agents, strict=True):
        yield f"  {name:<{max(map(len, names))}}  {_format_agent(table, agent)}"
    if classes := table_status.list_class_scores(table):
        yield "The vote on those rows, by class:"
        width = max(len(name) for name, _ in classes)
        yield from (f"  {name:<{width}}  {result}" for name, result in classes)
    yield table_status.describe_accuracy(table)
    if not table.has_schema and _has_poor_agreement(table):
        yield (
            "Answers in different words count as different. If they are labels, list them with "
            """--schema '{"enum": ["first", "second"]}', which asks about every row again."""
        )
    yield ""
    yield from _format_next_steps(table)


def _has_poor_agreement(table: TableSummary) -> bool:
    if any(agent.unusable_replies for agent in table.agents):  # that explains the open rows
        return False
    is_mostly_wrong = 2 * table.agents[0].right < table.scored
    return is_mostly_wrong or table.counts["open"] > table.counts["decided"]


def _format_agent(table: TableSummary, agent: AgentScore) -> str:
    part, whole = table_status.get_score(table, agent)
    details = []
    if whole:
        details.append(f"{table_status.format_share(part, whole):>5} ({part:,} of {whole:,})")
    details.append(format_usage(agent.tokens, agent.cost_microusd))
    details += table_status.list_agent_notes(table, agent)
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
    if table.guarded_cells:
        yield (
            f"  {format_count(table.guarded_cells, 'cell')} got a leading apostrophe, so that no "
            "spreadsheet runs a formula; an output in .jsonl has none"
        )
    for name in table.kept_copies:
        yield f"kept the earlier file as {sanitize_line(name)}"
    if table.labels_offered:
        option = format_labels_option(sanitize_line(table.labels_offered))
        yield f"some of your labels are not in it; to take them, repeat the command with {option}"
    elif table.counts["open"] or table.counts["decided"]:
        yield "review the doubtful rows in `waggle web` or in the output, then repeat this command"
    if table.not_shared:
        yield f"not shared: {table.not_shared}"
    if table.shared_with:
        yield f"shared with {sanitize_line(table.shared_with)}, whose readers see every row"
    yield f"`waggle clean --table {table.name}` deletes the table from this device"
