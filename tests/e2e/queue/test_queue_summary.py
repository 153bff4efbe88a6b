"""What the operator sees and decides after a queue run: verdicts, reviews and questions."""

from __future__ import annotations

import re

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project
from tests.support.queue.queue_scenario import run_queue

from waggle.interfaces.commands.output.queue_summary import DAY_MS
from waggle.workqueue.scheduling import retries
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.worker import Worker

__all__ = ["queue_project"]


def run_and_read(project: QueueProject, *args: str) -> str:
    ran = project.waggle(*args)
    assert ran.status == 0, ran
    return ran.out


def count_entries(project: QueueProject) -> int:
    entries: int = project.json("status")["entries"]
    return entries


def test_one_approve_and_one_land_finish_the_queue(queue_project: QueueProject) -> None:
    tasks = run_queue(queue_project)
    assert "| Which currency?" in run_and_read(queue_project, "status")
    status = run_and_read(queue_project, "status", "--verbose")
    branch = run_and_read(queue_project, "next")
    for text in (status, branch):
        assert "1 verified, 1 unverified, 1 no code change" in text
        assert re.search("already failing on main: .*test_old_bug", text)
        assert not re.search("all tests pass|they pass", text)
        assert "  | Which currency?\n" in text
        assert "invoices END\n" in text
        assert "\x1b" not in text
        assert f"waggle answer {tasks['price the order'][:8]}" in text
        assert "export as CSV [no code change]" in text
        assert "no test proves 2 changes" in text
    assert [title for title in tasks if branch.count(title) != 1] == []

    shown = run_and_read(queue_project, "show", tasks["greet with hi"])
    assert re.search("changed expectations: .*test_greet", shown)
    assert "-        self.assertEqual(greeting.greet(), 'hello')" in shown
    assert "def greet" not in shown, "only test files are shown"
    for command in ("show", "choose", "task show"):
        text = run_and_read(queue_project, *command.split(), tasks["add a total"])
        assert re.search("proven by: .*test_total", text), command
    assert queue_project.json("task", "show", tasks["add a total"])["verdict"]["kind"] == "verified"

    before = count_entries(queue_project)
    assert queue_project.expect_error("approve", "agent")[1]["code"] == "ambiguous"
    _, error = queue_project.expect_error(
        "approve", tasks["greet with hi"], tasks["price the order"]
    )
    assert "has no candidate in review" in error["message"]
    assert count_entries(queue_project) == before, "all or nothing"

    (command,) = re.findall("`waggle (approve [^`]*)`", branch)
    approved = run_and_read(queue_project, *command.split())
    assert re.findall("^Approved .* “(.*?)”", approved, re.MULTILINE) == [
        "greet with hi",
        "part with ciao",
    ]
    assert "unblocked 1 dependent task" in approved
    assert count_entries(queue_project) == before + 2, "no agent and no test ran"
    run_and_read(queue_project, "answer", tasks["price the order"], "EUR")
    for text in (run_and_read(queue_project, "status"), run_and_read(queue_project, "next")):
        assert not re.search(r"(?<!without that )review\b|currency", text)
        assert "2 verified, 2 approved by a person" in text
    assert len(queue_project.json("land")["results"]) == 6


def test_rejection_reports_that_the_task_is_retried(queue_project: QueueProject) -> None:
    task = queue_project.task("open('a.txt', 'w').write('x')", "--review")
    queue_project.work(*TEST)
    rejected = run_and_read(queue_project, "reject", task, "--reason", "not so")
    assert f"task {task[:8]}" in rejected
    assert "back in the queue" in rejected
    assert queue_project.json("status")["work"]["counts"] == {"ready": 1}


def test_an_outdated_candidate_is_not_approved(queue_project: QueueProject) -> None:
    task = queue_project.task("open('a.txt', 'w').write('reviewed')", "--review")
    queue_project.work(*TEST)
    old = queue_project.json("status")["work"]["for_you"][0]["result"]
    queue_project.commit({"a.txt": "the user's"})
    for name in (old, task):
        _, error = queue_project.expect_error("approve", name)
        assert "needs a rebase" in error["message"]
    queue_project.work(*TEST)
    new = queue_project.json("status")["work"]["for_you"][0]["result"]
    assert (
        f"candidate {new[:8]} replaces it"
        in queue_project.expect_error("approve", old)[1]["message"]
    )
    assert queue_project.json("approve", task)["candidate"] == new


def test_agent_name_that_matches_two_races_is_ambiguous(queue_project: QueueProject) -> None:
    agent = queue_project.write_agent("ant", "open('a.txt', 'w').write('x')")
    first, second = (queue_project.race("--agent", f"ant={agent}", *TEST).result for _ in range(2))
    ids = [race["winner"]["id"] for race in (first, second)]
    for command in ("approve ant", "reject ant --reason no", "land ant --as pr"):
        _, error = queue_project.expect_error(*command.split())
        assert error["code"] == "ambiguous", command
        assert all(candidate[:8] in error["message"] for candidate in ids)
    assert queue_project.json("diff", "ant")["candidate"] == ids[1]
    assert queue_project.json("ruling", first["task"], "ant")["candidate"] == ids[0]
    queue_project.json("task", "done", first["task"])
    assert queue_project.json("approve", "ant")["candidate"] == ids[1]


def test_a_question_in_a_race_is_shown_until_it_is_answered(queue_project: QueueProject) -> None:
    script = "open('b.txt', 'w').write('x')\nprint('QUESTION: EUR or USD?')"
    agent = queue_project.write_agent("ant", script)
    task = queue_project.race("--agent", agent, *TEST, status=10).result["task"]
    status = run_and_read(queue_project, "status")
    assert re.search(rf"  \| EUR or USD\?\n  To reply.*`waggle answer {task[:8]} ", status)
    queue_project.write_agent("ant", "open('a.txt', 'w').write('x')")
    run_and_read(queue_project, "answer", task, "EUR")
    assert queue_project.json("status")["race_questions"] == []
    assert "EUR or USD?" not in run_and_read(queue_project, "show", task)


def test_races_are_not_counted_as_queued_tasks(queue_project: QueueProject) -> None:
    agent = queue_project.write_agent("ant", "open('a.txt', 'w').write('x')")
    applied, undecided = (
        queue_project.race("--agent", agent, *TEST).result["task"] for _ in range(2)
    )
    queue_project.json("apply", applied)
    assert "tasks:" not in run_and_read(queue_project, "status")
    queue_project.task("open('b.txt', 'w').write('x')")
    assert "tasks: 2 open (1 ready, 1 has a winner), 1 done" in run_and_read(
        queue_project, "status"
    )

    counts = queue_project.work(*TEST).result["branch"]["counts"]
    assert counts == {"running": 1, "done": 2}, "JSON counts every task"
    branch = run_and_read(queue_project, "next")
    assert "All queued tasks: 1 accepted.\n" in branch
    assert re.search(f"1 open race.*`waggle choose {undecided[:8]}`", branch)
    assert "running" not in branch
    assert re.search(
        r"queue    1 task as of .*: 1 accepted\.", run_and_read(queue_project, "status")
    )

    queue_project.json("approve", queue_project.json("choose", undecided)["winner"]["id"])
    assert "All queued tasks: 2 accepted.\n" in run_and_read(queue_project, "next")


def test_worker_points_out_a_task_that_a_race_left_open(queue_project: QueueProject) -> None:
    agent = queue_project.write_agent("ant", "pass")
    task = queue_project.race("--agent", agent, *TEST, status=10).result["task"]
    agent = queue_project.write_agent("ant", "open('a.txt', 'w').write('x')")
    output = run_and_read(queue_project, "work", "--agent", agent, *TEST)
    assert output.count(f"`waggle task remove {task[:8]}`") == 1
    assert "All queued tasks: 1 accepted.\n" in output


def test_idle_worker_says_when_it_retries(
    queue_project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (DAY_MS,))
    task = queue_project.task("open('tests/a', 'w'); raise SystemExit(3)")
    rounds_left = iter(range(2))

    def exit_after_two_idle_rounds(worker: Worker, snapshot: Snapshot) -> bool:
        if snapshot.tasks[task].ready_ms == 0 or worker.running:
            return False
        worker.wakeup.set()
        return next(rounds_left, None) is None

    monkeypatch.setattr(Worker, "_should_exit", exit_after_two_idle_rounds)
    events = queue_project.work(*TEST).events
    (waiting,) = (event for event in events if event["event"] == "waiting")
    assert waiting["task"] == task
    assert waiting["message"].startswith("The worker will attempt this task again at ")
