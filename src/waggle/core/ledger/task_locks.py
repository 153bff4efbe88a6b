"""Task locks, which no process holds because an agent works on a task in many short commands.

The lease alone determines the holder. The ledger modules are imported lazily, because every `task
done` loads this module.
"""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.files import remove_if_present, write_private_file

if TYPE_CHECKING:
    from waggle.core.ledger.locks import Lease
    from waggle.core.log.space import LocalSpace


class TaskReserver:
    """Reserves tasks for one holder, and fetches the ledger once for all tasks it tries."""

    def __init__(self, space: LocalSpace, holder: str) -> None:
        from waggle.core.ledger import factory

        self._space = space
        self._holder = holder
        self._ledger = factory.open_ledger(space)
        self._has_fetched = False

    def reserve(
        self, task: str, lease_s: float, received_entries: Collection[str]
    ) -> tuple[bool, Lease]:
        """Acquire or renew a task's lock. Return whether we hold it, and its current lease.

        `received_entries` are the task's entries that have reached this device. Until they include
        the entry that finished the task, the last holder keeps the lock, or the work would be done
        twice.
        """
        from waggle.core.ledger.base import WriteConflictError
        from waggle.core.ledger.locks import create_next_lease, decode_lease

        value = self._ledger.get(_build_lock_key(task))
        while True:
            current = decode_lease(value)
            if current is not None and self._is_held_by_other(task, current, received_entries):
                if self._has_fetched:
                    return False, current
                value = self._ledger.fetch_value(_build_lock_key(task))
                self._has_fetched = True
                continue
            lease = create_next_lease(self._space, current, self._holder, lease_s)
            marker_path = _get_turn_marker_path(self._space, task, lease.turn)
            write_private_file(marker_path, "")
            try:
                self._ledger.put(_build_lock_key(task), msgspec.json.encode(lease), value)
            except WriteConflictError as conflict:
                os.remove(marker_path)
                value = conflict.current
                self._has_fetched = True
                continue
            return True, lease

    def _is_held_by_other(
        self, task: str, current: Lease, received_entries: Collection[str]
    ) -> bool:
        """Return whether someone else holds the task, such as a copied disk with our name."""
        if current.ended:
            return current.ended not in received_entries
        is_ours = current.holder == self._holder and os.path.exists(
            _get_turn_marker_path(self._space, task, current.turn)
        )
        return current.is_held(self._space.runtime.now_ms()) and not is_ours


def release_task(space: LocalSpace, task: str, holder: str, done_entry: str = "") -> None:
    """Release a task that was reserved here. `done_entry` is the entry that marks it as done.

    If the ledger does not respond, the lease expires.
    """
    directory = _ensure_marker_dir(space)
    marker_paths = [
        os.path.join(directory, name) for name in os.listdir(directory) if name.startswith(task)
    ]
    if not marker_paths:
        return  # the usual case, which needs no ledger
    from waggle.core.ledger import factory
    from waggle.core.ledger.base import WriteConflictError
    from waggle.core.ledger.locks import Lease, decode_lease

    with suppress(WaggleError, WriteConflictError):  # on failure, the lease expires
        ledger = factory.open_ledger(space)
        value = ledger.get(_build_lock_key(task))
        current = decode_lease(value)
        if current is not None and _get_turn_marker_path(space, task, current.turn) in marker_paths:
            if current.holder != holder:
                return  # another agent on this device holds it
            released = Lease(fence=current.fence)
            if done_entry:
                released = Lease(fence=current.fence, holder=holder, ended=done_entry)
            with ledger.use_short_timeout():
                ledger.put(_build_lock_key(task), msgspec.json.encode(released), value)
    for marker_path in marker_paths:
        remove_if_present(marker_path)


def _build_lock_key(task: str) -> str:
    from waggle.core.ledger.locks import PREFIX

    return f"{PREFIX}task/{task}"


def _get_turn_marker_path(space: LocalSpace, task: str, turn: str) -> str:
    """Return the path of the file that proves that this device requested a turn."""
    return os.path.join(_ensure_marker_dir(space), f"{task}-{turn}")


def _ensure_marker_dir(space: LocalSpace) -> str:
    directory = local_files.TASK_LOCKS.get_path(space.store_dir, space.name)
    os.makedirs(directory, mode=0o700, exist_ok=True)
    return directory
