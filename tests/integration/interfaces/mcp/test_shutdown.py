"""The server exits when its client disconnects or a signal arrives, and leaves nothing behind."""

from __future__ import annotations

import json
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from tests.support.mcp.pipe_client import PipeClient
from tests.support.race.workspace import FIX, PYTHON, WAIT_TIMEOUT_S, Workspace, wait_until

from waggle.base.utils.signals import use_signal_handler
from waggle.interfaces.mcp.stdio import WorkQueue

SLEEP_FOREVER = "import time\ntime.sleep(3600)\n"
"""A test script that never exits on its own."""


@pytest.fixture
def candidate(project: Workspace) -> str:
    """Return a candidate that may be checked with any command."""
    (project.repo_root / ".git/waggle/config.toml").write_text("mcp_commands = true\n")
    project.json("task", "add", "make the test pass")
    project.write({"calc.py": FIX})
    candidate_id: str = project.json("publish")["candidate"]["id"]
    return candidate_id


def start_check(project: Workspace, pipe_client: PipeClient, candidate: str, test: str) -> int:
    """Start a check, and return the request's id once its test is running."""
    command = project.write_agent("slow", project.mark_script("test") + test)
    request_id = pipe_client.send_request(
        "tools/call", {"name": "check", "arguments": {"candidate": candidate, "tests": [command]}}
    )
    wait_until((project.marks / "test").exists, "the test runs")
    return request_id


def test_server_exits_when_client_disconnects(pipe_client: PipeClient) -> None:
    pipe_client.call("task_add", title="x")
    assert pipe_client.disconnect() == (0, "", "")


LONG_GRACE_PROGRAM = f"""
import runpy
from waggle.interfaces.mcp import protocol
protocol.SHUTDOWN_GRACE_S = {WAIT_TIMEOUT_S}
runpy.run_module("waggle", run_name="__main__")
"""


class LongGraceClient(PipeClient):
    """A client whose server waits for pending calls as long as a loaded machine needs."""

    launch_args = ("-c", LONG_GRACE_PROGRAM)


def test_requests_sent_before_disconnect_are_answered(project: Workspace) -> None:
    """A script writes all its calls, closes stdin, and then reads."""
    adds = [{"name": "task_add", "arguments": {"title": f"task {n}"}} for n in range(5)]
    with closing(LongGraceClient(project)) as client:
        request_ids = {client.send_request("tools/call", item) for item in adds}
        status, stdout, stderr = client.disconnect()
    answers = [json.loads(row) for row in stdout.splitlines()]
    assert {item["id"] for item in answers if "result" in item} == request_ids
    assert (status, len(answers), stderr) == (0, len(request_ids), "")


def test_a_signal_ends_the_server(pipe_client: PipeClient) -> None:
    pipe_client.call("task_add", title="x")
    pipe_client.process.send_signal(signal.SIGTERM)
    assert pipe_client.wait_for_exit() == (0, "", "")


def test_signal_that_misses_the_wait_is_still_handled() -> None:
    """This happens to a signal that arrives just before the wait, or on another thread."""
    queue, handled_signals = WorkQueue(), threading.Semaphore(0)

    def send() -> bool:
        try:
            for _ in range(3):  # the first may come before the main thread waits
                signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
                if not handled_signals.acquire(timeout=WAIT_TIMEOUT_S):
                    return False
            return True
        finally:
            queue.close()

    with (
        ThreadPoolExecutor(1) as pool,
        use_signal_handler([signal.SIGUSR1], lambda *_: handled_signals.release()),
    ):
        sent = pool.submit(send)
        queue.run_until_closed()
        assert sent.result()


def test_client_that_stops_reading_causes_no_error(pipe_client: PipeClient) -> None:
    assert pipe_client.process.stdout is not None
    pipe_client.process.stdout.close()
    for _ in range(3):
        pipe_client.send_request("tools/list", {})
    assert pipe_client.process.stdin is not None
    pipe_client.process.stdin.close()
    assert pipe_client.process.wait(WAIT_TIMEOUT_S) == 0
    assert pipe_client.read_stderr() == ""


@pytest.mark.parametrize("ending", ["disconnect", "SIGTERM", "SIGINT", "SIGHUP"])
def test_running_test_ends_with_the_server(
    project: Workspace, candidate: str, pipe_client: PipeClient, ending: str
) -> None:
    start_check(project, pipe_client, candidate, SLEEP_FOREVER)
    if ending == "disconnect":
        assert pipe_client.process.stdin is not None
        pipe_client.process.stdin.close()
    else:
        pipe_client.process.send_signal(signal.Signals[ending])
    status, stdout, stderr = pipe_client.wait_for_exit()
    assert (status, stderr) == (0, "")
    assert ("this call was stopped" in stdout) == (ending == "disconnect")
    wait_until(lambda: not project.is_agent_running("slow"), "the test has ended, too")
    assert project.entries("check.record") == []


def test_test_that_ignores_sigterm_ends_despite_repeated_signals(
    project: Workspace, candidate: str, pipe_client: PipeClient
) -> None:
    stubborn = (
        "import signal\nsignal.signal(signal.SIGTERM, signal.SIG_IGN)\n"
        + project.wait_script("never")
    )
    start_check(project, pipe_client, candidate, stubborn)
    pipe_client.process.send_signal(signal.SIGTERM)
    pipe_client.process.send_signal(signal.SIGTERM)
    pipe_client.process.send_signal(signal.SIGINT)
    assert pipe_client.wait_for_exit()[0] == 0
    wait_until(lambda: not project.is_agent_running("slow"), "the test has ended, too")


def test_test_process_cannot_read_or_write_the_protocol_stream(
    candidate: str, pipe_client: PipeClient
) -> None:
    test = f"{PYTHON} -c \"import sys; print('noise'); sys.exit(len(sys.stdin.read()))\""
    (check,) = pipe_client.call("check", candidate=candidate, tests=[test])["checks"]
    assert check["exit"] == 0
    assert pipe_client.disconnect() == (0, "", "")


def test_long_check_blocks_nobody_and_can_be_cancelled(
    project: Workspace, candidate: str, pipe_client: PipeClient
) -> None:
    """Clients cancel a call after about a minute, and several agents may share a server."""
    request_id = start_check(project, pipe_client, candidate, SLEEP_FOREVER)
    assert pipe_client.call("tasks")["tasks"]
    pipe_client.send_notification("cancelled", {"requestId": request_id})
    wait_until(lambda: not project.is_agent_running("slow"), "the test has ended")
    assert pipe_client.disconnect()[::2] == (0, "")
    assert project.entries("check.record") == []
