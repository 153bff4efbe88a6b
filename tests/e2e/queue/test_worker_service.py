"""The command of the worker's systemd unit, started and stopped as systemd would."""

from __future__ import annotations

import shlex
import signal
import subprocess
import sys
from pathlib import Path

from tests.support.race.workspace import WAIT_TIMEOUT_S, wait_until
from tests.support.service_files import read_systemd_service

CLAUDE = """#!/bin/sh
case $1 in auth|--version) exit;; esac
echo draft >draft.txt
touch {started}
exec sleep 600
"""


def test_stopped_service_hands_over_its_task(team, tmp_path):
    home = tmp_path / "service-home"
    programs = home / ".local/bin"
    programs.mkdir(parents=True)
    (programs / "waggle").symlink_to(Path(sys.executable).with_name("waggle"))
    started = team.marks / "started"
    (programs / "claude").write_text(CLAUDE.format(started=shlex.quote(str(started))))
    (programs / "claude").chmod(0o755)
    service = read_systemd_service(str(home))
    environ = {
        "HOME": str(home),
        "PATH": service["Environment"].removeprefix("PATH="),
        "WAGGLE_KEEP_AWAKE": "0",
        "WAGGLE_WRITABLE": str(team.marks),
    }
    other = team.add_device()
    team.add_task("notes")

    command = shlex.split(service["ExecStart"])
    with subprocess.Popen(
        command, cwd=team.repo_root, env=environ, stdin=subprocess.DEVNULL
    ) as worker:
        try:
            wait_until(lambda: started.exists() or worker.poll() is not None, "the agent starts")
            worker.send_signal(signal.Signals[service["KillSignal"]])
            status = worker.wait(WAIT_TIMEOUT_S)
        finally:
            worker.kill()

    assert status == int(service["SuccessExitStatus"])
    team.json("sync", cwd=other)
    assert team.json("next", cwd=other)["counts"] == {"ready": 1}
    team.work(cwd=other)
    assert team.git("show", "waggle/next:draft.txt", cwd=other).strip() == "draft"
