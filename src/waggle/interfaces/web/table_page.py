"""The page of a table, on which a person settles its doubtful rows and checks random ones."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import closing

from msgspec import Struct

from waggle.agents.races.running import format_usage
from waggle.agents.tables.output_history import load_places
from waggle.agents.tables.spot_checks import list_rows_to_check
from waggle.agents.tables.table_reader import read_table, read_table_summary
from waggle.agents.tables.table_report import list_rows_to_review
from waggle.agents.tables.table_result import AgentScore, DecidedRow, TableSummary
from waggle.agents.tables.template import RowTemplate
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.prompts import load_full_prompt
from waggle.core.state.tasks import find_task
from waggle.core.votes.typed_answers import list_allowed_values
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output import table_status
from waggle.interfaces.commands.output.spot_check_text import describe_spot_checks
from waggle.interfaces.commands.table_lookup import find_table_stores, require_table
from waggle.interfaces.web import shown, table_rows
from waggle.interfaces.web.site import PageRequest, PageView

ROWS_PER_PAGE = 40


class RowCard(Struct, frozen=True, kw_only=True):
    """A row on the page. One without a task has only a number and a doubt."""

    row: DecidedRow
    doubt: str
    text: str = ""
    choices: Sequence[table_rows.AnswerButton] = ()
    suggestions: Sequence[str] = ()
    """The allowed values that have no button."""
    can_type: bool = False
    """Whether the schema allows an answer that has no button."""
    draft: str = ""
    """The leading record or list, which is easier to correct than to type again."""
    shown: str = ""


class ScoreBar(Struct, frozen=True, kw_only=True):
    """An agent in the chart."""

    agent: AgentScore
    part: int
    whole: int
    notes: Sequence[str]


def build_table_page(context: Context, request: PageRequest) -> PageView:
    """Build one page of a list of a table's rows."""
    name = request.path["name"]
    require_table(context, name)
    # With one snapshot, each form is bound to the state that its row shows.
    with closing(context.create_child(name)) as child, child.space.hold_snapshot():
        table = read_table(child.space)
        if table is None:
            hint = (
                "Run the `waggle race --rows` command that created the table again, and then "
                "reload this page."
            )
            raise WaggleError(
                "not_found",
                f"waggle cannot show the table {name}, because no run on this device has recorded "
                "its list of rows yet",
                hint,
            )
        lists = _group_rows(table.rows)
        selected = request.get_query_param("rows")
        if selected not in lists:
            selected = "review"
        rows = lists[selected]
        skip = request.get_query_int("skip", 0, len(rows))
        template = RowTemplate(table.question)
        cards = [_build_card(child.space, template, row) for row in rows[skip:][:ROWS_PER_PAGE]]
    return PageView(
        template="table.html",
        title=f"Table: {table.source}",
        nav="overview",
        live=f"?table={name}",
        values={
            "table": table,
            "numbers": _format_numbers(context, table),
            "bars": [_build_bar(table, agent) for agent in table.agents],
            "scores_heading": table_status.describe_scores(table),
            "classes": table_status.list_class_scores(table),
            "accuracy": table_status.describe_accuracy(table),
            "usage": format_usage(table.tokens, table.cost_microusd),
            "format_share": table_status.format_share,
            "selected": selected,
            "unasked": len(lists["unasked"]),
            "cards": cards,
            "skip": skip,
            "total": len(rows),
            "per_page": ROWS_PER_PAGE,
        },
    )


def _group_rows(rows: Sequence[DecidedRow]) -> dict[str, list[DecidedRow]]:
    """Return the rows of each list that the page offers."""
    approved: dict[str, DecidedRow] = {}
    for row in rows:
        if row.status == "approved":
            approved.setdefault(row.task, row)  # equal rows share a decision
    return {
        "review": list_rows_to_review(rows),
        "random": list_rows_to_check(rows),
        "approved": list(approved.values()),
        "unasked": [row for row in rows if row.status == "failed" and not row.task],
    }


def _build_card(space: LocalSpace, template: RowTemplate, row: DecidedRow) -> RowCard:
    doubt = table_rows.explain_doubt(row)
    if not row.task:
        return RowCard(row=row, doubt=doubt)
    task = find_task(space.refresh_view(), row.task)
    schema = task.body.schema or ""
    choices, suggestions = table_rows.list_choices(row, schema)
    is_compound = isinstance(row.value, dict | list)
    return RowCard(
        row=row,
        doubt=doubt,
        text=template.extract_row_text(load_full_prompt(space, task)),
        choices=choices,
        suggestions=suggestions,
        can_type=bool(suggestions) or not list_allowed_values(schema),
        draft=table_rows.format_value(row.value) if is_compound else "",
        shown=shown.digest_row(space, task.id),
    )


def _build_bar(table: TableSummary, agent: AgentScore) -> ScoreBar:
    part, whole = table_status.get_score(table, agent)
    usage = format_usage(agent.tokens, agent.cost_microusd)
    notes = [usage, *table_status.list_agent_notes(table, agent), agent.problem]
    return ScoreBar(agent=agent, part=part, whole=whole, notes=list(filter(None, notes)))


def describe_open_rows(count: int) -> str:
    """Return the headline for `count` open rows."""
    if count == 0:
        return "No row is open."
    return f"{count:,} row{'s are' if count != 1 else ' is'} open."


def _offer_spot_checks(table: TableSummary) -> str:
    """Return why to check random rows now, or "" if open rows come first or none is left."""
    if table.counts["open"] or not table.counts["decided"]:
        return ""
    return "No row is open. Random checks show how many rows are still wrong."


def _find_later_table(context: Context, name: str) -> tuple[str, str]:
    """Return the table that has replaced the latest output of `name` and its path, or twice ""."""
    files = {table: load_places(store).files for table, store in find_table_stores(context).items()}
    own = files.get(name)
    if not own:
        return "", ""
    path = max(own, key=lambda path: own[path].at_ms)
    times = {table: written[path].at_ms for table, written in files.items() if path in written}
    latest = max(times, key=lambda table: times[table])
    if times[latest] == times[name]:
        return "", ""
    return latest, path


def _format_numbers(context: Context, table: TableSummary) -> dict[str, str]:
    """Return the texts that live updates replace. The rows stay as they were loaded."""
    rows = format_count(sum(table.counts.values()), "row")
    checks = describe_spot_checks(table).replace(" %", "\N{NO-BREAK SPACE}%")
    later_table, path = _find_later_table(context, table.name)
    replaced = ""
    if later_table:
        replaced = (
            "This table was replaced: another table has since written its output, "
            f"{sanitize_line(os.path.basename(path))}."
        )
    # A page that shows the rows of one file must not get the numbers of the next.
    return {
        f"table-headline {table.source}": describe_open_rows(table.counts["open"]),
        f"table-counts {table.source}": f"{rows}: {table_status.format_row_counts(table)}",
        f"table-checks {table.source}": checks,
        f"table-offer {table.source}": _offer_spot_checks(table),
        "table-earlier": " ".join(table.earlier_inputs),
        "table-replaced": replaced,
        "table-later": later_table,
    }


def collect_live_values(context: Context, name: str) -> dict[str, str]:
    """Return the current numbers of the table `name`, or none if it cannot be read."""
    try:
        require_table(context, name)
        with closing(context.create_child(name)) as child:
            table = read_table_summary(child.space)
    except WaggleError:  # it was deleted, which the next decision or reload reports
        return {}
    return _format_numbers(context, table) if table else {}
