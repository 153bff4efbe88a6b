"""A failed checkpoint loses no work, because there is always a final one."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.race.workspace import FIX, Workspace

FREQUENT_CHECKPOINTS = ("--checkpoint-every", "0.1")


def install_failing_git(workspace: Workspace, git_arg: str, *, times: int) -> None:
    """Wrap git so that commands with `git_arg` fail `times` times as if the disk were full."""
    directory = workspace.directory / "bin"
    directory.mkdir()
    real_git, marks = shutil.which("git"), workspace.marks
    script = directory / "git"
    script.write_text(
        f'#!/bin/sh\ncase " $* " in *" {git_arg} "*)\n'
        f"  if [ -e {marks}/begun ] && [ $(cat {marks}/failed 2>/dev/null | wc -l) -lt {times} ]\n"
        f"  then echo x >>{marks}/failed; echo 'fatal: No space left on device' >&2; exit 128; fi\n"
        f'esac\nexec {real_git} "$@"\n'
    )
    script.chmod(0o755)
    workspace.env["PATH"] = f"{directory}:{workspace.env['PATH']}"


@pytest.mark.parametrize("git_arg", ["--ignore-errors", "write-tree", "commit-tree"])
def test_one_failed_checkpoint_loses_no_work(workspace: Workspace, git_arg: str) -> None:
    install_failing_git(workspace, git_arg, times=1)
    agent = workspace.write_agent(
        "steady",
        "open('calc.py', 'w').write('draft')\n"
        + workspace.mark_script("begun")
        + workspace.wait_script("failed")
        + f"open('calc.py', 'w').write({FIX!r})\n",
    )
    outcome = workspace.race("--agent", agent, *FREQUENT_CHECKPOINTS)
    assert outcome.get_run()["status"] == "done"
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == FIX.rstrip()


def test_short_lived_files_lose_no_work(workspace: Workspace) -> None:
    """Compilers and test runners create and delete files while git scans them."""
    agent = workspace.write_agent(
        "builder",
        "import os, time\n"
        "os.makedirs('build')\n"
        "end = time.monotonic() + 2\n"
        "while time.monotonic() < end:\n"
        "    names = [f'build/{n}.o' for n in range(60)]\n"
        "    for name in names: open(name, 'w').write(name + str(time.monotonic()))\n"
        "    for name in names: os.remove(name)\n"
        f"open('calc.py', 'w').write({FIX!r})\n",
    )
    outcome = workspace.race("--agent", agent, *FREQUENT_CHECKPOINTS)
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == FIX.rstrip()


def test_an_edit_during_the_last_checkpoint_is_kept(workspace: Workspace) -> None:
    """The agent makes another edit and exits after git has already read the file."""
    directory = workspace.directory / "bin"
    directory.mkdir()
    script = directory / "git"
    script.write_text(
        f'#!/bin/sh\ncase " $* " in *" --ignore-errors "*) {shutil.which("git")} "$@"; s=$?\n'
        f"  : >{workspace.marks}/saving; i=0\n"
        f"  while [ ! -e {workspace.marks}/ended ] && [ $i -lt 1000 ]\n"
        "  do sleep 0.01; i=$((i+1)); done\n"
        f'  exit $s;;\nesac\nexec {shutil.which("git")} "$@"\n'
    )
    script.chmod(0o755)
    workspace.env["PATH"] = f"{directory}:{workspace.env['PATH']}"
    agent = workspace.write_agent(
        "late",
        "open('calc.py', 'w').write('draft')\n"
        + workspace.wait_script("saving")
        + f"open('calc.py', 'w').write({FIX!r})\n"
        + workspace.mark_script("ended"),
    )
    outcome = workspace.race("--agent", agent, *FREQUENT_CHECKPOINTS)
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == FIX.rstrip()


def test_unsaved_work_is_kept_reported_and_saved_on_resume(workspace: Workspace) -> None:
    install_failing_git(workspace, "--ignore-errors", times=100)
    agent = workspace.write_agent(
        "unlucky", workspace.mark_script("begun") + f"open('calc.py', 'w').write({FIX!r})\n"
    )
    outcome = workspace.race("--agent", agent, status=10)
    (message,) = outcome.result["unfinished"]
    assert "still in " in message
    kept_dir = Path(message.partition("still in ")[2])
    assert any(file.read_text() == FIX for file in kept_dir.rglob("calc.py"))

    (workspace.marks / "failed").write_text("x\n" * 100)
    resumed = workspace.waggle("race", "--resume", "--json")
    assert resumed.status == 0, resumed
    assert workspace.content(resumed.result["winner"]["commit"], "calc.py") == FIX.rstrip()
    assert workspace.count_marks("begun") == 1, "a finished agent does not run again"


@pytest.mark.parametrize(
    "settings",
    [
        {"core.autocrlf": "input", "core.safecrlf": "true"},
        {"core.splitIndex": "true"},
        {"feature.manyFiles": "true", "core.untrackedCache": "true"},
    ],
    ids=str,
)
def test_user_git_config_loses_no_work(workspace: Workspace, settings: dict[str, str]) -> None:
    for name, value in settings.items():
        workspace.git("config", name, value)
    agent = workspace.write_agent(
        "windows",
        f"open('calc.py', 'w').write({FIX!r})\nopen('n', 'wb').write(b'a\\r\\nb\\r\\n')\n",
    )
    outcome = workspace.race("--agent", agent)
    assert outcome.get_run()["status"] == "done"


def test_second_race_on_a_running_task_changes_nothing(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "slow",
        workspace.mark_script("begun")
        + workspace.wait_script("end")
        + f"open('calc.py', 'w').write({FIX!r})\n",
    )
    args = ("race", "go", "--agent", agent, "--checkpoint-every", "0.05", "--key", "retried")
    race = workspace.start(*args)
    race.wait_for_event("started")
    for again in (("race", "--resume"), args):
        second = workspace.waggle(*again, "--json")
        assert (second.status, second.result["error"]["code"]) == (9, "busy")
        assert "already running" in second.result["error"]["message"]
    workspace.unblock("end")
    outcome = race.finish()
    assert outcome.get_run()["status"] == "done"
    assert workspace.count_marks("begun") == 1


def test_build_in_the_users_work_tree_does_not_stop_a_race(workspace: Workspace) -> None:
    """What the user's own server writes there does not concern the race."""
    busy = workspace.directory / "busy.py"
    busy.write_text(
        "import os, sys\n"
        f"os.chdir({str(workspace.repo_root)!r})\n"
        f"while not os.path.exists({str(workspace.marks / 'over')!r}):\n"
        "    for n in range(200):\n"
        "        os.makedirs(f'out{n}', exist_ok=True)\n"
        "        open(f'out{n}/x', 'w').write('x')\n"
        "    for n in range(200):\n"
        "        os.remove(f'out{n}/x'); os.rmdir(f'out{n}')\n"
    )
    server = subprocess.Popen([sys.executable, str(busy)])
    try:
        for _ in range(3):
            workspace.race("--agent", workspace.write_fixer())
    finally:
        workspace.unblock("over")
        assert server.wait(60) == 0
