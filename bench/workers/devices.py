"""Clones of one project, behind a remote that is paced and delayed as a public host is."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from bench.errors import BenchmarkError
from bench.speed.commands import WAGGLE
from waggle.core.log.journal.config import update_config

PROGRAM = str(WAGGLE)
HOST = "git-codecommit.invalid"
"""waggle applies a public host's rate limits to this name, which no resolver knows."""
ROUND_TRIP_S = 0.5
WAIT_S_MAX = 300
SSH = """\
#!/bin/sh
[ "$1" = -G ] && exit 0
for last; do :; done
echo "${{last%% *}}" >> {marks}/requests
sleep {seconds}
exec sh -c "$last"
"""
AGENT = """\
date +%s.%N >> {marks}/starts
if [ -n "$WAGGLE_ANSWER" ]; then echo "answer $1"; else echo done > "$(head -n 1).txt"; fi
"""
JUDGE = """\
awk '/^# Answer / { n = $3 }
  /^> answer / { print "VOTE " n ": " ($3 == 0 ? "UP" : "DOWN") " - I have checked it" }'
"""


@dataclass(kw_only=True)
class BenchDevices:
    """Devices that trust each other, below `root`. They share one home directory."""

    root: Path
    """The waggle command."""
    count: int
    has_remote: bool = True
    is_hosted: bool = True
    """False leaves the remote a directory, which is polled every second."""
    clones: list[Path] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.marks = self.root / "marks"
        self.env = {
            "HOME": str(self.root / "home"),
            "PATH": f"{Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin",
            "LANG": "C.UTF-8",
            "XDG_RUNTIME_DIR": str(self.root / "run"),
            "WAGGLE_KEEP_AWAKE": "0",
            "WAGGLE_WRITABLE": str(self.marks),
        }
        for name in ("seed", "home", "marks", "run"):
            (self.root / name).mkdir(parents=True)
        (self.root / "home/.gitconfig").write_text("[user]\nname = A\nemail = a@example.invalid\n")
        seed = self.root / "seed"
        (seed / "agent.sh").write_text(AGENT.format(marks=self.marks))
        (seed / "judge.sh").write_text(JUDGE)
        (seed / ".waggle.toml").write_text('tests = ["true"]\nplaceholder_tests = true\n')
        self.run(seed, "sh", "-ec", "git init -qb main; git add -A; git commit -qm Start")
        self.run(self.root, "git", "clone", "-q", "--bare", "seed", "hub.git")
        self._create_clones()

    def _create_clones(self) -> None:
        replicas = []
        for number in range(self.count):
            clone = self.root / f"device-{number}"
            self.run(self.root, "git", "clone", "-q", "hub.git", clone.name)
            replicas.append(
                json.loads(self.run(clone, PROGRAM, "init", "--remote", "origin", "--json"))[
                    "replica"
                ]
            )
            self.clones.append(clone)
        for clone, own in zip(self.clones, replicas, strict=True):
            if others := [replica for replica in replicas if replica != own]:
                self.run(clone, PROGRAM, "members", "trust", *others, "--operator")
        if not self.has_remote:
            self.run(self.clones[0], "git", "remote", "remove", "origin")
            update_config(str(self.clones[0] / ".git/waggle"), remotes=())
            return
        for clone in self.clones * 2:
            self.run(clone, PROGRAM, "sync")
        if not self.is_hosted:
            return
        ssh = self.root / "ssh"
        ssh.write_text(SSH.format(marks=self.marks, seconds=ROUND_TRIP_S))
        ssh.chmod(0o755)
        for clone in self.clones:
            self.run(clone, "git", "config", "core.sshCommand", str(ssh))
            self.run(clone, "git", "remote", "set-url", "origin", f"git@{HOST}:{self.root}/hub.git")
            self.run(clone, PROGRAM, "init", "--remote", "origin")

    def run(self, cwd: Path, *argv: str) -> str:
        """Run a command that must succeed, and return its output."""
        result = subprocess.run(
            argv, cwd=cwd, env=self.env, input="", capture_output=True, text=True, check=False
        )
        if result.returncode:
            raise BenchmarkError(f"{argv} failed:\n{result.stdout[-2000:]}{result.stderr[-2000:]}")
        return result.stdout

    def measure_cpu_s(self, *arguments: str) -> float:
        """Return the CPU time of a waggle command on the first device, with its children."""
        before = os.times()
        self.run(self.clones[0], PROGRAM, *arguments)
        after = os.times()
        return sum(after[2:4]) - sum(before[2:4])

    def count_git_programs(self) -> None:
        """Add a line to the mark `git` for each git program that starts from now on."""
        wrapper = self.root / "bin/git"
        wrapper.parent.mkdir()
        git = shutil.which("git")
        wrapper.write_text(f'#!/bin/sh\necho git >> {self.marks}/git\nexec {git} "$@"\n')
        wrapper.chmod(0o755)
        self.env["PATH"] = f"{wrapper.parent}:{self.env['PATH']}"

    def read_mark(self, name: str) -> list[str]:
        """Return the lines that the agents or the remote have added to a file."""
        path = self.marks / name
        if not path.exists():
            return []
        return path.read_text().split()

    @contextlib.contextmanager
    def keep_running(self, clone: Path, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
        """Run a waggle command until the block ends. It must not exit before."""
        log = self.root / f"{clone.name}-{arguments[0]}.log"
        with log.open("w") as output:
            process = subprocess.Popen(
                (PROGRAM, *arguments),
                cwd=clone,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        try:
            yield process
            if process.poll() is not None:
                raise BenchmarkError(f"{arguments[0]} has exited:\n{log.read_text()[-2000:]}")
        finally:
            process.send_signal(signal.SIGTERM)
            process.wait()


def build_work_arguments(*agents: int) -> tuple[str, ...]:
    """Return a `work` command whose `agents` each give a different answer."""
    options = [f"--agent=a{number}=sh agent.sh {number}" for number in agents]
    return ("work", *options, "--no-join")


def wait_until(condition: Callable[[], object]) -> None:
    """Wait until `condition` holds, or raise BenchmarkError."""
    deadline_s = time.monotonic() + WAIT_S_MAX
    while not condition():
        if time.monotonic() > deadline_s:
            raise BenchmarkError("the workers are stuck")
        time.sleep(0.02)


def read_cpu_s(process: subprocess.Popen[bytes]) -> float:
    """Return the CPU time of a running process and of its finished children."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
