"""Simulated time, randomness and kills, and an event loop whose schedule depends only on them."""

from __future__ import annotations

import asyncio
import selectors
import threading
from collections.abc import Callable
from random import Random

from waggle.core.log.space import Runtime
from waggle.isolation.sandbox import strays

UNUSED_PID = 2**22 + 1
"""No process has this id, which is above the highest that Linux and macOS assign."""
SLEEP_S_MIN = 0.05
"""Code that retries after no pause at all must still reach its deadline."""


class Killed(BaseException):
    """The simulated process has died."""


class Clock:
    """The wall clock of all devices. It moves only when a process waits or the history says so."""

    def __init__(self, now_ms: int) -> None:
        self.now_ms = now_ms

    def advance(self, seconds: float) -> None:
        self.now_ms += round(seconds * 1000)


class Process:
    """The runtime of one simulated process.

    waggle reads the clock before every write to a log or the ledger. A process is therefore killed
    by a clock that raises from then on: its cleanup code runs, but can record nothing.
    """

    def __init__(self, clock: Clock, seed: str) -> None:
        self.clock = clock
        self.uptime_s = 0.0
        """The monotonic clock, which stands still while other processes run."""
        self.busy_until_s = 0.0
        """When its latest program ends, on that clock."""
        self.reads_until_kill: int | None = None
        self.is_dead = False
        self.loop_errors: list[str] = []
        self.run_program: Callable[..., tuple[int, float]] | None = None
        self._timers: dict[Callable[[], float], float] = {}
        """When each call is due, on the monotonic clock."""
        self.runtime = Runtime(
            now_ms=self.read_clock,
            entropy=Random(seed).randbytes,
            on_crash_point=lambda _phase: self.read_clock(),
            sleep_s=lambda seconds: self.wait(max(seconds, SLEEP_S_MIN)),
            create_loop=lambda: SimulatedLoop(self),
            start_timer=self._start_timer,
        )

    def read_clock(self) -> int:
        if self.reads_until_kill is not None:
            self.reads_until_kill -= 1
            self.is_dead = self.is_dead or self.reads_until_kill < 0
        if self.is_dead:
            raise Killed
        return self.clock.now_ms

    def wait(self, seconds: float) -> None:
        self.uptime_s += seconds
        if not self.is_dead:
            self.clock.advance(seconds)

    def stay_awake(self, seconds: float) -> None:
        """Let `seconds` pass, and run the timers that are due meanwhile."""
        end_s = self.uptime_s + seconds
        while self._timers and min(self._timers.values()) <= end_s:
            call = min(self._timers, key=self._timers.get)
            self.wait(max(0, self._timers.pop(call) - self.uptime_s))
            if delay_s := call():
                self._timers[call] = self.uptime_s + delay_s
        self.wait(max(0, end_s - self.uptime_s))

    def _start_timer(self, delay_s, call):
        self._timers[call] = self.uptime_s + delay_s
        return lambda: self._timers.pop(call, None)


class _SkippingSelector(selectors.DefaultSelector):
    """Moves the clock to the next timer instead of waiting for it."""

    def __init__(self, process: Process) -> None:
        super().__init__()
        self._process = process

    def select(self, timeout=None):
        events = super().select(0)
        if not events:
            if timeout is None and self._process.is_dead:
                raise Killed  # asyncio has swallowed the kill in a callback that wakes the others
            assert timeout is not None, "the event loop waits for something that cannot happen"
            self._process.wait(timeout)
        return sorted(events, key=lambda event: event[0].fd)


class SimulatedLoop(asyncio.SelectorEventLoop):
    """An event loop without threads, child processes or real time."""

    def __init__(self, process: Process) -> None:
        super().__init__(_SkippingSelector(process))
        self._process = process
        self.set_exception_handler(self._record_error)

    def time(self):
        return self._process.uptime_s

    def run_in_executor(self, _executor, function, *args):
        future = self.create_future()

        def call():
            try:
                result = None if _is_search_for_strays(args) else function(*args)
            except BaseException as error:  # noqa: BLE001 - the future raises it
                if not future.cancelled():
                    future.set_exception(error)
            else:
                if not future.cancelled():
                    future.set_result(result)

        self.call_soon(call)
        return future

    async def shutdown_default_executor(self, *_):
        """Do nothing, because no call has used a thread."""

    async def subprocess_exec(self, protocol_factory, *argv, **options):
        self._process.read_clock()  # a dead process starts nothing
        status, duration_s = self._process.run_program(argv, options)
        self._process.busy_until_s = self.time() + duration_s
        protocol = protocol_factory()
        transport = _FinishingProgram(self, protocol, status, duration_s)
        protocol.connection_made(transport)
        return transport, protocol

    def _record_error(self, _loop, context):
        if not self._process.is_dead:
            self._process.loop_errors.append(f"{context['message']}: {context.get('exception')!r}")


def _is_search_for_strays(args) -> bool:
    """Return whether `to_thread` would scan the real processes, of which a function leaves none."""
    return bool(args) and args[0] is strays.kill_strays


class _FinishingProgram(asyncio.SubprocessTransport):
    """A program that has done its work, and exits after `duration_s`."""

    def __init__(self, loop, protocol, status: int, duration_s: float) -> None:
        super().__init__()
        self._returncode = None
        self._exited = asyncio.Event()
        loop.call_later(duration_s, self._exit, protocol, status)

    def _exit(self, protocol, status):
        self._returncode = status
        self._exited.set()
        protocol.process_exited()

    async def _wait(self):
        await self._exited.wait()
        return self._returncode

    def get_pid(self):
        return UNUSED_PID

    def get_returncode(self):
        return self._returncode

    def get_pipe_transport(self, _fd):
        return None

    def close(self):
        """Do nothing, because there are no pipes."""


class SteppedCall:
    """A call that runs only during `step`, from one `pause` to the next.

    It needs a thread for its own stack, but never runs at the same time as its caller.
    """

    def __init__(self, function: Callable[[], object]) -> None:
        self.has_ended = False
        self._error: BaseException | None = None
        self._may_run = threading.Semaphore(0)
        self._has_paused = threading.Semaphore(0)
        threading.Thread(target=self._run, args=(function,), daemon=True).start()

    def step(self) -> None:
        """Let the call run until it pauses or ends, and raise what it has raised."""
        if self.has_ended:  # its thread is gone, so nothing would ever answer
            return
        self._may_run.release()
        self._has_paused.acquire()
        error, self._error = self._error, None
        if error is not None:
            raise error

    def pause(self) -> None:
        """Return control to the caller of `step`. Only the call itself may use this."""
        self._has_paused.release()
        self._may_run.acquire()

    def _run(self, function):
        self._may_run.acquire()
        try:
            function()
        except BaseException as error:  # noqa: BLE001 - `step` raises it
            self._error = error
        self.has_ended = True
        self._has_paused.release()
