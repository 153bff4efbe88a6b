"""Handle this process's signals. Every command loads this, and few start other programs."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from types import FrameType


def _ignore_signal(_signum: int, _frame: FrameType | None) -> None:
    """Ignore a signal. Unlike SIG_IGN, this handler is not inherited by child processes."""


def _get_supported_signals(*names: str) -> list[signal.Signals]:
    """Return the signals among `names` that exist on this platform."""
    return [getattr(signal, name) for name in names if hasattr(signal, name)]


def get_termination_signals() -> list[signal.Signals]:
    """Return the signals other than Ctrl-C that should terminate this process.

    SIGHUP means that the terminal was closed. If it is ignored, as under nohup, it stays ignored.
    """
    ignored = {signal.SIG_IGN, _ignore_signal}
    return [
        signum
        for signum in _get_supported_signals("SIGTERM", "SIGHUP")
        if signal.getsignal(signum) not in ignored
    ]


def reset_signals_for_children() -> None:
    """Make child processes start with default signal handling. Call this from the main thread.

    A script's background job ignores SIGINT, nohup ignores SIGHUP, and all descendants inherit
    that, so an agent's test that interrupts its own child would hang. Unlike SIG_IGN, a handler is
    not inherited.
    """
    for signum in _get_supported_signals("SIGINT", "SIGHUP", "SIGQUIT", "SIGTERM"):
        if signal.getsignal(signum) is signal.SIG_IGN:
            signal.signal(signum, _ignore_signal)


@contextmanager
def use_signal_handler(
    signums: Iterable[signal.Signals], handler: Callable[[int, FrameType | None], object]
) -> Iterator[None]:
    """Install `handler` for `signums` and restore the old handlers on exit (main thread only)."""
    previous_handlers = {signum: signal.signal(signum, handler) for signum in signums}
    try:
        yield
    finally:
        for signum, previous in previous_handlers.items():
            signal.signal(signum, previous)


@contextmanager
def defer_interrupts() -> Iterator[None]:
    """Delay Ctrl-C until the block ends, so that a new child is recorded and can be terminated."""
    import threading

    if threading.current_thread() is not threading.main_thread():
        yield  # only the main thread receives signals
        return
    received: list[int] = []
    supported = _get_supported_signals("SIGINT", "SIGTERM", "SIGHUP")
    interrupting = [
        signum for signum in supported if signal.getsignal(signum) is signal.default_int_handler
    ]
    with use_signal_handler(interrupting, lambda signum, _frame: received.append(signum)):
        yield
    if received:
        raise KeyboardInterrupt


@contextmanager
def schedule_on_signal(
    signums: Iterable[signal.Signals], callback: Callable[[], object]
) -> Iterator[None]:
    """Schedule `callback` on the running event loop when one of `signums` arrives.

    This avoids `loop.add_signal_handler`, which some platforms lack. Only the main thread receives
    signals. In any other thread this does nothing, and stopping is up to the thread's owner.
    """
    import asyncio  # imported lazily: every command imports this module
    import threading

    if threading.current_thread() is not threading.main_thread():
        yield
        return
    loop = asyncio.get_running_loop()

    def schedule_callback(_signum: int, _frame: object) -> None:
        loop.call_soon_threadsafe(callback)

    with use_signal_handler(signums, schedule_callback):
        yield
