"""A clone of a repository on a real Gitea, in which tests run waggle as users do."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
from tests.support.forge.gitea import GiteaWorld
from tests.support.race.workspace import InProcessWorkspace

from waggle.forge.tokens import HOST_VARIABLE, TOKEN_VARIABLE
from waggle.isolation.sandbox.forge_tokens import TOKEN_VARIABLES

POLICY = '# The rules of this project\ntests = ["python3 -S check.py"]\n'
STEP_TIMEOUT_S = 800.0
"""Ends a step that hangs just before pytest would, so that the workers' output is shown."""
POLL_INTERVAL_S = 1.0


class RunningWorker:
    """A `waggle work` process whose output goes to a file."""

    def __init__(self, process: subprocess.Popen[str], output: Path) -> None:
        self.process = process
        self._output = output

    def read_output(self) -> str:
        return self._output.read_text()

    def stop(self) -> str:
        """Press Ctrl-C and return all output."""
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait() == 130, self.read_output()
        assert "Traceback" not in self.read_output()
        return self.read_output()


class ForgeProject(InProcessWorkspace):
    """A clone of `world` that has a test command. Its user has the bot's token."""

    def __init__(
        self,
        directory: Path,
        world: GiteaWorld,
        monkeypatch: pytest.MonkeyPatch,
        capfd: pytest.CaptureFixture[str],
    ) -> None:
        super().__init__(directory, monkeypatch, capfd)
        self.world = world
        self._workers: list[RunningWorker] = []
        for name in (*TOKEN_VARIABLES, HOST_VARIABLE):
            self.env.pop(name, None)
            monkeypatch.delenv(name, raising=False)
        self.env[TOKEN_VARIABLE] = world.get_token()
        self.git("remote", "add", "origin", world.clone_url)
        world.push_commit("main", "check.py", "import os\nassert not os.path.exists('broken')\n")
        self.push_policy(POLICY)
        self.choose_origin()

    def push_policy(self, text: str) -> None:
        """Commit `.waggle.toml` to the protected branch as the owner, and check that out."""
        self.world.push_commit("main", ".waggle.toml", text)
        self.git("fetch", "-q", "origin", "main")
        self.git("reset", "-q", "--hard", "origin/main")

    def activate_forge(self, *options: str) -> None:
        """Run `forge init`, and put its settings on the protected branch with a short interval."""
        self.json("forge", "init", *options)
        self.push_policy(f"{(self.repo_root / '.waggle.toml').read_text()}poll_seconds = 3\n")

    def add_trusted_device(self) -> Path:
        """Return a second clone. The two devices trust each other.

        They exchange logs through a remote of their own, because each push starts Gitea's large
        program several times as a hook. Tests with one device keep the log on Gitea.
        """
        other, logs = self.directory / "other", str(self.directory / "logs.git")
        self.git("clone", "-q", self.world.clone_url, str(other))
        self.git("clone", "-q", "--bare", str(other), logs)
        for clone in (self.repo_root, other):
            self.json("init", cwd=clone)
            self.choose_only(logs, cwd=clone)
        for here, there in ((self.repo_root, other), (other, self.repo_root)):
            device = self.json("init", cwd=there)["replica"]
            self.json("members", "trust", device, "--reason", "a colleague", cwd=here)
            self.json("sync", cwd=here)
        return other

    def read_remote_file(self, revision: str, path: str) -> str:
        """Return a file on the forge, without fetching into a device."""
        prefix = f"/repos/{self.world.location.repository}"
        response = self.world.server.request("owner", "GET", f"{prefix}/raw/{path}?ref={revision}")
        return response.raise_for_status().text

    def start_worker(self, agent: str, cwd: Path) -> RunningWorker:
        """Start a worker that runs until it is stopped."""
        output = self.directory / f"worker-{len(self._workers)}.log"
        arguments = ["work", "--agent", agent, "--until", "stopped", "--no-join"]
        with output.open("w") as file:
            process = subprocess.Popen(
                [sys.executable, "-m", "waggle", *arguments],
                cwd=cwd,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                text=True,
            )
        self._started.append(process)
        self._workers.append(RunningWorker(process, output))
        return self._workers[-1]

    def wait_for_workers(self, condition: Callable[[], object], description: str) -> None:
        """Wait until `condition` is true. Fail with the workers' output if one of them exits."""
        deadline = time.monotonic() + STEP_TIMEOUT_S
        while not condition():
            has_exited = any(worker.process.poll() is not None for worker in self._workers)
            if has_exited or time.monotonic() > deadline:
                output = "\n---\n".join(worker.read_output() for worker in self._workers)
                pytest.fail(f"gave up waiting until {description}:\n{output}", pytrace=False)
            time.sleep(POLL_INTERVAL_S)

    def find_stored_copies(self, secret: str, devices: Sequence[Path]) -> list[str]:
        """Return the files of waggle's stores, and the git repositories, that contain `secret`."""
        directories = [self.worktrees, *(device / ".git" / "waggle" for device in devices)]
        found = [
            str(path)
            for directory in directories
            for path in directory.rglob("*")
            if path.is_file() and secret.encode() in path.read_bytes()
        ]
        for device in devices:
            command = ["git", "cat-file", "--batch-all-objects", "--batch"]
            objects = subprocess.run(command, cwd=device, capture_output=True, check=True).stdout
            found += [str(device)] if secret.encode() in objects else []
        return found


@pytest.fixture
def forge_project(
    tmp_path: Path,
    gitea_world: GiteaWorld,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> Iterator[ForgeProject]:
    project = ForgeProject(tmp_path, gitea_world, monkeypatch, capfd)
    yield project
    project.close()
