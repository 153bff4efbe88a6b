"""What became of agents' edits to shared files, and the edits of runs that have no candidate yet.

Both are recorded as offers whose `candidate` is a derived id that no entry can have. Versions that
do not know these ids ignore them, and can go on sharing the view with this one.

A receipt is written in one transaction with the saves that apply or revert a candidate's edits. The
steps of a candidate alternate: even ones apply its edits, and odd ones revert them.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from hashlib import sha256
from typing import Protocol, TypeVar

from waggle.base.utils.grouping import group_pairs
from waggle.core.log.view.snapshot import ViewSnapshot

_RECEIPT_PREFIX = "0" * 16 + "a"
_PROGRESS_PREFIX = "0" * 16 + "b"
_IS_RECEIPT_SQL = (
    f"offer.candidate > '{_RECEIPT_PREFIX}' AND offer.candidate < '{_PROGRESS_PREFIX}'"
)
_SAME_EDIT_SQL = (
    "offer.path = save.path AND offer.replica = save.replica"
    " AND offer.base IS save.base AND offer.text IS save.text"
)


class _Save(Protocol):
    """A stored save. The module that defines those imports this one."""

    @property
    def id(self) -> str: ...
    @property
    def replica(self) -> str: ...
    @property
    def base(self) -> str | None: ...
    @property
    def text(self) -> str | None: ...


SaveT = TypeVar("SaveT", bound=_Save)


def derive_receipt_id(candidate: str, step: int) -> str:
    """Return the id under which every device records that it has taken `step` for `candidate`."""
    return _derive_id(_RECEIPT_PREFIX, f"{candidate}/{step}")


def derive_progress_id(task: str, run: str, version: int) -> str:
    """Return the id of one `version` of the edits that the `run` on `task` has made so far."""
    return _derive_id(_PROGRESS_PREFIX, f"{task}/{run}/{version}")


def _derive_id(prefix: str, name: str) -> str:
    return prefix + sha256(name.encode()).hexdigest()[len(prefix) :]


def has_offers(db: sqlite3.Connection) -> bool:
    """Return whether any agent has edited a shared file."""
    return db.execute("SELECT 1 FROM file_offer LIMIT 1").fetchone() is not None


def has_run_edits(db: sqlite3.Connection, task: str, run: str, replica: str) -> bool:
    """Return whether the `run` of `replica` on `task` has edited a shared file."""
    query = "SELECT 1 FROM file_offer WHERE candidate = ? AND replica = ?"
    return db.execute(query, (derive_progress_id(task, run, 0), replica)).fetchone() is not None


def list_offering_candidates(db: sqlite3.Connection) -> list[str]:
    """Return the candidates that have edits, even if they have not arrived."""
    query = "SELECT DISTINCT candidate FROM file_offer WHERE candidate > ?"
    return [candidate for (candidate,) in db.execute(query, (f"{_PROGRESS_PREFIX}g",))]


def find_receipt_time(view: ViewSnapshot, candidate: str, step: int) -> int | None:
    """Return when a device that may decide took `step` for `candidate`, or None if none has."""
    rows = view.db.execute(
        "SELECT offer.replica, save.at FROM file_offer offer"
        f" JOIN file_save save ON {_SAME_EDIT_SQL} WHERE offer.candidate = ?",
        (derive_receipt_id(candidate, step),),
    )
    return max((at for replica, at in rows if view.may_decide(replica)), default=None)


def find_save_without_receipt(
    db: sqlite3.Connection, path: str, blobs: tuple[str | None, str | None], since: int
) -> int | None:
    """Return when a version without receipts last saved this base and text after `since`."""
    row = db.execute(
        "SELECT max(at) FROM file_save save WHERE path = ? AND at > ? AND base IS ? AND text IS ?"
        f" AND NOT EXISTS (SELECT 1 FROM file_offer offer WHERE {_IS_RECEIPT_SQL}"
        f" AND {_SAME_EDIT_SQL})",
        (path, since, *blobs),
    ).fetchone()
    saved_at: int | None = row[0]
    return saved_at


def drop_repeated_saves(db: sqlite3.Connection, path: str, saves: Sequence[SaveT]) -> list[SaveT]:
    """Return the ordered `saves` of `path` without those that repeat another device's step.

    Devices that have not synced can take the same step. The later save would bring back a line that
    somebody has deleted in between.
    """
    if len({(save.base, save.text) for save in saves}) == len(saves):
        return list(saves)
    rows = db.execute(
        f"SELECT candidate, base, text, replica FROM file_offer offer WHERE {_IS_RECEIPT_SQL}"
        " AND path = ?",
        (path,),
    )
    replicas_by_step = group_pairs((row[:3], row[3]) for row in rows)
    repeated = set[str]()
    for (_, base, text), replicas in replicas_by_step.items():
        if len(replicas) < 2:
            continue
        first_by_replica: dict[str, str] = {}
        for save in saves:
            if save.replica in replicas and (save.base, save.text) == (base, text):
                first_by_replica.setdefault(save.replica, save.id)
        repeated.update(list(first_by_replica.values())[1:])
    return [save for save in saves if save.id not in repeated]
