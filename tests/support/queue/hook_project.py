"""A repository in which tests run commit hooks on a change."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.support.sandbox.host import Host

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs import runner
from waggle.workqueue.landing.commit_hooks import (
    HookOutcome,
    HookScope,
    run_commit_hooks,
)

TRAILER = f"Waggle-Result: {'a' * 64}\n"
MESSAGE = f"feat: add b\n\n{TRAILER}"
CHECK_WHITESPACE = "git diff --cached --check"


class Project(Host):
    """A repository with hooks, on which changes are tried."""

    sandboxed = True
    scope = HookScope()

    def add_hook(self, path: str | Path, script: str) -> None:
        self.write({str(path): f"#!/bin/sh\n{script}\n"})
        (self.repo_root / path).chmod(0o755)

    def commit_unchecked(self, files: dict[str, str]) -> None:
        """Move the base to a commit that the hooks have not seen."""
        self.write(files)
        self.git("add", "-A")
        self.git("-c", "core.hooksPath=/dev/null", "commit", "-q", "-m", "work")
        self.base = self.git("rev-parse", "HEAD")

    def make_change(self, files: dict[str, str | None]) -> str:
        self.write({path: text for path, text in files.items() if text is not None})
        for path in (path for path, text in files.items() if text is None):
            (self.repo_root / path).unlink()
        self.git("add", "--", *files)
        commit = self.git("commit-tree", self.git("write-tree"), "-p", self.base, "-m", "change")
        self.git("reset", "-q", "--hard")
        return commit

    def build_test_env(self) -> runner.TestEnvironment:
        repository = find_repository(str(self.repo_root), {})
        self.runs_dir.mkdir(parents=True, exist_ok=True)
        sandbox = backend.select_sandbox(
            repository,
            str(self.runs_dir),
            SandboxPolicy(),
            self.env,
            choice="auto" if self.sandboxed else "none",
        )
        return runner.TestEnvironment(repository=repository, sandbox=sandbox, environ=self.env)

    def try_change(self, files: dict[str, str | None], message: str = MESSAGE) -> HookOutcome:
        commit = self.make_change(files)
        test_env = self.build_test_env()
        directory, log = str(self.runs_dir / "hooks"), str(self.directory / "hooks.log")
        change = (self.base, commit, message)
        return asyncio.run(run_commit_hooks(test_env, *change, directory, log, scope=self.scope))
