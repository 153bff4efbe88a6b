"""The summary that `race --rows` prints."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from waggle.agents.races.running import format_usage
from waggle.agents.tables.table_plan import TO_TELL_ROWS_APART
from waggle.agents.tables.table_result import AgentScore, CostEstimate, TableSummary, TakenLabel
from waggle.base.utils.text import (
    format_count,
    format_truncated_list,
    quote_untrusted,
    sanitize_line,
)
from waggle.core.votes.json_values import format_json
from waggle.core.winners.ignored_order import ORDER_ADVICE
from waggle.interfaces.commands.output import table_status
from waggle.interfaces.commands.output.spot_check_text import describe_spot_checks

NAME_CHARS_MAX = 40
LABELS_SHOWN_MAX = 10
PROBLEM_CHARS_MAX = 1200
_STATUS_MEANINGS = {
    "open": "On an open row, no answer got enough votes to win, so you need to choose one.",
    "failed": "A failed row has no usable answer.",
    "pending": "A pending row has not been asked about yet, or needs more answers.",
}


def format_labels_option(source: str) -> str:
    """Return `--labels-from` with the value `source`, as a shell needs it."""
    return f"--labels-from {shlex.quote(source)}"


def _format_label(label: TakenLabel) -> str:
    value = label.value
    if isinstance(value, dict):  # ten whole records would fill the screen
        return f"row {label.row}"
    text = value if isinstance(value, str) else format_json(value)
    return f"row {label.row} {quote_untrusted(text, 120)}"


def format_table_summary(table: TableSummary) -> Iterator[str]:
    """Yield the state of the rows, the scores of the agents, and the next steps."""
    rows = format_count(sum(table.counts.values()), "row")
    yield f"{rows}: {table_status.format_row_counts(table)}"
    for line in _explain_rows(table):
        yield f"  {line}"
    if table.labels_taken:
        shown = list(map(_format_label, table.labels_taken))
        listed = format_truncated_list(shown, LABELS_SHOWN_MAX)
        yield f"Saved {format_count(len(shown), 'label')} of yours as approved: {listed}"
    if equal_rows := sum(item.equal_rows for item in table.labels_taken):
        yield (
            f"  That also gave your answer to {format_count(equal_rows, 'other row')}. Rows with "
            "the same text in the cells that the prompt uses always share one answer. "
            f"{TO_TELL_ROWS_APART}"
        )
    if table.stopped:
        yield table.stopped
    yield ""
    yield f"{table_status.describe_scores(table)}:"
    names = [sanitize_line(agent.name, NAME_CHARS_MAX) for agent in table.agents]
    for name, agent in zip(names, table.agents, strict=True):
        yield f"  {name:<{max(map(len, names))}}  {_format_agent(table, agent)}"
    if classes := table_status.list_class_scores(table):
        yield "How the models' vote would have done on the known rows, for each right answer:"
        width = max(len(name) for name, _ in classes)
        yield from (f"  {name:<{width}}  {result}" for name, result in classes)
    yield table_status.describe_accuracy(table)
    if spot_checks := describe_spot_checks(table):
        yield spot_checks
    if not table.has_schema and _has_poor_agreement(table):
        yield (
            "Many answers do not match, perhaps only because they are worded differently. Without "
            "a schema, waggle counts such answers as different. If the answer is always one of a "
            """few labels, list them, as in `--schema '{"enum": ["first", "second"]}'`. That """
            "starts a new table, so you will pay for every row again."
        )
    yield ""
    yield from _format_next_steps(table)


def _explain_rows(table: TableSummary) -> Iterator[str]:
    """Yield what the unsettled rows of `table` are, their problems, and what helps."""
    for status, meaning in _STATUS_MEANINGS.items():
        if table.counts[status]:
            yield meaning
    if table.shared_approvals:
        yield f"{table.shared_approvals} {TO_TELL_ROWS_APART}"
    for item in table.problems:
        rows = f"Row {item.first}"
        if item.rows > 1:
            rows += f" and {format_count(item.rows - 1, 'other row')}"
        yield f"{rows}: {sanitize_line(item.problem, PROBLEM_CHARS_MAX)}"
    if table.counts["failed"] > table.unaskable:  # the problem of such a row says what helps
        yield (
            "To retry the failed rows, fix the cause and run the command again. waggle then asks "
            "only the models that gave no reply."
        )
        yield (
            "To also ask the models that did reply, allow more answers for each row with "
            "`--attempts N`. That has a risk: a single model can then vote more than once, so it "
            "may decide a row alone, without any other model confirming its answer."
        )
        yield (
            "To answer a row yourself, run `waggle approve ID --text ANSWER`, where ID is in the "
            "row's answer_task column."
        )
    if table.self_agreed:
        yield (
            f"One model agreed with itself on {format_count(table.self_agreed, 'decided row')}: "
            "it gave the winning answer several times, and no other model confirmed it. Such an "
            "answer is less certain, so consider reviewing it."
        )
    if table.agreed_without_order:
        yield (
            f"On {format_count(table.agreed_without_order, 'decided row')}, the votes for the "
            f"winning answer list its items in different orders. {ORDER_ADVICE}"
        )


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
    details.append(format_usage(agent.tokens, agent.cost_microusd, agent.unpriced))
    details += table_status.list_agent_notes(table, agent)
    return ", ".join(filter(None, details))


def _describe_costs(table: TableSummary) -> Iterator[str]:
    """Yield the sentences about what this run and all runs of `table` have cost."""
    if run := table.this_run:
        if usage := format_usage(run.tokens, run.cost_microusd, run.unpriced):
            yield f"This run cost {usage}."
        elif run.rows:
            yield "No model reported any cost or tokens in this run."
        else:
            yield "This run asked no model."
    if total := format_usage(table.tokens, table.cost_microusd, table.unpriced):
        yield f"All runs of this table together have cost {total}."
    if table.tokens and table.cost_microusd is None:
        yield "The models report no price, so waggle can count only tokens."


def _describe_remaining_cost(estimate: CostEstimate) -> str:
    # More than two digits would suggest a precision that a few rows cannot give.
    tokens, cost = (
        value and round(value, 2 - len(str(value)))
        for value in (estimate.tokens, estimate.cost_microusd)
    )
    text = (
        f"Asking about the remaining {format_count(estimate.rows, 'different row')} would cost "
        f"about {format_usage(tokens, cost, estimate.unpriced)}, judging by "
        f"{format_count(estimate.measured_rows, 'answered row')}."
    )
    if estimate.unmeasured_known_rows:
        text += (
            " It may cost more, because that includes "
            f"{format_count(estimate.unmeasured_known_rows, 'known row')}, which every model "
            "answers."
        )
    return text


def _format_next_steps(table: TableSummary) -> Iterator[str]:
    if costs := " ".join(_describe_costs(table)):
        yield costs
    if table.remaining:
        yield _describe_remaining_cost(table.remaining)
    yield from _describe_files(table)
    has_answers = table.counts["open"] or table.counts["decided"]
    purpose = "To review the doubtful rows"
    if not table.counts["open"]:
        name = sanitize_line(table.source)  # another sheet may still have open rows
        purpose = f"No row of {name} is open. If you want to check the models' answers"
    if table.labels_offered:
        source = sanitize_line(table.labels_offered)
        yield (
            f"Some of the labels that you typed or approved in {source} are not in this table or "
            "its output. To use them, run the command again with "
            f"`{format_labels_option(source)}`."
        )
    elif has_answers and not table.out:
        yield f"{purpose}, run `waggle web`."
    elif has_answers:
        yield (
            f"{purpose}, run `waggle web`, or correct the answers in the output "
            "file. Then run this command again to update the table and its output."
        )
    if table.spot_checks.unchecked and not table.spot_checks.checked:
        yield 'To learn how many rows are still wrong, do some "Spot checks" in `waggle web`.'
    if table.not_shared:
        yield f"This run's results are saved here, but were not shared. {table.not_shared}"
    if table.shared_with:
        yield (
            f"Shared the table with the remote {sanitize_line(table.shared_with)}. Anyone who can "
            "read that remote can see the prompt and the answers of every row."
        )
    yield (
        "waggle keeps the answers for later runs. To delete them from this computer when you no "
        f"longer need them, run `waggle clean --table {table.name}`."
    )


def _describe_files(table: TableSummary) -> Iterator[str]:
    if table.answers_in:
        yield (
            f"Wrote a copy of your workbook to {sanitize_line(table.out)}, with the answers in "
            f"{table.answers_in}."
        )
    elif table.out:
        yield f"Wrote the rows with their answers to {sanitize_line(table.out)}."
    else:
        yield (
            "No output file was written. To get one, run the command again with `--out FILE`. The "
            "answers so far are saved, so you will not pay for them again."
        )
    if table.guarded_cells:
        yield (
            "  waggle put an apostrophe at the start of "
            f"{format_count(table.guarded_cells, 'cell')}, so that a spreadsheet does not run the "
            "text as a formula. If you need the text unchanged, give `--out` a name that ends in "
            ".jsonl."
        )
    for name in table.kept_copies:
        yield f"waggle kept the earlier output file as {sanitize_line(name)}."
