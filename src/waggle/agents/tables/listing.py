"""What the last run of a table was asked. It stays on this device, so no known answer leaves it."""

from __future__ import annotations

import os

import msgspec
from msgspec import Struct

from waggle.base.utils.files import read_cache_file, write_private_file

_FILE = "listing.json"


class ListedRow(Struct, frozen=True, array_like=True, gc=False):
    """One row of the input."""

    step: str
    """The identity of its question, or "" if it cannot be asked."""
    known: str | None = None
    """Its known answer, as JSON."""
    problem: str = ""
    """Why the last run could not ask about it, or not every agent."""


class TableListing(Struct, frozen=True, kw_only=True):
    """The rows of a run, and the terms on which they are decided."""

    name: str
    question: str
    source: str
    schema: str
    lead: int
    attempts: int | None
    """The most samples for a row, if the user has set that."""
    limit: int | None
    compared_fields: tuple[str, ...]
    """The fields of a record in which a sample must equal a known answer; empty for all."""
    has_other_evidence: bool
    agents: dict[str, str]
    """What shapes the answers of each agent, by its name and in the user's order."""
    rows: list[ListedRow]


def get_listing_path(store_dir: str) -> str:
    """Return the file with the listing of the table whose store is at `store_dir`."""
    return os.path.join(store_dir, _FILE)


def save_listing(store_dir: str, listing: TableListing) -> None:
    """Replace the stored listing. Raise `environment` if that fails."""
    write_private_file(get_listing_path(store_dir), msgspec.json.encode(listing).decode())


def load_listing(store_dir: str) -> TableListing | None:
    """Return the stored listing, or None without a readable one. The next run writes it again."""
    return read_cache_file(get_listing_path(store_dir), TableListing)
