"""Start live sync peers in their own processes, and wait for their events."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import msgspec

from waggle.core.sync.zenoh import LiveSettings

_NODE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "node.py")
TIMEOUT_S = 90


def wait_until(description: str, condition: Callable[[], bool]) -> None:
    """Poll until a condition holds."""
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for: {description}"
        time.sleep(0.005)


class PeerProcess:
    """A running peer process and the events that it has printed so far."""

    def __init__(self, replica: str, settings: LiveSettings) -> None:
        self.replica = replica
        self.events: list[list[Any]] = []
        self._changed = threading.Condition()
        self.process = subprocess.Popen(
            [sys.executable, "-W", "error", _NODE, replica, msgspec.json.encode(settings).decode()],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self._reader = threading.Thread(target=self._read_events)
        self._reader.start()

    def _read_events(self) -> None:
        assert self.process.stdout
        for row in self.process.stdout:
            if not row.endswith("\n"):
                return  # it was killed while printing
            with self._changed:
                self.events.append(json.loads(row))
                self._changed.notify_all()

    def wait_for(self, description: str, condition: Callable[[list[list[Any]]], bool]) -> None:
        """Wait until its events satisfy a condition."""
        with self._changed:
            done = self._changed.wait_for(lambda: condition(self.events), TIMEOUT_S)
            assert done, (
                f"{self.replica[:4]} timed out on: {description}; events: {self.events[-20:]}"
            )

    def wait_for_event(self, node: PeerProcess, kind: str, text: str = "", times: int = 1) -> None:
        """Wait until it has received an event from another peer."""
        event = ["heard", node.replica, kind, text]
        self.wait_for(f"{event}", lambda events: events.count(event) >= times)

    def count_events(self, replica: str, kind: str, text: str = "") -> int:
        """Count how often it has received an event from a peer."""
        with self._changed:
            return self.events.count(["heard", replica, kind, text])

    def wait_for_connection(self, *others: PeerProcess) -> None:
        """Wait until it and the other peers see each other."""
        for other in others:
            self.wait_for_event(other, "here")
            other.wait_for_event(self, "here")

    def send_command(self, *command: object) -> None:
        """Send it a command."""
        assert self.process.stdin
        self.process.stdin.write(json.dumps(command) + "\n")
        self.process.stdin.flush()

    def kill(self) -> None:
        """Send SIGKILL and wait until it has exited."""
        self.process.kill()
        self.process.wait()

    def suspend(self) -> None:
        """Suspend it, as Ctrl-Z does, and wait until it has stopped."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WNOWAIT)

    def resume(self) -> None:
        """Resume it."""
        self.process.send_signal(signal.SIGCONT)

    def close(self) -> None:
        """Kill it if it is still running, and close its pipes."""
        self.kill()
        self._reader.join()
        for pipe in (self.process.stdin, self.process.stdout):
            if pipe:
                pipe.close()


class PeerGroup:
    """Peer processes that share one discovery directory."""

    def __init__(self, discovery_dir: str) -> None:
        self.discovery_dir = discovery_dir
        self._all: list[PeerProcess] = []

    def spawn(self, replica: str = "", **settings: Any) -> PeerProcess:
        """Start a peer, with a new replica id if none is given."""
        settings.setdefault("meeting", self.discovery_dir)
        node = PeerProcess(replica or f"{len(self._all) + 1:04x}" * 8, LiveSettings(**settings))
        self._all.append(node)
        return node

    def start(self, replica: str = "", **settings: Any) -> PeerProcess:
        """Start a peer and wait until it is open."""
        node = self.spawn(replica, **settings)
        node.wait_for("open", lambda events: ["open"] in events)
        return node

    def close(self) -> None:
        for node in self._all:
            node.close()
