"""Shared by the race and interface tests: a project, agents, and the command as users run it."""

from __future__ import annotations

import contextlib
import io
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import psutil
import pytest

from waggle.__main__ import main
from waggle.base.git.locate import find_repository
from waggle.base.utils import sqlite
from waggle.core.log.journal.config import update_config
from waggle.core.log.space import LocalSpace
from waggle.interfaces import system
from waggle.interfaces.cli.main import run_command_line
from waggle.interfaces.registry import REGISTRY, is_package_present

WAIT_TIMEOUT_S = 90.0
"""The time limit for an expected event, far more than a loaded machine needs."""
PAUSE_PER_CHECK = 9
"""How many times longer than the check of a condition the pause after it lasts."""
PAUSE_S_MIN, PAUSE_S_MAX = 0.01, 0.5
BUG = "def add(a, b):\n    return a - b\n"
FIX = "def add(a, b):\n    return a + b\n"
TEST_SOURCE = "import calc\n\nassert calc.add(1, 2) == 3\n"
PYTHON = f"{shlex.quote(sys.executable)} -S"
TEST = f"PYTHONPATH=. {PYTHON} tests/calc_exam.py"
"""Runs the project's test without pytest, in about 20 ms."""


class CommandOutcome:
    """The exit status and output of a finished command."""

    def __init__(self, status: int, out: str, err: str) -> None:
        self.status = status
        self.out = out
        self.err = err

    def __repr__(self) -> str:
        return f"exit {self.status}\n--- out\n{self.out}\n--- err\n{self.err}"

    @property
    def object(self) -> dict[str, Any]:
        """The single object that `--json` printed."""
        (line,) = self.out.splitlines()
        parsed: dict[str, Any] = json.loads(line)
        return parsed

    @property
    def lines(self) -> list[dict[str, Any]]:
        """A race's JSON lines."""
        return [json.loads(line) for line in self.out.splitlines()]

    @property
    def events(self) -> list[dict[str, Any]]:
        """A race's events, without the result at the end."""
        return self.lines[:-1]

    @property
    def result(self) -> dict[str, Any]:
        """The race's final JSON object."""
        assert self.out, self
        return self.lines[-1]

    def get_run(self, slot: int = 1) -> dict[str, Any]:
        """Return the outcome of the race's run in `slot`."""
        return next(run for run in self.result["runs"] if run["slot"] == slot)


class Workspace:
    """A repository with a bug, a directory of agents next to it, and a user's environment."""

    def __init__(self, directory: Path, name: str = "project") -> None:
        self.directory = directory
        self.repo_root = directory / name
        self.agents = directory / "agents"
        self.marks = directory / "marks"
        self.worktrees = directory / "worktrees"
        self.env = {
            **{key: text for key, text in os.environ.items() if not key.startswith("WAGGLE_")},
            "USER": "tester",
            "WAGGLE_KEEP_AWAKE": "0",
            "WAGGLE_WORKTREES": str(self.worktrees),
            "WAGGLE_WRITABLE": str(self.marks),
            "WAGGLE_READABLE": str(self.agents),
            "PYTHONDONTWRITEBYTECODE": "1",
            "PYTEST_ADDOPTS": "-p no:unraisableexception",  # its garbage collections are slow
        }
        self._started: list[subprocess.Popen[str]] = []
        for subdir in (self.repo_root, self.agents, self.marks):
            subdir.mkdir(parents=True)
        self.git("init", "-q", "-b", "main")
        self.commit({"calc.py": BUG, "tests/calc_exam.py": TEST_SOURCE, ".gitignore": "*.tmp\n"})

    def close(self) -> None:
        """Kill any processes that a failed test left running."""
        for process in self._started:
            if process.poll() is None:
                process.kill()
            process.communicate()

    # --- The project -----------------------------------------------------------------------------

    def git(self, *args: str, cwd: Path | None = None) -> str:
        """Run git as the user."""
        completed = subprocess.run(
            ["git", *args], cwd=cwd or self.repo_root, capture_output=True, text=True, check=False
        )
        assert completed.returncode == 0, f"git {args}: {completed.stderr}"
        return completed.stdout.rstrip("\n")

    def write(self, files: Mapping[str, str]) -> None:
        """Write files into the user's working tree."""
        for path, text in files.items():
            full_path = self.repo_root / path
            full_path.parent.mkdir(parents=True, exist_ok=True)
            full_path.write_text(text)

    def commit(self, files: Mapping[str, str]) -> str:
        """Commit files as the user and return the commit."""
        self.write(files)
        self.git("add", "-A")
        self.git("commit", "-q", "-m", "work")
        return self.git("rev-parse", "HEAD")

    # --- Agents ----------------------------------------------------------------------------------

    def write_agent(self, name: str, text: str) -> str:
        """Write an agent as a Python script and return its command line."""
        path = self.agents / f"{name}.py"
        path.write_text(text)
        return f"{PYTHON} {shlex.quote(str(path))}"

    def write_fixer(self, name: str = "fixer") -> str:
        """Write an agent that fixes the bug and return its command line."""
        return self.write_agent(name, f"open('calc.py', 'w').write({FIX!r})\n")

    def is_agent_running(self, name: str) -> bool:
        """Return whether an agent is running, by its script: its PID differs in a sandbox."""
        script = str(self.agents / f"{name}.py")
        return any(
            script in (process.info["cmdline"] or ())
            for process in psutil.process_iter(("cmdline",))
        )

    def mark_script(self, name: str) -> str:
        """Return Python code that appends a line to the mark `name`, outside every worktree."""
        return f"open({str(self.marks / name)!r}, 'a').write('x\\n')\n"

    def pid_script(self, name: str) -> str:
        """Return Python code that atomically writes its process ID to the mark `name`."""
        path = str(self.marks / name)
        return (
            f"import os\nopen({path!r} + '.part', 'w').write(str(os.getpid()))\n"
            f"os.rename({path!r} + '.part', {path!r})\n"
        )

    def count_marks(self, name: str) -> int:
        """Return how often the mark `name` was written."""
        path = self.marks / name
        return len(path.read_text().splitlines()) if path.exists() else 0

    def wait_script(self, name: str) -> str:
        """Return Python code that waits until the test calls `unblock(name)`."""
        return (
            "import os, time\n"
            f"for _ in range({int(WAIT_TIMEOUT_S * 100)}):\n"
            f"    if os.path.exists({str(self.marks / name)!r}):\n"
            "        break\n"
            "    time.sleep(0.01)\n"
            "else:\n"
            "    raise SystemExit(99)\n"
        )

    def write_script(self, path: str, text: str) -> str:
        """Return Python code that writes a file atomically, so no checkpoint sees it empty."""
        return (
            "import os\n"
            f"with open('ignored.tmp', 'w') as file: file.write({text!r})\n"
            f"os.replace('ignored.tmp', {path!r})\n"
        )

    def unblock(self, name: str) -> None:
        """Let the agents that wait for `name` continue."""
        (self.marks / name).touch()

    # --- The command -----------------------------------------------------------------------------

    def waggle(
        self,
        *args: str,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        stdin: str = "",
    ) -> CommandOutcome:
        """Run `waggle` as a user does."""
        return self.run_in_subprocess(*args, cwd=cwd, env=env, stdin=stdin)

    def run_in_subprocess(
        self,
        *args: str,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        stdin: str = "",
    ) -> CommandOutcome:
        """Run `waggle` in a process of its own, also if other commands run in-process."""
        completed = subprocess.run(
            [sys.executable, "-m", "waggle", *args],
            cwd=cwd or self.repo_root,
            env={**self.env, **(env or {})},
            input=stdin,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )
        return CommandOutcome(completed.returncode, completed.stdout, completed.stderr)

    def json(
        self,
        *args: str,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        status: int = 0,
    ) -> dict[str, Any]:
        """Run `waggle ... --json`, which must not report an error, and return its object."""
        outcome = self.waggle(*args, "--json", cwd=cwd, env=env)
        assert outcome.status == status, outcome
        assert outcome.object["ok"] is True, outcome
        return outcome.object

    def expect_error(
        self, *args: str, cwd: Path | None = None, env: Mapping[str, str] | None = None
    ) -> tuple[int, dict[str, Any]]:
        """Run `waggle ... --json`, which must fail, and return its exit status and error.

        A race's events before the error are skipped.
        """
        outcome = self.waggle(*args, "--json", cwd=cwd, env=env)
        assert outcome.result["ok"] is False, outcome
        assert "Traceback" not in outcome.err, outcome
        return outcome.status, outcome.result["error"]

    def choose_origin(self, *clones: Path) -> None:
        """Choose `origin` as the log's remote in each of `clones`, or else in the project."""
        for clone in clones or (self.repo_root,):
            self.json("init", "--remote", "origin", cwd=clone)

    def choose_only(self, *remotes: str, cwd: Path | None = None) -> None:
        """Replace the log's remotes, as a user does in the settings."""
        update_config(str((cwd or self.repo_root) / ".git/waggle"), remotes=remotes)

    def remove_origin(self, clone: Path | None = None) -> None:
        """Leave `clone`, or else the project, without any remote."""
        self.git("remote", "remove", "origin", cwd=clone)
        self.choose_only(cwd=clone)

    def race(self, *args: str, cwd: Path | None = None, status: int = 0) -> CommandOutcome:
        """Run a race with `--json`, and check its exit status."""
        argv = ("race", "make the test pass", *args, "--json")
        outcome = self.waggle(*argv, cwd=cwd)
        assert outcome.status == status, outcome
        assert outcome.result["ok"] is True, outcome
        return outcome

    def start(self, *args: str, cwd: Path | None = None, group: bool = False) -> RunningCommand:
        """Start `waggle ... --json` to follow its events; with `group`, as a terminal job."""
        process = subprocess.Popen(
            [sys.executable, "-m", "waggle", *args, "--json"],
            cwd=cwd or self.repo_root,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=group,
        )
        self._started.append(process)
        return RunningCommand(process)

    # --- Stored data -----------------------------------------------------------------------------

    def space(self) -> LocalSpace:
        """Open the store directly, for entries that no command writes."""
        return LocalSpace(
            find_repository(str(self.repo_root), {}), "main", REGISTRY, system.create_runtime()
        )

    def entries(self, kind: str) -> list[dict[str, Any]]:
        """Return the log entries of one kind, oldest first."""
        log_entries = self.json("log", "--limit", "0")["entries"]
        return [
            json.loads(entry["line"]) for entry in reversed(log_entries) if entry["kind"] == kind
        ]

    def refs(self, prefix: str) -> dict[str, str]:
        """Return the object ID of each ref under `prefix`."""
        rows = self.git("for-each-ref", "--format=%(refname) %(objectname)", prefix).splitlines()
        return dict(row.split(" ", 1) for row in rows)

    def content(self, commit: str, path: str) -> str:
        """Return the content of `path` in `commit`."""
        return self.git("cat-file", "blob", f"{commit}:{path}")


class InProcessWorkspace(Workspace):
    """A workspace whose commands run in this process, through the program's entry point.

    That saves a third of a second per command. `start` still starts a subprocess. A failed test is
    rerun only once, because further reruns would be more than half of all test runs.
    """

    def __init__(
        self,
        directory: Path,
        monkeypatch: pytest.MonkeyPatch,
        capfd: pytest.CaptureFixture[str],
        name: str = "project",
    ) -> None:
        super().__init__(directory, name)
        self._monkeypatch = monkeypatch
        self._capfd = capfd

    def waggle(
        self,
        *args: str,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        stdin: str = "",
    ) -> CommandOutcome:
        """Run `waggle` in-process. Use `run_in_subprocess` if you need standard input."""
        assert not stdin
        old_handlers = {
            signum: signal.getsignal(signum) for signum in (signal.SIGTERM, signal.SIGHUP)
        }
        with self._monkeypatch.context() as patch:
            patch.chdir(cwd or self.repo_root)
            patch.setattr(sys, "argv", ["waggle", *args])
            if is_package_present("testrunner"):
                patch.setattr("waggle.testrunner.suites.flaky.SELECTED_RERUNS_MAX", 1)
            _remove_fork_guard(patch)
            patch.setattr("waggle.base.utils.debug._logger", None)  # `--verbose` ends with it
            for name in [name for name in os.environ if name.startswith("WAGGLE_")]:
                patch.delenv(name)
            for name, text in {**self.env, **(env or {})}.items():
                patch.setenv(name, text)
            self._capfd.readouterr()
            with pytest.raises(SystemExit) as exit_info:
                main()
        for number, handler in old_handlers.items():
            signal.signal(number, handler)
        captured = self._capfd.readouterr()
        status = exit_info.value.code or 0
        assert isinstance(status, int), status
        return CommandOutcome(status, captured.out, captured.err)


def _remove_fork_guard(patch: pytest.MonkeyPatch) -> None:
    """Give a command the plain connections that it has in a process of its own.

    Another test's import of the Python API has replaced them with slower ones that survive a fork.
    """
    if sqlite._connection_opener is not None:  # noqa: SLF001
        patch.setattr(sqlite, "_connection_opener", None)


def run_json_in_process(directory: Path, *args: str, status: int = 0) -> dict[str, Any]:
    """Run a short command with `--json` in a repository that is no `Workspace`."""
    output = io.BytesIO()
    with (
        io.TextIOWrapper(output, encoding="utf-8", write_through=True) as stdout,
        contextlib.chdir(directory),
        contextlib.redirect_stdout(stdout),
    ):
        outcome = CommandOutcome(
            run_command_line([*args, "--json"]), output.getvalue().decode(), ""
        )
    assert outcome.status == status, outcome
    return outcome.result


class RunningCommand:
    """A command that is still running."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.seen: list[dict[str, Any]] = []

    def iter_events(self) -> Iterator[dict[str, Any]]:
        """Yield the events as they arrive."""
        assert self.process.stdout is not None
        for line in self.process.stdout:
            event = json.loads(line)
            self.seen.append(event)
            yield event

    def wait_for_event(self, event: str, agent: str | None = None) -> dict[str, Any]:
        """Read events until one has this name and, if given, this agent."""
        for row in self.iter_events():
            if row.get("event") == event and agent in {None, row.get("agent")}:
                return row
        raise AssertionError(f"no {event} of {agent}; saw {self.seen}, {self._read_stderr()}")

    def ensure_event(self, event: str, agent: str) -> None:
        """Wait for an event unless it was already seen, since agents run in any order."""
        if not any((row.get("event"), row.get("agent")) == (event, agent) for row in self.seen):
            self.wait_for_event(event, agent)

    def finish(self) -> CommandOutcome:
        """Read the remaining output and return the command's outcome."""
        list(self.iter_events())
        err = self._read_stderr()
        out = "".join(json.dumps(event) + "\n" for event in self.seen)
        return CommandOutcome(self.process.wait(WAIT_TIMEOUT_S), out, err)

    def _read_stderr(self) -> str:
        assert self.process.stderr is not None
        return self.process.stderr.read()


def wait_until(condition: Callable[[], bool], description: str) -> None:
    """Wait until other processes make `condition` true, and fail if they do not."""
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while True:
        started = time.monotonic()
        if condition():
            return
        now = time.monotonic()
        assert now < deadline, f"timed out waiting until: {description}"
        # A condition that runs commands would otherwise take a whole core from those processes.
        pause_s = PAUSE_PER_CHECK * (now - started)
        time.sleep(min(max(pause_s, PAUSE_S_MIN), PAUSE_S_MAX))


def is_alive(pid: int) -> bool:
    """Return whether any thread of a process is running, and so may hold its files and locks."""
    try:
        process = psutil.Process(pid)
        # Linux calls a process a zombie as soon as its first thread has exited.
        return process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1
    except psutil.NoSuchProcess:
        return False


TREE_BOMB_SCRIPT = """blob=$(printf x | git hash-object -w --stdin)
entries=$(for n in 0 1 2 3 4 5 6 7 8 9; do printf '100644 blob %s\\\\t%s\\\\n' $blob $n; done)
for level in 1 2 3 4 5 6 7 8; do
  tree=$(printf "$entries" | git mktree)
  entries=$(for n in 0 1 2 3 4 5 6 7 8 9; do printf '040000 tree %s\\\\t%s\\\\n' $tree $n; done)
done
git -c user.name=a -c user.email=a@b commit-tree -p HEAD -m nested $tree"""
"""Creates a commit of a few KB that has a hundred million files, and prints its ID."""
