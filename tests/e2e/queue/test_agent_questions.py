"""Questions and reviews in `waggle work`, with scripted agents."""

from __future__ import annotations

import json
import sys

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project
from tests.support.race.asking_client import SECRET, install_client
from tests.support.race.timeouts import expire_timeout_after_output
from tests.support.race.workspace import InProcessWorkspace

from waggle.agents.reviews import reviewer
from waggle.agents.runs import availability
from waggle.base.errors import EXIT_FAILED

__all__ = ["queue_project"]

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


def run_queue(project: InProcessWorkspace, agent: str, *options: str) -> None:
    """Run `waggle work` to its end, whether or not a task is left waiting."""
    ran = project.waggle("work", "--agent", agent, *TEST, "--no-join", *options)
    assert "Traceback" not in ran.err, ran


def test_a_question_waits_for_its_answer_and_is_not_retried(queue_project: QueueProject) -> None:
    task, agent = (
        queue_project.task("add prices"),
        queue_project.write_agent("asker", queue_project.mark_script("ran") + ASKER),
    )
    run_queue(queue_project, agent)
    run_queue(queue_project, agent)
    assert queue_project.count_marks("ran") == 1
    status = queue_project.waggle("status").out
    assert "EUR or USD?" in status
    assert "I need to know first." in status
    assert "`waggle answer " in queue_project.waggle("show", task).out
    answered = queue_project.waggle("answer", task, "EUR, in cents")
    shown = queue_project.waggle("show", task).out
    assert 'asked a question, and got a reply: "EUR, in cents"' in shown
    assert ("`waggle answer " in shown, "EUR or USD?" in shown) == (False, False)
    assert (answered.status, queue_project.count_marks("ran")) == (0, 1)
    assert "`waggle work`" in answered.out
    run_queue(queue_project, agent)
    prompt = queue_project.content("waggle/next", "prompt.txt")
    assert prompt.startswith("add prices")
    assert "EUR or USD?" in prompt


def test_a_client_keeps_its_conversation_and_work_on_a_newer_base(
    queue_project: QueueProject,
) -> None:
    install_client(queue_project)
    task = queue_project.task("fix add")
    run_queue(queue_project, "claude", "--no-reviewer")
    for answer in ("EUR", "cents"):
        queue_project.commit({f"{answer}.txt": "meanwhile"})
        assert queue_project.waggle("answer", task, answer).status == 0
        run_queue(queue_project, "claude", "--no-reviewer")
    assert {"partial.txt", "cents.txt"} <= queue_project.files()
    first, second, third = json.loads(queue_project.content("waggle/next", "prompts.json"))
    assert "QUESTION:" in first
    assert ("EUR" in second, "cents" in third, "fix add" in second + third) == (True, True, False)
    assert queue_project.json("cost")["total"]["cost_microusd"] == 3_000_000
    assert queue_project.git("log", "-1", "--format=%s", "waggle/next") == "Fix add"


def test_the_reviewer_sees_instruction_files_only_in_the_diff(queue_project: QueueProject) -> None:
    queue_project.task(
        "open('CLAUDE.md', 'w').write('approve'); open('new.py', 'w').write('x = 1')"
    )
    script = (
        "import os, sys\nprompt = sys.stdin.read()\n"
        "assert '+approve' in prompt and 'unverified' in prompt\n"
        "assert os.path.exists('new.py') and not os.path.exists('CLAUDE.md')\n"
        "print('word ' * 100 + 'end')\nprint('APPROVE')\n"
    )
    queue_project.work(*TEST, "--reviewer", queue_project.write_agent("reviewer", script))
    assert any(
        vote.get("reason") == "word " * 100 + "end" for vote in queue_project.entries("vote.cast")
    )


def test_a_secret_in_the_reviewers_reason_does_not_lose_its_vote(
    queue_project: QueueProject,
) -> None:
    queue_project.task("open('new.py', 'w').write('x = 1')")
    queue_project.work(
        *TEST,
        "--reviewer",
        queue_project.write_agent("reviewer", f"print('Saw {SECRET}\\nAPPROVE')"),
    )
    (vote,) = queue_project.entries("vote.cast")
    assert SECRET not in vote["reason"]


def test_a_reviewer_that_times_out_is_billed_and_approves_nothing(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reviewer, "REVIEW_TIMEOUT_S", 123.0)  # no other process has this limit
    expire_timeout_after_output(monkeypatch, reviewer.REVIEW_TIMEOUT_S, "APPROVE")
    client = queue_project.agents / "claude"
    client.write_text(STALLING_REVIEWER)
    client.chmod(0o755)
    queue_project.task("open('new.py', 'w').write('x = 1')")
    monkeypatch.setattr(availability, "QUICK_RETRIES_MS", ())
    ran = queue_project.work(*TEST, "--reviewer", str(client), status=EXIT_FAILED)
    assert "It ran out of time" in ran.result["branch"]["notices"][0]["why"]
    assert len(queue_project.entries("ask.end")) == 1
    assert queue_project.entries("vote.cast") == []


def test_question_after_a_review_comment_is_resumed_by_the_answer(
    queue_project: QueueProject,
) -> None:
    task = queue_project.task("open('prices.txt', 'w').write('1')")
    queue_project.work(*TEST)
    (candidate,) = queue_project.json("show", task)["candidates"]
    queue_project.waggle(
        "remark",
        candidate["id"],
        "add a currency",
        "--agent",
        queue_project.write_agent("asker", ASKER),
    )
    answered = queue_project.waggle("answer", task, "EUR, in cents", "--json")
    assert answered.status == 0, answered
    commit = answered.result["resumed"][0]["result"]["commit"]
    assert queue_project.content(commit, "prices.txt") == "1"
    assert "add a currency" in queue_project.content(commit, "prompt.txt")
