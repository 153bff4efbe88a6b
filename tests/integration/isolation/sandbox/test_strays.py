"""Without a PID namespace, a program's detached processes end with it, and no others do."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
from tests.support.race.workspace import is_alive, wait_until

from waggle.isolation.sandbox import process, strays

DETACH = """\
import os, subprocess, sys
keeps = sys.argv[1]
daemon = subprocess.Popen(
    [sys.executable, "-c", "import signal; print(flush=True); signal.pause()"],
    stdout=subprocess.PIPE,
    env=os.environ if keeps == "variable" else {},
    close_fds=keeps != "marker",
    start_new_session=True,
)
daemon.stdout.readline()
with open("pid.new", "w") as file:
    file.write(str(daemon.pid))
os.rename("pid.new", "pid")
if keeps == "nothing":
    open("fifo").read()
"""
"""Starts a daemon that inherits only the variable, only the marker file, or nothing."""
END_FIRST_THREAD = """\
import ctypes, os, threading
threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start()
ctypes.CDLL(None).pthread_exit(None)
"""
"""Runs on in a second thread until its input ends."""


@pytest.fixture
def pid_file(tmp_path: Path) -> Iterator[str]:
    yield str(tmp_path / "run.process")
    with contextlib.suppress(FileNotFoundError, psutil.Error):
        daemon = psutil.Process(read_daemon_pid(tmp_path))
        if daemon.cwd() == os.path.realpath(tmp_path):
            daemon.kill()


def read_daemon_pid(directory: Path) -> int:
    return int((directory / "pid").read_text())


async def start_detacher(pid_file: str, keeps: str) -> asyncio.subprocess.Process:
    return await process.start_process(
        [sys.executable, "-c", DETACH, keeps],
        cwd=os.path.dirname(pid_file),
        env=os.environ,
        stdin=b"",
        log_path=f"{pid_file}.log",
        pid_file=pid_file,
    )


async def run_detacher(pid_file: str, keeps: str) -> None:
    started = await start_detacher(pid_file, keeps)
    ended = await process.wait_for_process(started, None, pid_file, f"{pid_file}.log")
    assert ended.exit == 0


@pytest.mark.parametrize("keeps", ["variable", "marker"])
def test_daemon_ends_with_its_program(tmp_path: Path, pid_file: str, keeps: str) -> None:
    asyncio.run(run_detacher(pid_file, keeps))
    wait_until(lambda: not is_alive(read_daemon_pid(tmp_path)), "the daemon ends")


def test_daemon_that_inherits_nothing_ends_if_it_was_seen(
    tmp_path: Path, pid_file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    os.mkfifo(tmp_path / "fifo")
    add_descendants, sightings = strays.add_descendants, list[int]()

    def release_parent_once_seen(ancestors: list[psutil.Process]) -> set[psutil.Process]:
        if len(sightings) == 1:  # the previous result has been recorded
            sightings.append(0)
            (tmp_path / "fifo").write_text("")
        has_started = (tmp_path / "pid").exists()
        found = add_descendants(ancestors)
        if has_started and not sightings:
            sightings.append(0)
        return found

    monkeypatch.setattr(process, "TRACK_INTERVAL_S", 0.01)
    monkeypatch.setattr(strays, "add_descendants", release_parent_once_seen)
    asyncio.run(run_detacher(pid_file, "nothing"))
    wait_until(lambda: not is_alive(read_daemon_pid(tmp_path)), "the daemon ends")


@pytest.mark.parametrize("keeps", ["variable", "marker"])
def test_daemon_is_found_after_a_crash(tmp_path: Path, pid_file: str, keeps: str) -> None:
    async def run_without_cleanup() -> None:
        await (await start_detacher(pid_file, keeps)).wait()

    asyncio.run(run_without_cleanup())
    assert is_alive(read_daemon_pid(tmp_path))
    assert process.kill_orphans(pid_file)
    wait_until(lambda: not is_alive(read_daemon_pid(tmp_path)), "the daemon ends")
    assert not os.path.exists(strays.get_marker_path(pid_file))


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows it as a zombie")
def test_program_whose_first_thread_has_exited_is_found_after_a_crash(pid_file: str) -> None:
    argv = [sys.executable, "-c", END_FIRST_THREAD]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, start_new_session=True) as program:
        record = {"pid": program.pid, "born": process.get_start_time(program.pid)}
        Path(pid_file).write_text(json.dumps(record))
        read_status = psutil.Process(program.pid).status
        wait_until(lambda: read_status() == psutil.STATUS_ZOMBIE, "its first thread exits")
        assert is_alive(program.pid)
        assert process.kill_orphans(pid_file)
        wait_until(lambda: not is_alive(program.pid), "its other thread ends")


def test_bystander_in_the_same_directory_survives(tmp_path: Path, pid_file: str) -> None:
    """It reads the log and the marker, and belongs to a run with a similar name."""
    script = 'exec 3<"$0.log" 4<"$0.marker" 5<&0; cat <&5 & echo ready; wait'
    for suffix in (".log", ".marker"):
        Path(pid_file + suffix).touch()
    with subprocess.Popen(
        ["sh", "-c", script, pid_file],
        cwd=tmp_path,
        env={**os.environ, strays.PID_FILE_VARIABLE: f"{pid_file}2"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as bystander:
        assert bystander.stdout is not None
        assert bystander.stdout.readline() == b"ready\n"
        asyncio.run(run_detacher(pid_file, "marker"))
        assert bystander.communicate(b"still here")[0] == b"still here"
