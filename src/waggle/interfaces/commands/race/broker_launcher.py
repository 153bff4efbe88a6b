"""Starts the broker, through which a race's agents reach waggle.

The broker holds the device key outside the agents' sandboxes.
"""

from __future__ import annotations

import contextlib
import json
import os
import selectors
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from collections import deque
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

from waggle.base.git.locate import BROKER_POINTER_NAME
from waggle.base.utils.files import read_first_bytes, remove_if_present
from waggle.base.utils.process import start_daemon_thread

if TYPE_CHECKING:
    from waggle.agents.records.runs import Run
    from waggle.core.log.format.entry import Agent
    from waggle.interfaces.commands.context import Context


MAX_CONNECTIONS = 32
"""The most concurrent connections per run."""
PATH_BYTES_MAX = 100
"""Operating systems limit a socket's path to between 104 and 108 bytes."""
MESSAGE_BYTES_MAX = 64 * 1024
SHUTDOWN_TIMEOUT_S = 5.0
"""How long the broker may take to exit before it is killed."""


class _ControlChannel:
    """Hands listening sockets to the broker, which acknowledges each with one byte.

    macOS can flush a socket whose only reference is a message in transit, so a copy stays open
    here until the broker has it. It must not stay longer, or clients of a dead broker would hang.
    """

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._in_transit: deque[socket.socket] = deque()
        self._thread = start_daemon_thread(self._receive_acknowledgments)

    def send_socket(self, registration: bytes, listening: socket.socket) -> None:
        """Send `listening` without waiting for the broker. Raise OSError if it has exited."""
        self._in_transit.append(listening.dup())
        socket.send_fds(self._control, [registration], [listening.fileno()])

    def close(self) -> None:
        """Close the channel, which makes the broker exit."""
        with contextlib.suppress(OSError):  # The broker has already closed its end.
            self._control.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._close_sockets_in_transit()
        self._control.close()

    def _receive_acknowledgments(self) -> None:
        with contextlib.suppress(OSError):  # The broker was killed.
            while self._control.recv(1):
                self._in_transit.popleft().close()
        self._close_sockets_in_transit()

    def _close_sockets_in_transit(self) -> None:
        while self._in_transit:
            self._in_transit.popleft().close()


class BrokerLauncher:
    """Manages a race's broker process and one socket per run. Thread-safe."""

    def __init__(self, context: Context, task: str) -> None:
        self._context = context
        self._task = task
        self._log_dir = context.space.get_run_path(task)
        self._directory = _make_socket_dir()
        self._process: subprocess.Popen[bytes] | None = None
        self._channel: _ControlChannel | None = None
        self._start_lock = threading.Lock()
        """Agents start concurrently, and only one of them may start the broker."""
        self._watchers: list[threading.Thread] = []
        self._stop_sender, self._stop_receiver = socket.socketpair()

    def open(self, run: Run, by: Agent, tree: str) -> str:
        """Create the broker socket for a run that works in `tree`, and return its path.

        Connections are accepted immediately. Most agents never call waggle, so the broker starts
        with the first call, unless the tree's MCP configuration makes one certain.
        """
        os.makedirs(self._log_dir, exist_ok=True)
        path = os.path.join(self._directory, str(run.slot))
        remove_if_present(path)
        fields = {
            "common_dir": self._context.repository.common_dir,
            "top": self._context.repository.work_tree,
            "tree": tree,
            "space": self._context.space.name,
            "task": self._task,
            "slot": run.slot,
            "run": run.label,
            "by": by.fields(),
            "notes": self._log_dir,
            "is_queued": run.base is not None,  # only a worker's run has a base of its own
        }
        _write_socket_pointer(tree, path)
        registration = {"guest": fields, "expected": _has_mcp_config(tree)}
        with socket.socket(socket.AF_UNIX) as listening:
            listening.bind(path)
            listening.listen(MAX_CONNECTIONS)
            if registration["expected"]:
                self._hand_over(registration, listening)
            else:
                watcher = start_daemon_thread(
                    self._hand_over_on_first_call, registration, listening.dup()
                )
                self._watchers.append(watcher)
        return path

    def has_seen_candidates(self, run: Run) -> bool:
        """Return whether a run has seen other candidates, which may influence its later work."""
        return os.path.exists(get_viewed_marker_path(self._log_dir, run.label))

    def close(self) -> None:
        """Close all sockets, letting calls in progress finish."""
        with self._stop_sender, contextlib.suppress(OSError):  # It was closed before.
            self._stop_sender.send(b".")  # Closing would go unnoticed if a fork has a copy.
        for watcher in self._watchers:
            watcher.join()
        self._stop_receiver.close()
        self._stop_process()
        shutil.rmtree(self._directory, ignore_errors=True)

    def _hand_over_on_first_call(
        self, registration: Mapping[str, object], listening: socket.socket
    ) -> None:
        """Hand over `listening` when a client connects."""
        with listening, selectors.DefaultSelector() as selector:
            selector.register(listening, selectors.EVENT_READ)
            selector.register(self._stop_receiver, selectors.EVENT_READ)
            if all(key.fileobj is listening for key, _ in selector.select()):
                with contextlib.suppress(OSError):  # The socket closes, so the client reports it.
                    self._hand_over(registration, listening)

    def _hand_over(self, registration: Mapping[str, object], listening: socket.socket) -> None:
        with self._start_lock:
            try:
                self._send_socket(registration, listening)
            except OSError:  # The broker has exited, closing the other sockets. Restart it.
                self._stop_process()
                self._send_socket(registration, listening)

    def _send_socket(self, registration: Mapping[str, object], listening: socket.socket) -> None:
        channel = self._channel or self._start_process()
        channel.send_socket(json.dumps(registration).encode(), listening)

    def _start_process(self) -> _ControlChannel:
        """Start the broker in its own session, so that Ctrl-C does not reach it."""
        parent_end, child_end = socket.socketpair()
        with child_end, open(os.path.join(self._log_dir, "door.log"), "ab") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "waggle.interfaces.broker.server"],
                stdin=child_end.fileno(),
                stdout=log,
                stderr=log,
                cwd=self._log_dir,
                env={k: v for k, v in self._context.environ.items() if not k.startswith("WAGGLE_")},
                start_new_session=True,
            )
        self._channel = _ControlChannel(parent_end)
        return self._channel

    def _stop_process(self) -> None:
        if self._channel is None or self._process is None:
            return
        self._channel.close()
        self._channel = None
        try:
            self._process.wait(SHUTDOWN_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


def get_viewed_marker_path(log_dir: str, run: str) -> str:
    """Return the file that records that a run has seen other candidates."""
    return os.path.join(log_dir, f"{run}.looked")


def _write_socket_pointer(tree: str, path: str) -> None:
    """Write the `path` of the broker socket into the worktree's `.git` directory.

    Without a sandbox, the socket has no fixed path. This lets clients find it even if they do not
    pass on their environment, as with the MCP servers that codex starts. A symlink would dangle in
    a sandbox, and break tools that walk the whole tree, such as `node --test`.
    """
    try:
        git_dir_fd = os.open(
            os.path.join(tree, ".git"), os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
        )
    except OSError:
        return  # The agent removed or replaced `.git`, so it has to rely on WAGGLE_DOOR.
    try:
        with contextlib.suppress(FileNotFoundError):  # This is the run's first start.
            os.remove(BROKER_POINTER_NAME, dir_fd=git_dir_fd)
        opener = partial(os.open, mode=0o600, dir_fd=git_dir_fd)
        with open(BROKER_POINTER_NAME, "xb", opener=opener) as pointer:
            pointer.write(os.fsencode(path))
    finally:
        os.close(git_dir_fd)


def _has_mcp_config(tree: str) -> bool:
    """Return whether `tree` configures waggle's MCP server for any client."""
    from waggle.isolation.clients import SETUP_PRESETS
    from waggle.isolation.onboarding.installer import MCP_SERVER_NAME

    for path in {path for preset in SETUP_PRESETS.values() for path in preset.server_files}:
        try:
            if MCP_SERVER_NAME.encode() in read_first_bytes(
                os.path.join(tree, path), MESSAGE_BYTES_MAX
            ):
                return True
        except OSError:
            continue  # Most worktrees have none of these files.
    return False


def _make_socket_dir() -> str:
    """Create a private directory whose path is short enough for sockets."""
    directory = tempfile.mkdtemp(prefix="waggle-")
    if len(os.fsencode(directory)) + len("/9999") <= PATH_BYTES_MAX:
        return directory
    os.rmdir(directory)
    return tempfile.mkdtemp(prefix="waggle-", dir="/tmp")
