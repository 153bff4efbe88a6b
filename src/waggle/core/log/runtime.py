"""Time, randomness and scheduling, which the interfaces pass in so that runs can be replayed."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from msgspec import Struct

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop
    from subprocess import Popen


class Runtime(Struct, kw_only=True):
    """The sources of nondeterminism of one process."""

    now_ms: Callable[[], int]
    """The wall clock, in milliseconds since 1970."""
    entropy: Callable[[int], bytes]
    """Returns the given number of random bytes."""
    on_crash_point: Callable[[str], None] = lambda _phase: None
    """Called with each phase of a commit or sync, so that tests can crash there."""
    sleep_s: Callable[[float], object] = time.sleep
    """Blocks for so many seconds of the clock `now_ms`."""
    create_loop: Callable[[], AbstractEventLoop] | None = None
    """Makes a command's event loop, and so its timers, threads and programs. None is asyncio's."""
    spawn_effect: Callable[..., Popen[bytes]] | None = None
    """Starts `waggle once` for a request or a task. None is `subprocess.Popen`."""
    start_timer: Callable[[float, Callable[[], float]], Callable[[], None]] | None = None
    """Repeats a call beside the caller's code, as `start_timer_thread` does. None is that one."""
    on_worker_round: Callable[[], None] = lambda: None
    """Called after each round of a worker, which stands still until the call returns."""
