"""Short-lived subprocesses are bounded and leave no processes behind."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest
from tests.support.race.workspace import is_alive, wait_until

from waggle.utils.process import defer_interrupts, run_process


def test_process_may_read_or_ignore_stdin() -> None:
    data = bytes(range(256)) * 4096
    assert run_process(["cat"], data=data, cwd="/", environ=os.environ) == (0, data, "")
    assert run_process(["false"], data=data, cwd="/", environ=os.environ).status == 1
    assert run_process(["cat"], cwd="/", environ=os.environ).stdout == b"", "and waits for nobody"


def test_timeout_terminates_child_processes(tmp_path: Path) -> None:
    argv = ["sh", "-c", "sleep 1000 & echo $! > pid; wait"]
    assert run_process(argv, cwd=str(tmp_path), environ=os.environ, timeout_s=1).status is None
    child = int((tmp_path / "pid").read_text())
    wait_until(lambda: not is_alive(child), "it is ended")


def test_ctrl_c_is_deferred_until_block_ends() -> None:
    steps = []

    def start() -> None:
        with defer_interrupts():
            signal.raise_signal(signal.SIGINT)
            steps.append("started")

    with pytest.raises(KeyboardInterrupt):
        start()
    assert steps
