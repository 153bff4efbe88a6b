"""Each table as one line of `status`, and the sentences about it that all interfaces share."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing

from waggle.agents.tables.table_result import AgentScore, TableSummary
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count, format_truncated_list, sanitize_line
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.table_lookup import list_tables

TABLES_SHOWN_MAX = 5
CLASSES_SHOWN_MAX = 12
_STATUSES_SHOWN = ("open", "failed", "pending", "decided", "approved", "known")


def list_table_summaries(context: Context) -> tuple[TableSummary, ...]:
    """Return the tables that have been run here, those that need a person first."""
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
    summaries.sort(key=lambda item: (not needs_person(item), item.is_complete, item.source))
    return tuple(summaries)


def needs_person(table: TableSummary) -> bool:
    """Return whether `table` has an open row or a decision in doubt, also in an earlier file."""
    return bool(table.counts["open"] or table.ignored_decisions or table.earlier_inputs)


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
        for sentence in (*table.ignored_decisions, *table.earlier_inputs):
            yield f"  ! {sentence}"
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
        return agent.right, table.scored - agent.unanswered - agent.unusable
    return agent.agreed, agent.compared


def list_agent_notes(table: TableSummary, agent: AgentScore) -> list[str]:
    """Return what the result of `get_score` leaves out, and why `agent` is not asked."""
    notes = []
    if not get_score(table, agent)[1]:
        has_replied = table.scored or agent.unusable_replies
        notes.append("no score" if has_replied else "no sample under this name on a decided row")
    if agent.unanswered:
        notes.append(f"no reply to {agent.unanswered:,}")
    if agent.unusable_replies:
        notes.append(f"{format_count(agent.unusable_replies, 'reply')} cannot count")
    if not agent.is_asked:
        has_full_score = table.scored and not (agent.unanswered or agent.unusable)
        cause = "clearly worse than the best" if has_full_score else "too few usable replies"
        notes.append(f"left out: {cause}")
    return notes


def describe_scores(table: TableSummary) -> str:
    """Return the heading for the results of `get_score`."""
    if table.scored:
        heading = f"Right on {format_count(table.scored, 'known row')}"
        if table.scores_from:
            heading += f" from an earlier run on {sanitize_line(table.scores_from)}"
        return heading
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
    if table.missing_classes:
        names = format_truncated_list(table.missing_classes, CLASSES_SHOWN_MAX)
        return f"The accuracy of the decided rows is unknown, because the scored rows lack {names}."
    estimate = table.estimate
    if estimate is None and table.decided_otherwise:
        return f"The accuracy of the decided rows is unknown: {describe_other_agents(table)}."
    if estimate is None:
        return "The vote would have decided none of the known rows, so its accuracy is unknown."
    interval = f"{100 * estimate.low:.0f} to {100 * estimate.high:.0f} %"
    text = (
        f"Expected accuracy of the decided rows: {format_share(estimate.right, estimate.decided)} "
        f"(95 % interval: {interval}). The vote would have decided {estimate.decided} of the known "
        f"rows, {estimate.right} of them rightly. This assumes that the known rows are typical."
    )
    if table.decided_otherwise:
        text += f" It does not cover all: {describe_other_agents(table)}."
    if table.scores_from:
        text += " They are not from this run, so fill in some of these rows to check that."
    if table.has_other_evidence:
        text += " It leaves out the effect of the check and the judge."
    return text


def describe_other_agents(table: TableSummary) -> str:
    """Return why the estimate does not describe some decided rows."""
    return (
        f"other agents than those that are now asked first have decided "
        f"{format_count(table.decided_otherwise, 'row')}. A new --key asks about every row again"
    )


def list_class_scores(table: TableSummary) -> list[tuple[str, str]]:
    """Return the classes that the vote finds least often, each with its result."""
    worst_first = sorted(table.classes, key=lambda score: score.right / score.rows)
    scores = []
    for score in worst_first[:CLASSES_SHOWN_MAX]:
        result = f"{score.right:,} of {score.rows:,} right"
        if score.open:
            result += f", {score.open:,} open"
        scores.append((sanitize_line(score.name, 40), result))
    if more := len(worst_first[CLASSES_SHOWN_MAX:]):
        scores.append(("…", f"{more} more, none of them worse"))
    return scores
