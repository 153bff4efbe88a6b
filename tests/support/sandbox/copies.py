"""Running a candidate's tests in copies, as a race without a sandbox does."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.support.sandbox.host import Host

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox.copies import CopyingSandbox, UnconfinedSandbox
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.runs import runner


def open_environment(
    host: Host, backend: type[CopyingSandbox] = UnconfinedSandbox
) -> runner.TestEnvironment:
    """Return what one waggle process uses for all test runs of a race."""
    repository = find_repository(str(host.repo_root), {})
    environ = {name: value for name, value in host.env.items() if name != "WAGGLE_RUN"}
    sandbox = backend(repository, str(host.runs_dir), SandboxPolicy(), environ)
    return runner.TestEnvironment(repository=repository, sandbox=sandbox, environ=environ)


async def start_tests(
    host: Host, env: runner.TestEnvironment, command: str, name: str = "test"
) -> tuple[int, str]:
    """Run `command` on the last commit, and return its exit status and output."""
    plan = runner.TestPlan(base=host.base, commit=host.base, tests=(command,), timeout_s=None)
    (run,) = await runner.run_tests(
        env, plan, f"{host.runs_dir}/{name}", f"{host.directory}/{name}"
    )
    return run.ended.exit, (await asyncio.to_thread(Path(run.log).read_text)).strip()


def run_tests(host: Host, command: str, env: runner.TestEnvironment | None = None) -> str:
    """Run `command` on the last commit, and return its output."""
    return asyncio.run(start_tests(host, env or open_environment(host), command))[1]
