"""Shows other processes that a landing is under way in this clone, until it ends or dies."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path

from waggle.base.errors import BusyError
from waggle.base.utils import local_files
from waggle.base.utils.sqlite import hold_lock
from waggle.core.log.journal.wakeup import is_lock_held

_LOCK_PREFIX = "landing-"


@contextmanager
def hold_landing_lock(store_dir: str) -> Iterator[None]:
    """Hold the first free landing lock, so that no landing waits for another."""
    with ExitStack() as stack:
        for slot in count():
            with suppress(BusyError):  # another landing has it, or a reader is probing it
                stack.enter_context(hold_lock(store_dir, f"{_LOCK_PREFIX}{slot}", wait_ms=0))
                break
        yield


def is_landing_under_way(store_dir: str) -> bool:
    """Return whether a process in this clone holds a landing lock."""
    locks = Path(store_dir).glob(local_files.LOCKS.pattern.format(f"{_LOCK_PREFIX}*"))
    return any(is_lock_held(store_dir, lock.stem) for lock in locks)
