"""A repository with an hourly routine, whose periods a real worker does on a moved clock."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from bench.decide.processes import create_project
from bench.decide.workload import read_children_cpu_s
from bench.speed.fixtures import run_git

HOUR_MS = 3_600_000
SETTINGS = '''
[schedules.brief]
cron = "@hourly"
tasks = """
[seq:1] [answer] Write the brief
[seq:2] [depends:1] [agent:mail] Send it
"""
'''
WORK = ("work", "--agent", "writer=echo ANSWER: All is well.", "--no-sandbox")


class RoutineProject:
    """A repository whose routine has been recorded, and has had no period yet."""

    def __init__(self, work_dir: Path) -> None:
        self.root = create_project(work_dir)
        self.hour = time.time_ns() // 1_000_000 // HOUR_MS
        """The hour of its clock, since the epoch."""
        self._sent = self.root.with_suffix(".sent")
        self._sent.touch()
        self._home = work_dir
        (self.root / ".waggle.toml").write_text(SETTINGS)
        run_git(self.root, "config", "gc.autoDetach", "false")  # so that its CPU time is counted
        run_git(self.root, "config", "maintenance.autoDetach", "false")
        run_git(self.root, "add", ".")
        run_git(self.root, "commit", "--quiet", "--message=Add a routine")
        self.run_waggle("init")
        command = ["sh", "-c", 'cat "$WAGGLE_ANSWER_FILE" >> "$0"', str(self._sent)]
        offer = f"[mail]\nrun = {json.dumps(command)}\napprove = false\n"
        (self.root / ".git/waggle/effects.toml").write_text(offer)
        self.run_waggle(*WORK, minute=1)

    def run_waggle(self, *arguments: str, minute: int = 0) -> None:
        """Run waggle at that `minute` of the project's hour."""
        offset_ms = self.hour * HOUR_MS + minute * 60_000 - time.time_ns() // 1_000_000
        environ = {
            **os.environ,
            "HOME": str(self._home),
            "PYTHONPATH": str(Path(__file__).with_name("clock")),
            "BENCH_CLOCK_OFFSET_MS": str(offset_ms),
        }
        environ.pop("WAGGLE_AGENT", None)
        argv = [sys.executable, "-m", "waggle", *arguments]
        process = subprocess.run(argv, cwd=self.root, env=environ, capture_output=True, check=False)
        assert process.returncode == 0, process.stdout.decode() + process.stderr.decode()

    def measure_period(self) -> float:
        """Do the next period, check that it sent one message, and return its CPU seconds."""
        self.hour += 1
        sent = self._count_messages()
        before_s = read_children_cpu_s()
        self.run_waggle(*WORK, minute=1)
        cpu_s = read_children_cpu_s() - before_s
        assert self._count_messages() == sent + 1
        return cpu_s

    def _count_messages(self) -> int:
        return self._sent.read_text().count("All is well.")
