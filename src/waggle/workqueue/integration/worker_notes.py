"""What each running worker tells the daemon and `status`, in the file of its wake-up socket."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

import msgspec
from msgspec import Struct

from waggle.base.actions import Reason
from waggle.base.utils.parsing import decode_json
from waggle.core.log.journal.wakeup import read_watcher_notes

STALL_CONSEQUENCE = (
    "The agents keep working, but landings, effects and exclusive claims on tasks wait until the "
    "remote responds."
)
TASK_PREFIX_CHARS = 12
"""How much of a task's id `WorkerPlans.ignored` keeps, because it can have thousands."""


class WorkerPlans(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a worker will do by itself and what it cannot, as of its last snapshot."""

    lands: bool = False
    reviews_merges: bool = False
    """Whether its reviewer is about to see merges on the branch, so their doubt may soon end."""
    is_blocked: bool = False
    """Whether it starts no agent until somebody acts."""
    obstacle: str = ""
    """What keeps it from tasks that are ready, unless the log shows that to every device."""
    obstacle_reason: Reason | None = None
    """The same as data. An older version gives only the text."""
    obstacle_ms: int = 0
    """Since when it has had that obstacle."""
    resume_ms: int = 0
    """When the first of its agents can start again, if all of them are backing off."""
    ignored: tuple[str, ...] = ()
    """The ready tasks that it does not take."""
    will_advance: tuple[str, ...] = ()
    cannot_advance: tuple[str, ...] = ()
    """These two divide the tasks that wait for more samples, a judge, a reviewer or a person."""
    goal_problems: dict[str, str] = {}
    """Why it cannot advance some goals, by their questions."""
    routine_problems: dict[str, str] = {}
    """Why it cannot run some routines, by name."""
    is_exiting: bool = False
    """Whether it will do nothing more, so that only its problems count."""


class WorkerNote(Struct, frozen=True, kw_only=True):
    """The target that a worker follows, and whether it is waiting for a remote, and its plans."""

    remote: str | None
    branch: str
    stalled_ms: int = 0
    """Since when its transfers have been unanswered or slow, or 0."""
    plans: WorkerPlans = WorkerPlans()

    def encode(self) -> str:
        return msgspec.json.encode(self).decode()


def decode_worker_notes(notes: Iterable[bytes]) -> list[WorkerNote]:
    """Return those of the watchers' `notes` that workers have written."""
    decoded = []
    for note in notes:
        with suppress(msgspec.DecodeError):  # the worker has only just started
            decoded.append(decode_json(note, WorkerNote))
    return decoded


def read_worker_notes(store_dir: str) -> list[WorkerNote]:
    """Return the note of each worker that is running in this clone."""
    return decode_worker_notes(read_watcher_notes(store_dir))


def find_stall_start_ms(notes: Iterable[WorkerNote]) -> int | None:
    """Return since when a running worker has been waiting for a remote, or None if none is."""
    return min((note.stalled_ms for note in notes if note.stalled_ms), default=None)
