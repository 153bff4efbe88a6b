"""A generated project, the plain script that does its tasks, and what a command costs in it."""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.errors import BenchmarkError
from bench.speed.commands import WAGGLE
from bench.speed.fixtures import run_git

WAIT_S_MAX = 600
_PR_SET_CHILD_SUBREAPER = 36
AGENT = """\
n=$(head -n 1 | tr -cd 0-9)
echo "agent-$n $(date +%s.%N)" >> {events}
sleep {seconds}
printf 'def value():\\n    return %s\\n' "$n" > app/feature_$n.py
cat > tests/test_feature_$n.py <<END
import unittest
from app.feature_$n import value
class Feature(unittest.TestCase):
    def test_value(self):
        self.assertEqual(value(), $n)
END
"""
RECORDER = """\
import atexit, time
def record(event):
    with open("{events}", "a") as file:
        print(event, time.time(), file=file)
record("tests-started")
atexit.register(record, "tests-ended")
"""
SCRIPT = """\
tree=../tree-$1
flock ../lock git worktree add -q -b task-$1 $tree main
(cd $tree; echo $1 | sh agent.sh; {test}; sleep {review_s}; git add -A; git commit -qm "Task $1")
flock ../lock git merge -q --no-edit task-$1
flock ../lock git worktree remove --force $tree
flock ../lock git branch -qd task-$1
"""
"""Does one task without waggle: the agent, the tests and the review in turn."""


@dataclass(frozen=True)
class Cost:
    """What a command and all its descendants used."""

    elapsed_s: float
    cpu_s: float
    peak_mib: float
    """The memory of the largest process."""


@dataclass(kw_only=True)
class PaceProject:
    """A repository below `root`, with its own home directory."""

    root: Path
    files: int = 30
    agent_s: float = 0
    suite_s: float = 0
    review_s: float = 0
    test: str = "python -m unittest discover -s tests -t ."
    tasks: int = 0
    """How many have been added."""

    def __post_init__(self) -> None:
        self.repo = self.root / "repo"
        self.events = self.root / "marks/events"
        self.output = self.root / "output"
        self.env = {
            "HOME": str(self.root / "home"),
            "PATH": f"{Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin",
            "LANG": "C.UTF-8",
            "WAGGLE_KEEP_AWAKE": "0",
            "WAGGLE_WRITABLE": str(self.events.parent),
        }
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)  # so that orphans count too
        for name in ("repo", "home", "marks"):
            (self.root / name).mkdir(parents=True)
        (self.root / "home/.gitconfig").write_text("[user]\nname = A\nemail = a@example.invalid\n")
        (self.root / "script.sh").write_text(SCRIPT.format(test=self.test, review_s=self.review_s))
        self.events.touch()
        with (self.root / "import").open("w") as stream:
            stream.write("commit refs/heads/main\ncommitter A <a> 1700000000 +0000\ndata 0\n")
            for path, text in self._generate_files():
                stream.write(f"M 100644 inline {path}\ndata {len(text)}\n{text}\n")
        self.run_shell("git init -q -b main; git fast-import < ../import; git reset --hard")
        # Git reads files again while they are as new as the index.
        self.run_shell("git clone . ../plain; sleep 1.1; git status; git -C ../plain status")
        self.run_waggle("init")

    def _generate_files(self) -> Iterator[tuple[str, str]]:
        yield ".gitignore", "__pycache__/\n"
        yield "app/__init__.py", ""
        yield "agent.sh", AGENT.format(events=self.events, seconds=self.agent_s)
        yield "tests/__init__.py", RECORDER.format(events=self.events)
        for n in range(self.files):
            functions = (f"def f{k}(x):\n    return x + {n} * {k}\n\n\n" for k in range(25))
            yield f"app/p{n // 900}/q{n // 30 % 30}/m{n}.py", "".join(functions)
        head = "import time, unittest\nfrom app.p0.q0.m0 import f1\nclass Old(unittest.TestCase):\n"
        case = "    def test_{0}(self):\n        self.assertEqual(f1({0}), {0})\n"
        yield "tests/test_old.py", head + "".join(map(case.format, range(20)))
        if self.suite_s:
            wait = f"    def test_wait(self):\n        time.sleep({self.suite_s})\n"
            yield "tests/test_wait.py", head + wait

    def _start(self, *argv: str, output: Path) -> subprocess.Popen[bytes]:
        with output.open("w") as log:
            return subprocess.Popen(
                argv, cwd=self.repo, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def run(self, *argv: str) -> None:
        """Run a command without measuring it. It writes to `output`."""
        self._require_success(self._start(*argv, output=self.output))

    def run_waggle(self, *arguments: str) -> None:
        """Run a waggle command without measuring it."""
        self.run(str(WAGGLE), *arguments)

    def run_shell(self, script: str) -> None:
        """Run a shell script without measuring it."""
        self.run("sh", "-ec", script)

    def _require_success(self, process: subprocess.Popen[bytes]) -> None:
        if process.wait():
            raise BenchmarkError(f"{process.args!r} failed:\n{self.output.read_text()[-2000:]}")

    def measure(self, *argv: str) -> Cost:
        """Return the cost of a command. Nothing else may be running."""
        started_s = time.monotonic()
        process = self._start(*argv, output=self.output)
        _, status, usage = os.wait4(process.pid, 0)
        elapsed_s = time.monotonic() - started_s
        process.returncode = os.waitstatus_to_exitcode(status)
        self._require_success(process)
        cpu_s = usage.ru_utime + usage.ru_stime + _wait_for_orphans()
        return Cost(elapsed_s, cpu_s, usage.ru_maxrss / 1024)

    def measure_script(self, count: int, slots: int = 1) -> Cost:
        """Do `count` tasks in a clone. Work that was done side by side is tested together."""
        script = f"cd ../plain; seq {count} | xargs -n 1 -P {slots} sh -e ../script.sh"
        return self.measure("sh", "-ec", f"{script}; {self.test}" if slots > 1 else script)

    def add_tasks(self, count: int, *, is_chain: bool = False) -> None:
        """Queue `count` tasks. In a chain, each depends on the one before."""
        depends: list[str] = []
        for _ in range(count):
            self.tasks += 1
            self.run_waggle("task", "add", f"Add feature {self.tasks}", "--json", *depends)
            if is_chain:
                depends = ["--depends", json.loads(self.output.read_text())["task"]["id"]]

    def _build_work_command(self, *options: str) -> tuple[str, ...]:
        if self.review_s:
            reviewer = f"sh -c 'cat >/dev/null; sleep {self.review_s}; echo APPROVE'"
            options += ("--reviewer", reviewer)
        return (str(WAGGLE), "work", "--agent", "sh agent.sh", "--test", self.test, *options)

    def measure_worker(self, *options: str) -> Cost:
        """Return the cost of a worker, which has to finish every task."""
        cost = self.measure(*self._build_work_command(*options))
        branch = "main" if "--land" in options else "waggle/next"
        merged = run_git(self.repo, "ls-tree", "--name-only", branch, "app/").count("feature_")
        if merged != self.tasks:
            raise BenchmarkError(f"{merged} of {self.tasks} tasks:\n{self.output.read_text()}")
        return cost

    @contextlib.contextmanager
    def keep_worker_running(self) -> Iterator[RunningWorker]:
        """Run a worker with two slots until the block ends."""
        log = self.root / "worker.log"
        command = self._build_work_command("--until", "stopped", "--jobs", "2", "--verbose")
        worker = RunningWorker(self._start(*command, output=log), log)
        try:
            yield worker
            worker.require_alive()
        finally:
            worker.process.send_signal(signal.SIGTERM)
            worker.process.wait()
            _wait_for_orphans()

    def list_times(self, event: str) -> list[float]:
        """Return the Unix times at which agents or tests recorded `event`."""
        rows = map(str.split, self.events.read_text().splitlines())
        return [float(at) for name, at in rows if name == event]


@dataclass(frozen=True)
class RunningWorker:
    """A worker that runs until it is stopped."""

    process: subprocess.Popen[bytes]
    log: Path

    def require_alive(self) -> None:
        """Raise BenchmarkError if the worker has exited."""
        if self.process.poll() is not None:
            raise BenchmarkError(f"the worker exited:\n{self.log.read_text()[-2000:]}")

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Wait until `condition` holds, or raise BenchmarkError."""
        deadline_s = time.monotonic() + WAIT_S_MAX
        while not condition():
            self.require_alive()
            if time.monotonic() > deadline_s:
                raise BenchmarkError(f"the worker is stuck:\n{self.log.read_text()[-2000:]}")
            time.sleep(0.1)

    def read_cpu_s(self) -> float:
        """Return the CPU time of the worker and of its finished children."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def _wait_for_orphans() -> float:
    """Wait for the processes that outlived their parents, and return their CPU time."""
    cpu_s = 0.0
    with contextlib.suppress(ChildProcessError):  # none is left
        while True:
            usage = os.wait4(-1, 0)[2]
            cpu_s += usage.ru_utime + usage.ru_stime
    return cpu_s
