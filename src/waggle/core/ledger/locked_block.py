"""Holds a lock for as long as a block of Python code runs."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from waggle.base.errors import WaggleError
from waggle.base.utils.process import start_daemon_thread
from waggle.core.ledger.locks import Lock


@contextmanager
def keep_lock(
    lock: Lock, lease_s: float, wait_s: float, warn: Callable[[str], object]
) -> Iterator[int]:
    """Acquire `lock`, renew its lease in a thread, and yield its fencing token.

    A block cannot be stopped as a command can. If the lock may have been lost, `warn` is called as
    soon as that is known, and the end of the block raises `undecided`.
    """
    fence = lock.acquire(lease_s, wait_s)
    holder_pid = os.getpid()
    has_ended = threading.Event()
    renewer = start_daemon_thread(_renew_until, lock, lease_s, has_ended, warn)
    try:
        yield fence
    finally:
        if os.getpid() == holder_pid:  # a forked child must not release its parent's lock
            has_ended.set()
            renewer.join()
            lock.release()
    if not lock.was_kept:
        raise WaggleError(
            "undecided",
            f"the block has run, but the lease of the lock {lock.name} ended before it did, so "
            "another holder may have run at the same time",
            "Check what the block has done. A system that checks the fencing token is safe.",
        )


def _renew_until(
    lock: Lock, lease_s: float, has_ended: threading.Event, warn: Callable[[str], object]
) -> None:
    renew_in_s = lease_s / 2
    try:
        while renew_in_s > 0 and not has_ended.wait(min(renew_in_s, threading.TIMEOUT_MAX)):
            renew_in_s = lock.renew(lease_s)
    except WaggleError as error:
        warn(f"the lease of the lock {lock.name} was not renewed: {error.message}")
