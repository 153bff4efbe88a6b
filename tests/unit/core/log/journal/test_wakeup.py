"""Every append wakes the sync daemon, and a failed wake-up never affects an append."""

from __future__ import annotations

import os
import selectors
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.core.log.journal.wakeup import (
    WakeupListener,
    hold_daemon_lock,
    is_daemon_running,
    read_watcher_notes,
    wake_daemon,
    watch_store,
)

TIMEOUT_S = 90
DAEMON_SCRIPT = """
import sys
from waggle.core.log.journal.wakeup import WakeupListener, hold_daemon_lock
with hold_daemon_lock(sys.argv[1]):
    listener = WakeupListener(sys.argv[1])
    print("open", flush=True)
    sys.stdin.readline()
    listener.close()
"""
WRITER_SCRIPT = """
import os, sys
from waggle.core.log.journal.wakeup import wake_daemon
directory, name, count = sys.argv[1:]
for number in range(int(count)):
    with open(os.path.join(directory, f"{name}-{number}"), "w"):
        pass
    wake_daemon(directory)
"""


@pytest.fixture
def listener(tmp_path: Path) -> Iterator[WakeupListener]:
    wakeup_listener = WakeupListener(str(tmp_path))
    yield wakeup_listener
    wakeup_listener.close()


def wait_for_wakeup(wakeup_listener: WakeupListener, timeout_s: float = TIMEOUT_S) -> bool:
    """Wait for a wake-up and return whether one arrived before the timeout."""
    with selectors.DefaultSelector() as selector:
        selector.register(wakeup_listener, selectors.EVENT_READ)
        return bool(selector.select(timeout_s))


@contextmanager
def run_daemon(directory: Path) -> Iterator[subprocess.Popen[str]]:
    """Run a daemon in its own process, and kill it afterwards."""
    with subprocess.Popen(
        [sys.executable, "-c", DAEMON_SCRIPT, str(directory)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as daemon:
        assert daemon.stdout
        assert daemon.stdout.readline() == "open\n"
        yield daemon
        daemon.kill()


def test_wakeup_from_any_process_reaches_daemon(tmp_path: Path, listener: WakeupListener) -> None:
    names = {f"{writer}-{number}" for writer in "abc" for number in range(50)}
    writers = [
        subprocess.Popen(
            [sys.executable, "-c", WRITER_SCRIPT, str(tmp_path), writer, "50"],
            stdout=subprocess.PIPE,
            text=True,
        )
        for writer in "abc"
    ]
    seen: set[str] = set()
    while not names <= seen:
        assert wait_for_wakeup(listener), f"nobody rang for {sorted(names - seen)}"
        listener.drain()
        seen = set(os.listdir(tmp_path))
    for writer in writers:
        writer.communicate()
        assert writer.returncode == 0


def test_drain_reads_everything_without_blocking(tmp_path: Path, listener: WakeupListener) -> None:
    listener.drain()
    for _ in range(3):
        wake_daemon(str(tmp_path))
    assert wait_for_wakeup(listener)
    listener.drain()
    assert not wait_for_wakeup(listener, 0)


@pytest.mark.slow
def test_wakeup_does_not_block_when_daemon_is_not_reading(
    tmp_path: Path, listener: WakeupListener
) -> None:
    for _ in range(20_000):  # far more than its queue holds
        wake_daemon(str(tmp_path))
    assert wait_for_wakeup(listener)


def test_stray_datagrams_are_drained(tmp_path: Path, listener: WakeupListener) -> None:
    assert (tmp_path / local_files.DAEMON_PORT.pattern).stat().st_mode & 0o077 == 0
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for data in (b"", b"x" * 32, b"x" * 9000):
            sender.sendto(data, listener.socket.getsockname())
    assert wait_for_wakeup(listener)
    listener.drain()
    assert not wait_for_wakeup(listener, 0)


def test_older_daemon_is_woken(tmp_path: Path, listener: WakeupListener) -> None:
    path = tmp_path / local_files.DAEMON_PORT.pattern
    path.write_bytes(path.read_bytes() + b" 0123abcd")
    wake_daemon(str(tmp_path))
    assert wait_for_wakeup(listener)


@pytest.mark.parametrize(
    "content",
    [b"", b"no port", b"-1 t", b"0 t", b"65536 t", b"9" * 64, b"\xff 1", b" ", b"1\0 t", b"1"],
)
def test_malformed_wakeup_file_is_harmless(content: bytes, tmp_path: Path) -> None:
    (tmp_path / local_files.DAEMON_PORT.pattern).write_bytes(content)
    wake_daemon(str(tmp_path))
    assert (tmp_path / local_files.DAEMON_PORT.pattern).read_bytes() == content


def test_wakeup_without_daemon_is_harmless(tmp_path: Path) -> None:
    wake_daemon(str(tmp_path))
    wake_daemon(str(tmp_path / "no such folder"))
    (tmp_path / local_files.DAEMON_PORT.pattern).mkdir()
    wake_daemon(str(tmp_path))
    assert os.listdir(tmp_path) == [local_files.DAEMON_PORT.pattern]


def test_killed_daemon_leaves_harmless_file_and_next_daemon_works(tmp_path: Path) -> None:
    with run_daemon(tmp_path) as daemon:
        pass
    assert daemon.returncode == -signal.SIGKILL
    wake_daemon(str(tmp_path))
    with hold_daemon_lock(str(tmp_path)):
        wakeup_listener = WakeupListener(str(tmp_path))
        wake_daemon(str(tmp_path))
        assert wait_for_wakeup(wakeup_listener)
        wakeup_listener.close()
    assert sorted(os.listdir(tmp_path)) == ["node-program.lock", "node.lock"]


def test_closing_keeps_another_daemons_file(tmp_path: Path) -> None:
    old = WakeupListener(str(tmp_path))
    new = WakeupListener(str(tmp_path))
    old.close()
    wake_daemon(str(tmp_path))
    assert wait_for_wakeup(new)
    new.close()
    assert os.listdir(tmp_path) == []


def test_second_daemon_is_refused_with_pid_of_first(tmp_path: Path) -> None:
    directory = str(tmp_path)
    assert not is_daemon_running(directory)
    with run_daemon(tmp_path) as daemon:
        assert is_daemon_running(directory)
        with (
            pytest.raises(WaggleError, match=f"process {daemon.pid} is already running") as caught,
            hold_daemon_lock(directory),
        ):
            pass
        assert caught.value.code == "busy"
        _, _ = daemon.communicate("stop\n", timeout=TIMEOUT_S)
        assert not is_daemon_running(directory)
        with hold_daemon_lock(directory):
            assert is_daemon_running(directory)


def test_daemon_lock_is_released_when_process_dies(tmp_path: Path) -> None:
    with run_daemon(tmp_path) as daemon:
        daemon.kill()
        daemon.wait()
        with hold_daemon_lock(str(tmp_path)):
            raises_busy = pytest.raises(
                WaggleError, match=f"process {os.getpid()} is already running"
            )
            with raises_busy, hold_daemon_lock(str(tmp_path)):
                pass


def test_child_process_does_not_inherit_daemon_lock(tmp_path: Path) -> None:
    with hold_daemon_lock(str(tmp_path)):
        child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, close_fds=False)
    with hold_daemon_lock(str(tmp_path)):
        assert child.poll() is None
    child.communicate()


def test_append_wakes_every_watcher_but_the_one_that_made_it(world, space) -> None:
    with watch_store(space.store_dir, "a") as own, watch_store(space.store_dir, "b") as other:
        space.journal.own_watcher = "a"
        world.add_task(space)
        assert wait_for_wakeup(other)
        assert not own.drain()


def test_only_running_watchers_have_notes(tmp_path: Path) -> None:
    path = tmp_path / "bells" / "killed"
    with watch_store(str(tmp_path), "killed") as watcher:
        watcher.publish_note("two words")
        assert read_watcher_notes(str(tmp_path)) == [b"two words"]
        leftover = path.read_bytes()
    path.write_bytes(leftover)
    assert read_watcher_notes(str(tmp_path)) == []
