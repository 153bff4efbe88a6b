"""Keeping the machine awake while waggle works unattended.

The system's own tool, `caffeinate` or `systemd-inhibit`, prevents sleep for as long as its child
runs. That child is `cat`, reading a pipe from this process, so it ends however this process does.
"""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from waggle.base.utils.process import defer_forks, terminate_process

KEEP_AWAKE_VARIABLE = "WAGGLE_KEEP_AWAKE"
"""Set to 0 to let the machine sleep."""
LINGER_S = 300.0
"""How long the machine stays awake after the last activity, which bridges the gaps in a run."""
SYSTEMD_RUNTIME_DIR = "/run/systemd/system"
"""Exists only if systemd manages this machine; see sd_booted(3)."""


def build_inhibitor_argv() -> tuple[str, ...] | None:
    """Return the command that prevents sleep until its stdin closes, or None if there is none."""
    if os.environ.get(KEEP_AWAKE_VARIABLE) == "0":
        return None
    if sys.platform == "darwin":
        return ("caffeinate", "-i", "cat")
    if os.path.isdir(SYSTEMD_RUNTIME_DIR):
        reason = "--why=Agents or tests are running"
        return ("systemd-inhibit", "--what=idle:sleep", "--who=waggle", reason, "cat")
    return None


class SleepInhibitor:
    """Runs one inhibitor process for all the activities of this process. Thread-safe."""

    def __init__(self, linger_s: float = LINGER_S) -> None:
        self._linger_s = linger_s
        self._changed = threading.Condition()
        self._activity_count = 0
        self._process: subprocess.Popen[bytes] | None = None

    @contextmanager
    def hold(self) -> Iterator[None]:
        """Keep the machine awake during the block, and for the linger time after it."""
        with self._changed:
            self._activity_count += 1
            self._process = self._process or self._start_process()
        try:
            yield
        finally:
            with self._changed:
                self._activity_count -= 1
                self._changed.notify()

    def _start_process(self) -> subprocess.Popen[bytes] | None:
        argv = build_inhibitor_argv()
        if argv is None:
            return None
        try:
            with defer_forks():
                process = subprocess.Popen(
                    argv,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    cwd=os.sep,
                    start_new_session=True,
                )
        except OSError:
            return None  # the tool is missing, and the work matters more than staying awake
        threading.Thread(target=self._stop_when_idle, args=(process,), daemon=True).start()
        return process

    def _stop_when_idle(self, process: subprocess.Popen[bytes]) -> None:
        with self._changed:
            while self._changed.wait(self._linger_s) or self._activity_count:
                continue
            self._process = None
        with process:
            terminate_process(process, is_group_leader=True)


_inhibitors: dict[int, SleepInhibitor] = {}
"""The inhibitor of each process ID, because a forked child must not rely on its parent's."""


@contextmanager
def keep_awake() -> Iterator[None]:
    """Keep the machine awake during the block and for `LINGER_S` after it, if that is possible."""
    with _inhibitors.setdefault(os.getpid(), SleepInhibitor()).hold():
        yield


def postpone_sleep() -> None:
    """Keep the machine awake for the next `LINGER_S`, if that is possible."""
    with keep_awake():
        return
