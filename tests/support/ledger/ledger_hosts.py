"""Hosts for ledgers in tests: real git servers and a real etcd member, on loopback."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.conftest import git
from tests.support.ledger.servers import run_server
from tests.support.ports import reserve_port

from waggle.base.git.locate import find_repository
from waggle.core.ledger import factory
from waggle.core.ledger.base import Ledger
from waggle.core.log.space import LocalSpace, Runtime
from waggle.core.log.store_creation import initialize_store
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import now_ms

SSH = '#!/bin/sh\nexec sh -c "$2"\n'
"""A stand-in for ssh that runs the command on this machine."""


@contextmanager
def serve_git_daemon(directory: Path) -> Iterator[str]:
    """Serve the repositories in a directory with `git daemon`, and yield their address."""
    port = reserve_port()
    argv = (
        "git", "daemon", "--verbose", "--export-all", "--enable=receive-pack", "--reuseaddr",
        "--listen=127.0.0.1", f"--port={port}", f"--base-path={directory}", str(directory),
    )  # fmt: skip
    with run_server(argv, "Ready to rumble"):
        yield f"git://127.0.0.1:{port}"


def create_hub(path: Path, **hooks: str) -> Path:
    """Create a bare repository with the given shell scripts as hooks."""
    subprocess.run(["git", "init", "-q", "--bare", str(path)], check=True)
    for name, script in hooks.items():
        file = path / "hooks" / name.replace("_", "-")
        file.parent.mkdir(exist_ok=True)
        file.write_text(f"#!/bin/sh\n{script}\n")
        file.chmod(0o755)
    return path


class Device:
    """A repository with a store, and its view of the ledger."""

    def __init__(self, directory: Path, url: str = "", clock: Callable[[], int] = now_ms) -> None:
        self.directory = directory
        self._runtime = Runtime(now_ms=clock, entropy=os.urandom)
        if not directory.exists():
            self._create_repository(url)
        self.space = self.open()

    def _create_repository(self, url: str) -> None:
        directory = self.directory
        directory.mkdir(parents=True)
        git(directory, "init", "-q")
        # This commit identifies the project: it is equal on a test's devices and differs between
        # tests.
        git(directory, "commit", "-q", "--allow-empty", "-m", str(directory.parent))
        if url:
            git(directory, "remote", "add", "origin", url)
        ssh = directory / ".git" / "ssh"
        ssh.write_text(SSH)
        ssh.chmod(0o755)
        git(directory, "config", "ssh.variant", "simple")
        git(directory, "config", "core.sshCommand", str(ssh))
        initialize_store(find_repository(str(directory), {}), self._runtime)

    def open(self) -> LocalSpace:
        return LocalSpace(
            find_repository(str(self.directory), os.environ), "main", REGISTRY, self._runtime
        )

    @property
    def ledger(self) -> Ledger:
        """The ledger according to the current settings."""
        return factory.open_ledger(self.space)
