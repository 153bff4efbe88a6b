"""Closes all spaces before the program forks, to protect the child process.

SQLite tracks its locks per process. A forked child wrongly assumes that it holds its parent's
locks, so other processes may delete the file that it writes to. It can also deadlock waiting for a
thread that was inside SQLite at the time of the fork.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager

WAIT_S = 1.0
"""How long a fork waits for running calls. Most of them take milliseconds."""


class ForkGuard:
    """Blocks new calls while the program forks."""

    def __init__(self, close_idle: Callable[[], object]) -> None:
        self._close_idle = close_idle
        self._condition = threading.Condition()
        self._active_calls: Counter[int] = Counter()
        """The number of running calls, by thread id."""
        self._pending_forks = 0
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(
                before=self._wait_for_calls_before_fork,
                after_in_parent=self._resume_parent,
                after_in_child=self._reset_child,
            )

    @contextmanager
    def block_forks_during_call(self) -> Iterator[None]:
        """Mark a call as running, after any fork in progress. Nested calls do not wait."""
        thread_id = threading.get_ident()
        with self._condition:
            self._condition.wait_for(
                lambda: not self._pending_forks or self._active_calls[thread_id]
            )
            self._active_calls[thread_id] += 1
        try:
            yield
        finally:
            with self._condition:
                self._active_calls[thread_id] -= 1
                self._active_calls += Counter()  # drop threads whose count is zero
                self._condition.notify_all()

    def _wait_for_calls_before_fork(self) -> None:
        thread_id = threading.get_ident()
        self._condition.acquire()
        self._pending_forks += 1
        self._condition.wait_for(
            lambda: self._active_calls.total() == self._active_calls[thread_id], WAIT_S
        )
        self._close_idle()

    def _resume_parent(self) -> None:
        self._pending_forks -= 1
        self._condition.notify_all()
        self._condition.release()

    def _reset_child(self) -> None:
        thread_id = threading.get_ident()
        self._condition, self._pending_forks = threading.Condition(), 0
        self._active_calls = Counter({thread_id: self._active_calls[thread_id]})
