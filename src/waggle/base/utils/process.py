"""Short-lived subprocesses.

Each subprocess runs in its own session. It has no terminal to prompt on, Ctrl-C reaches only
waggle, and one signal also reaches its children, such as git's ssh. It has a timeout and an output
limit, and leaves no processes behind. Its output is read by threads that may outlive it, because
before OpenSSH 8.5 a persistent ssh connection (ControlPersist) keeps stderr open
(bugzilla.mindrot.org 1988).

Agents and tests can run for hours and must be found again after a crash; see sandbox/process.py.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from hashlib import blake2b, file_digest
from typing import IO, TYPE_CHECKING, NamedTuple, Self

from waggle.base.utils.signals import defer_interrupts
from waggle.base.utils.terminal_codes import strip_terminal_codes

if TYPE_CHECKING:
    from subprocess import Popen
    from threading import Event, Thread

# Every command handles signals but few start a subprocess, so `subprocess` is imported lazily.

TAIL_BYTES_PER_LINE = 200
"""How many bytes `read_last_lines` reads for each line that is requested."""
STDOUT_BYTES_MAX = 128 * 1024 * 1024
"""The largest stdout accepted, enough for about a million git refs."""
STDERR_BYTES_MAX = 64 * 1024
"""How much of the end of stderr is kept."""
GRACE_S = 5.0
"""How long a process has to exit after SIGTERM before it is killed."""
JOB_GRACE_S = 2.0
"""The grace period for a `Job`'s process, during which git removes its lock files."""
TAIL_LINES = 12
"""The number of lines shown from the output of a failed test run."""
STDOUT_DRAIN_S = 5.0
"""How long to wait for the remaining stdout after a process exits."""
STDERR_DRAIN_S = 0.2
"""How long to wait for the remaining stderr, which another process may be holding open."""


INTERRUPT_FIRST_ENV = "WAGGLE_INTERRUPT_FIRST"
"""Marks a program that reports its cost when it gets SIGINT, but not when it gets SIGTERM."""
STOPS_CHILDREN_ENV = "WAGGLE_ENDS_OTHERS"
"""Set for a process that stops its own children, so that only it needs to be signaled."""


_fork_barrier: Callable[[], AbstractContextManager[None]] = nullcontext


def set_fork_barrier(barrier: Callable[[], AbstractContextManager[None]]) -> None:
    """Make `defer_forks` use `barrier`. The Python API sets one, because its host may fork."""
    global _fork_barrier  # noqa: PLW0603 - a fork affects the whole process
    _fork_barrier = barrier


def defer_forks() -> AbstractContextManager[None]:
    """Return a context for which other threads' forks wait.

    Use it while the write end of a subprocess's pipe is open. A forked child would keep a copy of
    it, and the reader would wait for that child to exit.
    """
    return _fork_barrier()


def signal_process_group(leader_pid: int, *, force: bool) -> None:
    """Send SIGTERM to a process group, or SIGKILL if `force` is true."""
    # The group may have exited already.
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(leader_pid, signal.SIGKILL if force else signal.SIGTERM)


def watch_exit(process: Popen[bytes]) -> Event:
    """Return an event that is set when `process` exits. `Popen.wait` polls if given a timeout."""
    import threading

    exited = threading.Event()

    def reap() -> None:
        process.wait()
        exited.set()

    start_daemon_thread(reap)
    return exited


def terminate_process(
    process: Popen[bytes], grace_s: float = GRACE_S, *, is_group_leader: bool = False
) -> None:
    """Terminate a process, kill it after `grace_s` seconds, and wait for it to exit.

    If `is_group_leader` is true, terminate its whole process group.
    """
    from subprocess import TimeoutExpired

    if is_group_leader:
        signal_process_group(process.pid, force=False)
    else:
        process.terminate()
    with suppress(TimeoutExpired):  # it is killed below
        process.wait(grace_s)
    if is_group_leader:
        signal_process_group(process.pid, force=True)  # including children that outlived it
    else:
        process.kill()
    process.wait()


class ProcessResult(NamedTuple):
    """The exit status and output of a finished process."""

    status: int | None
    """The exit status, the negated signal number, or None if it timed out or never started."""
    stdout: bytes = b""
    stderr: str = ""
    """The end of the process's standard error."""


def run_process(
    argv: Sequence[str],
    *,
    cwd: str,
    environ: Mapping[str, str],
    timeout_s: float | None = None,
    data: bytes = b"",
) -> ProcessResult:
    """Run a process to completion and return its result. Raise OSError if it cannot start."""
    with Job(cwd, environ, timeout_s) as job:
        return job.run(argv, data)


def try_run_process(
    argv: Sequence[str], *, cwd: str, environ: Mapping[str, str], timeout_s: float
) -> ProcessResult:
    """Run a program that may be missing. If it cannot start, it has no status and no output."""
    try:
        return run_process(argv, cwd=cwd, environ=environ, timeout_s=timeout_s)
    except OSError:  # it is not installed, or not executable
        return ProcessResult(None)


class Job:
    """A sequence of processes that share one timeout.

        with Job(cwd, environ, 60.0) as job:
            result = job.run(["git", "fetch"])

    `stop` may be called from any thread. It terminates the running process and makes later calls to
    `run` return immediately.
    """

    def __init__(
        self,
        cwd: str,
        environ: Mapping[str, str],
        timeout_s: float | None,
        group: JobGroup | None = None,
    ) -> None:
        import threading

        self._group = group
        self._cwd = cwd
        self._environ = environ
        self._timer = threading.Timer(timeout_s or threading.TIMEOUT_MAX, self.stop)
        self._timer.daemon = True
        self._process: Popen[bytes] | None = None
        self._stopped = threading.Event()

    def __enter__(self) -> Self:
        self._timer.start()
        if self._group is not None:
            self._group.add(self)
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()
        if self._group is not None:
            self._group.discard(self)

    def run(self, argv: Sequence[str], data: bytes = b"") -> ProcessResult:
        """Run a process to completion. Raise OSError if it cannot start."""
        from subprocess import PIPE, Popen

        if self._stopped.is_set():
            return ProcessResult(None)
        try:
            with open_stdin_file(data) as stdin, defer_forks(), defer_interrupts():
                process = self._process = Popen(
                    argv,
                    stdin=stdin,
                    stdout=PIPE,
                    stderr=PIPE,
                    env=self._environ,
                    cwd=self._cwd,
                    bufsize=0,
                    start_new_session=True,
                )
            assert process.stdout is not None  # noqa: S101 - PIPE was requested
            assert process.stderr is not None  # noqa: S101 - PIPE was requested
            stdout = _StreamReader(process.stdout, STDOUT_BYTES_MAX, stop_at_limit=True)
            stderr = _StreamReader(process.stderr, STDERR_BYTES_MAX, stop_at_limit=False)
            if self._stopped.is_set():
                self._terminate()  # `stop` was called before the process existed
            watch_exit(process).wait()
        except BaseException:  # Ctrl-C
            self._terminate()
            raise
        finally:
            self._process = None
        result = _collect_result(process.returncode, stdout, stderr)
        if result.status and self._stopped.is_set():
            return ProcessResult(None, stderr=result.stderr)
        return result

    def stop(self) -> None:
        """Terminate the running process and prevent further ones from starting."""
        self._stopped.set()  # first, so that `run` sees it if the process is not recorded yet
        self._terminate()

    def _terminate(self) -> None:
        if (process := self._process) is not None:
            terminate_process(process, JOB_GRACE_S, is_group_leader=True)


class JobGroup:
    """Jobs that can be stopped together, whichever threads run them."""

    def __init__(self) -> None:
        self._jobs: set[Job] = set()
        self._suspensions: set[object] = set()

    def add(self, job: Job) -> None:
        """Add a job, and stop it if the group is suspended."""
        self._jobs.add(job)
        if self._suspensions:
            job.stop()

    def discard(self, job: Job) -> None:
        """Remove a job that has ended."""
        self._jobs.discard(job)

    @property
    def is_suspended(self) -> bool:
        return bool(self._suspensions)

    @contextmanager
    def suspend(self) -> Iterator[None]:
        """Stop the running jobs and those that start within the block, as if they timed out."""
        token = object()
        self._suspensions.add(token)
        try:
            for job in self._jobs.copy():
                start_daemon_thread(job.stop)  # it waits for the process to exit
            yield
        finally:
            self._suspensions.discard(token)


def _collect_result(status: int, stdout: _StreamReader, stderr: _StreamReader) -> ProcessResult:
    """Return the result of an exited process. Incomplete stdout is reported as a failure."""
    stdout.thread.join(STDOUT_DRAIN_S)
    stderr.thread.join(STDERR_DRAIN_S)
    errors = bytes(stderr.data).decode(errors="replace")
    if stdout.overflowed or stdout.thread.is_alive():
        status = status or 1
        errors += f"\nthe output exceeds {stdout.limit} bytes or was never closed"
    return ProcessResult(status, bytes(stdout.data), errors)


@contextmanager
def open_stdin_file(data: bytes) -> Iterator[IO[bytes]]:
    """Yield a file containing `data` for use as stdin. Unlike a pipe, it cannot block."""
    if not data:
        with open(os.devnull, "rb") as file:
            yield file
        return
    from tempfile import TemporaryFile

    with TemporaryFile() as file:
        file.write(data)
        file.seek(0)
        yield file


class _StreamReader:
    """Reads a stream in a thread, keeping the last `limit` bytes or stopping at that limit."""

    def __init__(self, stream: IO[bytes], limit: int, *, stop_at_limit: bool) -> None:
        self.data = bytearray()
        self.overflowed = False
        self.limit = limit
        self._stop_at_limit = stop_at_limit
        self.thread = start_daemon_thread(self._read, stream)

    def _read(self, stream: IO[bytes]) -> None:
        """Read until EOF or overflow. A process that keeps writing after that gets SIGPIPE."""
        with stream:
            while chunk := stream.read(65536):
                self.data += chunk
                if len(self.data) > self.limit and self._stop_at_limit:
                    self.overflowed = True
                    return
                del self.data[: -self.limit]


def start_daemon_thread(target: Callable[..., None], *args: object) -> Thread:
    """Run `target` in a thread that does not prevent the process from exiting."""
    from threading import Thread

    thread = Thread(target=target, args=args, daemon=True)
    thread.start()
    return thread


def start_once_file_exists(
    path: str, interval_s: float, run: Callable[[Event], None]
) -> Callable[[], None]:
    """Call `run` in a thread once `path` exists, and return a function that stops the thread.

    That function sets the event that `run` is given, and waits for it to return.
    """
    from threading import Event

    stopped = Event()

    def wait_and_run() -> None:
        while not os.path.exists(path):
            if stopped.wait(interval_s):
                return
        run(stopped)

    thread = start_daemon_thread(wait_and_run)

    def stop() -> None:
        stopped.set()
        thread.join()

    return stop


def hash_file(log_path: str) -> str:
    with open(log_path, "rb") as file:
        return file_digest(file, lambda: blake2b(digest_size=32)).hexdigest()


def read_last_lines(log_path: str, lines: int = TAIL_LINES) -> str:
    """Return the last lines of an output file as text, without ANSI escape sequences."""
    with open(log_path, "rb") as file:
        file.seek(max(0, os.path.getsize(log_path) - lines * TAIL_BYTES_PER_LINE))
        text = file.read().decode(errors="replace")
    rows = strip_terminal_codes(text).rstrip().splitlines()
    return "\n".join(rows[-lines:])
