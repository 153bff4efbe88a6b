"""Each table as one line of `status`, and the sentences about it that all interfaces share."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing

from waggle.agents.tables.table_result import AgentScore, TableSummary
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count, sanitize_line
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.table_lookup import list_tables

TABLES_SHOWN_MAX = 5
_STATUSES_SHOWN = ("open", "failed", "pending", "decided", "approved", "known")


def list_table_summaries(context: Context) -> tuple[TableSummary, ...]:
    """Return the tables that have been run here, those with open rows first."""
    summaries = []
    for name in list_tables(context):
        from waggle.agents.tables.table_reader import read_table_summary  # few projects need it

        try:
            with closing(context.create_child(name)) as child:
                summary = read_table_summary(child.space)
        except WaggleError as error:  # one damaged table must not hide everything else
            context.emit("warning", f"{name} cannot be read: {error.message}")
            continue
        if summary:
            summaries.append(summary)
    summaries.sort(key=lambda item: (not item.counts["open"], item.is_complete, item.source))
    return tuple(summaries)


def format_row_counts(table: TableSummary) -> str:
    """Return how many rows have each status, those that need something first."""
    counts = [f"{table.counts[name]:,} {name}" for name in _STATUSES_SHOWN if table.counts[name]]
    if table.counts["pending"] and table.scored < table.counts["known"]:
        counts[-1] += f" ({table.scored:,} scored)"  # a run starts with those
    return ", ".join(counts)


def format_tables(tables: Sequence[TableSummary]) -> Iterator[str]:
    for table in tables[:TABLES_SHOWN_MAX]:
        line = f"{table.name} {sanitize_line(table.source, 24)}: {format_row_counts(table)}"
        if table.counts["open"]:
            line += ": `waggle web`"
        yield line
        yield from (f"  ! {sentence}" for sentence in table.ignored_decisions)
    if len(tables) > TABLES_SHOWN_MAX:
        yield f"… {len(tables) - TABLES_SHOWN_MAX} more tables: `waggle status --json`"


def format_share(part: int, whole: int) -> str:
    """Return `part` of `whole` in percent, which is 0 or 100 only if that is exact."""
    percent = round(100 * part / whole)
    if 0 < part < whole:
        percent = min(max(percent, 1), 99)
    return f"{percent} %"


def get_score(table: TableSummary, agent: AgentScore) -> tuple[int, int]:
    """Return on how many rows `agent` was right, or agreed with the choice, and of how many."""
    if table.scored:
        return agent.right, table.scored
    return agent.agreed, agent.compared


def describe_scores(table: TableSummary) -> str:
    """Return the heading for the results of `get_score`."""
    if table.scored:
        return f"Right on {format_count(table.scored, 'known row')}"
    return "Agreement with the chosen answers, which is not accuracy"


def describe_accuracy(table: TableSummary) -> str:
    """Return what is known about the accuracy of the decided rows, or how to find it out."""
    if table.counts["known"] and not table.scored:
        return "The agents have not answered the known rows yet, so their accuracy is unknown."
    if not table.scored:
        return (
            "To learn which agents to ask and how accurate the decided rows are, fill in the "
            "answers of 50 to 100 random rows, and name their column with --known."
        )
    estimate = table.estimate
    if estimate is None:
        return "The vote would have decided none of the known rows, so its accuracy is unknown."
    interval = f"{100 * estimate.low:.0f} to {100 * estimate.high:.0f} %"
    text = (
        f"Expected accuracy of the decided rows: {format_share(estimate.right, estimate.decided)} "
        f"(95 % interval: {interval}). The vote would have decided {estimate.decided} of the known "
        f"rows, {estimate.right} of them rightly. This assumes that the known rows are typical."
    )
    if table.has_other_evidence:
        text += " It leaves out the effect of the check and the judge."
    return text
