"""The record of notifications that several workers could send, so that only one of them does."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import ClassVar

from waggle.core.log.format.entry import Body, Entry, ShortText
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables


class NoticeSent(Body, frozen=True, kw_only=True, omit_defaults=True):
    """A worker has run its `--notify` command about a goal or a routine."""

    KIND: ClassVar[str] = "notice.sent"
    UNINVITED_ACTION: ClassVar[str] = "report on goals and routines"
    subject: ShortText


class NoticeFold:
    """Keeps the subjects on which each device has notified. See view/folds.py."""

    name = "notices"
    version = 1
    kinds: tuple[type[Body], ...] = (NoticeSent,)
    schema = """
CREATE TABLE notice_sent(subject TEXT, replica TEXT, PRIMARY KEY(subject, replica)) WITHOUT ROWID;
"""
    digest_queries_by_table: Mapping[str, str] = {
        "notice_sent": "SELECT * FROM notice_sent ORDER BY subject, replica"
    }

    def apply(self, tables: Tables, entries: Sequence[Entry]) -> None:
        for entry in entries:
            if isinstance(entry.body, NoticeSent):
                row = (entry.body.subject, entry.replica)
                tables.db.execute("INSERT OR IGNORE INTO notice_sent VALUES(?,?)", row)


NOTICE_FOLD = NoticeFold()


def was_notice_sent(view: ViewSnapshot, subject: str) -> bool:
    """Return whether a device that may decide has notified about `subject`."""
    rows = view.db.execute("SELECT replica FROM notice_sent WHERE subject = ?", (subject,))
    return any(view.may_decide(replica) for (replica,) in rows)
