"""Short-lived subprocesses are bounded and leave no processes behind."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest
from tests.support.race.workspace import is_alive, wait_until

from waggle.base.utils.process import run_process
from waggle.base.utils.signals import defer_interrupts


def test_process_may_read_or_ignore_stdin() -> None:
    data = bytes(range(256)) * 4096
    assert run_process(["cat"], data=data, cwd="/", environ=os.environ) == (0, data, "")
    assert run_process(["false"], data=data, cwd="/", environ=os.environ).status == 1
    assert run_process(["cat"], cwd="/", environ=os.environ).stdout == b"", "stdin is empty"


def test_timeout_terminates_child_processes(tmp_path: Path) -> None:
    argv = ["sh", "-c", "sleep 1000 & echo $! > pid; wait"]
    pid_file = tmp_path / "pid"
    # On a busy machine, the limit may expire before the shell has started its child.
    while not (pid_file.exists() and pid_file.read_text()):
        assert run_process(argv, cwd=str(tmp_path), environ=os.environ, timeout_s=1).status is None
    child = int(pid_file.read_text())
    wait_until(lambda: not is_alive(child), "the child has exited")


def test_ctrl_c_is_deferred_until_block_ends() -> None:
    steps = []

    def start() -> None:
        with defer_interrupts():
            signal.raise_signal(signal.SIGINT)
            steps.append("started")

    with pytest.raises(KeyboardInterrupt):
        start()
    assert steps
