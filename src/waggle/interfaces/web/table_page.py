"""The page of a table, on which a person settles its doubtful rows and checks random ones.

It shows one row, but also has the next ones of its list, so that table.js never has to wait.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import closing, suppress
from urllib.parse import urlencode

from msgspec import Struct

from waggle.agents.races.running import format_usage
from waggle.agents.tables.input_rows import InputTable
from waggle.agents.tables.listing import TableListing, load_earlier_listings, load_listing
from waggle.agents.tables.other_files import describe_equal_rows
from waggle.agents.tables.output_history import LabelOffers, load_places
from waggle.agents.tables.output_writers import OutputWriters, count_labels_since
from waggle.agents.tables.spot_checks import CHECKS_MIN
from waggle.agents.tables.table_plan import TO_TELL_ROWS_APART
from waggle.agents.tables.table_reader import read_last_run_ms
from waggle.agents.tables.table_result import AgentScore, DecidedRow, TableSummary
from waggle.agents.tables.template import RowTemplate, normalize_column
from waggle.base.errors import WaggleError
from waggle.base.git.table_dirs import is_table_name
from waggle.base.utils.text import format_count, format_local_time, join_sentences, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.prompts import load_full_prompt
from waggle.core.state.tasks import find_task
from waggle.core.votes.json_values import format_json
from waggle.core.votes.typed_answers import list_allowed_values
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.output import table_status
from waggle.interfaces.commands.output.spot_check_text import describe_spot_checks
from waggle.interfaces.commands.race.table_output import format_labels_option
from waggle.interfaces.commands.table_lookup import (
    find_output_writers,
    find_table_stores,
    require_table,
)
from waggle.interfaces.web import shown, table_fields, table_lists, table_rows
from waggle.interfaces.web.site import PageRequest, PageView
from waggle.interfaces.web.table_download import list_download_names
from waggle.interfaces.web.table_lists import RowLists

ROWS_PER_PAGE = 40
END_OF_LIST = "end"
"""The value of the query parameter `row` that follows the last row."""


class RowCard(Struct, frozen=True, kw_only=True):
    """A row on the page. One without a task has no text, and takes no answer."""

    row: DecidedRow
    doubt: str
    cells: Sequence[tuple[str, str]]
    """Those of the input that `text` does not have, each with its column."""
    text: str = ""
    equal_rows: int = 0
    other_files: str = ""
    """The warning that an answer also changes rows of the table's other files."""
    takes_answer: bool = False
    """False if the input's known answer would take the place of any other."""
    choices: Sequence[table_rows.AnswerButton] = ()
    grid: Sequence[table_rows.GridLine] = ()
    suggestions: Sequence[str] = ()
    """All allowed values, if there are too few digits for them."""
    can_type: bool = False
    """Whether the schema allows an answer that has no digit."""
    form: table_fields.AnswerField | None = None
    """The fields in which to correct a record or a list."""
    draft: str = ""
    """The answer that fills them, as JSON."""
    shown: str = ""


class InputLink(Struct, frozen=True, kw_only=True):
    """One of the files on which the table was run."""

    input_id: str
    source: str
    run_ms: int


def build_table_page(context: Context, request: PageRequest) -> PageView:
    """Build the page that shows one row of one of a table's lists."""
    name = request.path["name"]
    require_table(context, name)
    query = request.get_query_param("find").strip()
    input_id = request.get_query_param("input")
    # With one snapshot, each form is bound to the state that its row shows.
    with closing(context.create_child(name)) as child, child.space.hold_snapshot():
        lists = table_lists.read_row_lists(child, input_id)
        table = lists.table
        given, input_problem = None, ""
        # Like a download, the other columns must not be readable with a browser's cookie alone.
        if not request.is_public:
            given, input_problem = table_lists.find_input(lists.listing)
        selected = request.get_query_param("rows")
        if query:
            selected = "found"
            rows: Sequence[DecidedRow] = table_lists.search_rows(child.space, lists, given, query)
        elif selected == "random":
            rows = lists.spot_checks
        else:
            selected = selected if selected in lists.by_name else "review"
            rows = lists.by_name[selected]
        start, window = _select_window(request, table.rows, rows)
        cards = [_build_card(child.space, lists, given, row) for row in window[:ROWS_PER_PAGE]]
        store_dir = child.space.store_dir
    is_outdated = input_id not in {"", lists.input_id, lists.listing.compute_source_id()}
    list_query = {"find": query} if query else {"rows": selected}
    return PageView(
        template="table.html",
        title=table.source,
        live=f"?table={name}&input={lists.input_id}",
        values={
            "project": "waggle",  # a table's page is about its file, wherever that is stored
            "table": table,
            "last_run": format_local_time(read_last_run_ms(store_dir, lists.earlier_id), 0),
            "is_outdated": is_outdated,
            "input_problem": input_problem,
            "outdated_input": find_output_writers(context).describe_outdated_input(lists.listing),
            "question": RowTemplate(table.question).shared_text,
            "numbers": _format_numbers(context, store_dir, lists),
            "selected": selected,
            "find": query,
            "list_query": urlencode({"input": lists.input_id, **list_query}),
            "total": len(rows),
            "unasked": len(lists.by_name["unasked"]),
            "cards": cards,
            "earlier": rows[max(start - ROWS_PER_PAGE, 0)].number if start else None,
            "later": window[ROWS_PER_PAGE].number if window[ROWS_PER_PAGE:] else END_OF_LIST,
            "last": None if is_outdated else _find_row(request, "last", table.rows),
            "format_answer": table_rows.format_answer,
            "summarize_answer": table_rows.summarize_answer,
            **_describe_inputs(store_dir, lists),
            **_describe_downloads(lists),
            **_describe_models(table),
        },
    )


def _find_row(request: PageRequest, name: str, rows: Sequence[DecidedRow]) -> DecidedRow | None:
    """Return the one of all `rows` whose number is the query parameter `name`."""
    number = request.get_query_int(name, 0, len(rows) + 1)
    return rows[number - 1] if 0 < number <= len(rows) else None


def _select_window(
    request: PageRequest, all_rows: Sequence[DecidedRow], rows: Sequence[DecidedRow]
) -> tuple[int, Sequence[DecidedRow]]:
    """Return where the page starts in the list `rows`, and its rows with the one that follows."""
    if request.get_query_param("row") == END_OF_LIST:
        return len(rows), []
    start = request.get_query_int("skip", 0, len(rows))
    if wanted := _find_row(request, "row", all_rows):
        positions = [index for index, row in enumerate(rows) if row is wanted]
        if not positions:  # it was answered, and so has left the list
            return 0, [wanted, *rows[:ROWS_PER_PAGE]]
        start = positions[0]
    return start, rows[start : start + ROWS_PER_PAGE + 1]


def _build_card(
    space: LocalSpace, lists: RowLists, given: InputTable | None, row: DecidedRow
) -> RowCard:
    doubt = table_rows.explain_doubt(row)
    cells = table_lists.list_cells(lists.listing, given, row)
    if not row.task:
        return RowCard(row=row, doubt=doubt, cells=cells)
    template = RowTemplate(lists.table.question)
    task = find_task(space.refresh_view(), row.task)
    schema = task.body.schema or ""
    agents = [agent.name for agent in lists.table.agents]
    choices, suggestions = table_rows.list_choices(row, schema, agents)
    can_type = bool(suggestions) or not list_allowed_values(schema)
    return RowCard(
        row=row,
        doubt=doubt,
        cells=[cell for cell in cells if normalize_column(cell[0]) not in template.columns],
        text=template.extract_row_text(load_full_prompt(space, task)),
        equal_rows=lists.copies[row.task] - 1,
        other_files=_describe_other_files(lists, row),
        takes_answer=row.status != "known" or bool(lists.listing.voted_fields),
        choices=choices,
        grid=table_rows.build_grid(choices, schema, task.body.vote_on),
        suggestions=suggestions,
        can_type=can_type,
        form=table_fields.find_form(schema, row.value),
        draft=format_json(row.value),
        shown=shown.digest_row(space, task.id),
    )


def _describe_other_files(lists: RowLists, row: DecidedRow) -> str:
    counts = describe_equal_rows(row, lists.other_files)
    if not counts:
        return ""
    if equal_rows := lists.copies[row.task] - 1:
        counts = f"{equal_rows:,} more in this file, {counts}"
    return f"Your answer also replaces the answers of the rows with the same text: {counts}."


def _describe_inputs(store_dir: str, lists: RowLists) -> dict[str, object]:
    """Return the template's values for the file of `lists`, and for the table's other files."""
    listings = load_earlier_listings(store_dir)
    last = (load_listing(store_dir) if lists.earlier_id else None) or lists.listing
    listings[""] = last
    links = [
        InputLink(
            input_id=listing.compute_input_id(),
            source=listing.source,
            run_ms=read_last_run_ms(store_dir, earlier_id),
        )
        for earlier_id, listing in listings.items()
    ]
    # Earlier versions kept no listing for a file once another had been run.
    kept = {listing.source for listing in listings.values()}
    return {
        "input_id": lists.input_id,
        "source_id": lists.listing.compute_source_id(),
        "sheet": _find_unnamed_sheet(lists.listing),
        "shared_rows": len(lists.by_name["shared"]),
        "to_tell_rows_apart": TO_TELL_ROWS_APART,
        "is_earlier": bool(lists.earlier_id),
        "out_name": lists.listing.input.out_name if lists.listing.input else "",
        "inputs": sorted(links, key=lambda link: -link.run_ms),
        "unlisted": [item.source for item in last.earlier_inputs if item.source not in kept],
    }


def _find_unnamed_sheet(listing: TableListing) -> str:
    """Return the sheet of the input of `listing`, unless `--sheet` has put it into its name."""
    recorded = listing.input
    if recorded is None or listing.source != recorded.get_file_name(listing.source):
        return ""
    return sanitize_line(recorded.sheet or "")


def _describe_replacement(writers: OutputWriters, lists: RowLists) -> dict[str, str]:
    """Return the texts about the table that has replaced this one for the file of `lists`."""
    later_table, path = writers.find_later_table(lists.table.name, lists.listing, lists.earlier_id)
    if not later_table:
        return {"replaced": "", "later": "", "later-option": ""}
    return {
        "replaced": (
            f"This table was replaced for {sanitize_line(lists.table.source)}: another table has "
            f"since written its output, {sanitize_line(os.path.basename(path))}."
        ),
        "later": f"{later_table}?input={lists.listing.compute_source_id()}",
        "later-option": format_labels_option(lists.table.name),
    }


def _describe_offers(
    context: Context, store_dir: str, writers: OutputWriters, lists: RowLists
) -> dict[str, str]:
    """Return the texts about a person's labels for the file of `lists` that are elsewhere."""
    unrecorded = LabelOffers(read_last_run_ms(store_dir, lists.earlier_id), {})
    offers = load_places(store_dir).offers.get(lists.input_id, unrecorded)
    stores = find_table_stores(context)
    sentences = []
    sources = []
    for source, count in offers.counts.items():
        if is_table_name(source) and source not in stores:  # it was deleted
            continue
        place = "an earlier table" if source in stores else sanitize_line(source)
        sentences.append(
            f"The last run left out {format_count(count, 'label')} of yours in {place}."
        )
        sources.append(source)
    out = lists.listing.out
    tables = writers.list_tables(out)
    earlier_tables = tables[1:] if tables[:1] == [lists.table.name] else []
    for table in earlier_tables:
        # `status` names a damaged table, which must not stop this page.
        with suppress(WaggleError), closing(context.create_child(table)) as child:
            if count := count_labels_since(child.space, out, offers.at_ms):
                rows = format_count(count, "row")
                sentences.append(f"Since the last run, you answered {rows} in an earlier table.")
                sources.append(table)
    options = map(format_labels_option, dict.fromkeys(sources))
    return {
        "offered": " ".join(sentences),
        "offered-options": sanitize_line(" ".join(options), 2000),
    }


def _describe_downloads(lists: RowLists) -> dict[str, object]:
    """Return the template's values for the files that can be downloaded, or why there are none."""
    try:
        return {"downloads": list_download_names(lists.listing), "download_problem": ""}
    except WaggleError as error:
        return {"downloads": [], "download_problem": join_sentences(error.message, error.next_step)}


def _describe_models(table: TableSummary) -> dict[str, object]:
    """Return the template's values for the scores of the models."""
    return {
        "scores_heading": table_status.describe_scores(table),
        "scores": [_describe_score(table, agent) for agent in table.agents],
        "classes": table_status.list_class_scores(table),
        "accuracy": table_status.describe_accuracy(table),
        "usage": format_usage(table.tokens, table.cost_microusd, table.unpriced),
    }


def _summarize_models(table: TableSummary) -> str:
    decided = f"The models decided {format_count(table.counts['decided'], 'row')}."
    estimate = table.estimate
    # An estimate with a reservation needs the whole of `describe_accuracy`.
    has_reservation = table.scored_field or table.decided_otherwise or table.has_other_evidence
    if estimate is None or has_reservation or table.scores_from or not table.counts["decided"]:
        return decided
    # The spot checks measure the same thing on the rows themselves, and the page shows both.
    if table.spot_checks.errors or table.spot_checks.wrong_about is not None:
        return decided
    share = table_status.format_share(estimate.right, estimate.decided)
    return (
        f"{decided} Judging by your {format_count(table.scored, 'known row')}, about {share} of "
        f"them are right ({100 * estimate.low:.0f} to {100 * estimate.high:.0f} %)."
    )


def _describe_score(table: TableSummary, agent: AgentScore) -> tuple[str, str, str]:
    """Return the name of `agent`, its score, and the notes on it."""
    part, whole = table_status.get_score(table, agent)
    score = f"{part:,} of {whole:,}" if whole else ""
    usage = format_usage(agent.tokens, agent.cost_microusd, agent.unpriced)
    notes = [usage, *table_status.list_agent_notes(table, agent), agent.problem]
    return agent.name, score, " · ".join(filter(None, notes))


def _describe_checks(table: TableSummary) -> dict[str, str]:
    """Return the progress of the spot checks, up to the number that gives a first result."""
    checks = table.spot_checks
    goal = min(CHECKS_MIN, checks.checked + checks.unchecked)
    if checks.checked >= goal:
        return {"left": "Spot checks", "done": f"{checks.checked:,} checked", "share": "1"}
    return {
        "left": f"{format_count(goal - checks.checked, 'spot check')} left",
        "done": f"{checks.checked} of {goal} checked",
        "share": f"{checks.checked / goal:.3f}",
    }


def _describe_review(lists: RowLists) -> dict[str, str]:
    """Return the progress of the rows that need a person, and after those of the spot checks."""
    left = len(lists.by_name["review"])
    if not left and lists.table.spot_checks.unchecked:
        return _describe_checks(lists.table)
    total = left + lists.reviewed
    return {
        "left": f"{format_count(left, 'row')} left" if left else "No row left",
        "done": f"{lists.reviewed:,} of {total:,} reviewed",
        "share": f"{lists.reviewed / max(total, 1):.3f}",
    }


def _format_numbers(context: Context, store_dir: str, lists: RowLists) -> dict[str, str]:
    """Return the texts that live updates replace. The rows stay as they were loaded."""
    table = lists.table
    left = len(lists.by_name["review"])
    rows = format_count(len(table.rows), "row")
    writers = find_output_writers(context)
    own = {
        "end": f"{format_count(left, 'row')} left to review" if left else "No row needs you",
        "counts": f"{rows}: {table_status.format_row_counts(table)}",
        "bound": describe_spot_checks(table),
        "models": _summarize_models(table),
        **{f"review-{name}": text for name, text in _describe_review(lists).items()},
        **{f"checks-{name}": text for name, text in _describe_checks(table).items()},
        **_describe_replacement(writers, lists),
        **_describe_offers(context, store_dir, writers, lists),
        "changed": "",
        "earlier": " ".join(table.earlier_inputs),
    }
    return {f"table-{name}": text for name, text in own.items()}


def collect_live_values(context: Context, name: str, input_id: str) -> dict[str, str]:
    """Return the current numbers of one input of the table `name`, if it can be read."""
    try:
        require_table(context, name)
        with closing(context.create_child(name)) as child:
            lists = table_lists.read_row_lists(child, input_id)
            store_dir = child.space.store_dir
    except WaggleError:  # it was deleted, which the next decision or reload reports
        return {}
    if input_id != lists.input_id:  # the page must not get the numbers of other rows
        return {"table-changed": "A later run has replaced the rows that this page shows."}
    return _format_numbers(context, store_dir, lists)
