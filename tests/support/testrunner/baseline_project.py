"""A project whose baseline and changes are tested with real test runs."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import cast

from tests.support.sandbox.host import Host

from waggle.base.git.locate import find_repository
from waggle.core.log.space import LocalSpace
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.settings import TestSettings as Settings
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.testrunner.suites import visibility
from waggle.testrunner.suites.baseline_check import check_baseline
from waggle.testrunner.suites.note_cache import TIMINGS
from waggle.testrunner.suites.suite_runner import SuiteRunner

UNITTEST = Settings(commands=("python3 -B -m unittest",))


def write_tests(module: str = "cart", **bodies: str) -> str:
    bodies = {"total": f"self.assertEqual({module}.TOTAL, 5)", **bodies}
    methods = "".join(f"    def test_{name}(self): {body}\n" for name, body in bodies.items())
    return f"import socket, unittest, {module}\nclass T(unittest.TestCase):\n{methods}"


class Project:
    """A repository with one module, and the runner of its tests."""

    def __init__(self, directory: Path) -> None:
        self.host = Host(directory, as_root=True)
        self.commit = ""

    def open_runner(self, files: Mapping[str, str], settings: Settings = UNITTEST) -> SuiteRunner:
        host = self.host
        if files:
            self.commit = host.commit({".gitignore": "dist\n", "cart.py": "TOTAL = 5\n", **files})
        repository = find_repository(str(host.repo_root), {})
        sandbox = backend.select_sandbox(repository, str(host.runs_dir), SandboxPolicy(), host.env)
        env = runner.TestEnvironment(repository=repository, sandbox=sandbox, environ=host.env)
        notes = host.directory / "notes"
        environments = EnvironmentCache(env, settings.setup, str(host.runs_dir), str(notes))
        space = SimpleNamespace(
            repository=repository,
            store_dir=str(notes),
            get_run_path=lambda *names: str(notes.joinpath(*names)),
        )
        return SuiteRunner(cast("LocalSpace", space), environments, settings, str(host.runs_dir))

    def check(self, suite_runner: SuiteRunner, *, in_queue: bool = True) -> str:
        checked = check_baseline(suite_runner, self.commit, excuses_failures=in_queue)
        return "\n".join(asyncio.run(checked).warnings)

    def check_change(self, suite_runner: SuiteRunner, path: str) -> visibility.Visibility:
        async def check() -> visibility.Visibility:
            suite = (await suite_runner.test_commit(self.commit, "own")).suite
            return await visibility.check_change_was_seen(suite_runner, self.commit, suite, [path])

        return asyncio.run(check())

    def write_old_build(self) -> None:
        (self.host.repo_root / "dist").mkdir()
        (self.host.repo_root / "dist/built.py").write_text("TOTAL = 5\n")

    def count_runs(self) -> int:
        return len(self.host.directory.joinpath("notes", *TIMINGS).read_text().splitlines())
