"""`waggle clean` removes the files that races leave, except work that is saved nowhere else."""

from __future__ import annotations

import signal
from pathlib import Path

from tests.support.race.workspace import Workspace


def list_race_dirs(workspace: Workspace) -> list[Path]:
    """Return the race directories in the cache, and each race's output in the store."""
    stored = (workspace.repo_root / ".git/waggle/runs").glob("*/*")
    return [
        *workspace.worktrees.glob("*/*"),
        *(path for path in stored if path.name != "asked.json"),
    ]


def test_finished_race_usage_is_shown_and_freed_on_request(workspace: Workspace) -> None:
    talker = workspace.write_agent(
        "talker", "print('x' * 100_000); open('calc.py', 'w').write('x')\n"
    )
    task = workspace.race("--agent", talker, "--test", "true").result["task"]
    shown = workspace.json("clean")
    (race,) = shown["races"]
    assert (race["task"], race["stays"], shown["given"]) == (task, None, 0)
    assert 100_000 <= shown["free"] == race["size"]
    assert list_race_dirs(workspace) != []
    assert "run `waggle clean --yes`" in workspace.waggle("clean").out
    assert workspace.json("clean", "--older", "1", "--yes")["races"] == [], "the race is too recent"
    cleaned = workspace.json("clean", "--yes")
    assert (cleaned["given"], cleaned["free"]) == (shown["free"], 0)
    assert list_race_dirs(workspace) == []
    assert workspace.json("clean")["races"] == []
    assert workspace.json("choose")["winner"]["author"] == "talker", "the candidate is in git"
    workspace.json("apply")


def test_an_ignored_file_is_kept_without_the_caches_around_it(workspace: Workspace) -> None:
    workspace.commit({".gitignore": "out/\n"})
    builder = workspace.write_agent(
        "builder",
        "import os\nos.makedirs('out/.cache')\n"
        "for path in ('out/.cache/big', os.path.expanduser('~/big')):\n"
        "    open(path, 'w').write('x' * 500_000)\n"
        "for path in ('calc.py', 'out/100% é.txt'):\n"
        "    open(path, 'w').write('x')\n",
    )
    workspace.race("--agent", builder, "--test", "true")
    assert workspace.json("clean")["free"] > 500_000
    (race,) = workspace.json("clean", "--yes")["races"]
    assert "files that git ignores" in race["stays"]
    assert race["size"] < 100_000
    (kept,) = workspace.worktrees.rglob("100% é.txt")
    assert kept.read_text() == "x"
    assert not list(workspace.worktrees.rglob("big"))
    assert workspace.json("clean")["free"] == 0


def test_running_or_killed_race_is_kept(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "slow", f"open('calc.py', 'w').write('x')\n{workspace.wait_script('go')}"
    )
    race = workspace.start(
        "race", "x", "--agent", agent, "--test", "true", "--checkpoint-every", "0.1"
    )
    task = race.wait_for_event("checkpoint")["task"]
    before = list_race_dirs(workspace)
    assert workspace.json("clean", "--yes")["races"][0]["stays"] == "Its race is still running."
    race.process.send_signal(signal.SIGKILL)
    race.finish()
    keep_reason = workspace.json("clean", "--yes")["races"][0]["stays"]
    assert keep_reason == (
        f"slow has not finished. To let it continue, run `waggle race --resume --task {task[:8]}`."
    )
    assert list_race_dirs(workspace) == before
    workspace.unblock("go")
    resumed = workspace.waggle("race", "--resume")
    assert resumed.status == 0, resumed
    assert workspace.json("clean", "--yes")["given"] > 0
    assert list_race_dirs(workspace) == []


def test_race_reported_as_resumable_can_be_resumed(workspace: Workspace) -> None:
    """This holds even for a removed task. A race that started no agent is not resumable."""
    agent = workspace.write_agent(
        "slow", f"open('calc.py', 'w').write('x')\n{workspace.wait_script('go')}"
    )
    workspace.expect_error("race", "x", "--agent", agent, "--test", "no-such-program")
    (race,) = workspace.json("clean", "--yes")["races"]
    assert race["stays"] is None
    assert list_race_dirs(workspace) == []
    started = workspace.start(
        "race", "x", "--agent", agent, "--test", "true", "--checkpoint-every", "0.1"
    )
    task = started.wait_for_event("checkpoint")["task"]
    started.process.send_signal(signal.SIGKILL)
    started.finish()
    workspace.json("task", "remove", task)
    assert workspace.json("clean")["races"][0]["stays"] is None, "all of it is in its checkpoint"
    (tree,) = workspace.worktrees.glob("*/*/run-1/tree")
    (tree / "more.txt").write_text("x")
    keep_reason = workspace.json("clean", "--yes")["races"][0]["stays"]
    assert keep_reason == (
        f"slow has not finished. To let it continue, run `waggle race --resume --task {task[:8]}`."
    )
    workspace.unblock("go")
    resumed = workspace.waggle(*keep_reason.split("`")[1].split()[1:])
    assert resumed.status == 0, resumed
    assert workspace.json("clean", "--yes")["given"] > 0


def test_show_says_that_the_output_of_a_failure_is_gone(workspace: Workspace) -> None:
    agent = workspace.write_agent("breaker", "open('calc.py', 'w').write('broken')\n")
    raced = workspace.race("--agent", agent, "--test", "! grep broken calc.py", status=10)
    task = raced.result["task"]
    assert "full output" in workspace.waggle("show", task).out
    workspace.json("clean", "--yes")
    assert "logs were deleted" in workspace.waggle("show", task).out
