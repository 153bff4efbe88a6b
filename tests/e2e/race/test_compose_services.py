"""The example of docs/how-to/test-an-application.md, with real Compose on a private Podman."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.race.workspace import TEST, WAIT_TIMEOUT_S, Workspace, wait_until

PAGE = Path(__file__).parents[3] / "docs/how-to/test-an-application.md"
IMAGE = "localhost/waggle-test-redis"
TOOLS = ("podman", "runc", "docker-compose", "redis-server", "redis-cli", "iptables", "ip", "bwrap")
pytestmark = pytest.mark.skipif(
    os.getuid() != 0 or not all(map(shutil.which, TOOLS)),
    reason=f"needs root and {', '.join(TOOLS)}",
)


class Engine:
    """A Podman service with its own socket, storage and network namespace."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.socket = directory / "podman.sock"
        settings = directory / "containers.conf"
        # Podman's default limits can exceed those of a container that CI itself runs in.
        settings.write_text(
            '[containers]\ndefault_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]'
        )
        self.environ = {**os.environ, "CONTAINERS_CONF": str(settings)}
        self.podman = [
            "podman", "--runtime=runc", "--storage-driver=vfs", "--cgroup-manager=cgroupfs",
            "--events-backend=file", f"--root={directory}/root", f"--runroot={directory}/run",
            f"--tmpdir={directory}/state", f"--network-config-dir={directory}/networks",
        ]  # fmt: skip
        serve = [*self.podman, "system", "service", "--time=0", f"unix://{self.socket}"]
        self.service = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "-", *serve],
            env=self.environ,
        )

    def run(self, *argv: str, cwd: Path | None = None, env: dict[str, str] | None = None) -> str:
        """Run a command in the engine's network, and return its output."""
        done = subprocess.run(
            ["nsenter", f"--net=/proc/{self.service.pid}/ns/net", *argv],
            cwd=cwd,
            env=env or self.environ,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def import_redis(self) -> None:
        """Build an image from this machine's Redis and its libraries."""
        server, archive = shutil.which("redis-server") or "", self.directory / "image.tar"
        with tarfile.open(archive, "w", dereference=True) as image:
            # Without its cache, the loader finds only the libraries in the standard directories.
            for path in (server, "/etc/ld.so.cache", *re.findall(r"/\S+", self.run("ldd", server))):
                image.add(path)
        command = f'CMD ["{server}", "--protected-mode", "no"]'
        self.run(*self.podman, "import", "--change", command, str(archive), IMAGE)


@pytest.fixture
def engine() -> Iterator[Engine]:
    with tempfile.TemporaryDirectory() as directory:  # the path of a socket must be short
        started = Engine(Path(directory))
        try:
            wait_until(started.socket.exists, "Podman listens")
            started.import_redis()
            yield started
            started.run(*started.podman, "rm", "--all", "--force", "--time=0")
        finally:
            started.service.terminate()
            started.service.wait()


@pytest.mark.long
def test_every_run_gets_its_own_container(subprocess_workspace: Workspace, engine: Engine) -> None:
    workspace = subprocess_workspace
    blocks = dict(re.findall(r"```(yaml|toml)\n(.*?)```", PAGE.read_text(), re.DOTALL))
    table = blocks["toml"].replace("docker compose", "docker-compose")
    compose = blocks["yaml"].replace("redis:7", f"{IMAGE}\n    pull_policy: never")
    workspace.commit({".waggle.toml": table, "compose.waggle.yaml": compose})
    own_file = workspace.directory / "compose.yaml"  # above the runs' directory
    own_file.write_text("services: {mine: {image: mine}}")
    env = {name: value for name, value in workspace.env.items() if not name.startswith("DOCKER_")}
    env |= {"DOCKER_HOST": f"unix://{engine.socket}", "COMPOSE_FILE": str(own_file)}

    def run_waggle(*args: str) -> str:
        return engine.run(sys.executable, "-m", "waggle", *args, cwd=workspace.repo_root, env=env)

    run_waggle("services", "--allow")
    is_first_visit = 'test "$(redis-cli -p 6379 incr visits)" = 1'
    agent = f"{is_first_visit} && {workspace.write_fixer()}"
    run_waggle(
        "race",
        "x",
        "--agent",
        shlex.join(["sh", "-c", agent]),
        "--test",
        f"{is_first_visit} && {TEST}",
    )
    assert engine.run(*engine.podman, "ps", "--all", "--quiet") == ""
    assert "waggle" not in engine.run(*engine.podman, "network", "ls")

    # Without -f, Compose must not find the developer's file.
    start = 'start = "docker-compose -p {id} config --services >&2; exit 1"'
    stop = 'stop = "true {id}"'
    workspace.commit({".waggle.toml": f"[services.a]\n{start}\n{stop}\nport = 5000\n"})
    run_waggle("services", "--allow")
    with pytest.raises(AssertionError, match="`start` exited with status 1") as caught:
        run_waggle("race", "x", "--agent", "true", "--test", "true")
    assert "last output" not in str(caught.value)
