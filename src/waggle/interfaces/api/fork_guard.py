"""Lets a program fork at any time, and the child use waggle with handles of its own.

Only the forking thread continues in the child, so whatever another thread has locked stays locked
there. A fork therefore waits briefly for running calls and imports, and for as long as necessary
for SQLite (fork_safe_sqlite.py).
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from waggle.base.utils import process, sqlite
from waggle.interfaces.api import fork_safe_sqlite

WAIT_S = 1.0
"""How long a fork waits for running calls and imports. Most of them take milliseconds."""


class ForkGuard:
    """Blocks new calls while the program forks. A process has one guard."""

    def __init__(self, forget_handles: Callable[[], object]) -> None:
        """Install the guard. Each child calls `forget_handles` once their files are closed."""
        self._forget_handles = forget_handles
        self._condition = threading.Condition()
        self._active_calls: Counter[int] = Counter()
        """The number of running calls, by thread id."""
        self._pending_forks = 0
        if hasattr(os, "register_at_fork"):
            sqlite.set_connection_opener(fork_safe_sqlite.open_fork_safe_connection)
            process.set_fork_barrier(fork_safe_sqlite.guard_pipes)
            os.register_at_fork(
                before=self._prepare_fork,
                after_in_parent=self._resume_parent,
                after_in_child=self._reset_child,
            )

    @contextmanager
    def block_forks_during_call(self) -> Iterator[None]:
        """Mark a call as running, after any fork in progress. Nested calls do not wait."""
        thread_id = threading.get_ident()
        with self._condition:
            while self._pending_forks and not self._active_calls[thread_id]:
                self._condition.wait()
            self._active_calls[thread_id] += 1
        try:
            yield
        finally:
            with self._condition:
                self._active_calls[thread_id] -= 1
                if not self._active_calls[thread_id]:
                    self._active_calls.pop(thread_id)
                if self._pending_forks:
                    self._condition.notify_all()

    def _prepare_fork(self) -> None:
        thread_id, deadline = threading.get_ident(), time.monotonic() + WAIT_S
        try:
            with self._condition:
                self._pending_forks += 1
                self._condition.wait_for(
                    lambda: self._active_calls.total() == self._active_calls[thread_id], WAIT_S
                )
            while _list_imports_of_other_threads() and time.monotonic() < deadline:
                time.sleep(fork_safe_sqlite.POLL_INTERVAL_S)
        finally:  # Python forks even if this hook is interrupted
            fork_safe_sqlite.pause_connections()

    def _resume_parent(self) -> None:
        fork_safe_sqlite.resume_connections()
        with self._condition:
            self._pending_forks -= 1
            self._condition.notify_all()

    def _reset_child(self) -> None:
        thread_id = threading.get_ident()
        self._condition, self._pending_forks = threading.Condition(), 0
        self._active_calls = Counter({thread_id: self._active_calls[thread_id]})
        for name in _list_imports_of_other_threads():  # they will never finish, so start over
            _MODULE_LOCKS.pop(name, None)
            sys.modules.pop(name, None)
        fork_safe_sqlite.discard_inherited_connections()
        self._forget_handles()


_MODULE_LOCKS: dict[str, Callable[[], object]] = getattr(
    sys.modules.get("_frozen_importlib"), "_module_locks", {}
)
"""Weak references to the locks of running imports. Python has no public interface for them."""


def _list_imports_of_other_threads() -> list[str]:
    """Return the modules that other threads are importing, as waggle does on first use."""
    return [
        name
        for name, get_lock in _MODULE_LOCKS.copy().items()
        if getattr(get_lock(), "owner", None) not in (None, threading.get_ident())
    ]
