"""The hosts that a worker's agents, reviewers and setups were denied, for the queue's summary."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, ClassVar

from msgspec import Meta

from waggle.base.utils.clock import make_timestamp
from waggle.core.log.format.entry import Body, Entry, ShortText
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables


class HostsDenied(Body, frozen=True, kw_only=True, omit_defaults=True):
    """The network allow-list has kept a program that a worker started from reaching hosts."""

    KIND: ClassVar[str] = "run.hosts_denied"
    hosts: Annotated[tuple[ShortText, ...], Meta(max_length=64)]
    """Each host, written as the entry that would allow it."""


class DenialFold:
    """The fold of denials: when each device last denied each host."""

    name = "denials"
    version = 1
    kinds: tuple[type[Body], ...] = (HostsDenied,)
    schema = """
CREATE TABLE denied_host(host TEXT, replica TEXT, at INTEGER NOT NULL,
  PRIMARY KEY(host, replica)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "denied_host": "SELECT * FROM denied_host ORDER BY host, replica"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        rows = [
            (host, entry.replica, entry.at)
            for entry in entries
            if isinstance(entry.body, HostsDenied)
            for host in entry.body.hosts
        ]
        tables.db.executemany(
            "INSERT INTO denied_host VALUES(?,?,?)"
            " ON CONFLICT DO UPDATE SET at = max(at, excluded.at)",
            rows,
        )


DENIAL_FOLD = DenialFold()


def list_denied_hosts(view: ViewSnapshot, since_ms: int) -> list[str]:
    """Return the hosts that trusted devices have denied since `since_ms`, in alphabetical order."""
    query = "SELECT host, replica FROM denied_host WHERE at >= ?"
    rows = view.db.execute(query, (make_timestamp(max(0, since_ms)),))
    return sorted({host for host, replica in rows if view.trusts(replica)})
