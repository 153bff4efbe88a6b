"""Running one race of one client as a user would, and collecting its results."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from msgspec import Struct

from bench.clients.model import ScriptedModel
from bench.clients.script import OTHER_TEST, PASSED, PROMPT, SOURCE, TEST, TEST_SOURCE
from bench.clients.settings import configure_clients
from waggle.agents.command_lines import resolve_agent_spec

SESSION_WRITE_S = 1.0
"""How long a client gets to save its conversation, which it may do after sending a request."""
POLL_INTERVAL_S = 0.5
RACE_TIMEOUT_S = 1500
"""The time limit for a race. Clients retry for minutes before they give up."""


class SampleProject(Struct, frozen=True):
    """A new project with the bug, a home directory next to it, and a user's environment."""

    directory: Path
    environ: dict[str, str]
    launcher: tuple[str, ...] = ()
    """The command that starts waggle as another user, if any."""

    @property
    def project(self) -> Path:
        """The project's directory."""
        return self.directory / "calc"

    def run(self, *args: str) -> subprocess.CompletedProcess[str]:
        """Run a command in the project, as its user would."""
        return subprocess.run(
            args,
            cwd=self.project,
            env=self.environ,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=RACE_TIMEOUT_S,
        )

    def waggle(self, *args: str) -> subprocess.CompletedProcess[str]:
        """Run waggle in the project."""
        return self.run(*self.launcher, sys.executable, "-m", "waggle", *args)


class RepairResult(Struct, frozen=True, kw_only=True):
    """What a race with a working model recorded."""

    repaired: bool
    tested: bool
    """Whether the client itself ran the test."""
    tokens: int | None
    cost_microusd: int | None
    model: str | None
    seconds: float
    status_text: str


def create_sample_project(directory: Path, programs: Path, model: str) -> SampleProject:
    """Create a project with the bug. `model` is a scenario's URL."""
    sample = SampleProject(
        directory,
        {
            **configure_clients(directory / "home", model),
            "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
            "TERM": "dumb",
            "WAGGLE_WORKTREES": str(directory / "runs"),
        },
    )
    sample.project.mkdir(parents=True)
    (sample.project / "calc.py").write_text(SOURCE, encoding="utf-8")
    (sample.project / "test_calc.py").write_text(TEST_SOURCE, encoding="utf-8")
    for args in (("init", "-q", "-b", "main"), ("add", "-A"), ("commit", "-q", "-m", "calc")):
        sample.run("git", *args).check_returncode()
    return sample


def measure_repair(client: str, sample: SampleProject, *options: str) -> RepairResult:
    """Race a client on the bug and return the results."""
    tests = ("--test", TEST, "--test", OTHER_TEST, "--no-reviewer")
    completed = sample.waggle("race", PROMPT, "--agent", client, *tests, *options, "--json")
    events = [json.loads(line) for line in completed.stdout.splitlines()]
    result: dict[str, Any] = events[-1]
    (run,) = result["runs"]
    logs = {event["log"] for event in events[:-1] if event.get("event") == "started"}
    printed = "".join(Path(log).read_text(encoding="utf-8", errors="replace") for log in logs)
    return RepairResult(
        repaired=completed.returncode == 0,
        tested=PASSED in printed,
        tokens=run["tokens"],
        cost_microusd=run["cost_microusd"],
        model=run["model"],
        seconds=run["duration_ms"] / 1000,
        status_text=f"{run['status']}: {run['note']}",
    )


def measure_resume(client: str, sample: SampleProject, model: ScriptedModel) -> bool | None:
    """Kill a race while its client works, resume it, and return whether the client remembered.

    Return None for a client that sends no tools to its model, because it cannot be paused.
    """
    model.pause()
    args = ("race", PROMPT, "--agent", client, "--test", TEST, "--no-reviewer")
    race = subprocess.Popen(
        [sys.executable, "-m", "waggle", *args],
        cwd=sample.project,
        env=sample.environ,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    while race.poll() is None and not model.paused.wait(POLL_INTERVAL_S):
        pass
    time.sleep(SESSION_WRITE_S)
    race.kill()
    race.wait()
    model.resume()
    if not model.paused.is_set():
        return None
    completed = sample.waggle("race", "--resume")
    request = model.request_after_resume
    # A client that starts over sends the task only once.
    was_resumed = request is not None and request.text.count(PROMPT) > 1
    return completed.returncode == 0 and was_resumed


def capture_failure_line(client: str, sample: SampleProject) -> str:
    """Race a client whose model fails, and return the summary line that waggle prints for it."""
    completed = sample.waggle("race", PROMPT, "--agent", client, "--test", TEST)
    name = resolve_agent_spec(client).name
    summary_lines = (
        line for line in completed.stdout.splitlines() if line.startswith(f"  -  {name}  ")
    )
    return " ".join(
        next(summary_lines, completed.stdout[-500:] + completed.stderr[-500:]).split()
    ).removeprefix("- ")
