"""`waggle work --listen` and `--notify`, as an operator uses them."""

from __future__ import annotations

import json
import socket
from pathlib import Path
from typing import Any

from tests.support.fleet.metrics import fetch_page, read_metrics
from tests.support.queue.queue_project import AGENT, TEST, QueueProject, queue_project
from tests.support.race.workspace import wait_until

__all__ = ["queue_project"]


def read_notifications(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def test_questions_and_reviews_are_reported_once_and_the_end_every_time(
    queue_project: QueueProject,
) -> None:
    asking = queue_project.task("print('QUESTION: EUR or $(USD)?')")
    editing = queue_project.task("open('.waggle.toml', 'w').write('# reviewed')")
    path = queue_project.directory / "notifications"
    for _ in range(2):  # a failing command does not change the worker's exit status
        queue_project.work(*TEST, "--notify", f"cat >> {path}; exit 1")
    *waiting, first_end, second_end = read_notifications(path)
    question, review = sorted(waiting, key=lambda notification: notification["event"])
    assert (question["event"], question["task"]) == ("question", asking)
    assert "EUR or $(USD)?" in question["text"]
    assert (review["event"], review["task"]) == ("review", editing)
    assert queue_project.waggle("approve", review["candidate"]).status == 0
    assert first_end == second_end
    assert first_end == {
        "event": "finished",
        "message": "the worker finished: 1 needs input, 1 review",
        "exit": 0,
        "tasks": {"needs_input": 1, "review": 1},
    }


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
