"""Odd input, a second command, and files that are damaged or gone, during and after a race."""

from __future__ import annotations

import shutil

from tests.support.race.workspace import PYTHON, TEST, Workspace


def test_odd_input_and_a_second_race_leave_a_running_race_alone(workspace: Workspace) -> None:
    workspace.write({"prompt.tmp": "a log with\0a NUL"})
    agent = workspace.write_agent("ann", workspace.wait_script("never"))
    race = workspace.start("race", "@prompt.tmp", "--agent", agent, "--test", TEST)
    task = race.wait_for_event("started")["task"]
    assert workspace.expect_error("stop", task, "--agent", "")[1]["code"] == "not_found"
    assert workspace.expect_error("race", "--task", task, "--agent", "true")[1]["code"] == "busy"
    assert len(workspace.entries("run.plan")) == 1
    workspace.json("stop", task)
    race.finish()


def test_later_runs_neither_see_nor_skip_the_hidden_tests(workspace: Workspace) -> None:
    hidden = workspace.agents / "hidden"  # in a directory that agents may read
    hidden.mkdir()
    (hidden / "more.py").write_text("")
    fixer = workspace.write_fixer()
    task = workspace.race(
        "--agent", fixer, "--test", TEST,
        "--hidden-test", f"{PYTHON} {hidden}/more.py", "--hidden-test-dir", str(hidden),
    ).result["task"]  # fmt: skip
    look = f"import os\nprint('sees', os.path.exists('{hidden}/more.py'))"
    workspace.waggle("race", "--task", task, "--agent", workspace.write_agent("bob", look))
    assert "sees False" in workspace.waggle("transcript", "bob").out

    workspace.json("clean", "--yes")
    assert "There is no transcript" in workspace.waggle("transcript", "bob").out
    noter = workspace.write_agent("noter", f"{look}\nopen('note.md', 'w').write('x')")
    revised = workspace.waggle("remark", "fixer", "add a note", "--agent", noter, "--json")
    assert (revised.status, revised.result["result"]["verdict"]["is_untested"]) == (0, False)
    assert "sees False" in workspace.waggle("transcript", "noter").out

    (saved,) = (workspace.repo_root / ".git").rglob("asked.json")
    saved.write_text("")
    assert workspace.expect_error("check", "fixer")[1]["code"] == "damaged"
    assert workspace.expect_error("race", "--resume", "--task", task)[1]["code"] == "damaged"

    shutil.rmtree(saved.parent)
    revised = workspace.waggle("remark", "fixer", "add the note", "--agent", noter, "--json")
    assert (revised.status, revised.result["result"]["verdict"]["is_untested"]) == (10, True)


def test_nothing_lands_on_the_default_branch_if_the_saved_target_is_lost(
    workspace: Workspace,
) -> None:
    workspace.json("init")
    (workspace.repo_root / ".git/waggle/work.json").write_text("")
    assert workspace.expect_error("land")[1]["code"] == "damaged"
