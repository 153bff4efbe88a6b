"""Holds a lock for as long as a block of Python code runs."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from waggle.base.errors import WaggleError
from waggle.base.utils.process import start_daemon_thread
from waggle.core.ledger.locks import Lock
from waggle.core.log.runtime import Runtime


@contextmanager
def keep_lock(
    runtime: Runtime, lock: Lock, lease_s: float, wait_s: float, warn: Callable[[str], object]
) -> Iterator[int]:
    """Acquire `lock`, renew its lease in a thread, and yield its fencing token.

    A block cannot be stopped as a command can. If the lock may have been lost, `warn` is called as
    soon as that is known, and the end of the block raises `undecided`.
    """
    fence = lock.acquire(lease_s, wait_s)
    holder_pid = os.getpid()
    start_timer = runtime.start_timer or start_timer_thread
    stop_renewing = start_timer(lease_s / 2, partial(_renew_lease, lock, lease_s, warn))
    try:
        yield fence
    finally:
        if os.getpid() == holder_pid:  # a forked child must not release its parent's lock
            stop_renewing()
            lock.release()
    if not lock.was_kept:
        raise WaggleError(
            "undecided",
            f"the code in the `with` block has run, but the lock {lock.name} expired before that "
            "code finished, so another holder may have run at the same time",
            "Check what the block has done. Nothing was harmed if the system that it changes "
            "rejects an old fencing token, the number that increases with each holder of the lock.",
        )


def start_timer_thread(delay_s: float, call: Callable[[], float]) -> Callable[[], None]:
    """Run `call` after `delay_s`, and again after each positive delay that it returns.

    Return a function that ends this, and waits for a call that is running.
    """
    has_ended = threading.Event()

    def repeat(delay_s: float) -> None:
        while delay_s > 0 and not has_ended.wait(min(delay_s, threading.TIMEOUT_MAX)):
            delay_s = call()

    def stop() -> None:
        has_ended.set()
        thread.join()

    thread = start_daemon_thread(repeat, delay_s)
    return stop


def _renew_lease(lock: Lock, lease_s: float, warn: Callable[[str], object]) -> float:
    """Return the seconds until the next renewal, or 0 if there will be none."""
    try:
        return lock.renew(lease_s)
    except WaggleError as error:
        warn(
            f"waggle could not renew the lock {lock.name}, so someone else may take it while your "
            f"code is still running. The error was: {error.message}"
        )
        return 0
