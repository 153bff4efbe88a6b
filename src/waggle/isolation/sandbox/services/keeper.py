"""The process that runs a service's `start` and `stop` commands, and outlives waggle to do so.

    keeper.py start    runs `start`, and then `stop` once standard input closes or has a line
    keeper.py stop     runs only `stop`

It runs in the service's directory, which it removes once `stop` has succeeded. After each command
it prints a line: the port for `start`, nothing for `stop`, or else what went wrong. It imports
nothing from waggle, so that it starts quickly and keeps working if waggle is upgraded meanwhile.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading

RECORD_FILE = "record.json"
"""Exists for as long as the service may be running."""
WORK_DIR = "files"
GRACE_S = 5.0
"""The time that a command gets to finish by itself, and again after SIGTERM."""
STOP_TIMEOUT_S_MIN = 60.0
TAIL_BYTES = 600
PORT_MAX = 65535


def spawn_command(name: str, command: str) -> subprocess.Popen[bytes]:
    """Start `command` with its output in files. A daemon that it leaves would hold a pipe open."""
    with open(f"{name}.out", "wb") as stdout, open(f"{name}.err", "wb") as stderr:
        return subprocess.Popen(
            ["/bin/sh", "-c", command],
            cwd=WORK_DIR,
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
            start_new_session=True,
        )


def wait_or_kill(process: subprocess.Popen[bytes], timeout_s: float) -> str:
    """Wait for a command, and kill it after `timeout_s`. Return how it failed, or ""."""
    with contextlib.suppress(subprocess.TimeoutExpired):  # it is killed below
        status = process.wait(timeout_s)
        return f"exited with status {status}" if status else ""
    for number in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):  # it has ended, or must wait
            os.killpg(process.pid, number)
            process.wait(GRACE_S)
    return f"did not finish within {timeout_s:g} s"


def read_tail(path: str) -> str:
    """Return the end of a command's output."""
    with open(path, "rb") as file:
        file.seek(max(0, os.path.getsize(path) - TAIL_BYTES))
        return file.read(TAIL_BYTES).decode(errors="replace").strip()


def describe_failure(name: str, problem: str) -> str:
    """Return `problem` as a clause about the command `name`, with its last output."""
    output = f"{read_tail(f'{name}.out')} {read_tail(f'{name}.err')}".strip()
    return f"`{name}` {problem}; its last output: {output}" if output else f"`{name}` {problem}"


def report(text: str) -> None:
    """Send one line to waggle."""
    with contextlib.suppress(BrokenPipeError):  # waggle was killed
        os.write(1, " ".join(text.split()).encode() + b"\n")


def wait_for_release(start: subprocess.Popen[bytes]) -> None:
    """Return once waggle no longer needs the service, and `start` has ended.

    `start` gets time to finish, because a server completes a request even if its client is killed,
    and `stop` would miss what it creates afterwards.
    """
    os.read(0, 1)
    wait_or_kill(start, GRACE_S)


def keep_service(command: str, timeout_s: float) -> None:
    """Run `start`, report its outcome, and return when it is time to stop the service."""
    start = spawn_command("start", command)
    watcher = threading.Thread(target=wait_for_release, args=(start,), daemon=True)
    watcher.start()
    problem = wait_or_kill(start, timeout_s)
    port = re.search(r"(?:^|[\s:])([1-9][0-9]*)\Z", read_tail("start.out"))
    if not problem and port and int(port[1]) <= PORT_MAX:
        report(port[1])
    else:
        report(describe_failure("start", problem or "did not print a port last"))
    watcher.join()


def stop_service(command: str, timeout_s: float) -> None:
    """Run `stop` and report its outcome. After a failure, keep the record for another attempt."""
    if problem := wait_or_kill(spawn_command("stop", command), timeout_s):
        report(describe_failure("stop", problem))
    else:
        os.remove(RECORD_FILE)
        shutil.rmtree(os.getcwd(), ignore_errors=True)


def main() -> None:
    """Run the commands in the record."""
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, lambda *_: None)  # the commands would inherit SIG_IGN
    with open(RECORD_FILE, encoding="utf-8") as file:
        record = json.load(file)
    try:
        if sys.argv[1] == "start":
            keep_service(record["start"], record["timeout_s"])
    finally:
        stop_service(record["stop"], max(record["timeout_s"], STOP_TIMEOUT_S_MIN))


if __name__ == "__main__":
    main()
