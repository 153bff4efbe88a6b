"""A fixture that runs a test with each sandbox backend."""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest
from msgspec import structs
from tests.support.sandbox.host import Host
from tests.support.sandbox.seatbelt import provide_sandbox_exec

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.base import BackendName, Capabilities, Sandbox
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.worktree import capture, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree


class Subject:
    """One backend on a user's machine."""

    def __init__(self, host: Host, name: BackendName) -> None:
        self.host = host
        self.repository = find_repository(str(host.repo_root), {})
        self.sandbox: Sandbox = backend.select_sandbox(
            self.repository, str(host.runs_dir), SandboxPolicy(), host.env, choice=name
        )
        self.capabilities: Capabilities = self.sandbox.capabilities

    def grant(self, **changes: tuple[str, ...]) -> None:
        """Change the policy for later runs."""
        self.sandbox = self.sandbox.with_policy(structs.replace(self.sandbox.policy, **changes))

    def check_out(self, name: str = "one") -> Worktree:
        """Return the run `name`, which is created on first use."""
        directory, base = str(self.host.runs_dir / "race" / name), self.host.base
        tree = run_dirs.reopen_worktree(directory, base) or run_dirs.create_worktree(
            self.repository, directory, base
        )
        self.sandbox.provision_worktree(tree)
        return tree

    def run(
        self, script: str, name: str = "one", *, network: bool = True, broker: str | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a shell script as an agent, or without `network` as a test."""
        return self.run_in(self.check_out(name), script, network=network, broker=broker)

    def run_in(
        self, tree: Worktree, script: str, *, network: bool = True, broker: str | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a shell script in the provisioned `tree`."""
        start = self.sandbox.wrap_command(
            tree,
            ("sh", "-s"),  # a script in an argument would have the project's path rewritten
            self.host.env,
            network=network,
            broker_socket=broker,
            is_key_allowed=lambda variable: variable == "MODEL_API_KEY",
        )
        return subprocess.run(
            start.argv,
            cwd=start.cwd,
            env=start.env,
            input=script,
            capture_output=True,
            text=True,
            check=False,
        )

    def read_files(self, paths: Sequence[Path], *, network: bool = True) -> str:
        """Return what a run can read of `paths`."""
        completed = self.run(f"cat {shlex.join(map(str, paths))}; echo end", network=network)
        assert completed.stdout.endswith("end\n"), completed
        return completed.stdout.removesuffix("end\n")

    def list_changes(self) -> list[str]:
        """Return the paths that the run's candidate would change."""
        tree = capture.capture_tree(self.repository, self.check_out())
        return self.host.git("diff", "--name-only", self.host.base, tree).split()


@pytest.fixture(params=list(backend.BACKENDS))
def subject(request: pytest.FixtureRequest, tmp_path: Path) -> Subject:
    if request.param == "bubblewrap" and sys.platform != "linux":
        pytest.skip("bubblewrap requires Linux")
    host = Host(tmp_path, as_root=True)
    host.write({"build/out.txt": "built\n"})
    if request.param == "seatbelt":
        host.env = provide_sandbox_exec(tmp_path / "tools", host.env)
    return Subject(host, request.param)
