"""What each running worker tells the daemon and `status`, in the file of its wake-up socket."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

import msgspec
from msgspec import Struct

from waggle.base.utils.parsing import decode_json
from waggle.core.log.journal.wakeup import read_watcher_notes

STALL_CONSEQUENCE = "agents go on, while landings, effects and exclusive claims wait"


class WorkerNote(Struct, frozen=True, kw_only=True):
    """The target that a worker follows, and whether it is waiting for a remote."""

    remote: str | None
    branch: str
    stalled_ms: int = 0
    """Since when its transfers have been unanswered or slow, or 0."""

    def encode(self) -> str:
        return msgspec.json.encode(self).decode()


def decode_worker_notes(notes: Iterable[bytes]) -> list[WorkerNote]:
    """Return those of the watchers' `notes` that workers have written."""
    decoded = []
    for note in notes:
        with suppress(msgspec.DecodeError):  # the worker has only just started
            decoded.append(decode_json(note, WorkerNote))
    return decoded


def find_stall_start_ms(store_dir: str) -> int | None:
    """Return since when a running worker has been waiting for a remote, or None if none is."""
    notes = decode_worker_notes(read_watcher_notes(store_dir))
    return min((note.stalled_ms for note in notes if note.stalled_ms), default=None)
