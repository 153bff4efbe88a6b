"""The fork server that runs tests: one warm pytest, and a short-lived child for each variant.

Starting Python and pytest takes a fifth of a second, which is too slow for a search that tries
hundreds of mutants. pytest is therefore started once and paused just before collection. There this
process forks for each request, like AFL's fork server (Zalewski, "Fuzzing random programs without
execve()", 2014), and the child collects and runs the tests. Only the children import the program
under repair, so each gets a fresh copy. If a conftest imports it earlier, the fork happens before
pytest starts (``--cold``). Without ``fork``, ``--once`` serves a single request.

A variant reaches the child as an *overlay*: source text that the import system reads instead of the
file, so trying a mutant never writes to the worktree. Mutants can loop or allocate forever, so a
child has a CPU time limit for each test (an interval timer, so that a busy machine does not look
like an infinite loop), a memory limit, and a wall-clock deadline after which its whole process
group is killed.

The first argument is the configuration, each line of standard input is a request, and each line of
standard output is a response, all in JSON. This file runs in the tests' interpreter and removes its
own directory from the module path, because the program under repair may have modules with the same
names.
"""

from __future__ import annotations

import contextlib
import gc
import json
import os
import select
import signal
import sys
import time
from importlib.machinery import SourceFileLoader
from pathlib import Path
from typing import Any, TextIO

_SCRIPT_DIR = str(Path(__file__).resolve().parent)
if sys.path and str(Path(sys.path[0]).resolve()) == _SCRIPT_DIR:
    sys.path[0] = str(Path.cwd())  # like ``python -m pytest``

import pytest  # noqa: E402 - after fixing the module path

MEMORY_BYTES_MAX = 1 << 30
FILE_BYTES_MAX = 16 << 20
PYTEST_ARGS = [
    "-p",
    "no:cacheprovider",
    "-p",
    "no:unraisableexception",
    "--assert=plain",
    "--tb=line",
]


class TestTookTooLong(BaseException):
    """Raised in a test that exceeds its CPU time. The program under test must not catch it."""

    __test__ = False


def _stop_test(_signal: int, _frame: object) -> None:
    raise TestTookTooLong


class Recorder:
    """A pytest plugin that writes each outcome as soon as it is known.

    Outcomes that were written before a hanging child is killed are therefore not lost.
    """

    def __init__(self, sources: list[str]) -> None:
        self.sources = sources
        self.out: TextIO = sys.stderr
        self.request: dict[str, Any] = {}
        self.hanging = 0
        self.watch: Any = None

    def start(self, request: dict[str, Any], out: TextIO) -> None:
        """Prepare this process to serve `request`."""
        self.request, self.out = request, out
        _limit_resources()
        _install_overlay(request["overlay"])
        if request["watch"]:
            sys.path.append(_SCRIPT_DIR)
            import watch  # needed only for traced runs

            sys.path.remove(_SCRIPT_DIR)
            self.watch = watch.create_tracer(request["watch"], self.sources)

    def write_record(self, **fields: object) -> None:
        """Write one record."""
        self.out.write(json.dumps(fields) + "\n")
        self.out.flush()

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Record a module that cannot be imported as one failing test."""
        if report.failed:
            self.write_record(test=report.nodeid, outcome="failed")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Any:  # noqa: ANN401 - pytest's hook signature
        """Start the timer, and trace the test if that was requested."""
        limit = self.request["limit"]
        if hasattr(signal, "setitimer"):
            signal.signal(signal.SIGPROF, _stop_test)
            signal.setitimer(signal.ITIMER_PROF, limit, limit)
        try:
            if self.watch is None:
                return (yield)
            with self.watch.test():
                return (yield)
        except TestTookTooLong:
            self.hanging += 1
            if self.hanging > self.request["hanging_max"]:
                item.session.shouldstop = "tests hang"
            raise
        finally:
            if hasattr(signal, "setitimer"):
                signal.setitimer(signal.ITIMER_PROF, 0)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Any:  # noqa: ANN401
        """Record the outcome of the call, or of a setup or teardown that failed."""
        # Nobody reads the tracebacks, and formatting them takes a fifth of a run.
        item.repr_failure = repr  # type: ignore[method-assign, assignment]
        report = yield
        if report.when == "call" or report.failed:
            fields = self.watch.seen(item, call) if self.watch is not None else {}
            outcome = "failed" if report.failed else "passed"
            self.write_record(test=report.nodeid, outcome=outcome, seconds=call.duration, **fields)
        return report

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        """Exit immediately, skipping the end-of-session work of pytest and its plugins."""
        if self.request:
            self.out.flush()
            os._exit(0)


class ForkServer(Recorder):
    """A recorder that serves from inside pytest, forking where collection would begin."""

    served = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection(self, session: pytest.Session) -> bool | None:
        """Serve requests. A forked child returns to collect tests; the parent returns to exit."""
        loaded = {getattr(module, "__file__", None) for module in sys.modules.values()}
        if loaded.isdisjoint(self.sources):
            self.served = True
            if serve_requests(self):
                session.config.args[:] = self.request["tests"] or session.config.args
                return None
        return True


def _install_overlay(overlay: dict[str, str]) -> None:
    """Make imports read the variant's text instead of the files."""
    read = SourceFileLoader.get_data

    def get_data(self: SourceFileLoader, path: str) -> bytes:
        text = overlay.get(os.path.realpath(path))
        return read(self, path) if text is None else text.encode()

    SourceFileLoader.get_data = get_data  # type: ignore[method-assign, assignment]


def _limit_resources() -> None:
    try:
        import resource  # POSIX only
    except ImportError:
        return
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with contextlib.suppress(ValueError, OSError):  # macOS refuses this limit
        resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    resource.setrlimit(resource.RLIMIT_FSIZE, (FILE_BYTES_MAX, FILE_BYTES_MAX))


def serve_requests(recorder: Recorder) -> bool:
    """Fork for each request. Return True in the child, and False once the requests end."""
    gc.collect()
    gc.freeze()  # so that a child's garbage collection does not copy all pages
    while line := _read_line():
        request = json.loads(line)
        reader, writer = os.pipe()
        child = os.fork()
        if child == 0:
            os.setsid()
            _set_kill_timer(request["wall"])
            null = os.open(os.devnull, os.O_RDWR)
            for stream in (0, 1, 2, reader, REQUESTS, ANSWERS):
                os.dup2(null, stream)
            recorder.start(request, os.fdopen(writer, "w"))
            return True
        os.close(writer)
        records = _read_records(reader, time.monotonic() + request["wall"])
        _kill_group(child)
        os.waitpid(child, 0)
        os.close(reader)
        os.write(ANSWERS, b"[" + b",".join(records) + b"]\n")
    return False


def _set_kill_timer(timeout_s: float) -> None:
    """Make a child exit shortly after its deadline, in case the server is killed."""
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.setitimer(signal.ITIMER_REAL, timeout_s + 1)


def _read_records(reader: int, deadline: float) -> list[bytes]:
    """Return the records that a child writes before it exits or the deadline passes."""
    chunks = []
    while (remaining_s := deadline - time.monotonic()) > 0:
        ready, _, _ = select.select([reader, REQUESTS], [], [], remaining_s)
        if reader not in ready and ready:
            break  # input before the response means that the client is gone
        chunk = os.read(reader, 1 << 16) if ready else b""
        if not chunk:
            break
        chunks.append(chunk)
    return [line for line in b"".join(chunks).splitlines() if line.endswith(b"}")]


def _kill_group(child: int) -> None:
    for kill in (os.killpg, os.kill):  # the group exists only after the child called setsid
        try:
            kill(child, signal.SIGKILL)
        except ProcessLookupError, PermissionError:  # macOS refuses a group of zombies
            continue


def _read_line() -> bytes:
    """Read one line without buffering, so that ``select`` sees all unread input."""
    parts = []
    while chunk := os.read(REQUESTS, 1 << 16):
        parts.append(chunk)
        if chunk.endswith(b"\n"):
            break
    return b"".join(parts)


class WarmUp:
    """A plugin that collects nothing, so pytest and its plugins load but the program does not."""

    def pytest_collection(self) -> bool:
        """Skip the collection."""
        return True


def main(config: dict[str, Any], mode: str = "") -> None:
    """Answer requests until standard input ends."""
    arguments = [*config["arguments"], *PYTEST_ARGS]
    if not mode:
        server = ForkServer(config["sources"])
        pytest.main(arguments, plugins=[server])
        if not server.served:
            os.dup2(REQUESTS, 0)
            os.dup2(ANSWERS, 1)
            restart_argv = [sys.executable, __file__, sys.argv[1], "--cold"]
            os.execv(sys.executable, restart_argv)  # noqa: S606 - this same script
        return
    recorder = Recorder(config["sources"])
    if mode == "--cold":
        pytest.main(["--noconftest", *arguments], plugins=[WarmUp()])
        if not serve_requests(recorder):
            return
    else:
        recorder.start(json.loads(_read_line()), os.fdopen(ANSWERS, "w"))
    pytest.main([*arguments, *recorder.request["tests"]], plugins=[recorder])


if __name__ == "__main__":
    sys.dont_write_bytecode = True
    sys.pycache_prefix = os.devnull  # never read an earlier variant's stale bytecode
    REQUESTS, ANSWERS = os.dup(0), os.dup(1)
    os.dup2(2, 1)
    main(json.loads(sys.argv[1]), *sys.argv[2:])
    os._exit(0)
