"""Run one race in one project as a user would, and record its outcome."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import time
from pathlib import Path

from msgspec import Struct

from bench.projects.projects import Edit, Project, get_cache_dir
from bench.speed.commands import WAGGLE
from bench.speed.timing import report_progress

REPAIRS, BREAKS, IDLES = "repairs", "breaks", "idles"
RACE_TIMEOUT_S = 1200.0
"""Time limit for a race. The first one in a project may have to build it."""
_AGENT = Path(__file__).with_name("agent.py")


class RaceResult(Struct, frozen=True, kw_only=True):
    """The outcome of a race."""

    project: Project
    tests: str
    """The test command that waggle reported."""
    winner: str
    """The agent whose candidate leads and passed its tests, or ""."""
    seconds: float
    output: str
    """waggle's output, shown if there was no winner."""

    @property
    def is_as_expected(self) -> bool:
        """Whether the bug was repaired, or the race did not start if the tests lack a service.

        A part that no test covers must be named both before the agents start and at the end.
        """
        before, _, after = self.output.partition(f"{REPAIRS}: started")
        names_untested_part = self.project.untested in before and self.project.untested in after
        return names_untested_part and self.winner == (REPAIRS if not self.project.lacks else "")


def race_in_project(project: Project) -> RaceResult:
    """Race three agents in a prepared project."""
    report_progress(f"{project.name}: racing")
    agents = (
        f"{REPAIRS}={_build_agent_command(project, project.bug, right=True)}",
        f"{BREAKS}={_build_agent_command(project, project.harm, right=False)}",
        f"{IDLES}=true",
    )
    argv = [str(WAGGLE), "race", "make the tests pass", *(f"--agent={agent}" for agent in agents)]
    log = get_cache_dir() / ".logs" / f"{project.name}.txt"
    log.parent.mkdir(exist_ok=True)
    began = time.monotonic()
    with log.open("w", encoding="utf-8") as screen:
        subprocess.run(
            argv,
            cwd=project.directory / project.inside,
            env=project.build_environment(),
            stdin=subprocess.DEVNULL,
            stdout=screen,
            stderr=subprocess.STDOUT,
            timeout=RACE_TIMEOUT_S,
            check=False,
        )
    seconds = time.monotonic() - began
    output = log.read_text(encoding="utf-8").strip()
    match = re.search(r"^tests: (.*) \(", output, re.MULTILINE)
    return RaceResult(
        project=project,
        tests=match[1] if match else "",
        winner=_find_winner(project),
        seconds=seconds,
        output=output,
    )


def _build_agent_command(project: Project, edit: Edit, *, right: bool) -> str:
    old, new = (edit.wrong, edit.right) if right else (edit.right, edit.wrong)
    path = os.path.relpath(edit.file, project.inside or ".")  # agents start in the race's directory
    return shlex.join(("python3", str(_AGENT), path, old, new))


def _find_winner(project: Project) -> str:
    """Return the leader of the newest task, if all its checks passed."""
    completed = subprocess.run(
        [WAGGLE, "choose", "--json"],
        cwd=project.directory,
        env=project.build_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    leader = json.loads(completed.stdout or "{}").get("winner")
    if not leader or leader["checks"]["failed"] or not leader["checks"]["passed"]:
        return ""
    return str(leader["author"])
