"""The machine stays awake while waggle works, and no longer."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.inhibitors import FakeInhibitors
from tests.support.race.workspace import is_alive, wait_until

from waggle.base.utils import keep_awake
from waggle.base.utils.keep_awake import KEEP_AWAKE_VARIABLE, SleepInhibitor

HOLDER = """\
import sys
from waggle.base.utils.keep_awake import keep_awake
sys.platform = "darwin"
with keep_awake():
    sys.stdin.read()
"""


@pytest.fixture
def inhibitors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeInhibitors:
    fakes = FakeInhibitors(tmp_path / "bin")
    monkeypatch.setenv("PATH", f"{fakes.directory}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.delenv(KEEP_AWAKE_VARIABLE, raising=False)
    monkeypatch.setattr(keep_awake, "SYSTEMD_RUNTIME_DIR", str(tmp_path))
    return fakes


@pytest.mark.parametrize(
    ("platform", "command"),
    [("darwin", "caffeinate -i "), ("linux", "systemd-inhibit --what=idle:sleep ")],
)
def test_one_inhibitor_runs_until_all_work_ends(
    inhibitors: FakeInhibitors, monkeypatch: pytest.MonkeyPatch, platform: str, command: str
) -> None:
    monkeypatch.setattr(sys, "platform", platform)
    inhibitor = SleepInhibitor(linger_s=0.001)
    with inhibitor.hold():
        with inhibitor.hold():
            pass
        wait_until(lambda: bool(inhibitors.list_calls()), "the inhibitor starts")
        monkeypatch.undo()
        ((pid, line),) = inhibitors.list_calls()
        assert line.startswith(command)
        assert is_alive(pid)
    wait_until(lambda: not is_alive(pid), "an idle process lets the machine sleep")


def test_inhibitor_starts_again_after_an_idle_period(inhibitors: FakeInhibitors) -> None:
    inhibitor = SleepInhibitor(linger_s=0.001)
    with inhibitor.hold():
        wait_until(lambda: len(inhibitors.list_calls()) == 1, "the inhibitor starts")
    wait_until(lambda: not is_alive(inhibitors.list_calls()[0][0]), "the inhibitor ends")
    with inhibitor.hold():
        wait_until(lambda: len(inhibitors.list_calls()) == 2, "another inhibitor starts")


def test_inhibitor_ends_when_waggle_is_killed(inhibitors: FakeInhibitors) -> None:
    with subprocess.Popen([sys.executable, "-c", HOLDER], stdin=subprocess.PIPE) as holder:
        wait_until(lambda: bool(inhibitors.list_calls()), "the inhibitor starts")
        ((pid, _),) = inhibitors.list_calls()
        assert is_alive(pid)
        holder.kill()
    wait_until(lambda: not is_alive(pid), "the inhibitor ends")


@pytest.mark.parametrize("script", [None, "#!/bin/sh\necho Access denied >&2; exit 1\n"])
def test_missing_or_failing_inhibitor_is_ignored(
    inhibitors: FakeInhibitors, script: str | None
) -> None:
    program = inhibitors.directory / "caffeinate"
    if script is None:
        program.unlink()
    else:
        program.write_text(script)
    ran = subprocess.run(
        [sys.executable, "-c", HOLDER],
        env={**os.environ, "PATH": str(inhibitors.directory)},
        input=b"",
        capture_output=True,
        check=False,
    )
    assert (ran.returncode, ran.stdout, ran.stderr) == (0, b"", b"")


@pytest.mark.usefixtures("inhibitors")
def test_variable_switches_it_off(monkeypatch: pytest.MonkeyPatch) -> None:
    assert keep_awake.build_inhibitor_argv() is not None
    monkeypatch.setenv(KEEP_AWAKE_VARIABLE, "0")
    assert keep_awake.build_inhibitor_argv() is None
