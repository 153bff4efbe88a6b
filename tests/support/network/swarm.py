"""A waggle project on hosts in network namespaces: its devices, their daemons and a git remote.

Each device is a host with its own clone, home and socket directory, so its daemon reaches others
only over the network. One more host serves the git remote. The writes that each device acknowledged
are recorded, so that `assert_converged` can check that none is missing anywhere.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any

import msgspec
from tests.conftest import git
from tests.support.network.hosts import Host, Network

from waggle.core.log.journal import config

TIMEOUT_S = 90
"""The timeout for anything that is certain to happen, on a loaded machine and a lossy link."""
GIT_TIMEOUT_S = 10
"""A daemon's timeout for a remote. TCP retransmits after 1 s, or 3 s after a lost handshake."""
LIVE_PORT = 7447
REMOTE = "remote.git"
LOGS = "refs/waggle/main"
LiveConfig = Mapping[str, object]
"""A device's live sync settings. If they are empty, it neither listens nor connects."""


def wait_until(description: str, condition: Callable[[], bool]) -> None:
    """Poll until a condition holds, less often than for events within one host."""
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for: {description}"
        time.sleep(0.1)


def build_mesh_configs(hosts: Collection[Host]) -> list[LiveConfig]:
    """Return settings in which every device listens and connects to all the others."""
    return [
        {
            "listen": [_format_endpoint(host)],
            "connect": [_format_endpoint(other) for other in hosts if other is not host],
            "open": True,
        }
        for host in hosts
    ]


def build_star_configs(hosts: Collection[Host]) -> list[LiveConfig]:
    """Return settings in which the first device is the router and the others are its clients."""
    first, *others = hosts
    client = {"mode": "client", "connect": [_format_endpoint(first)], "open": True}
    return [
        {"mode": "router", "listen": [_format_endpoint(first)], "open": True},
        *(client for _ in others),
    ]


def _format_endpoint(host: Host) -> str:
    return f"tcp/{host.address}:{LIVE_PORT}"


class Device:
    """A clone with a store on a host."""

    def __init__(self, host: Host, directory: Path, remote: str, live: LiveConfig) -> None:
        self.host = host
        self.name = directory.name
        self.acknowledged: set[str] = set()
        """The ids of the entries that a command reported as written."""
        self.killed = 0
        self.token = ""
        """The session token of the last write, which covers all of this device's writes."""
        self._clone = directory / "clone"
        self._log = directory / "up.log"
        runtime = directory / "run"
        runtime.mkdir(parents=True)
        git(directory, "clone", "--quiet", str(directory.parent / REMOTE), "clone")
        git(self._clone, "remote", "set-url", "origin", remote)
        self._environ = {
            **os.environ,
            "HOME": str(directory),
            "XDG_RUNTIME_DIR": str(runtime),
            "WAGGLE_AGENT": directory.name,
        }
        self.replica = str(self.run("init", "--remote", "origin")["replica"])
        store = str(self._clone / ".git/waggle")
        config.save_config(store, msgspec.structs.replace(config.load_config(store), live=live))

    def build_command(self, *args: str) -> tuple[list[str], dict[str, Any]]:
        """Return a command's arguments and options for `subprocess.Popen`."""
        argv = [sys.executable, "-m", "waggle", *args]
        return argv, {"cwd": self._clone, "env": self._environ}

    def run_unchecked(self, *args: str) -> subprocess.CompletedProcess[str]:
        """Run a command and wait for it, whether or not it succeeds."""
        argv, popen = self.build_command(*args)
        return self.host.run(argv, timeout_s=2 * TIMEOUT_S, **popen)

    def run(self, *args: str) -> dict[str, Any]:
        """Run a command that must succeed, and return its JSON output."""
        result = self.run_unchecked(*args, "--json")
        assert result.returncode == 0, f"{self.name}: {result.stdout}{result.stderr}"
        output: dict[str, Any] = json.loads(result.stdout)
        return output

    def start(self, *args: str) -> None:
        """Start a command in the background."""
        argv, popen = self.build_command(*args)
        self.host.start(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **popen)

    def read(self, *args: str, after: Collection[Device] = ()) -> dict[str, Any]:
        """Run a read command once the writes of the devices in `after` have arrived."""
        tokens = [word for other in after if other.token for word in ("--after", other.token)]
        return self.run(*args, "--wait", str(TIMEOUT_S), *tokens)

    def write(self, field: str, *args: str) -> str:
        """Run a command that writes one entry, and return the id in its output's `field`."""
        output = self.run(*args)
        value = output[field]
        entry = str(value["id"] if isinstance(value, dict) else value)
        self.acknowledged.add(entry)
        self.token = output["token"]
        return entry

    def add_task(self, title: str, *args: str) -> str:
        """Add a task and return its id."""
        return self.write("task", "task", "add", title, *args)

    def list_titles(self, after: Collection[Device] = ()) -> list[str]:
        """Return the sorted titles of all tasks, once the writes of `after` have arrived."""
        tasks = self.read("tasks", "--limit", "0", after=after)["tasks"]
        return sorted(task["title"] for task in tasks)

    def get_log_tip(self) -> str:
        """Return the newest commit of this device's own log."""
        return git(self._clone, "for-each-ref", "--format=%(objectname)", f"{LOGS}/{self.replica}")

    def start_daemon(self) -> None:
        """Start the sync daemon and wait until it is open."""
        argv, popen = self.build_command("up", "--timeout", str(GIT_TIMEOUT_S))
        with self._log.open("wb") as file:
            daemon = self.host.start(
                argv, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT, **popen
            )
        wait_until(
            f"the sync daemon of {self.name}",
            lambda: bool(self.list_events("open")) or daemon.poll() is not None,
        )
        assert daemon.poll() is None, self.read_daemon_output()

    def read_daemon_output(self) -> str:
        """Return the output of the most recently started daemon."""
        return self._log.read_text(encoding="utf-8") if self._log.exists() else ""

    def list_events(self, kind: str) -> list[str]:
        """Return the most recently started daemon's events of one kind."""
        rows = [row.split() for row in self.read_daemon_output().splitlines()]
        return [" ".join(row) for row in rows if row[1:2] == [kind]]

    def kill(self) -> None:
        """Send SIGKILL to the daemon and every other process on this host."""
        self.host.kill()
        self.killed += 1


class Swarm:
    """A remote on the first host of a network and a device on each other one."""

    def __init__(self, net: Network, directory: Path) -> None:
        self.net = net
        self.server, *self.hosts = net.hosts
        self.devices: list[Device] = []
        self._directory = directory
        self._start_git_server()

    def _start_git_server(self) -> None:
        git(self._directory, "init", "--quiet", "seed")
        git(self._directory / "seed", "commit", "--quiet", "--allow-empty", "--message=begin")
        git(self._directory, "clone", "--quiet", "--bare", "seed", REMOTE)
        log = self._directory / "daemon.log"
        with log.open("wb") as file:
            self.server.start(
                [
                    *("git", "daemon", "--verbose", "--export-all", "--enable=receive-pack"),
                    *(f"--listen={self.server.address}", f"--base-path={self._directory}"),
                    str(self._directory),
                ],
                stdin=subprocess.DEVNULL,
                stderr=file,
            )
        wait_until("the daemon", lambda: "Ready to rumble" in log.read_text(encoding="utf-8"))

    def create_devices(self, live_configs: Collection[LiveConfig]) -> list[Device]:
        """Create a device on each host, without starting its daemon."""
        remote = f"git://{self.server.address}/{REMOTE}"
        names = ("ann", "bob", "cid", "dan")
        for host, name, live in zip(self.hosts, names, live_configs, strict=False):
            self.devices.append(Device(host, self._directory / name, remote, live))
        return self.devices

    def start_daemons(self) -> None:
        """Start the daemons of all devices."""
        for device in self.devices:
            device.start_daemon()

    def read_remote_logs(self) -> dict[str, str]:
        """Return the newest segment of each replica's log on the remote."""
        rows = git(
            self._directory / REMOTE, "for-each-ref", "--format=%(refname) %(objectname)", LOGS
        )
        pairs = (row.removeprefix(f"{LOGS}/").split(" ") for row in rows.splitlines())
        return dict(pairs)

    def is_remote_complete(self) -> bool:
        """Return whether the remote has everything that the devices have committed."""
        return self.read_remote_logs() == {
            device.replica: device.get_log_tip() for device in self.devices
        }

    def assert_converged(self) -> None:
        """Wait until all writes have replicated, and check that views are equal and complete."""
        acknowledged = set().union(*(device.acknowledged for device in self.devices))
        states = []
        for device in self.devices:
            entries = device.read("log", "--limit", "0", after=self.devices)["entries"]
            ids = {entry["id"] for entry in entries}
            assert acknowledged <= ids, f"{device.name} lacks {acknowledged - ids}"
            state = device.run("digest")
            states.append((state["admitted"], state["digest"]))
        assert all(state == states[0] for state in states), states

    def read_daemon_outputs(self) -> str:
        """Return the output of each device's daemon."""
        return "\n".join(
            f"{device.name}'s sync daemon:\n{device.read_daemon_output()}"
            for device in self.devices
        )

    def counts(self) -> Counter[str]:
        """Count the kills and the acknowledged writes."""
        return Counter(
            {
                "nodes killed": sum(device.killed for device in self.devices),
                "writes acknowledged": sum(len(device.acknowledged) for device in self.devices),
            }
        )
