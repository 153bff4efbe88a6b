"""An agent asks in a race, and `waggle answer` resumes it."""

from __future__ import annotations

import json
import sys

import pytest
from tests.support.race.asking_client import SECRET, WRITE_FIX, install_client
from tests.support.race.workspace import TEST, Workspace
from tests.support.snapshots import trusting

from waggle.agents.records.agent_questions import QUESTION_CHARS_MAX, list_questions
from waggle.base.git.locate import find_repository
from waggle.interfaces.broker.permissions import RestrictedSpace
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

QUESTION = "Which currency?\n\n" + "\n".join(f"- option {n}: {'x' * 100}" for n in range(30))


def write_report(**fields: str) -> str:
    """Return Python that writes `fields` to $WAGGLE_REPORT."""
    return f"import os\nopen(os.environ['WAGGLE_REPORT'], 'w').write({json.dumps(fields)!r})\n"


def test_a_client_resumes_its_conversation_and_each_turn_is_billed_once(
    workspace: Workspace,
) -> None:
    install_client(workspace)
    raced = workspace.race("--agent", "claude", "--no-reviewer", "--test", TEST, status=10)
    task = raced.result["task"]
    assert f"`waggle answer {task[:8]}" in raced.get_run()["note"]
    kinds = [entry["kind"] for entry in reversed(workspace.json("log", "--limit", "0")["entries"])]
    assert kinds.index("run.question") < kinds.index("candidate.publish") < kinds.index("run.end")

    again = workspace.waggle("answer", task, "EUR")
    assert again.status == 10
    assert "  Round 2?" in again.out
    final = workspace.waggle("answer", task, "cents", "--json")
    assert final.status == 0, final
    commit = final.result["resumed"][0]["result"]["commit"]
    assert workspace.content(commit, "partial.txt") == "begun"
    _, second, third = json.loads(workspace.content(commit, "prompts.json"))
    assert "EUR" in second
    assert "cents" in third
    assert "make the test pass" not in second + third
    assert workspace.entries("candidate.publish")[-1]["message"] == "Fix add\n\nIt subtracted."
    bills = [(end["tokens"], end["cost_microusd"]) for end in workspace.entries("run.end")]
    assert bills == [(100, 1_000_000)] * 3
    assert "already has a reply" in workspace.expect_error("answer", task, "USD")[1]["message"]


def test_questions_are_stored_in_full_and_visible_only_to_their_agent(workspace: Workspace) -> None:
    scripts = {
        "reports": write_report(question=QUESTION),
        "marks": f"print('I looked.')\nprint({'QUESTION: ' + QUESTION!r})",
        "implies": "print('EUR or USD?')",
        "long": "print('QUESTION: start', 'word ' * 4000, 'end')",
        "leaks": f"print('QUESTION: Is {SECRET} the token?')",
        "polite": WRITE_FIX + "print('Fixed. Should I look at sub too?')",
        "crashes": "print('What now?')\nraise SystemExit(1)",
    }
    agents = [arg for item in scripts.items() for arg in ("--agent", workspace.write_agent(*item))]
    raced = workspace.race(*agents, "--test", TEST)
    asked = {event["agent"]: event["question"] for event in raced.events if event.get("question")}
    assert sorted(entry["text"] for entry in workspace.entries("run.question")) == sorted(
        asked.values()
    )
    assert asked.keys() == {"reports", "marks", "implies", "long", "leaks"}
    assert asked["reports"] == asked["marks"] == QUESTION
    assert len(asked["long"]) <= QUESTION_CHARS_MAX
    assert (asked["long"][:5], asked["long"][-3:]) == ("start", "end")
    assert SECRET not in json.dumps(workspace.json("log", "--limit", "0"))

    space = RestrictedSpace(
        find_repository(str(workspace.repo_root), {}), "main", REGISTRY, create_runtime()
    )
    try:
        assert list_questions(trusting(space.refresh_view(), ["another device"])) == []
        space.viewer, space.race_task = f"{space.replica}/implies", raced.result["task"]
        visible = list_questions(trusting(space.refresh_view(), [space.replica]))
        assert [question.text for question in visible] == ["EUR or USD?"]
    finally:
        space.close()


def test_a_plain_command_gets_the_task_and_its_own_exchange_once(workspace: Workspace) -> None:
    script = (
        "import sys\nprompt = sys.stdin.read()\n"
        "if 'in cents' not in prompt:\n    print('QUESTION: NAME asks?')\n    sys.exit()\n"
        f"open('prompt.txt', 'w').write(prompt)\n{WRITE_FIX}{workspace.mark_script('resumed')}"
    )
    ann, bob = (
        workspace.write_agent(name, script.replace("NAME", name)) for name in ("ann", "bob")
    )
    task = workspace.race("--agent", ann, "--agent", bob, "--test", TEST, status=10).result["task"]
    assert workspace.expect_error("answer", task, " ")[1]["code"] == "usage"
    assert workspace.expect_error("answer", task, f"use {SECRET}")[1]["code"] == "held"
    first, repeated = (
        workspace.waggle("answer", task, "in cents", "--key", "once", "--json").result
        for _ in range(2)
    )
    assert workspace.count_marks("resumed") == 2
    assert repeated["questions"] == first["questions"]
    (run,) = (run for run in first["resumed"] if run["agent"] == "ann.2")
    prompt = workspace.content(run["result"]["commit"], "prompt.txt")
    assert prompt.startswith("make the test pass")
    assert "ann asks?" in prompt
    assert "bob" not in prompt


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (write_report(message="Fix add"), "Fix add"),
        (
            "import os\nos.system('git -c user.name=a -c user.email=a@b commit -qam \"Fix add\"')",
            "Fix add",
        ),
        (f"print('COMMIT MESSAGE: Use {SECRET}')", None),
    ],
)
def test_the_commit_message_is_kept_unless_it_holds_a_secret(
    workspace: Workspace, script: str, message: str | None
) -> None:
    raced = workspace.race(
        "--agent", workspace.write_agent("fixer", WRITE_FIX + script), "--test", TEST
    )
    (candidate,) = workspace.entries("candidate.publish")
    assert candidate.get("message") == message
    assert workspace.expect_error("answer", raced.result["task"], "EUR")[1]["code"] == "not_found"


def test_an_agent_cannot_answer_a_question(workspace: Workspace) -> None:
    script = (
        f"import os, subprocess\n{WRITE_FIX}"
        f"argv = [{sys.executable!r}, '-m', 'waggle', 'answer', os.environ['WAGGLE_TASK'], 'y']\n"
        "subprocess.run(argv, stderr=open('refusal.txt', 'w'))\n"
    )
    raced = workspace.race("--agent", workspace.write_agent("fixer", script), "--test", TEST)
    assert "only a person" in workspace.content(raced.result["winner"]["commit"], "refusal.txt")
