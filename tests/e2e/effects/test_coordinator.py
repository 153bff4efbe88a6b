"""An agent requests an effect, the operator approves it, and a coordinator runs it once."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import psutil
import pytest
from tests.conftest import git
from tests.support.race.workspace import run_json_in_process

TIMEOUT_S = 90
DEPLOY = """
import os, sys, time
where, version = sys.argv[1:]
if not os.path.exists(where + ".first"):
    os.close(os.open(where + ".first", os.O_CREAT))
    time.sleep(600)
open(where, "a").write(version + "\\n")
"""
"""On its first run, it hangs before doing anything."""


class Devices:
    """Clones of one repository, each with a store, and the processes that run on them."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.deployed = directory / "deployed"
        self._running: list[subprocess.Popen[str]] = []
        git(directory, "init", "-q", "--bare", "hub")
        git(directory, "clone", "-q", "hub", "agent")
        git(directory / "agent", "commit", "-q", "--allow-empty", "-m", "begin")
        git(directory / "agent", "push", "-q", "origin", "HEAD:main")
        (directory / "deploy.py").write_text(DEPLOY)
        for name in ("agent", "main", "backup"):
            if name != "agent":
                git(directory, "clone", "-q", "-b", "main", "hub", name)
            self.waggle(name, "init", "--remote", "origin")

    def offer_deploy(self, device: str, after: int) -> None:
        """Configure a device to run deployments."""
        run = [sys.executable, str(self.directory / "deploy.py"), str(self.deployed), "{version}"]
        (self.directory / device / ".git" / "waggle" / "effects.toml").write_text(
            f"[deploy]\nrun = {json.dumps(run)}\nafter = {after}\nversion = '[0-9.]+'\n"
        )

    def start(self, device: str, *args: str) -> subprocess.Popen[str]:
        """Start a waggle command."""
        process = subprocess.Popen(
            [sys.executable, "-m", "waggle", *args],
            cwd=self.directory / device,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self._running.append(process)
        return process

    def waggle(self, device: str, *args: str, status: int = 0) -> Any:
        """Run a waggle command and return its JSON result."""
        return run_json_in_process(self.directory / device, *args, status=status)

    def close(self) -> None:
        """Kill the running processes and their descendants."""
        for process in self._running:
            kill_process_tree(process)


def kill_process_tree(process: subprocess.Popen[str]) -> None:
    """Kill a process and its descendants."""
    if process.poll() is None:
        for child in psutil.Process(process.pid).children(recursive=True):
            with suppress(psutil.NoSuchProcess):  # it has just exited
                child.kill()
        process.kill()
    process.wait()
    assert process.stdout is not None
    process.stdout.close()


def read_until(process: subprocess.Popen[str], text: str) -> str:
    """Return a process's output up to the first line that contains `text`."""
    assert process.stdout is not None
    output, timer = "", threading.Timer(TIMEOUT_S, process.kill)
    timer.start()
    try:
        for row in process.stdout:
            output += row
            if text in row:
                return output
    finally:
        timer.cancel()
    pytest.fail(f"it ended without {text!r}:\n{output}")


@pytest.fixture
def devices(tmp_path: Path) -> Iterator[Devices]:
    project_devices = Devices(tmp_path)
    yield project_devices
    project_devices.close()


def list_effect_states(output: dict[str, Any]) -> Sequence[tuple[str, str]]:
    return [(effect["key"], effect["state"]) for effect in output["effects"]]


def test_requested_deployment_happens_once_despite_kills(devices: Devices) -> None:
    devices.waggle("main", "ledger", "init")
    devices.offer_deploy("main", after=0)
    devices.waggle("agent", "ask", "deploy", "version=1.4", "--key", "deploy-1.4")
    refused = devices.waggle("main", "ask", "deploy", "version=1.4; reboot", status=2)
    assert "not allowed by effects.toml" in refused["error"]["message"]
    devices.waggle("agent", "ask", "deploy", "version=1.4; reboot", "--key", "evil")
    devices.waggle("agent", "sync")
    devices.waggle("main", "sync")
    devices.waggle("main", "effects", "approve", "evil", status=2)
    request, _ = devices.waggle("main", "effects")["requests"]
    assert (request["key"], request["allowed"]) == ("deploy-1.4", None)
    devices.waggle("main", "effects", "approve", "deploy-1.4")

    first = devices.start("main", "up")
    assert "not allowed by effects.toml: version" in read_until(first, "evil was not run")
    deadline = time.monotonic() + TIMEOUT_S
    while not os.path.exists(f"{devices.deployed}.first"):
        assert first.poll() is None, first.communicate()
        assert time.monotonic() < deadline
        time.sleep(0.05)
    kill_process_tree(first)
    assert list_effect_states(devices.waggle("agent", "effects")) == [("deploy-1.4", "running")]
    restarted = devices.start("main", "up")
    assert "may have happened" in read_until(restarted, "deploy-1.4 was started by")
    kill_process_tree(restarted)
    assert list_effect_states(devices.waggle("agent", "effects")) == [("deploy-1.4", "in doubt")]

    backup = devices.start("backup", "up")
    read_until(backup, "synced")
    devices.offer_deploy("backup", after=1)
    assert "may have happened" in read_until(backup, "deploy-1.4 was started by")
    devices.waggle("agent", "effects", "resolve", "deploy-1.4", "--not-done")
    read_until(backup, "deploy-1.4 is done")
    backup.terminate()
    assert "stopped" in backup.communicate(timeout=TIMEOUT_S)[0]
    assert devices.deployed.read_text() == "1.4\n"
    assert list_effect_states(devices.waggle("agent", "effects", "--all")) == [
        ("deploy-1.4", "done")
    ]
    assert devices.waggle("agent", "effects")["done"] == 1, (
        "otherwise the requester would ask again"
    )
    devices.waggle("backup", "sync")
    devices.waggle("agent", "sync")
    assert devices.waggle("agent", "ask", "deploy", "version=1.4", "--key", "deploy-1.4")["done"]
