"""What waggle does on Windows and macOS, as far as another system can show it."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from tests.conftest import git

from waggle.testrunner.ecosystems.python import call_probe

AS_PLATFORM = """\
import builtins, os, signal, socket, sys
from sys import _getframe
from types import ModuleType

def is_waggle(frame):
    return frame.f_globals.get("__name__", "").startswith(("waggle", "__main__"))

def differ(module, missing=(), **values):
    def get_attribute(self, name):
        if (name in missing or name in values) and is_waggle(_getframe(1)):
            if name in missing:
                raise AttributeError(name)
            return values[name]
        return ModuleType.__getattribute__(self, name)
    module.__class__ = type("module", (ModuleType,), {"__getattribute__": get_attribute})

def import_as_windows(name, *arguments, real=builtins.__import__, **options):
    if name in {"fcntl", "grp", "pwd", "resource", "termios"} and is_waggle(_getframe(1)):
        raise ModuleNotFoundError(name)
    return real(name, *arguments, **options)

platform = sys.argv.pop(1)
differ(sys, platform=platform)
differ(os, {"fork"})
if platform == "win32":
    differ(os, {"fork", "getuid", "killpg", "O_CLOEXEC", "O_DIRECTORY", "O_NOFOLLOW", "O_NONBLOCK"})
    differ(signal, {"SIGALRM", "SIGHUP", "SIGKILL", "SIGPIPE", "SIGQUIT"})
    differ(socket, {"AF_UNIX"})
    builtins.__import__ = import_as_windows
"""
"""Makes waggle's own modules see another platform, on which they cannot fork."""
RUN_CLI = "from waggle.__main__ import main; main()"
RUN_EVERY_COMMAND = """\
import contextlib, io, shlex
from waggle.interfaces.cli.main import run_command_line
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.commands.registry import OPERATIONS

for operation in map(load_command, OPERATIONS):
    stderr = io.StringIO()
    with contextlib.redirect_stderr(stderr):
        words = shlex.split(operation.example, comments=True)
        status = run_command_line(words[words.index("waggle") + 1 :])
    if not status or "WSL2" not in stderr.getvalue():
        print(operation.name, status, stderr.getvalue())
"""
USE_API = """\
import asyncio, waggle, waggle.shapes
for name in waggle.__all__:
    getattr(waggle, name)
for call in (lambda: waggle.open(init=True), lambda: asyncio.run(waggle.race("x", agents="true"))):
    try:
        call()
    except waggle.EnvironmentError as error:
        print("WSL2" in error.next_step)
"""


def run_as(
    platform: str, code: str, *arguments: str, cwd: Path
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", AS_PLATFORM + code, platform, *arguments],
        cwd=cwd,
        input="",
        capture_output=True,
        text=True,
        check=False,
    )


# --- Windows -----------------------------------------------------------------------------------


@pytest.mark.parametrize("option", ["--help", "--version"])
def test_help_and_version_work_on_windows(tmp_path: Path, option: str) -> None:
    ran = run_as("win32", RUN_CLI, option, cwd=tmp_path)
    assert (ran.returncode, ran.stderr) == (0, "")
    assert "waggle" in ran.stdout


@pytest.mark.parametrize("arguments", [("vote", "abcd"), ("mcp",)])
def test_commands_point_to_wsl_on_windows(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    ran = run_as("win32", RUN_CLI, *arguments, cwd=tmp_path)
    assert ran.returncode
    assert "WSL2" in ran.stderr


@pytest.mark.parametrize(
    ("code", "output"), [(RUN_EVERY_COMMAND, ""), (USE_API, "True\nTrue\n")], ids=["CLI", "API"]
)
def test_everything_else_points_to_wsl_and_changes_nothing(
    tmp_path: Path, code: str, output: str
) -> None:
    git(tmp_path, "init", "-q")
    before = sorted(tmp_path.rglob("*"))
    ran = run_as("win32", code, cwd=tmp_path)
    assert (ran.returncode, ran.stdout, ran.stderr) == (0, output, "")
    assert sorted(tmp_path.rglob("*")) == before


# --- macOS -------------------------------------------------------------------------------------


@pytest.mark.parametrize(("hard", "expected"), [(2000, 1024), (300, 300)])
def test_limit_of_256_open_files_is_raised(tmp_path: Path, hard: int, expected: int) -> None:
    code = (
        f"import resource; resource.setrlimit(resource.RLIMIT_NOFILE, (256, {hard}))\n"
        "from waggle.interfaces.cli.main import main; main(['--version'])\n"
        "print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    assert run_as("darwin", code, cwd=tmp_path).stdout.split()[-1] == str(expected)


def test_once_runs_without_a_fork(tmp_path: Path) -> None:
    git(tmp_path, "init", "-q", "--bare", "hub")
    git(tmp_path, "clone", "-q", "hub", "clone")
    command = ("once", "greet", "--", "sh", "-c", 'echo ran >> ../count; printf %s "$0" | wc -c')
    for arguments in (("init",), ("ledger", "init"), (*command, "\udcff"), (*command, "\udcff")):
        ran = run_as("darwin", RUN_CLI, *arguments, cwd=tmp_path / "clone")
        assert ran.returncode == 0, ran.stderr
    assert ran.stdout.strip() == "1", "an argument need not be UTF-8"
    assert (tmp_path / "count").read_text() == "ran\n"


def test_calls_are_isolated_without_a_fork(tmp_path: Path) -> None:
    (tmp_path / "counter.py").write_text(
        "import os\nseen = []\ndef add(n):\n    seen.append(n)\n    print('noise')\n"
        "    return seen if n else os._exit(1)\n"
    )
    (tmp_path / "calls").write_text(json.dumps([[n, "counter", "add", str(n)] for n in (1, 0, 2)]))
    code = f"import runpy; runpy.run_path({call_probe.__file__!r}, run_name='__main__')"
    ran = run_as("darwin", code, "calls", "@", cwd=tmp_path)
    assert [row for row in ran.stdout.splitlines() if row] == ["@", "@1 [1]", "@0", "@2 [2]"]
