"""Validating a race request, for an existing task and for a new one."""

from __future__ import annotations

import pytest
from tests.support.race.workspace import TEST, Workspace


def test_race_can_set_only_what_the_task_left_unset(workspace: Workspace) -> None:
    workspace.json("init")
    first = workspace.git("rev-parse", "HEAD")
    workspace.commit({"later": ""})
    task = workspace.json("task", "add", "fix add", "--base", first)["task"]["id"]
    race_args = ("race", "--task", task, "--agent", workspace.write_fixer())
    for args in (("--rule", "size"), ("--base", "HEAD")):
        status, error = workspace.expect_error(*race_args, "--test", TEST, *args)
        assert status == 2
        assert "Nothing was started" in error["next"]
    assert not workspace.entries("run.plan")

    setup_marker = workspace.marks / "made"
    extra_args = ("--setup", f"touch {setup_marker}", "--base", first)
    outcome = workspace.waggle(*race_args, "--test", TEST, *extra_args, "--json")
    assert outcome.status == 0
    assert outcome.result["passed"] is True
    assert outcome.result["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    assert setup_marker.exists()
    workspace.json("task", "edit", task, "--work", "Makefile")  # does not affect the tests
    assert workspace.json("check", "fixer", "--as", "ann")["checks"][0]["command"] == TEST
    for args in (("--test", "true"), ("--setup", "true")):
        assert workspace.expect_error(*race_args, *args)[0] == 2
    assert workspace.waggle(*race_args, "--test", TEST).status == 0


def test_untested_candidates_are_tested_once_a_test_is_given(workspace: Workspace) -> None:
    workspace.git("rm", "-qr", "tests")
    workspace.git("commit", "-qm", "no tests")
    outcome = workspace.race("--agent", workspace.write_fixer())
    assert outcome.result["passed"] is False, "nothing was tested"
    test = f"PYTHONPATH=. {TEST.split()[1]} -S -c 'import calc; assert calc.add(1, 2) == 3'"
    again = workspace.waggle(
        "race", "--resume", "--task", outcome.result["task"], "--test", test, "--json"
    )
    assert again.status == 0
    assert again.result["passed"] is True


def test_agent_that_cannot_start_leaves_no_task(workspace: Workspace) -> None:
    workspace.race("--agent", workspace.write_fixer())
    for args in (("--agent", "claud"), ("--agent", "true", "--judge", "claud")):
        status, error = workspace.expect_error("race", "go", *args)
        assert (status, error["code"]) == (7, "environment")
        assert "Did you mean claude?" in error["next"]
    assert len(workspace.json("tasks")["tasks"]) == 1


@pytest.mark.parametrize("named", ["fix.sh", "./fix.sh"])
def test_non_executable_script_is_reported_with_a_hint(named: str, workspace: Workspace) -> None:
    """Alone it is rejected up front. With a working agent, only its own run fails."""
    workspace.commit({"fix.sh": "echo 'y = 1' > calc.py\n"})
    status, error = workspace.expect_error("race", "go", "--agent", named, "--test", "true")
    assert (status, error["code"]) == (7, "environment")
    assert "--agent 'sh ./fix.sh'" in error["next"], "the hint uses a short relative path"
    both = ("--agent", "./fix.sh", "--agent", "sh ./fix.sh")
    outcome = workspace.race(*both, "--test", "true")
    assert [run["status"] for run in outcome.result["runs"]] == ["crashed", "done"]
    assert "cannot start ./fix.sh: Permission denied" in str(outcome.events)
    assert (outcome.events[0]["event"], "./fix.sh" in outcome.events[0]["message"]) == (
        "warning",
        True,
    )


def test_command_that_needs_a_shell_is_rejected_with_a_hint(workspace: Workspace) -> None:
    """A lone `>>` or `|` would be an argument, and the agent would change nothing."""
    status, error = workspace.expect_error(
        "race", "go", "--agent", "echo x >> calc.py", "--test", "true"
    )
    assert (status, error["code"]) == (2, "invalid")
    assert "sh -c" in error["next"]
    assert workspace.json("tasks")["tasks"] == []
    outcome = workspace.race(
        "--agent", "a=sh -c 'echo >> calc.py'", "--agent", "echo '>>'", "--test", "true"
    )
    assert [run["status"] for run in outcome.result["runs"]] == ["done", "empty"]


def test_default_task_is_the_newest_with_candidates(workspace: Workspace) -> None:
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", TEST)
    task = outcome.result["task"]
    newer = workspace.json("task", "add", "another")["task"]["id"]
    assert workspace.json("choose")["task"] == workspace.json("show")["task"] == task
    assert "a + b" in workspace.json("diff")["diff"]
    assert workspace.json("diff", "fixer")["candidate"] == outcome.result["winner"]["id"]
    assert (
        workspace.json("show", newer)["task"]
        == workspace.json("task", "show")["task"]["id"]
        == newer
    )
    _, error = workspace.expect_error("diff", "claude")
    assert error["message"].endswith(f"with a candidate for task {task[:8]}")
    assert workspace.json("apply")["task"] == task
