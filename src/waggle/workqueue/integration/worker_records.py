"""The record that each worker keeps in the store, from which a killed one can be recognized."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils import local_files
from waggle.base.utils.files import list_dir_if_present
from waggle.core.log.journal.wakeup import is_lock_held

HEARTBEAT_S = 60.0
"""How often a worker records that it is still running."""
_SUFFIX = ".json"


class WorkerRecord(Struct, frozen=True, kw_only=True):
    """The life of the last worker that had some name in this clone."""

    name: str
    started_ms: int
    seen_ms: int
    """When it ended, or else when it was last known to run."""
    has_ended: bool = False
    failure: str = ""
    """The error that made it exit, if that kept one task's attempts from running."""
    is_running: bool = False
    """Whether it holds its name's lock. This is observed, not stored."""

    @property
    def is_lost(self) -> bool:
        """Whether it is gone without having recorded its end."""
        return not self.is_running and not self.has_ended


@contextmanager
def keep_worker_record(
    store_dir: str, name: str, now_ms: Callable[[], int]
) -> Iterator[Callable[[str], None]]:
    """Record that the worker `name` runs, and then that it has ended. Hold its lock meanwhile.

    Yield a function that sets the record's `failure`.
    """
    record = WorkerRecord(name=name, started_ms=now_ms(), seen_ms=now_ms())
    is_ending = threading.Event()

    def record_failure(message: str) -> None:
        nonlocal record
        record = replace(record, failure=message)

    def record_heartbeats() -> None:
        while not is_ending.wait(HEARTBEAT_S):
            _save_record(store_dir, replace(record, seen_ms=now_ms()))

    _save_record(store_dir, record)
    _forget_lost_workers(store_dir)
    thread = threading.Thread(target=record_heartbeats, daemon=True)
    thread.start()
    try:
        yield record_failure
    finally:
        is_ending.set()
        thread.join()
        _save_record(store_dir, replace(record, seen_ms=now_ms(), has_ended=True))
        _forget_lost_workers(store_dir)


def read_worker_records(store_dir: str) -> list[WorkerRecord]:
    """Return the record of each worker that runs or has run in this clone."""
    files = sorted(list_dir_if_present(local_files.WORKER_RECORD.get_dir(store_dir)))
    names = [file.removesuffix(_SUFFIX) for file in files if file.endswith(_SUFFIX)]
    records = [_observe(store_dir, name) for name in names]
    return [record for record in records if record]


def _observe(store_dir: str, name: str) -> WorkerRecord | None:
    record = local_files.WORKER_RECORD.load(store_dir, WorkerRecord, name)
    if record is None or record.has_ended:
        return record
    if is_lock_held(store_dir, name):
        return replace(record, is_running=True)
    # It may have ended in order just now, and a successor may have started.
    latest = local_files.WORKER_RECORD.load(store_dir, WorkerRecord, name)
    if latest is None or latest == record:
        return latest
    return replace(latest, is_running=not latest.has_ended)


def _forget_lost_workers(store_dir: str) -> None:
    """Remove the records of lost workers, since this one has run after them."""
    for record in read_worker_records(store_dir):
        if record.is_lost:
            with suppress(OSError):  # another worker has removed it
                os.remove(local_files.WORKER_RECORD.get_path(store_dir, record.name))


def _save_record(store_dir: str, record: WorkerRecord) -> None:
    local_files.WORKER_RECORD.save(store_dir, record, record.name)
