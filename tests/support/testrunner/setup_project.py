"""A project with a setup command, whose commits get their own environments."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.support.sandbox.host import Host

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs import runner
from waggle.testrunner.setup.environments import EnvironmentCache


class Project:
    """A repository with an environment cache, and the setup runs that it announced."""

    def __init__(self, directory: Path) -> None:
        self.host = Host(directory, as_root=True)
        self.base = self.host.commit({"deps.txt": "old\n"})
        self.shared = directory / "shared"
        self.shared.mkdir()
        self.runs: list[str] = []

    def open_cache(self, command: str | None, *, sandbox: bool = True) -> EnvironmentCache:
        host, repository = self.host, find_repository(str(self.host.repo_root), {})
        access = SandboxPolicy(writable=(str(self.shared),))
        selected = backend.select_sandbox(
            repository, str(host.runs_dir), access, host.env, choice="auto" if sandbox else "none"
        )
        env = runner.TestEnvironment(repository=repository, sandbox=selected, environ=host.env)
        directory, logs = str(host.runs_dir / "environments"), str(host.directory / "logs")
        return EnvironmentCache(env, command, directory, logs, self.runs.append)

    def run(self, cache: EnvironmentCache, commit: str, command: str) -> str:
        """Run a command in the commit's environment, and return its output."""
        log = self.host.directory / "test.log"

        async def run_command() -> None:
            env = await cache.prepare(commit)
            tree = await runner.check_out_commit(env, str(self.host.runs_dir / "test"), commit)
            await runner.run_in_sandbox(env, tree, command, str(log), 60)

        asyncio.run(run_command())
        return " ".join(log.read_text().split())
