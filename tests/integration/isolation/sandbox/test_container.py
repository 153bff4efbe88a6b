"""What container mode does on Linux beyond the contract of all backends."""

from __future__ import annotations

import os
import shlex
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from tests.support.sandbox.host import DRIVER, Host

from waggle.isolation.sandbox import landlock

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Landlock requires Linux")
WITHOUT_LANDLOCK = (
    "from waggle.isolation.sandbox import landlock; landlock.get_abi_version = lambda: 0\n"
)
NO_RULES = "import os, sys; argv = sys.argv[sys.argv.index('--') + 1:]; os.execvp(argv[0], argv)"


@pytest.fixture
def host(tmp_path: Path) -> Host:
    host = Host(tmp_path, as_root=False)
    host.choice = "container"
    return host


def test_waggles_environment_is_withheld_even_without_landlock(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.write({"launcher.py": NO_RULES}, host.directory)
    launcher = f"landlock.__file__ = {str(host.directory / 'launcher.py')!r}\n"
    monkeypatch.setattr("tests.support.sandbox.host.DRIVER", WITHOUT_LANDLOCK + launcher + DRIVER)
    host.env["SHOP_TOKEN"] = "planted"  # noqa: S105
    outcome = host.run("env; cat /proc/$PPID/environ; echo $HOME")
    assert "planted" not in outcome.out
    assert outcome.out.endswith(f"{host.runs_dir}/one/home\n"), outcome
    assert "without Landlock" in outcome.isolation_message


def test_wide_grant_for_writing_leaves_waggles_files_alone(host: Host) -> None:
    if not landlock.get_abi_version():
        pytest.skip("this kernel has no Landlock")
    host.write({"data/x": ""}, host.home)
    targets = f"{host.home}/data/x {host.runs_dir}/x {host.home}/work/pro*/.git/config"
    script = f"for path in {targets}; do (echo x >> $path) && echo $path; done"
    outcome = host.run(script, writable=(str(host.home),))
    assert outcome.out == f"{host.home}/data/x\n", outcome


def test_agent_cannot_connect_to_another_agents_broker(host: Host) -> None:
    if landlock.get_abi_version() < landlock.SOCKETS_MIN_ABI:
        pytest.skip("this kernel's Landlock does not cover sockets")
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as directory,
        socket.create_server(f"{directory}/1", family=socket.AF_UNIX),
        socket.create_server(f"{directory}/2", family=socket.AF_UNIX),
    ):
        code = (
            "import socket\n"
            "for n in 1, 2:\n"
            f"    print(not socket.socket(socket.AF_UNIX).connect_ex(f'{directory}/{{n}}'))"
        )
        script = shlex.join([os.path.realpath(sys.executable), "-c", code])
        outcome = host.run(script, broker_socket=f"{directory}/1", network=True)
    assert outcome.out.split() == ["True", "False"], outcome


def test_program_can_reopen_its_hidden_input_and_log(tmp_path: Path) -> None:
    if not landlock.get_abi_version():
        pytest.skip("this kernel has no Landlock")
    (tmp_path / "input").write_text("prompt\n")
    rules = (f"--hide={tmp_path}", str(tmp_path / "tree"))
    argv = (sys.executable, landlock.__file__, *rules, "--", "sh", "-c")
    with (tmp_path / "input").open() as source, (tmp_path / "log").open("a") as log:
        subprocess.run(
            [*argv, "cat /dev/stdin >> /dev/stderr"], stdin=source, stderr=log, check=True
        )
    assert (tmp_path / "log").read_text() == "prompt\n"
