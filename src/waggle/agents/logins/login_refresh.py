"""Having a client refresh the user's own login, one process at a time."""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Mapping

from waggle.base.utils.files import try_lock
from waggle.base.utils.process import signal_process_group
from waggle.isolation.clients.files import Refresher

REFRESH_TIMEOUT_S = 60.0
"""How long a client may take to refresh its login."""
POLL_INTERVAL_S = 0.1
_EXIT_TIMEOUT_S = 10.0


def try_lock_login(login_path: str) -> int | None:
    """Lock a login against all waggle processes. Return the descriptor to close, or None if busy.

    The lock is on the file's directory, because clients replace the file itself.
    """
    fd = os.open(os.path.dirname(os.path.realpath(login_path)), os.O_RDONLY)
    with contextlib.suppress(OSError):  # a file system without locks; the client's own lock applies
        if not try_lock(fd):
            os.close(fd)
            return None
    return fd


def run_refresher(refresher: Refresher, environ: Mapping[str, str]) -> None:
    """Run `refresher` outside any sandbox and project."""
    with (
        contextlib.suppress(OSError),  # the caller sees that the login is unchanged
        tempfile.TemporaryDirectory(prefix="waggle-login-") as directory,
        tempfile.TemporaryFile() as output,
        # In its own session, Ctrl-C cannot stop it between spending a token and saving the next.
        subprocess.Popen(
            refresher.argv, cwd=directory, env=environ, stdin=subprocess.PIPE, bufsize=0,
            stdout=output, stderr=subprocess.DEVNULL, start_new_session=True,
        ) as process,
    ):  # fmt: skip
        if process.stdin is not None:
            with contextlib.suppress(BrokenPipeError), process.stdin:  # it has already exited
                process.stdin.write(refresher.stdin.encode())
                # A server exits at the end of its input, so that stays open until it responds.
                for _ in range(int(REFRESH_TIMEOUT_S / POLL_INTERVAL_S)):
                    responded = refresher.response.encode() in os.pread(output.fileno(), 2**20, 0)
                    if responded or _has_exited(process, POLL_INTERVAL_S):
                        break
        if not _has_exited(process, _EXIT_TIMEOUT_S if refresher.stdin else REFRESH_TIMEOUT_S):
            signal_process_group(process.pid, force=True)


def _has_exited(process: subprocess.Popen[bytes], timeout_s: float) -> bool:
    try:
        process.wait(timeout_s)
    except subprocess.TimeoutExpired:  # it is still running
        return False
    return True
