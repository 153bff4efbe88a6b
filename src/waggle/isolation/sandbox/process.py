"""Running agents and tests, which can take hours, each in its own process group with a time limit.

Unlike the short commands of utils/process.py, these are awaited in an event loop, write their
output to a file, and have a PID file, so that they can be found and killed after a crash.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import weakref
from collections.abc import AsyncIterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import IO

import psutil
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.files import read_file, remove_if_present, write_file
from waggle.base.utils.keep_awake import keep_awake
from waggle.base.utils.process import (
    INTERRUPT_FIRST_ENV,
    STOPS_CHILDREN_ENV,
    ProcessResult,
    open_stdin_file,
    signal_process_group,
)
from waggle.base.utils.waiting import wait_at_most
from waggle.isolation.sandbox import capped_log, split_output, strays
from waggle.isolation.sandbox.base import ProgramStart
from waggle.isolation.sandbox.strays import PID_FILE_VARIABLE

GRACE_S = 3.0
"""The time between SIGTERM and SIGKILL."""
INTERRUPT_GRACE_S = 2.0
"""The time between SIGINT and SIGTERM, for a program that gets both."""
TREE_SIGNAL_WAIT_S = 1.0
"""How long waggle waits for its own SIGTERM after a program got one from somebody else."""
TRIM_INTERVAL_S = 0.25
"""How often a log is checked for exceeding its size limit."""
TRACK_INTERVAL_S = 1.0
"""How often the descendants of a program without a PID namespace are recorded."""
_SANDBOX_PROGRAMS = frozenset({"bwrap", "unshare"})
_SIGTERM_STATUSES = frozenset({-signal.SIGTERM, 128 + signal.SIGTERM})
_stopped_processes: weakref.WeakSet[asyncio.subprocess.Process] = weakref.WeakSet()


class ProcessEnd(Struct, frozen=True, kw_only=True):
    """How a program ended: its exit status (negative for a signal), and whether it timed out."""

    exit: int
    timed_out: bool
    duration_ms: int


def build_shell_argv(command: str) -> tuple[str, ...]:
    """Return the argument list that runs `command` unchanged in the system shell."""
    return ("sh", "-c", command)


async def start_program(
    start: ProgramStart, stdin: bytes, log_path: str, pid_file: str, stdout_path: str = ""
) -> asyncio.subprocess.Process:
    """Start what a sandbox has wrapped, as `start_process` does."""
    argv: Sequence[str] = start.argv
    if start.allow_output_files is not None:
        paths = [log_path]
        if stdout_path:
            paths = [stdout_path, split_output.get_stderr_path(stdout_path)]
        argv = start.allow_output_files(argv, [os.path.realpath(path) for path in paths])  # noqa: ASYNC240 - a quick local call
    return await start_process(
        argv,
        cwd=start.cwd,
        env=start.env,
        fds=start.fds,
        stdin=stdin,
        log_path=log_path,
        pid_file=pid_file,
        stdout_path=stdout_path,
    )


async def start_process(
    argv: Sequence[str],
    *,
    cwd: str,
    env: Mapping[str, str],
    stdin: bytes,
    log_path: str,
    pid_file: str,
    fds: Sequence[int] = (),
    stdout_path: str = "",
) -> asyncio.subprocess.Process:
    """Start a program as the leader of a new process group, appending its output to `log_path`.

    Standard input comes from a file, so a program that never reads it cannot block the caller. The
    process is recorded in `pid_file` for `kill_orphans`. Raises `environment` if it cannot be
    started. With `stdout_path`, each stream replaces a file of its own instead, and the caller
    uses `copy_streams_to_log`.
    """
    _write_pid_file(pid_file, None)
    stderr_path = stdout_path and split_output.get_stderr_path(stdout_path)
    # bubblewrap's PID namespace ends every process, so there they need no marker.
    is_marked = not any(os.path.basename(argument) == "bwrap" for argument in argv)
    try:
        os.makedirs(os.path.dirname(log_path), exist_ok=True)
        if stdout_path:
            split_output.remove_streams(stdout_path)
        with (
            _open_output_file(log_path) as sink,
            _open_output_file(stdout_path or os.devnull) as stdout,
            _open_output_file(stderr_path or os.devnull) as stderr,
            open_stdin_file(stdin) as source,
            strays.open_marker(pid_file) if is_marked else contextlib.nullcontext() as marker_fd,
        ):
            process = await asyncio.create_subprocess_exec(
                *argv,
                cwd=cwd,
                env={**env, PID_FILE_VARIABLE: pid_file},
                stdin=source,
                stdout=stdout if stdout_path else sink,
                stderr=stderr if stdout_path else sink,
                start_new_session=True,
                pass_fds=(*filter(None, [marker_fd]), *fds),
            )
    except (OSError, ValueError) as error:
        raise WaggleError(
            "environment",
            f"cannot start {argv[0]!r}: {error}",
            "Check that the program is installed and on PATH, or give its full path.",
        ) from error
    _write_pid_file(pid_file, process.pid)
    return process


def _open_output_file(path: str) -> IO[bytes]:
    """Open `path` for a program to append to.

    It is open for reading too, because Seatbelt refuses `fstat` on a write-only descriptor of a
    file that the program cannot read. Node.js then aborts, and pytest fails without any output.
    """
    return open(path, "a+b", buffering=0, opener=capped_log.open_private)


def run_program(
    start: ProgramStart, directory: str, timeout_s: float, stdin: bytes = b""
) -> ProcessResult:
    """Run a short check the way agents and tests are started, and return its result.

    Its files go to `directory`, which the sandbox should hide, as it hides the real logs. Raises
    `environment` if it cannot be started.
    """
    log_path, stdout_path, pid_file = (
        os.path.join(directory, f"check.{suffix}") for suffix in ("log", "stdout", "process")
    )

    async def start_and_wait() -> int | None:
        process = await start_program(start, stdin, log_path, pid_file, stdout_path)
        if await wait_at_most(process.wait(), timeout_s):
            return process.returncode
        await asyncio.to_thread(kill_orphans, pid_file)
        await process.wait()
        return None

    # The caller's thread may already be running an event loop.
    with ThreadPoolExecutor(max_workers=1) as executor:
        try:
            status = executor.submit(asyncio.run, start_and_wait()).result()
        except KeyboardInterrupt:
            kill_orphans(pid_file)
            raise
    stderr = capped_log.read_capped_log(split_output.get_stderr_path(stdout_path))
    return ProcessResult(
        status, capped_log.read_capped_log(stdout_path), stderr.decode(errors="replace")
    )


async def stop_process(process: asyncio.subprocess.Process) -> None:
    """Terminate a program and its descendants, and kill them if they do not exit in time."""
    _stopped_processes.add(process)
    is_interrupted = await asyncio.to_thread(_interrupt_marked_processes, process.pid)
    if is_interrupted and await wait_at_most(process.wait(), INTERRUPT_GRACE_S):
        return
    await asyncio.to_thread(_terminate_process_tree, process.pid)
    if not await wait_at_most(process.wait(), GRACE_S):
        signal_process_group(process.pid, force=True)
        await process.wait()


def _interrupt_marked_processes(pid: int) -> bool:
    """Send SIGINT to the processes under `pid` that ask for it; return whether there were any."""
    was_sent = False
    with contextlib.suppress(psutil.Error):  # all have exited
        leader = psutil.Process(pid)
        for process in [leader, *leader.children(recursive=True)]:
            with contextlib.suppress(psutil.Error, OSError):  # it has exited
                is_marked = INTERRUPT_FIRST_ENV in process.environ()
                if is_marked and process.name() not in _SANDBOX_PROGRAMS:
                    process.send_signal(signal.SIGINT)
                    was_sent = True
    return was_sent


def _terminate_process_tree(pid: int) -> None:
    """Send SIGTERM to a program and its descendants, but not to the sandbox process.

    Terminating the sandbox would kill everything immediately. If some processes shut down their own
    children, only those are signaled.
    """
    with contextlib.suppress(psutil.Error):  # all have exited
        leader = psutil.Process(pid)
        processes = [leader, *leader.children(recursive=True)]
        managers = [item for item in processes if STOPS_CHILDREN_ENV in strays.read_environ(item)]
        for process in managers or processes:
            with contextlib.suppress(psutil.Error):  # it has already exited
                if process.name() not in _SANDBOX_PROGRAMS:
                    process.terminate()


def has_succeeded_by_itself(process: asyncio.subprocess.Process) -> bool:
    """Return whether `process` has exited with 0 without being asked to stop."""
    return process.returncode == 0 and process not in _stopped_processes


async def wait_for_process(
    process: asyncio.subprocess.Process, timeout_s: float | None, pid_file: str, log_path: str
) -> ProcessEnd:
    """Wait up to `timeout_s` for a program, then kill all its remaining descendants.

    At most OUTPUT_BYTES_MAX of its output is kept in `log_path`. The machine stays awake meanwhile.
    """
    loop = asyncio.get_running_loop()
    start_time = loop.time()
    timed_out = False
    trim_task = asyncio.create_task(_trim_log_periodically(log_path))
    descendants: set[psutil.Process] = set()
    track_task = asyncio.create_task(_track_descendants(process, pid_file, descendants))
    try:
        with keep_awake():
            async with asyncio.timeout(timeout_s):
                await process.wait()
        if process.returncode in _SIGTERM_STATUSES and process not in _stopped_processes:
            # A scheduler signals a job's processes one by one. If waggle is next, this call is
            # canceled, and the program has not failed.
            await asyncio.sleep(TREE_SIGNAL_WAIT_S)
    except TimeoutError:
        timed_out = True
    finally:
        track_task.cancel()
        if process.returncode is None:
            await asyncio.shield(stop_process(process))
        signal_process_group(process.pid, force=True)  # children that outlived their leader
        await asyncio.shield(asyncio.to_thread(strays.kill_strays, pid_file, descendants))
        trim_task.cancel()
        await asyncio.shield(asyncio.to_thread(capped_log.truncate_middle, log_path))
    duration_ms = int((loop.time() - start_time) * 1000)
    code = process.returncode if process.returncode is not None else -signal.SIGKILL
    return ProcessEnd(exit=code, timed_out=timed_out, duration_ms=duration_ms)


async def _track_descendants(
    process: asyncio.subprocess.Process, pid_file: str, descendants: set[psutil.Process]
) -> None:
    """Keep `descendants` up to date, including those whose parents have exited since."""
    if process.returncode is not None or not os.path.exists(strays.get_marker_path(pid_file)):  # noqa: ASYNC240 - a quick local check
        return
    with contextlib.suppress(psutil.Error):  # it has already exited
        descendants.add(psutil.Process(process.pid))
    while True:
        await asyncio.sleep(TRACK_INTERVAL_S)
        current = await asyncio.to_thread(strays.add_descendants, tuple(descendants))
        descendants.clear()
        descendants.update(current)


async def _trim_log_periodically(log_path: str) -> None:
    while True:
        await asyncio.sleep(TRIM_INTERVAL_S)
        await asyncio.to_thread(capped_log.deallocate_middle, log_path)


@contextlib.asynccontextmanager
async def copy_streams_to_log(
    stdout_path: str, log_path: str, *, is_streamed: bool = False
) -> AsyncIterator[None]:
    """Copy a program's separate streams, if it has any, to its log while it runs."""
    if not stdout_path:
        yield
        return
    copier = split_output.StreamCopier(stdout_path, log_path, is_streamed=is_streamed)
    ended = asyncio.Event()
    copy_task = asyncio.create_task(_copy_periodically(copier, ended))
    try:
        yield
    finally:
        ended.set()
        await asyncio.shield(copy_task)


async def _copy_periodically(copier: split_output.StreamCopier, ended: asyncio.Event) -> None:
    has_ended = False
    while not has_ended:
        await wait_at_most(ended.wait(), TRIM_INTERVAL_S)
        has_ended = ended.is_set()
        await asyncio.to_thread(copier.copy_new_output, has_ended=has_ended)


def get_start_time(pid: int) -> float | None:
    """Return when process `pid` started, or None. The PID and this time identify a process."""
    try:
        return psutil.Process(pid).create_time()
    except psutil.Error:  # it has exited, or access is denied
        return None


def _write_pid_file(pid_file: str, pid: int | None) -> None:
    """Record the process, so that it can be killed after a crash.

    The file is first written with `pid` None, because a crash may come before the PID is known.
    """
    start_time = None if pid is None else get_start_time(pid)
    write_file(f"{pid_file}.new", json.dumps({"pid": pid, "born": start_time}).encode())
    os.replace(f"{pid_file}.new", pid_file)


def remove_pid_file(pid_file: str) -> None:
    """Remove the PID file of a program that has exited along with all its descendants."""
    for path in (strays.get_marker_path(pid_file), pid_file):
        remove_if_present(path)


def kill_orphans(pid_file: str) -> bool:
    """Kill what remains of the program in `pid_file`, and return whether anything did.

    Only the recorded process and its descendants are ever killed. A PID is not reused while its
    group exists, so a group without a leader is identified by its members' start times. If the
    crash came before the PID was known, the leader is identified by its inherited variable.
    """
    try:
        record = json.loads(read_file(pid_file))
    except FileNotFoundError:
        return False
    pid, start_time = record["pid"], record["born"]
    if pid is None:
        groups = [
            process.pid
            for process in psutil.process_iter()
            if _is_group_leader_for_pid_file(process, pid_file)
        ]
    elif get_start_time(pid) in {None, start_time} and any(
        _is_live_group_member(process, pid, start_time) for process in psutil.process_iter()
    ):
        groups = [pid]
    else:
        groups = []  # all have exited, or the PID was reused
    had_strays = strays.kill_strays(pid_file)
    for group in groups:
        signal_process_group(group, force=True)
    remove_pid_file(pid_file)
    return had_strays or bool(groups)


def _is_group_leader_for_pid_file(process: psutil.Process, pid_file: str) -> bool:
    """Return whether `process` leads a group and was started with this `pid_file`."""
    try:
        is_leader = os.getpgid(process.pid) == process.pid
        return is_leader and process.environ().get(PID_FILE_VARIABLE) == pid_file
    except psutil.Error, OSError:
        return False  # it has just exited, or belongs to another user


def _is_live_group_member(process: psutil.Process, group: int, start_time: float | None) -> bool:
    try:
        if os.getpgid(process.pid) != group:
            return False
        # Linux calls a process a zombie as soon as its first thread has exited.
        if process.status() == psutil.STATUS_ZOMBIE and process.num_threads() <= 1:
            return False
        return start_time is None or process.create_time() >= start_time
    except psutil.Error, OSError:
        return False  # it has just exited
