"""Reads the report of a stored table, for `status` and the web UI."""

from __future__ import annotations

import os

import msgspec
from msgspec import Struct

from waggle.agents.tables.listing import get_listing_path, load_listing
from waggle.agents.tables.table_result import DecidedTable, TableSummary
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.mentions import get_mention_cursor

_CACHE_FILE = "summary.json"


class _SavedSummary(Struct, frozen=True):
    premises: str
    summary: TableSummary


def read_table(space: LocalSpace) -> DecidedTable | None:
    """Return the table whose space is `space`, or None if no run has listed its rows yet."""
    # `status` usually needs none of these, which are slow to load.
    from waggle.agents.records.query_costs import sum_usage_by_agent
    from waggle.agents.tables.row_records import RowRecords
    from waggle.agents.tables.table_report import TableStanding
    from waggle.core.state.ignored_decisions import describe_ignored_decisions

    listing = load_listing(space.store_dir)
    if listing is None:
        return None
    records = RowRecords(space.store_dir, listing.list_steps())
    records.refresh(space)
    records.save()
    standing = TableStanding(listing, records.by_step)
    usages = sum_usage_by_agent(space.view.db)
    return standing.build_report(usages, describe_ignored_decisions(space))


def summarize_table(table: DecidedTable) -> TableSummary:
    """Return `table` without its rows."""
    return TableSummary(**{name: getattr(table, name) for name in TableSummary.__struct_fields__})


def read_table_summary(space: LocalSpace) -> TableSummary | None:
    """Return the summary of `read_table`, which is stored until the log or the listing changes."""
    try:
        listed = os.stat(get_listing_path(space.store_dir))
    except FileNotFoundError:
        return None
    path = os.path.join(space.store_dir, _CACHE_FILE)
    with space.hold_snapshot():
        view = space.read_snapshot()
        cursor = get_mention_cursor(view.db)
        premises = f"{view.trust_digest} {cursor} {listed.st_ino} {listed.st_mtime_ns}"
        saved = read_cache_file(path, _SavedSummary)
        if saved and saved.premises == premises:
            return saved.summary
        table = read_table(space)
    if table is None:
        return None
    summary = summarize_table(table)
    write_cache_file(path, msgspec.json.encode(_SavedSummary(premises, summary)))
    return summary
