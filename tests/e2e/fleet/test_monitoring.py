"""`waggle work --listen` and `--notify`, as an operator uses them."""

from __future__ import annotations

import asyncio
import json
import socket
from pathlib import Path
from typing import Any

import pytest
from tests.support.fleet.metrics import fetch_page, read_metrics
from tests.support.item_causes import offer_effect
from tests.support.queue.queue_project import AGENT, TEST, QueueProject, queue_project
from tests.support.race.workspace import wait_until

import waggle

__all__ = ["queue_project"]

JUDGE = r"""
import re, sys
for number, text in re.findall(r"# Answer (\d)\s+(.*?)(?=# Answer|---)", sys.stdin.read(), re.S):
    print(f"VOTE {number}: {'UP' if 'ann' in text else 'DOWN'} - a reason")
"""
UNIQUE_ANSWER = "sh -c 'echo ANSWER: $(od -An -N4 -tu4 /dev/urandom)'"


def read_notifications(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def test_questions_and_reviews_are_reported_once_and_the_end_every_time(
    queue_project: QueueProject,
) -> None:
    asking = queue_project.task("print('QUESTION: EUR or $(USD)?')")
    editing = queue_project.task("open('.waggle.toml', 'w').write('# reviewed')")
    path = queue_project.directory / "notifications"
    queue_project.work(*TEST, "--notify", "exit 1")  # this does not change its exit status
    for _ in range(2):
        queue_project.work(*TEST, "--notify", f"cat >> {path}")
    *waiting, first_end, second_end = read_notifications(path)
    question, review = sorted(waiting, key=lambda notification: notification["event"])
    assert (question["event"], question["task"]) == ("question", asking)
    assert "EUR or $(USD)?" in question["text"]
    assert (review["event"], review["task"]) == ("review", editing)
    assert queue_project.waggle("approve", review["candidate"]).status == 0
    assert first_end == second_end
    project = queue_project.repo_root.name
    assert first_end == {
        "event": "finished",
        "message": (
            f"[{project}] The worker has finished. Tasks in the queue: 1 needs input, 1 review."
        ),
        "project": project,
        "exit": 0,
        "tasks": {"needs_input": 1, "review": 1},
    }


def test_an_expired_login_is_reported_with_its_cause_while_the_worker_runs(
    queue_project: QueueProject,
) -> None:
    task = queue_project.task("pass")
    client, path = queue_project.directory / "claude", queue_project.directory / "notified"
    client.write_text("#!/bin/sh\necho 'Invalid API key · Please run /login'\nexit 1\n")
    client.chmod(0o755)
    queue_project.env["PATH"] = f"{client.parent}:{queue_project.env['PATH']}"
    options = ("--until", "stopped", "--notify", f"cat > {path}.part; mv {path}.part {path}")
    worker = queue_project.start("work", "--agent", "claude", "--no-box", *TEST, *options)
    wait_until(path.exists, "the notification is sent")
    (notification,) = read_notifications(path)
    assert (notification["kind"], notification["blocks"]) == ("agent", 1)
    assert "Invalid API key" in notification["message"]
    assert "Log in" in notification["message"]
    assert "Log in to claude" in notification["action"]
    status = queue_project.json("status")
    assert [item["id"] for item in status["attention"]] == [notification["item"]]
    assert [(actor["who"], actor["tasks"]) for actor in status["next_actors"]] == [("you", [task])]
    worker.process.kill()
    worker.process.wait()
    status = queue_project.json("status")
    assert [actor["who"] for actor in status["next_actors"]] == ["nobody"]
    assert "no worker" in [item["kind"] for item in status["attention"]]


@pytest.mark.parametrize("has_effect", [False, True])
def test_a_worker_without_agents_notifies_and_stays_until_a_person_has_answered(
    queue_project: QueueProject, *, has_effect: bool
) -> None:
    async def ask() -> None:
        with waggle.open(queue_project.repo_root) as space:
            draft = await space.decide("Draft it", agents=[lambda _prompt: "Banned"], lead=1)
            await space.decide("Send it?", type=bool, after=draft, person=True, wait=0)

    if has_effect:
        offer_effect(queue_project)
    with pytest.raises(waggle.OpenQuestionError) as asked:
        asyncio.run(ask())
    path = queue_project.directory / "notifications"
    path.touch()
    worker = queue_project.start("work", "--notify", f"cat >> {path}")
    assert "starts no agent" in worker.wait_for_event("notice")["message"]
    wait_until(lambda: asked.value.task in path.read_text(), "the question is sent")
    queue_project.json("approve", asked.value.task, "--text", "yes")
    assert worker.finish().status == 0
    assert read_notifications(path)[-1]["tasks"].keys() <= {"done"}
    assert "Banned" not in path.read_text()


def test_a_vote_that_the_workers_judge_takes_is_not_reported(queue_project: QueueProject) -> None:
    queue_project.json("task", "add", "Which?", "--answer", "--attempts", "2")
    path = queue_project.directory / "notified"
    judge = queue_project.write_agent("judge", JUDGE)
    agents = ("--agent", "ann=echo ANSWER: ann", "--agent", "bob=echo ANSWER: bob")
    options = ("--reviewer", judge, "--notify", f"cat >> {path}", "--json")
    assert queue_project.waggle("work", *agents, *options).result["answers"][0]["chosen"]
    assert [notification["event"] for notification in read_notifications(path)] == ["finished"]


def test_a_vote_that_the_worker_has_no_judge_for_is_reported(queue_project: QueueProject) -> None:
    terms = ("--answer", "--lead", "2", "--attempts", "2")
    task = queue_project.json("task", "add", "Which?", *terms)["task"]["id"]
    path = queue_project.directory / "notified"
    options = ("--until", "stopped", "--notify", f"cat > {path}.part; mv {path}.part {path}")
    worker = queue_project.start("work", "--agent", f"ann={UNIQUE_ANSWER}", *options)
    wait_until(path.exists, "the notification is sent")
    (notification,) = read_notifications(path)
    assert (notification["event"], notification["task"]) == ("review", task)
    queue_project.json("approve", notification["candidate"])
    assert queue_project.json("status")["attention"] == []
    worker.process.terminate()
    worker.finish()


def test_a_running_worker_serves_metrics_and_reports_being_stopped(
    queue_project: QueueProject,
) -> None:
    queue_project.task("import signal; signal.pause() # a private title")
    agent, path = queue_project.write_agent("agent", AGENT), queue_project.directory / "notified"
    worker = queue_project.start(
        "work", "--agent", agent, *TEST, "--listen", "0", "--notify", f"cat >> {path}"
    )
    url = worker.wait_for_event("listening")["message"].split()[-1]
    worker.wait_for_event("started")
    wait_until(lambda: read_metrics(url)["waggle_running_attempts"] == 1, "the attempt is counted")
    samples = read_metrics(url)
    assert (samples["waggle_tasks running"], samples["waggle_runs_started_total"]) == (1, 1)
    assert "private" not in fetch_page(url, "/metrics")[1]
    assert fetch_page(url, "/healthz") == (200, "ok\n")
    worker.process.terminate()
    outcome = worker.finish()
    assert outcome.status == 130, outcome
    assert queue_project.json("status")["attention"] == []
    if "not delivered" not in outcome.out:  # a stopped worker waits only briefly for the command
        (end,) = read_notifications(path)
        assert (end["event"], end["exit"], end["error"]) == ("finished", 130, "interrupted")


def test_a_port_in_use_is_an_error_before_any_agent_starts(queue_project: QueueProject) -> None:
    queue_project.task("pass")
    agent = queue_project.write_agent("agent", queue_project.mark_script("ran"))
    path = queue_project.directory / "notified"
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        status, error = queue_project.expect_error(
            "work", "--agent", agent, *TEST, "--listen", port, "--notify", f"cat > {path}"
        )
    assert f"cannot listen on {port}" in error["message"]
    assert queue_project.count_marks("ran") == 0
    (end,) = read_notifications(path)
    assert (end["exit"], end["error"]) == (status, "environment")


def test_health_fails_while_the_worker_waits_for_tests_that_hang(
    queue_project: QueueProject,
) -> None:
    queue_project.task("pass")
    agent = queue_project.write_agent("agent", AGENT)
    worker = queue_project.start(
        "work", "--agent", agent, "--test", "sleep 999", "--listen", "0", "--health-timeout", "1"
    )
    url = worker.wait_for_event("listening")["message"].split()[-1]
    worker.wait_for_event("target")
    wait_until(lambda: fetch_page(url, "/healthz")[0] == 503, "the health check fails")
    worker.process.terminate()
    assert worker.finish().status == 130
