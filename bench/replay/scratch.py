"""Scratch repositories: one in which waggle works, and one that runs tests without waggle."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from bench.replay import agent, launcher
from bench.replay.history import BenchmarkError, Commit, FileChange, build_environment, run_git
from bench.replay.results import SuiteRun

EMAIL = "replay@example.org"
TITLE_CHARS_MAX = 80
STOP_TIMEOUT_S = 60
DIRECT_RUN_TIMEOUT_S = 120
TIMEOUT_STATUS = 124


class Settings(Struct, frozen=True, kw_only=True):
    """The project to replay, and how to test it."""

    clone: Path
    test: str
    setup: str | None = None
    jobs: int = 3
    readable: Sequence[str] = ()
    timeout_s: float = 3600
    """The time limit of each waggle command."""


def _clone_at(source: Path, commit: str, path: Path, *options: str) -> None:
    """Create a repository at `path` whose `main` is `commit`, with the objects of `source`."""
    path.mkdir(parents=True)
    run_git(path, "init", "--quiet", "--initial-branch=main", *options)
    objects = run_git(source, "rev-parse", "--path-format=absolute", "--git-path", "objects")
    alternates = path / run_git(path, "rev-parse", "--git-path", "objects/info/alternates")
    alternates.write_text(f"{objects}\n")
    run_git(path, "update-ref", "refs/heads/main", commit)


class ScratchProject:
    """A clone with a remote, with one waggle task for each commit."""

    def __init__(self, settings: Settings, directory: Path, commits: Sequence[Commit]) -> None:
        self.settings = settings
        self.directory = directory
        self.commits = commits
        self.remote = directory / "remote.git"
        self.work_tree = directory / "project"
        self.errors: list[str] = []
        self._plan = directory / "agent" / "plan.json"
        self._starts = directory / "starts" / "starts.txt"

    def create(self, dependencies: Sequence[Sequence[int]]) -> None:
        """Create the repositories, and import the tasks from a Markdown list."""
        _clone_at(self.settings.clone, self.commits[0].parent, self.remote, "--bare")
        # A real transfer, so that the project has no objects from the future.
        run_git(self.directory, "clone", "--quiet", "--no-local", "remote.git", "project")
        run_git(self.work_tree, "config", "user.name", "replay")
        run_git(self.work_tree, "config", "user.email", EMAIL)
        self._plan.parent.mkdir()
        self._plan.write_bytes(msgspec.json.encode(self.commits))
        shutil.copy(agent.__file__, self._plan.parent)
        self._starts.parent.mkdir()
        self._starts.touch()
        task_list = self.directory / "QUEUE.md"
        task_list.write_text(format_task_list(self.commits, dependencies), encoding="utf-8")
        self.read_json("init")
        self.read_json("import", str(task_list))

    def enable_signing(self) -> None:
        """Make git sign and verify commits with a new SSH key."""
        key = self.directory / "signing-key"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        signers = self.directory / "allowed-signers"
        signers.write_text(f"{EMAIL} {key.with_suffix('.pub').read_text()}")
        run_git(self.remote, "config", "gpg.ssh.allowedSignersFile", str(signers))
        run_git(self.work_tree, "config", "gpg.format", "ssh")
        run_git(self.work_tree, "config", "user.signingkey", str(key))
        run_git(self.work_tree, "config", "commit.gpgsign", "true")

    def run_waggle(self, *arguments: str, attempts: int = 0) -> tuple[int, str]:
        """Run a waggle command, append its output to `waggle.log`, and return both results."""
        log_path = self.directory / "waggle.log"
        with log_path.open("ab") as log:
            log.write(f"$ waggle {shlex.join(arguments)}\n".encode())
            log.flush()
            start = log.tell()
            with subprocess.Popen(
                [sys.executable, "-P", launcher.__file__, str(attempts), *arguments],
                cwd=self.work_tree,
                env={**build_environment(), "WAGGLE_WORKTREES": str(self.directory / "worktrees")},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            ) as process:
                status = self._wait_for(process, arguments[0])
        return status, log_path.read_bytes()[start:].decode(errors="replace")

    def _wait_for(self, process: subprocess.Popen[bytes], name: str) -> int:
        try:
            return process.wait(self.settings.timeout_s)
        except subprocess.TimeoutExpired:
            self.errors.append(f"`waggle {name}` was stopped at the time limit")
            return TIMEOUT_STATUS
        finally:
            process.terminate()
            try:
                process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()

    def read_json(self, *arguments: str, attempts: int = 0) -> dict[str, Any]:
        """Run a waggle command that must succeed, and return its JSON result."""
        status, output = self.run_waggle(*arguments, "--json", attempts=attempts)
        objects = [line for line in output.split("\n") if line.startswith("{")]
        if status or not objects:
            raise BenchmarkError(f"`waggle {arguments[0]}` failed: {output[-2000:]}")
        result: dict[str, Any] = json.loads(objects[-1])
        return result

    def run_worker(self, attempts: int = 0) -> None:
        """Run `waggle work` until nothing is left to do."""
        settings = self.settings
        script = self._plan.with_name("agent.py")
        # The sandbox mounts a file that the command line names read-only, so name its directory.
        paths = (script, self._plan, self._starts.parent)
        command = [sys.executable, "-I", "-S", *map(str, paths)]
        readable = [str(self._plan.parent), *settings.readable]
        _, output = self.run_waggle(
            "work", "--no-reviewer", "--no-join", f"--jobs={settings.jobs}",
            f"--agent={shlex.join(command)}", f"--test={settings.test}",
            *([f"--setup={settings.setup}"] if settings.setup else []),
            *(f"--readable={path}" for path in readable), f"--writable={self._starts.parent}",
            attempts=attempts,
        )  # fmt: skip
        if not self.count_starts():
            raise BenchmarkError(f"`waggle work` started no agent: {output[-2000:]}")
        if "Traceback (most recent call last)" in output:
            self.errors.append("`waggle work` printed a traceback")

    def read_tasks(self, attempts: int = 0) -> dict[int, dict[str, Any]]:
        """Return what `waggle next` reports for each task, by the index of its commit."""
        branch = self.read_json("next", attempts=attempts)
        return {
            int(re.findall(r"REPLAY-(\d+)", task["title"])[0]): task
            for task in (*branch["results"], *branch["tasks"])
        }

    def count_starts(self) -> Counter[int]:
        """Count the agent's starts for each commit index."""
        return Counter(map(int, self._starts.read_text().split()))

    def read_suite_runs(self) -> list[SuiteRun]:
        """Return the test runs that waggle has recorded."""
        return [
            msgspec.json.decode(line, type=SuiteRun)
            for path in (self.work_tree / ".git").rglob("test-runs.jsonl")
            for line in path.read_bytes().splitlines()
        ]


def format_task_list(commits: Sequence[Commit], dependencies: Sequence[Sequence[int]]) -> str:
    """Return a Markdown list with one task for each commit, for `waggle import`."""
    lines = []
    for index, (commit, needed) in enumerate(zip(commits, dependencies, strict=True)):
        numbers = ",".join(str(other + 1) for other in needed)
        depends = f" [depends:{numbers}]" if needed else ""
        title = " ".join(re.findall(r"[\w.,:()/'-]+", commit.subject))[:TITLE_CHARS_MAX]
        lines.append(f"- [seq:{index + 1}]{depends} REPLAY-{index} {commit.id[:8]} {title}\n")
    return "".join(lines)


class Checkout:
    """A work tree that runs the project's tests directly, as an oracle independent of waggle."""

    def __init__(self, settings: Settings, path: Path) -> None:
        self.settings = settings
        self.path = path
        self._commit = ""

    def switch_to(self, commit: str) -> tuple[int, str]:
        """Check out `commit` and run the setup command; return its exit status and output."""
        if not self._commit:
            _clone_at(self.settings.clone, commit, self.path)
        self._commit = commit
        self._restore_files()
        return self._run_shell(self.settings.setup or "true")

    def run_tests(self, changes: Iterable[FileChange] = ()) -> tuple[int, str]:
        """Run the tests with `changes` applied; return their exit status and output."""
        changes = list(changes)
        for change in changes:
            agent.write_file(self.path / change.path, change.new, change.mode)
        try:
            return self._run_shell(self.settings.test)
        finally:
            for change in changes:
                (self.path / change.path).unlink(missing_ok=True)
            self._restore_files()

    def _restore_files(self) -> None:
        run_git(self.path, "reset", "--quiet", "--hard", self._commit)

    def _run_shell(self, command: str) -> tuple[int, str]:
        # A mutation can loop forever; `timeout` ends the whole process group.
        process = subprocess.run(
            ["timeout", "--kill-after=5", str(DIRECT_RUN_TIMEOUT_S), "sh", "-c", command],
            cwd=self.path,
            # Python's bytecode cache misses an edit of the same size within the same second.
            env={**build_environment(), "PYTHONDONTWRITEBYTECODE": "1"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        )
        return process.returncode, process.stdout.decode(errors="replace")
