"""The lists of a table's rows that its page offers, and the search in them."""

from __future__ import annotations

import os
import re
import threading
import unicodedata
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.tables.input_rows import InputTable, format_cell
from waggle.agents.tables.listing import (
    SOURCE_ID_CHARS,
    RecordedInput,
    TableListing,
    list_earlier_input_ids,
    load_listing,
)
from waggle.agents.tables.other_files import OtherFile, list_shared_approvals
from waggle.agents.tables.recorded_input import read_recorded_input
from waggle.agents.tables.spot_checks import list_rows_to_check
from waggle.agents.tables.table_reader import (
    TableReading,
    read_last_run_ms,
    read_report_premises,
    read_table_with_sources,
)
from waggle.agents.tables.table_report import list_rows_to_review
from waggle.agents.tables.table_result import DecidedRow, DecidedTable
from waggle.agents.tables.template import RowTemplate
from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences
from waggle.core.log.space import LocalSpace
from waggle.core.state.prompts import load_full_prompt
from waggle.core.state.tasks import list_tasks_by_id
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.table_lookup import find_output_writers
from waggle.interfaces.web.table_rows import summarize_answer

TABLES_REMEMBERED_MAX = 3
_ACCENTS = re.compile(r"[\u0300-\u036f]")


class RowLists(Struct, frozen=True, kw_only=True, dict=True):
    """A table with its rows in each order. Equal rows appear once, except in `all` and `shared`."""

    table: DecidedTable
    listing: TableListing
    input_id: str
    earlier_id: str
    """The same id if a run on another input has followed, and otherwise empty."""
    by_name: Mapping[str, Sequence[DecidedRow]]
    copies: Mapping[str, int]
    """How many rows share each task."""
    other_files: Sequence[OtherFile]
    reviewed: int
    """How many different rows have left the list `review` with a person's answer."""

    @cached_property
    def spot_checks(self) -> Sequence[DecidedRow]:
        """The list `random`. Its order takes a hash of every row, which no other list needs."""
        return list_rows_to_check(self.table.rows)


_remembered: dict[tuple[str, str], tuple[str, RowLists]] = {}
"""The latest lists with their premises, by the table's store and their `earlier_id`."""
_lock = threading.Lock()


def read_row_lists(context: Context, input_id: str = "") -> RowLists:
    """Return the lists of the table of `context`, kept until it changes. Raise `not_found`.

    They are those of `input_id`, or else of the last run on its file, or else of the last run.
    """
    space = context.space
    replaced = find_output_writers(context).list_replaced_outputs(space.name)
    # A page and its live updates ask at the same time, and one of them can wait for the other.
    with space.hold_snapshot(), _lock:
        premises = read_report_premises(space, replaced)
        earlier_id = _find_earlier_id(space.store_dir, input_id)
        key = space.store_dir, earlier_id
        earlier_premises, lists = _remembered.pop(key, ("", None))
        if lists is None or premises != earlier_premises:
            reading = _require_reading(space, earlier_id, replaced)
            lists = _build_lists(reading, earlier_id, read_last_run_ms(space.store_dir, earlier_id))
            if reading.records.has_unread:
                return lists
        _remembered[key] = premises, lists
        if len(_remembered) > TABLES_REMEMBERED_MAX:
            del _remembered[next(iter(_remembered))]
        return lists


def _find_earlier_id(store_dir: str, input_id: str) -> str:
    """Return the earlier input that `input_id` stands for, or "" for that of the last run."""
    source_id = input_id[:SOURCE_ID_CHARS]
    namesakes = [
        other for other in list_earlier_input_ids(store_dir) if other[:SOURCE_ID_CHARS] == source_id
    ]
    if input_id in namesakes:
        return input_id
    if not namesakes:
        return ""
    last = load_listing(store_dir)
    if last and last.compute_source_id() == source_id:
        return ""
    return max(namesakes, key=lambda other: read_last_run_ms(store_dir, other))


def _require_reading(space: LocalSpace, earlier_id: str, replaced: Sequence[str]) -> TableReading:
    reading = read_table_with_sources(space, earlier_id, replaced)
    if reading is None:
        raise WaggleError(
            "not_found",
            "no run on this device has recorded the rows of this table yet",
            "Run the command that created the table again, and then reload this page.",
        )
    return reading


def _build_lists(reading: TableReading, earlier_id: str, run_ms: int) -> RowLists:
    rows = reading.table.rows
    shared = list_shared_approvals(rows, reading.other_files)
    shared_tasks = {row.task for row in shared}
    approved: dict[str, DecidedRow] = {}
    reviewed = set()
    for listed, row in zip(reading.listing.rows, rows, strict=True):
        record = reading.records.by_step.get(listed.step)
        if record is None or not record.is_approved:
            continue
        is_accepted_known = row.status == "known" and reading.listing.voted_fields
        if row.status == "approved" or (is_accepted_known and not row.is_partly_known):
            approved.setdefault(row.task, row)
            # The log does not say in which file a person answered, but such a row needed nobody
            # when this file was run.
            is_inherited = row.task in shared_tasks and record.approved_ms < run_ms
            if not is_inherited and (row.status == "known" or not record.was_decided):
                reviewed.add(row.task)
    by_doubt = list_rows_to_review(rows)
    return RowLists(
        table=reading.table,
        listing=reading.listing,
        input_id=reading.listing.compute_input_id(),
        earlier_id=earlier_id,
        by_name={
            "review": [row for row in by_doubt if row.status != "decided"],
            "approved": list(approved.values()),
            "shared": shared,
            "all": rows,
            "doubtful": [row for row in by_doubt if row.status == "decided"],
            "unasked": [row for row in rows if row.status == "failed" and not row.task],
        },
        copies=Counter(row.task for row in rows if row.task),
        other_files=reading.other_files,
        reviewed=len(reviewed),
    )


def find_input(listing: TableListing) -> tuple[InputTable | None, str]:
    """Return the rows of the input of `listing`, or else why its file no longer has them."""
    if listing.input is None:
        return None, ""
    stamp = None
    with suppress(OSError):  # reading the file explains that
        status = os.stat(listing.input.path)
        stamp = status.st_ctime_ns, status.st_size
    return _find_input(listing.input, listing.source, stamp)


@lru_cache(maxsize=1)
def _find_input(
    recorded: RecordedInput, source: str, _stamp: object
) -> tuple[InputTable | None, str]:
    try:
        table = read_recorded_input(recorded, source)
    except WaggleError as error:
        return None, join_sentences(error.message, error.next_step)
    return replace(table, origin=None), ""  # a whole workbook is too large to keep


def list_cells(
    listing: TableListing, given: InputTable | None, row: DecidedRow
) -> list[tuple[str, str]]:
    """Return the name and the text of each filled cell of `row` in the input `given`."""
    if given is None:
        return []
    input_row = given.rows[row.number - 1]
    is_empty = not (listing.rows[row.number - 1].step or input_row.problem)
    # A row that waggle has refused to record may contain a secret.
    if row.status == "failed" and not row.task and not is_empty:
        return []
    texts = map(format_cell, input_row.cells)
    return [(name, text) for name, text in zip(given.columns, texts, strict=True) if text.strip()]


def search_rows(
    space: LocalSpace, lists: RowLists, given: InputTable | None, query: str
) -> list[DecidedRow]:
    """Return the row with the number `query`, and those that have all its words.

    A word can be in the row's text, in its answer, or in a cell of the input `given`.
    """
    table = lists.table
    template = RowTemplate(table.question)
    tasks = list_tasks_by_id(space.refresh_view(), {row.task for row in table.rows})
    texts = {task.id: template.extract_row_text(load_full_prompt(space, task)) for task in tasks}
    words = _fold_text(query).split()
    number = query.casefold().removeprefix("row").strip().replace(",", "")
    found: list[DecidedRow] = []
    for row in table.rows:
        cells = list_cells(lists.listing, given, row)
        parts = [texts.get(row.task, ""), *(text for _, text in cells)]
        if row.value is not None:
            parts.append(summarize_answer(row.value))
        content = _fold_text("\n".join(parts))
        if number == str(row.sheet_row or row.number):
            found.insert(0, row)
        elif all(word in content for word in words):
            found.append(row)
    return found


def _fold_text(text: str) -> str:
    """Return `text` without case and accents."""
    return _ACCENTS.sub("", unicodedata.normalize("NFKD", text).casefold())
