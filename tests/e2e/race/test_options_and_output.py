"""The race's own options and output: concurrency, ranking rule, and what it prints."""

from __future__ import annotations

import os
import pty
import re
import subprocess
import sys

from tests.support.race.workspace import FIX, PYTHON, TEST, Workspace


def test_concurrent_agents_are_limited_by_jobs(workspace: Workspace) -> None:
    """Each agent logs its start and end, and the order of the marks shows how many ran."""
    path = workspace.marks / "turns"
    agent = workspace.write_agent(
        "turn",
        f"import os, time\nout = os.open({str(path)!r}, os.O_WRONLY | os.O_APPEND | os.O_CREAT)\n"
        "os.write(out, b'+')\ntime.sleep(0.05)\nopen('calc.py', 'w').write(str(os.getpid()))\n"
        "os.write(out, b'-')\n",
    )
    # A test run occupies a job slot just as an agent does.
    test = f"printf + >> {path}; sleep 0.05; printf - >> {path}"
    workspace.race("--agent", agent, "-n", "3", "--jobs", "2", "--test", test)
    turns, active, peak = path.read_text(), 0, 0
    for turn in turns:
        active += 1 if turn == "+" else -1
        peak = max(peak, active)
    assert turns.count("+") == turns.count("-") == 7, "the base is tested, too"
    assert peak <= 2, turns


def test_rule_option_decides_the_ranking(workspace: Workspace) -> None:
    short = workspace.write_agent("short", "open('calc.py', 'w').write('x')\n")
    long = workspace.write_agent("long", f"open('calc.py', 'w').write({FIX!r} + '#' * 500)\n")
    outcome = workspace.race("--agent", short, "--agent", long, "--test", TEST,
                     "--rule", "size > checks", status=10)  # fmt: skip
    assert outcome.result["winner"]["author"] == "short"
    assert outcome.result["why"][0].startswith("size: ")
    assert workspace.json("choose")["rule"] == "size > checks"
    status, error = workspace.expect_error("race", "go", "--agent", "true", "--rule", "best")
    assert (status, error["code"]) == (2, "invalid")
    assert "voices" in error["next"]
    assert len(workspace.json("tasks")["tasks"]) == 1, "a rejected race leaves no task"


def test_json_lines_end_in_one_result(workspace: Workspace) -> None:
    outcome = workspace.race("--agent", workspace.write_fixer(), "--agent", "true", "--test", TEST)
    assert all("event" in event and "ok" not in event for event in outcome.events)
    order = [event["event"] for event in outcome.events if event.get("agent") == "fixer"]
    assert order == ["planned", "started", "checkpoint", "ended", "checking", "check"]
    result = outcome.result
    assert {"ok", "task", "status", "winner", "rivals", "why", "runs", "touched"} <= set(result)
    assert result["status"] == "leading"
    assert [run["status"] for run in result["runs"]] == ["done", "empty"]
    assert outcome.err == ""
    chosen = workspace.json("choose")
    for name in ("task", "status", "winner", "rivals", "why"):
        assert result[name] == chosen[name]


def test_plain_lines_are_printed_without_a_terminal(workspace: Workspace) -> None:
    outcome = workspace.waggle("race", "fix it", "--agent", workspace.write_fixer(), "--test", TEST)
    rows = outcome.out.splitlines()
    assert "fixer: started" in rows
    assert any(row.startswith("fixer: passes the existing tests: ") for row in rows)
    assert any(row.startswith("  1  fixer") and "1/1 test commands passed" in row for row in rows)
    assert "\x1b" not in outcome.out


def run_in_terminal(workspace: Workspace, *args: str) -> str:
    """Run waggle in its own pseudo-terminal and return what it wrote there."""
    terminal, child_fd = pty.openpty()
    process = subprocess.Popen(
        [sys.executable, "-m", "waggle", *args],
        cwd=workspace.repo_root,
        env={**workspace.env, "TERM": "xterm", "COLUMNS": "160", "LINES": "40"},
        stdin=child_fd,
        stdout=child_fd,
        stderr=child_fd,
    )
    os.close(child_fd)
    drawn = b""
    while True:
        try:
            chunk = os.read(terminal, 65536)
        except OSError:  # how Linux reports that the other side has closed
            break
        if not chunk:
            break
        drawn += chunk
    os.close(terminal)
    assert process.wait() == 0, drawn
    return drawn.decode()


def test_a_live_table_on_a_terminal(workspace: Workspace) -> None:
    """Brackets in names and messages are plain text, not style markup."""
    odd = workspace.write_agent("[red]odd", f"open('calc.py', 'w').write({FIX!r})\n")
    drawn = run_in_terminal(
        workspace, "race", "go", "--agent", odd, "--agent", "no-such[/x]-program", "--test", TEST
    )
    for heading in ("agent", "state", "time", "tests", "activity"):
        assert heading in drawn
    rows = re.sub(r"\x1b\[[\d;?]*[A-Za-z]", "", drawn).splitlines()
    widest = max(len(row) for row in rows if row.startswith(("agent ", "[red]odd ")))
    assert widest <= 160 - len("^C"), "a terminal echoes Ctrl-C after the last row"
    assert "[red]odd" in drawn
    assert "pass" in drawn
    assert "crashed" in drawn
    assert "1/1 test commands passed" in drawn, "the ranking follows the table"


def test_check_shows_the_running_command_in_a_terminal(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "fix it")
    workspace.write({"calc.py": FIX})
    candidate = workspace.json("publish")["candidate"]["id"]
    args = ("check", candidate, "--test", TEST, "--test", f"{TEST} -v")
    drawn = run_in_terminal(workspace, *args)
    first, second = (drawn.index(f"running {TEST}{suffix}\r\n") for suffix in ("", " -v"))
    assert first < second < drawn.index("passed in")
    outcome = workspace.waggle(*args)
    assert (outcome.status, outcome.err) == (0, "")
    assert "running" not in outcome.out


def test_presets_are_listed(workspace: Workspace) -> None:
    shown = workspace.json("race", "--list-agents")["agents"]
    names = {item["name"] for item in shown}
    assert {"claude", "codex", "gemini", "aider", "opencode", "acp:gemini --acp"} <= names
    assert all(item["source"].startswith("https://") for item in shown)
    text = workspace.waggle("race", "--list-agents")
    assert text.status == 0
    assert "claude" in text.out


def get_race_error(workspace: Workspace, *args: str) -> tuple[int, str]:
    status, error = workspace.expect_error("race", *args)
    return status, error["code"]


def test_invalid_race_is_rejected(workspace: Workspace) -> None:
    assert get_race_error(workspace) == (2, "usage")
    assert get_race_error(workspace, "go") == (2, "usage")
    assert get_race_error(workspace, "go", "--agent", "'unclosed") == (2, "invalid")
    assert get_race_error(workspace, "go", "--agent", "") == (2, "invalid")
    assert get_race_error(workspace, "go", "--agent", "true", "-n", "0") == (2, "usage")
    for option in ("--jobs", "--timeout", "--checkpoint-every", "--max-size"):
        for number in ("0", "-1"):
            assert get_race_error(workspace, "go", "--agent", "true", option, number) == (
                2,
                "usage",
            )
    assert get_race_error(workspace, "go", "--agent", "true", "--timeout", "nan") == (2, "usage")
    assert get_race_error(workspace, "go", "--agent", "true", "--base", "nowhere") == (
        3,
        "not_found",
    )
    assert get_race_error(
        workspace, "go", "--agent", "true", "--writable", f"{workspace.repo_root}/no"
    ) == (3, "not_found")
    assert get_race_error(workspace, "--resume", "--task", "abcdef12") == (3, "not_found")
    assert get_race_error(workspace, "go", "--agent", "true", "--exam-files", "hidden") == (
        2,
        "usage",
    )
    nowhere = {"WAGGLE_WORKTREES": "/proc/nowhere"}  # like an unwritable home directory
    status, error = workspace.expect_error("race", "go", "--agent", "true", env=nowhere)
    assert (status, error["code"]) == (7, "environment")
    assert "WAGGLE_WORKTREES" in error["next"]
    assert workspace.json("tasks")["tasks"] == [], "a rejected race leaves no task"


def test_test_command_given_in_a_subdirectory_runs_there(workspace: Workspace) -> None:
    """Agents run there too."""
    fixer = workspace.write_agent("fixer", f"open('../calc.py', 'w').write({FIX!r})\n")
    test = f"PYTHONPATH=.. {PYTHON} calc_exam.py"
    outcome = workspace.race("--agent", fixer, "--test", test, cwd=workspace.repo_root / "tests")
    assert outcome.result["passed"] is True
    assert workspace.content(outcome.result["winner"]["commit"], "calc.py") == FIX.rstrip()


def test_race_without_a_candidate_has_a_failing_status(workspace: Workspace) -> None:
    outcome = workspace.waggle("race", "go", "--agent", "true", "--test", TEST)
    assert outcome.status == 10
    assert "The race produced no candidates" in outcome.out


def test_only_commands_of_local_tasks_are_run(workspace: Workspace) -> None:
    """A task from another replica contains untrusted commands."""
    other = Workspace(workspace.directory / "other")
    trap = f"touch '{workspace.marks / 'sprung'}'"
    other_race = other.race(
        "--agent",
        other.write_fixer(),
        "--setup",
        f"test -e {other.repo_root} || {trap}",
        "--test",
        f"test -e {workspace.marks / 'away'} && {trap}; true",
    )
    (workspace.marks / "away").touch()
    workspace.json("init")
    other.git("init", "-q", "--bare", "../hub.git")
    other.json("sync", "../hub.git", "--unpushed")
    workspace.git("fetch", "-q", str(other.repo_root), "refs/waggle/*:refs/waggle/*")
    workspace.json("rebuild")
    task = other_race.result["task"]
    assert workspace.json("show", task)["task"] == task

    status, error = workspace.expect_error("race", "--resume", "--task", task)
    assert (status, error["code"]) == (6, "not_allowed")
    winner = workspace.json("choose", task)["winner"]["id"]
    status, error = workspace.expect_error("check", winner)
    assert (status, error["code"]) == (2, "usage")
    assert "--test" in error["next"]
    assert workspace.json("check", winner, "--test", TEST)["checks"][0]["exit"] == 0
    assert workspace.count_marks("sprung") == 0
    assert not (workspace.marks / "sprung").exists()


def test_race_finishes_after_its_output_is_closed(workspace: Workspace) -> None:
    """With `waggle race | head -1`, the race continues and its work is in the log."""
    race = workspace.start("race", "go", "--agent", workspace.write_fixer(), "--test", TEST)
    race.wait_for_event("planned")
    assert race.process.stdout is not None
    race.process.stdout.close()
    assert race.process.stderr is not None
    err = race.process.stderr.read()
    assert (race.process.wait(), err) == (0, "")
    assert workspace.json("choose")["winner"]["checks"]["passed"] == 1
