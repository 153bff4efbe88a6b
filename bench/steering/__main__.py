"""Measure the time from `waggle remark` until a running agent has restarted with the message."""

from __future__ import annotations

import argparse
import json
import os
import random
import re
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from bench.pages import get_page, write_results
from bench.speed.machine_info import format_machine_info
from waggle.core.sync.rate_limit import LOCAL_INTERVAL_S

TIMEOUT_S = 120.0
POLL_S = 0.05
WAGGLE = (sys.executable, "-m", "waggle")
AGENT = """\
import os, re, signal, time
numbers = re.findall(r"message-(\\d+)", os.environ["WAGGLE_PROMPT"])
print("started with", max(map(int, numbers), default=0), "at", time.time(), flush=True)
signal.pause()
"""


class Devices:
    """Two clones of one remote that trust each other. The first runs a worker."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.stack, self.hub = stack, directory / "hub.git"
        self.near, self.far = directory / "near", directory / "far"
        (directory / "run").mkdir()
        self.environ = os.environ | {
            "XDG_RUNTIME_DIR": str(directory / "run"),
            "WAGGLE_WORKTREES": str(directory / "worktrees"),
            "WAGGLE_OPERATOR_KEY": str(directory / "operator.key"),
        }
        self.run(directory, "git", "init", "-q", "-b", "main", str(self.near))
        (self.near / "agent.py").write_text(AGENT, encoding="utf-8")
        self.run(self.near, "git", "add", "-A")
        identity = ("-c", "user.name=Bee", "-c", "user.email=bee@example.invalid")
        self.run(self.near, "git", *identity, "commit", "-qm", "Add the agent")
        self.run(directory, "git", "clone", "-q", "--bare", str(self.near), str(self.hub))
        self.run(self.near, "git", "remote", "add", "origin", str(self.hub))
        self.run(directory, "git", "clone", "-q", str(self.hub), str(self.far))
        devices = [self.waggle(clone, "init")["replica"] for clone in (self.near, self.far)]
        for clone, device in zip((self.far, self.near), devices, strict=True):
            self.waggle(clone, "members", "trust", device, "--operator", "--reason", "mine")
        self.task = self.waggle(self.near, "task", "add", "Wait for messages")["task"]["id"]
        self.sent = 0

    def run(self, directory: Path, *argv: str) -> str:
        """Run a command, and return its output."""
        return subprocess.check_output(argv, cwd=directory, env=self.environ, text=True)

    def waggle(self, clone: Path, *args: str) -> Any:  # noqa: ANN401 - JSON
        """Run a waggle command, and return its result."""
        return json.loads(self.run(clone, *WAGGLE, *args, "--json").splitlines()[-1])

    def start(self, clone: Path, *args: str) -> None:
        """Start a waggle command that runs until the benchmark ends."""
        process = subprocess.Popen(
            (*WAGGLE, *args), cwd=clone, env=self.environ, stdout=subprocess.DEVNULL
        )
        self.stack.callback(process.wait)
        self.stack.callback(process.terminate)

    def wait_for_agent(self) -> float:
        """Return when the agent started with the latest message, by its own clock."""
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            for log in self.near.glob(".git/waggle/runs/*/run-*.log"):
                if found := re.search(rf"started with {self.sent} at (\S+)\n", log.read_text()):
                    return float(found[1])
            time.sleep(POLL_S)
        raise TimeoutError(f"the agent did not start with message {self.sent}")

    def measure(self, sender: Path, count: int) -> list[float]:
        """Send `count` messages from the clone `sender`, and return each delay in seconds."""
        delays = []
        for _ in range(count):
            # Do not fall into step with the worker's polling.
            time.sleep(1 + random.uniform(0, LOCAL_INTERVAL_S))
            self.sent += 1
            start = time.time()
            self.waggle(sender, "remark", self.task, f"message-{self.sent}")
            delays.append(self.wait_for_agent() - start)
        return delays

    def connect_directly(self) -> None:
        """Start both daemons, refuse pushes, and wait until a message gets through."""
        for clone in (self.near, self.far):
            self.start(clone, "up")
        hook = self.hub / "hooks" / "pre-receive"
        hook.parent.mkdir(exist_ok=True)
        hook.write_text("#!/bin/sh\nexit 1\n", encoding="utf-8")
        hook.chmod(0o755)
        self.stack.callback(hook.unlink)  # so that the worker can push when it is stopped
        self.measure(self.far, 1)


def format_row(route: str, delays: list[float]) -> str:
    """Return a row of the table."""
    times = f"{statistics.median(delays):.1f} s | {max(delays):.1f} s"
    return f"| {route} | {times} |"


def main() -> None:
    """Measure the three routes, and write the page."""
    parser = argparse.ArgumentParser(prog="python -m bench steering", description=__doc__)
    parser.add_argument("--messages", type=int, default=5, help="for each route")
    parser.add_argument("--out", type=Path, default=get_page("steering"))
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="waggle-") as directory, ExitStack() as stack:
        machine = format_machine_info(Path(directory), os.getloadavg()[0])
        devices = Devices(Path(directory), stack)
        agent = f"agent={shlex.quote(sys.executable)} agent.py"
        devices.start(devices.near, "work", "--agent", agent, "--test", "true", "--no-join")
        devices.wait_for_agent()
        local = devices.measure(devices.near, options.messages)
        devices.waggle(devices.far, "sync")
        over_git = devices.measure(devices.far, options.messages)
        devices.connect_directly()
        direct = devices.measure(devices.far, options.messages)
    rows = [
        "| Sender | Median | Slowest |",
        "|---|---|---|",
        format_row("the same device", local),
        format_row("another device, with `waggle up`", direct),
        format_row("another device, over git alone", over_git),
    ]
    print("\n".join(rows))
    write_results(options.out, "\n".join([*rows, "", *machine]))


if __name__ == "__main__":
    main()
