"""`plan`: an agent proposes tasks, and only those that the user accepts are added."""

from __future__ import annotations

import json
import os
import select
import shlex
import sys
from typing import Any

import pytest
from tests.support.race.workspace import Workspace

from waggle.workqueue.taskfile.proposal import PROPOSED_TASKS_MAX

PLAN = """Here is the plan:

```
- [seq:7] add prices.py with load(path)
[depends:7,9] [priority:1] print the list
* [seq:9] [agent:mallory] [label:x] [state:done] write the manual\\u{202e}
```
It has three tasks.
"""


def create_planner(workspace: Workspace, text: str, extra_code: str = "") -> str:
    """Return an agent that checks for its goal and the project, then prints a plan."""
    checks = "import os, sys\nasked = sys.stdin.read()\nassert os.path.exists('calc.py')\n"
    return workspace.write_agent(
        "planner", f"{checks}assert 'a price list' in asked\n{extra_code}print({text!r})\n"
    )


def list_proposed_titles(workspace: Workspace, agent: str) -> list[str]:
    return [
        item["title"] for item in workspace.json("plan", "a price list", "--agent", agent)["tasks"]
    ]


def get_open_tasks_by_title(workspace: Workspace) -> dict[str, dict[str, Any]]:
    return {
        item["title"]: item for item in workspace.json("task", "list", "--state", "open")["tasks"]
    }


def test_plan_is_shown_and_added_by_the_suggested_command(workspace: Workspace) -> None:
    agent = create_planner(workspace, PLAN, "open('calc.py', 'w').write('spoilt')\n")
    arguments = ("plan", "a price list", "--agent", agent, "--test", "true  # all")
    shown = workspace.json(*arguments)
    assert shown["added"] == 0
    assert [(item["number"], item["depends"], item["task"]) for item in shown["tasks"]] == [
        (1, [], None),
        (2, [1, 3], None),
        (3, [], None),
    ]
    assert get_open_tasks_by_title(workspace) == {}
    assert "spoilt" not in (workspace.repo_root / "calc.py").read_text()
    assert workspace.git("status", "--porcelain") == ""
    program, *command = shlex.split(shown["next"])
    assert program == "waggle"
    added = workspace.json(*command)["added"]
    result = get_open_tasks_by_title(workspace)
    assert len(result) == 3
    assert {item["id"] for item in result.values()} == {*added}
    manual, listed = result["write the manual\\u202e"], result["print the list"]
    assert (manual["state"], manual["labels"], manual["holder"]) == ("open", [], None)
    assert (listed["priority"], listed["blockers"]) == (1, 2)
    assert [item["tests"] for item in workspace.entries("task.add")] == [["true  # all"]] * 3


def test_yes_accepts_all_and_key_prevents_second_agent_run(workspace: Workspace) -> None:
    (workspace.repo_root / "goal.tmp").write_text("a price list\nwith import and export\n")
    agent = create_planner(workspace, PLAN, workspace.mark_script("asked"))
    arguments = ("plan", "@goal.tmp", "--agent", agent, "--yes")
    first = workspace.json(*arguments, "--key", "tonight")
    assert first["added"] == 3
    again = workspace.json(*arguments, "--key", "tonight")
    assert [item["task"] for item in again["tasks"]] == [item["task"] for item in first["tasks"]]
    assert (workspace.count_marks("asked"), len(get_open_tasks_by_title(workspace))) == (1, 3)
    other = ("plan", "a shed", *arguments[2:])
    assert workspace.expect_error(*other, "--key", "tonight")[0] == 2, "the key is for another goal"
    # Without the key, the same arguments produce a new plan.
    assert workspace.json(*arguments)["added"] == 3
    assert len(workspace.json("tasks")["tasks"]) == 6


def test_plan_can_be_written_to_the_requested_file(workspace: Workspace) -> None:
    writes = "open('waggle-plan.md', 'w').write('- do this\\n')\n"
    agent = create_planner(workspace, "- not that", writes)
    assert [
        item["title"] for item in workspace.json("plan", "a price list", "--agent", agent)["tasks"]
    ] == ["do this"]
    # The agent controls the file, so a symlink is not followed.
    secret = workspace.agents / "secret.md"
    secret.write_text("- a secret\n")
    agent = create_planner(workspace, "- that", f"os.symlink({str(secret)!r}, 'waggle-plan.md')\n")
    assert [
        item["title"] for item in workspace.json("plan", "a price list", "--agent", agent)["tasks"]
    ] == ["that"]


def test_a_plan_may_be_a_numbered_list(workspace: Workspace) -> None:
    agent = create_planner(
        workspace, "My plan:\n\n1. **Import** prices\n2) [depends:1] show them\n"
    )
    result = workspace.json("plan", "a price list", "--agent", agent)["tasks"]
    assert [(item["title"], item["depends"]) for item in result] == [
        ("**Import** prices", []),
        ("show them", [1]),
    ]


def test_echoed_prompt_examples_are_not_tasks(workspace: Workspace) -> None:
    assert list_proposed_titles(workspace, create_planner(workspace, PLAN, "print(asked)\n")) == [
        "add prices.py with load(path)",
        "print the list",
        "write the manual\\u202e",
    ]
    silent = workspace.write_agent("silent", "import sys\nprint(sys.stdin.read())\n")
    assert workspace.expect_error("plan", "a price list", "--agent", silent)[0] == 10


def test_known_client_reports_plan_and_cost(workspace: Workspace) -> None:
    message = {"content": [{"type": "text", "text": "So:\n- one\n- two"}]}
    events = [
        {"type": "assistant", "message": message},
        {"type": "assistant", "message": message},
        {"type": "result", "total_cost_usd": 0.25},
    ]
    path = workspace.agents / "claude"
    path.write_text(
        "\n".join(["#!/bin/sh", *(f"printf %s\\\\n '{json.dumps(item)}'" for item in events)])
    )
    path.chmod(0o755)
    result = workspace.json("plan", "a price list", "--agent", str(path))
    assert [item["title"] for item in result["tasks"]] == ["one", "two"]
    assert (result["agent"], result["cost_microusd"]) == ("claude", 250_000)
    # A plan costs money even if it is not accepted, and so does a reply without a plan.
    path.write_text(f"#!/bin/sh\nprintf %s\\\\n '{json.dumps(events[2])}'\n")
    assert workspace.waggle("plan", "a price list", "--agent", str(path)).status == 10
    total = workspace.json("cost")["total"]
    assert (total["runs"], total["answers"], total["cost_microusd"]) == (0, 2, 500_000)
    assert workspace.json("cost")["tasks"] == []


def test_invalid_lines_are_reported_and_excess_tasks_dropped(workspace: Workspace) -> None:
    rows = [
        "- [seq:1] [depends:2] a",
        "- [seq:2] [depends:1] b",
        "- [colour:red] c",
        f"- {'x' * 2000}",
    ]
    rows += [f"- task {n}" for n in range(PROPOSED_TASKS_MAX)]
    agent = create_planner(workspace, "\n".join(rows))
    result = workspace.json("plan", "a price list", "--agent", agent, "--yes", status=11)
    assert (result["left_out"], result["added"]) == (4, PROPOSED_TASKS_MAX - 4)
    causes = ("unknown attribute", "longer than", "cycle", "cycle")
    for item, cause in zip(result["not_read"], causes, strict=True):
        assert cause in item["reason"]


@pytest.mark.parametrize(
    ("text", "status", "expected"),
    [("no idea", 0, "proposed no tasks"), ("- half a plan", 3, "status 3")],
)
def test_missing_or_partial_plan_is_an_error(
    workspace: Workspace, text: str, status: int, expected: str
) -> None:
    agent = create_planner(
        workspace, text, f"import atexit; atexit.register(lambda: os._exit({status}))\n"
    )
    exit_status, error = workspace.expect_error("plan", "a price list", "--agent", agent, "--yes")
    assert (exit_status, error["code"]) == (10, "failed")
    assert expected in error["message"]
    assert text in error["message"]


@pytest.mark.parametrize(("keys", "taken"), [("1", 3), ("2x11", 2)])
def test_terminal_prompt_accepts_all_or_selected_tasks(
    workspace: Workspace, keys: str, taken: int
) -> None:
    pty = pytest.importorskip("pty")
    workspace.json("init")
    arguments = ["plan", "a price list", "--agent", create_planner(workspace, PLAN)]
    child, terminal = pty.fork()
    if not child:
        os.chdir(workspace.repo_root)
        command = [sys.executable, "-m", "waggle", *arguments]
        os.execve(sys.executable, command, {**workspace.env, "TERM": "xterm"})  # noqa: S606
    shown = b""
    while True:
        try:
            if select.select([terminal], [], [], 0.2)[0]:
                shown += os.read(terminal, 65536)
                continue
        except OSError:  # the command has ended
            break
        # It is waiting. Input sent before it reads is dropped, so a key may have to be resent.
        questions = shown.count(b"Press ")
        if questions:
            os.write(terminal, keys[questions - 1].encode())
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0, shown
    result = get_open_tasks_by_title(workspace)
    assert len(result) == taken, shown
    if taken == 2:
        assert result["print the list"]["blockers"] == 1, "it does not depend on a rejected task"
