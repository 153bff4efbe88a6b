"""Evaluating a variant of the program: which tests pass when its text replaces the files.

The outcome depends only on the variant's text, so it is cached and no variant runs twice. The
budget counts every requested evaluation, including cache hits, so the same seed always leads to the
same search.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import time
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Self

TEST_SECONDS_MIN = 0.1
TEST_SLOWDOWN_MAX = 10.0
WATCH_SLOWDOWN_MAX = 3.0
FIRST_TEST_SECONDS_MAX = 1.0
RUN_SECONDS_MIN = 3.0
RUN_SECONDS_MAX = 30.0
DROPPED_PYTEST_OPTIONS = (
    "-x",
    "--exitfirst",
    "--maxfail",
    "--stepwise",
    "--lf",
    "--ff",
    "--cache-clear",
)

Texts = dict[str, str]


class OutOfBudgetError(Exception):
    """The search has used up its evaluations or its time."""


class NoTestsError(Exception):
    """The test command is unusable or finds no tests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The tests that passed and failed. A test that did not run is in neither set."""

    passed: frozenset[str]
    failed: frozenset[str]


@dataclass(slots=True, kw_only=True)
class Budget:
    """The limits of a search, in wall-clock seconds and in evaluations."""

    seconds: float
    evaluations: int
    spent: int = 0
    started: float = field(default_factory=time.monotonic)

    def spend(self) -> None:
        """Count one evaluation, or raise OutOfBudgetError."""
        if self.spent >= self.evaluations or time.monotonic() - self.started >= self.seconds:
            raise OutOfBudgetError
        self.spent += 1


def split_command(command: str) -> tuple[str, list[str]]:
    """Return the interpreter and the pytest arguments of a test command.

    A bare ``python`` means this interpreter if it has pytest, otherwise the first one on PATH.
    """
    argv = shlex.split(command)
    if argv[1:3] == ["-m", "pytest"]:
        python, arguments = argv[0], argv[3:]
    elif argv and Path(argv[0]).name == "pytest":
        python, arguments = "python", argv[1:]
    else:
        raise NoTestsError(
            f"{command!r} is not supported: use a command of the form 'python -m pytest ...'"
        )
    if python == "python" and find_spec("pytest") is not None:
        python = sys.executable
    filtered = [arg for arg in arguments if arg.partition("=")[0] not in DROPPED_PYTEST_OPTIONS]
    return python, filtered


class Evaluator:
    """Runs the tests on variants in a worker process and caches the outcomes."""

    def __init__(self, command: str, root: Path, sources: list[Path]) -> None:
        self.command, self.root = command, root
        python, arguments = split_command(command)
        self._worker_config = json.dumps(
            {"arguments": arguments, "sources": [str(root / path) for path in sources]}
        )
        self._worker_argv = [
            python,
            str(Path(__file__).with_name("worker.py")),
            self._worker_config,
        ]
        self._outcomes: dict[tuple[frozenset[tuple[str, str]], frozenset[str]], Outcome] = {}
        self._line_traces: dict[frozenset[tuple[str, str]], list[dict[str, Any]]] = {}
        self._test_timeout_s = FIRST_TEST_SECONDS_MAX
        self._hanging_max = sys.maxsize
        self._run_timeout_s = RUN_SECONDS_MAX
        self._worker = self._start_worker([]) if hasattr(os, "fork") else None

    def _start_worker(self, mode: list[str]) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*self._worker_argv, *mode],
            cwd=self.root,
            env=os.environ | {"PYTHONHASHSEED": "0"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            encoding="utf-8",
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._worker is not None:
            self._worker.communicate()

    def _request_run(self, texts: Texts, tests: frozenset[str], watch: str) -> list[dict[str, Any]]:
        request = json.dumps(
            {
                "overlay": {os.path.realpath(self.root / path): texts[path] for path in texts},
                "tests": sorted(tests),
                "watch": watch,
                "limit": self._test_timeout_s * (WATCH_SLOWDOWN_MAX if watch else 1),
                "wall": RUN_SECONDS_MAX if watch else self._run_timeout_s,
                "hanging_max": sys.maxsize if watch else self._hanging_max,
            }
        )
        if self._worker is None:
            return self._run_in_new_worker(request)
        if self._worker.stdin is None or self._worker.stdout is None:
            raise AssertionError
        try:
            self._worker.stdin.write(request + "\n")
            self._worker.stdin.flush()
            response = self._worker.stdout.readline()
        except BrokenPipeError:
            response = ""
        if not response:
            raise NoTestsError(
                f"{self.command!r} failed to start; run it yourself to see the error"
            )
        records: list[dict[str, Any]] = json.loads(response)
        return records

    def _run_in_new_worker(self, request: str) -> list[dict[str, Any]]:
        worker = self._start_worker(["--once"])
        try:
            response, _ = worker.communicate(request + "\n", timeout=RUN_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            worker.kill()
            response, _ = worker.communicate()
        return [json.loads(line) for line in response.splitlines() if line.endswith("}")]

    def run(self, texts: Texts, tests: frozenset[str] = frozenset()) -> Outcome:
        """Return the outcome of `tests`, or of all tests, for the variant `texts`."""
        key = (frozenset(texts.items()), tests)
        if key not in self._outcomes:
            self._outcomes[key] = _build_outcome(self._request_run(texts, tests, ""))
        return self._outcomes[key]

    def trace_tests(self, texts: Texts, kind: str) -> list[dict[str, Any]]:
        """Return the records of a traced run of all tests; see ``watch.py``.

        Only line traces are cached, because a caller that traces calls may be editing the tests.
        """
        if kind != "lines":
            return self._request_run(texts, frozenset(), kind)
        key = frozenset(texts.items())
        if key not in self._line_traces:
            self._line_traces[key] = self._request_run(texts, frozenset(), kind)
        return self._line_traces[key]

    def run_baseline(self, texts: Texts) -> Outcome:
        """Return the outcome before any repair, and derive the time limits from it."""
        key = (frozenset(texts.items()), frozenset[str]())
        if key in self._outcomes:
            return self._outcomes[key]
        records = self._request_run(texts, frozenset(), "")
        outcome = _build_outcome(records)
        if not outcome.passed | outcome.failed:
            raise NoTestsError(f"{self.command!r} found no tests in {self.root}")
        durations = [record["seconds"] for record in records if record["outcome"] == "passed"]
        self._hanging_max = sum(
            record.get("seconds", 0) >= FIRST_TEST_SECONDS_MAX for record in records
        )
        expected = TEST_SLOWDOWN_MAX * sum(durations) + self._hanging_max * FIRST_TEST_SECONDS_MAX
        self._run_timeout_s = min(max(RUN_SECONDS_MIN, expected), RUN_SECONDS_MAX)
        self._test_timeout_s = max(TEST_SECONDS_MIN, TEST_SLOWDOWN_MAX * max(durations, default=0))
        self._outcomes[key] = outcome
        return outcome

    def confirm(self) -> bool:
        """Return whether the original test command passes on the files as they are on disk."""
        python, _ = split_command(self.command)
        argv = shlex.split(self.command)
        argv = [python, *argv[1:]] if argv[0] == "python" else argv
        options = f"{os.environ.get('PYTEST_ADDOPTS', '')} -p no:cacheprovider"
        try:
            completed = subprocess.run(
                argv,
                cwd=self.root,
                env=os.environ | {"PYTHONDONTWRITEBYTECODE": "1", "PYTEST_ADDOPTS": options},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=RUN_SECONDS_MAX,
                check=False,
            )
        except subprocess.TimeoutExpired:
            return False
        return completed.returncode == 0


def _build_outcome(records: list[dict[str, Any]]) -> Outcome:
    failed = frozenset(record["test"] for record in records if record["outcome"] == "failed")
    passed = frozenset(record["test"] for record in records if record["outcome"] == "passed")
    return Outcome(passed=passed - failed, failed=failed)
