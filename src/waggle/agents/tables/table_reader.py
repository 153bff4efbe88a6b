"""Reads the report of a stored table, for `status` and the web UI."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.tables.listing import (
    RULES_VERSION,
    TableListing,
    forget_inputs,
    load_earlier_listing,
    load_listing,
)
from waggle.agents.tables.other_files import OtherFile, describe_shared_approvals, find_other_files
from waggle.agents.tables.table_result import DecidedTable, TableSummary
from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.mentions import get_mention_cursor

if TYPE_CHECKING:
    from waggle.agents.tables.row_records import RowRecords


class _SavedSummary(Struct, frozen=True):
    premises: str
    summary: TableSummary


class TableReading(Struct, frozen=True):
    """A report, with what it was made from."""

    table: DecidedTable
    listing: TableListing
    records: RowRecords
    other_files: list[OtherFile]


def read_table(space: LocalSpace, replaced_outputs: Sequence[str] = ()) -> DecidedTable | None:
    """Return the table whose space is `space`, or None if no run has listed its rows yet.

    The report does not ask for work on the other files that have one of `replaced_outputs`.
    """
    reading = read_table_with_sources(space, replaced_outputs=replaced_outputs)
    return reading.table if reading else None


def read_table_with_sources(
    space: LocalSpace, earlier_id: str = "", replaced_outputs: Sequence[str] = ()
) -> TableReading | None:
    """Do as `read_table`, and also return the listing and the records.

    With one of `list_earlier_input_ids`, this reads the rows of that input.
    """
    # `status` usually needs none of these, which are slow to load.
    from waggle.agents.records.query_costs import sum_usage_by_agent
    from waggle.agents.tables.row_records import RowRecords
    from waggle.agents.tables.table_report import TableStanding
    from waggle.core.state.ignored_decisions import describe_ignored_decisions

    last = load_listing(space.store_dir)
    listing = load_earlier_listing(space.store_dir, earlier_id) if earlier_id else last
    if listing is None:
        return None
    steps = listing.list_steps()
    if last and earlier_id:  # the stored records would otherwise lose those of the last run
        steps += last.list_steps()
    records = RowRecords(space.store_dir, steps)
    records.refresh(space)
    records.save()
    standing = TableStanding(forget_inputs(listing, replaced_outputs), records.by_step)
    usages = sum_usage_by_agent(space.view.db)
    table = standing.build_report(usages, describe_ignored_decisions(space))
    other_files = find_other_files(space.store_dir, listing)
    table = replace(table, shared_approvals=describe_shared_approvals(table.rows, other_files))
    return TableReading(table, listing, records, other_files)


def summarize_table(table: DecidedTable) -> TableSummary:
    """Return `table` without its rows."""
    return TableSummary(**{name: getattr(table, name) for name in TableSummary.__struct_fields__})


def read_last_run_ms(store_dir: str, earlier_id: str = "") -> int:
    """Return when the table at `store_dir` was last run, or run on an earlier input, or 0."""
    path = local_files.TABLE_LISTING.get_path(store_dir)
    if earlier_id:
        path = local_files.TABLE_EARLIER_LISTING.get_path(store_dir, earlier_id)
    try:
        return os.stat(path).st_mtime_ns // 1_000_000
    except FileNotFoundError:
        return 0


def read_report_premises(space: LocalSpace, replaced_outputs: Sequence[str]) -> str:
    """Return a text that changes with the log, the listing and the rules, or "" without a listing.

    The caller holds a snapshot of `space`.
    """
    try:
        listed = os.stat(local_files.TABLE_LISTING.get_path(space.store_dir))
    except FileNotFoundError:
        return ""
    view = space.read_snapshot()
    cursor = get_mention_cursor(view.db)
    listing_stamp = f"{listed.st_ino} {listed.st_mtime_ns}"
    outputs = ascii(list(replaced_outputs))
    # Every version compares the whole text, so none uses a summary made under other rules.
    return f"{view.trust_digest} {cursor} {listing_stamp} {outputs} {RULES_VERSION}"


def read_table_summary(
    space: LocalSpace, replaced_outputs: Sequence[str] = ()
) -> TableSummary | None:
    """Return the summary of `read_table`, stored until the log, listing or rules change."""
    with space.hold_snapshot():
        premises = read_report_premises(space, replaced_outputs)
        if not premises:
            return None
        saved = local_files.TABLE_SUMMARY.load(space.store_dir, _SavedSummary)
        if saved and saved.premises == premises:
            return saved.summary
        table = read_table(space, replaced_outputs)
    if table is None:
        return None
    summary = summarize_table(table)
    local_files.TABLE_SUMMARY.save(space.store_dir, _SavedSummary(premises, summary))
    return summary
