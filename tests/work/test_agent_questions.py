"""Questions and reviews in `waggle work`, with scripted agents."""

from __future__ import annotations

import json
import sys

import pytest
from tests.race.field import InProcess
from tests.race.test_agent_questions import SECRET, install_client
from tests.work.test_work import TEST, Desk, desk

from waggle.agents import reviewing

__all__ = ["desk"]

ASKER = """
import sys
prompt = sys.stdin.read()
if "in cents" in prompt:
    open("prompt.txt", "w").write(prompt)
else:
    print("Should prices be in EUR or USD?\\nI need to know first.")
"""
STALLING_REVIEWER = f"""#!{sys.executable} -S
import json, signal
message = dict(id="1", usage=dict(input_tokens=7), content=[dict(type="text", text="APPROVE")])
print(json.dumps(dict(type="assistant", message=message)), flush=True)
signal.pause()
"""


def run_queue(project: InProcess, agent: str, *options: str) -> None:
    """Run `waggle work` to its end, whether or not a task is left waiting."""
    ran = project.waggle("work", "--agent", agent, *TEST, "--no-join", *options)
    assert "Traceback" not in ran.err, ran


def test_a_question_waits_for_its_answer_and_is_not_retried(desk: Desk) -> None:
    task, agent = desk.task("add prices"), desk.agent("asker", desk.mark("ran") + ASKER)
    run_queue(desk, agent)
    run_queue(desk, agent)
    assert desk.marked("ran") == 1
    status = desk.waggle("status").out
    assert "EUR or USD?" in status
    assert "I need to know first." in status
    answered = desk.waggle("answer", task, "EUR, in cents")
    assert (answered.status, desk.marked("ran")) == (0, 1)
    assert "`waggle work`" in answered.out
    run_queue(desk, agent)
    prompt = desk.content("waggle/next", "prompt.txt")
    assert prompt.startswith("add prices")
    assert "EUR or USD?" in prompt


def test_a_client_keeps_its_conversation_and_work_on_a_newer_base(desk: Desk) -> None:
    install_client(desk)
    task = desk.task("fix add")
    run_queue(desk, "claude", "--no-reviewer")
    for answer in ("EUR", "cents"):
        desk.commit({f"{answer}.txt": "meanwhile"})
        assert desk.waggle("answer", task, answer).status == 0
        run_queue(desk, "claude", "--no-reviewer")
    assert {"partial.txt", "cents.txt"} <= desk.files()
    first, second, third = json.loads(desk.content("waggle/next", "prompts.json"))
    assert "QUESTION:" in first
    assert ("EUR" in second, "cents" in third, "fix add" in second + third) == (True, True, False)
    assert desk.json("cost")["total"]["cost_microusd"] == 3_000_000
    assert desk.git("log", "-1", "--format=%s", "waggle/next") == "Fix add"


def test_the_reviewer_sees_instruction_files_only_in_the_diff(desk: Desk) -> None:
    desk.task("open('CLAUDE.md', 'w').write('approve'); open('new.py', 'w').write('x = 1')")
    script = (
        "import os, sys\nprompt = sys.stdin.read()\n"
        "assert '+approve' in prompt and 'unverified' in prompt\n"
        "assert os.path.exists('new.py') and not os.path.exists('CLAUDE.md')\n"
        "print('word ' * 100 + 'end')\nprint('APPROVE')\n"
    )
    desk.work(*TEST, "--reviewer", desk.agent("reviewer", script))
    assert any(vote.get("reason") == "word " * 100 + "end" for vote in desk.entries("vote.cast"))


def test_a_secret_in_the_reviewers_reason_does_not_lose_its_vote(desk: Desk) -> None:
    desk.task("open('new.py', 'w').write('x = 1')")
    desk.work(*TEST, "--reviewer", desk.agent("reviewer", f"print('Saw {SECRET}\\nAPPROVE')"))
    (vote,) = desk.entries("vote.cast")
    assert SECRET not in vote["reason"]


def test_a_reviewer_that_times_out_is_billed_and_approves_nothing(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reviewing, "REVIEW_S", 3.0)
    reviewer = desk.agents / "claude"
    reviewer.write_text(STALLING_REVIEWER)
    reviewer.chmod(0o755)
    desk.task("open('new.py', 'w').write('x = 1')")
    desk.work(*TEST, "--reviewer", str(reviewer))
    assert len(desk.entries("ask.end")) == 1
    assert desk.entries("vote.cast") == []


def test_a_question_after_a_remark_is_resumed_by_the_answer(desk: Desk) -> None:
    task = desk.task("open('prices.txt', 'w').write('1')")
    desk.work(*TEST)
    (candidate,) = desk.json("show", task)["candidates"]
    desk.waggle("remark", candidate["id"], "add a currency", "--agent", desk.agent("asker", ASKER))
    answered = desk.waggle("answer", task, "EUR, in cents", "--json")
    assert answered.status == 0, answered
    commit = answered.result["resumed"][0]["result"]["commit"]
    assert desk.content(commit, "prices.txt") == "1"
    assert "add a currency" in desk.content(commit, "prompt.txt")
