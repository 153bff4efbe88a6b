"""Devices that process a task queue with agents that sleep for a fixed time."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct

TEST = """import glob
rows = open("names.txt").read().split()
assert sorted(rows) == sorted(path[:-3] for path in glob.glob("*.md")), rows
"""
AGENT = """import os, sys, time
name = os.environ["WAGGLE_PROMPT"].split()[1]
time.sleep(float(sys.argv[1]))
open(f"{name}.md", "w").write(name)
with open("names.txt", "a") as file:
    file.write(name + "\\n")
"""
AGENT_S = 5.0
"""How long an agent runs. Real agents take minutes, so waggle's overhead is exaggerated here."""


class Outcome(Struct, frozen=True, kw_only=True):
    """The outcome of a queue run."""

    seconds: float
    tasks: int
    done: int
    started: int
    concurrent_duplicates: int
    """The number of attempts that started while another one was running on the same task."""

    @property
    def tasks_per_hour(self) -> float:
        """The number of tasks that are finished per hour at this rate."""
        return self.done / self.seconds * 3600


class Devices:
    """Clones of one remote, each with its own home directory."""

    test = TEST
    agent = AGENT

    def __init__(self, directory: Path, count: int, *, ledger: bool = False) -> None:
        self.directory = directory
        directory.mkdir(parents=True)
        hub = directory / "hub.git"
        self._run(directory, "git", "init", "-q", "--bare", "-b", "main", str(hub))
        self.clones = [directory / f"device-{number}" for number in range(count)]
        for number, clone in enumerate(self.clones):
            self._run(
                directory, "git", "clone", "-q", str(self.get_remote_path(number)), str(clone)
            )
            if not number:
                (clone / "test.py").write_text(self.test)
                (clone / "names.txt").write_text("")
                self._run(clone, "git", "checkout", "-q", "-B", "main")
                self._run(clone, "git", "add", ".")
                self._run(clone, "git", "commit", "-q", "-m", "start")
                self._run(clone, "git", "push", "-q", "-u", "origin", "main")
        (directory / "agent.py").write_text(self.agent)
        ids = [self.waggle(clone, "init", "--remote", "origin")["replica"] for clone in self.clones]
        if ledger:
            self.waggle(self.clones[0], "ledger", "init")
        for _ in range(2):
            for clone in self.clones:
                self.waggle(clone, "sync")
        for clone, own in zip(self.clones, ids, strict=True):
            for other in ids:
                if other != own:
                    self.waggle(clone, "members", "trust", other, "--operator", "--reason", "mine")

    def get_remote_path(self, device: int) -> Path:
        """Return the path through which a device reaches the remote."""
        del device
        return self.directory / "hub.git"

    def environ(self, clone: Path) -> Mapping[str, str]:
        """Return a device's environment."""
        home = self.directory / f"home-{clone.name}"
        home.mkdir(exist_ok=True)
        kept = {key: text for key, text in os.environ.items() if not key.startswith("WAGGLE_")}
        git = {f"GIT_{role}_{field}": "bench@waggle.invalid" for role in ("AUTHOR", "COMMITTER")
               for field in ("NAME", "EMAIL")}  # fmt: skip
        return {**kept, **git, "HOME": str(home), "GIT_CONFIG_GLOBAL": os.devnull}

    def _run(self, cwd: Path, *arguments: str) -> str:
        done = subprocess.run(
            arguments, cwd=cwd, env=self.environ(cwd), capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, f"{shlex.join(arguments)}: {done.stderr or done.stdout}"
        return done.stdout

    def waggle(self, clone: Path, *arguments: str) -> dict[str, Any]:
        """Run a waggle command and return its JSON result."""
        out = self._run(clone, sys.executable, "-m", "waggle", *arguments, "--json")
        found: dict[str, Any] = json.loads(out.splitlines()[-1])
        return found

    def add(self, names: Sequence[str], *depends: str) -> list[str]:
        """Add tasks on the first device and return their ids."""
        more = [argument for item in depends for argument in ("--depends", item)]
        return [
            self.waggle(self.clones[0], "task", "add", f"write {name}", *more)["task"]["id"]
            for name in names
        ]

    def start(self, clone: Path, jobs: int, race: int = 1) -> subprocess.Popen[bytes]:
        """Start a worker. `race` is the number of agents that attempt each task."""
        agent = shlex.join([sys.executable, "-S", str(self.directory / "agent.py"), str(AGENT_S)])
        arguments = [sys.executable, "-m", "waggle", "work", "--agent", agent]
        arguments += ["--jobs", str(jobs), "--race", str(race)]
        test = ("--test", f"{sys.executable} -S test.py")
        return subprocess.Popen(
            [*arguments, *test], cwd=clone, env=self.environ(clone), start_new_session=True,
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip

    def work(self, tasks: int, jobs: int) -> Outcome:
        """Have all devices process the tasks, each with `jobs` concurrent agents."""
        self.add([f"task{number}" for number in range(tasks)])
        self.waggle(self.clones[0], "sync")
        started_at = time.monotonic()
        for worker in [self.start(clone, jobs) for clone in self.clones]:
            worker.wait()
        seconds = time.monotonic() - started_at
        for clone in (*self.clones, *self.clones):
            self.waggle(clone, "sync")
        counts = self.waggle(self.clones[0], "next")["counts"]
        started, doubled = self.count_attempts()
        return Outcome(
            seconds=seconds, tasks=tasks, done=counts.get("done", 0), started=started,
            concurrent_duplicates=doubled,
        )  # fmt: skip

    def count_attempts(self) -> tuple[int, int]:
        """Count all attempts, and those that started while another one was running."""
        entries = self.waggle(self.clones[0], "log", "--limit", "0")["entries"]
        lines = [(item["replica"], json.loads(item["line"])) for item in entries]
        spans: dict[tuple[str, str, int], list[int]] = {}
        for replica, line in sorted(lines, key=lambda item: item[1]["at"]):
            if line["kind"] in {"run.plan", "run.end"}:
                spans.setdefault((line["task"], replica, line["slot"]), []).append(line["at"])
        doubled = sum(
            task == other and item is not two and two[0] < item[0] < (two[1:] or [2**63])[0]
            for (task, *_), item in spans.items()
            for (other, *_), two in spans.items()
        )
        return len(spans), doubled

    def kill(self, worker: subprocess.Popen[bytes]) -> None:
        """Kill a worker and all its child processes."""
        os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()
