"""The server exits when its client disconnects or a signal arrives, and leaves nothing behind."""

from __future__ import annotations

import json
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.mcp.pipe_client import PipeClient
from tests.support.race.workspace import FIX, PYTHON, WAIT_TIMEOUT_S, Workspace, wait_until

from waggle.mcp.stdio import WorkQueue
from waggle.utils.process import use_signal_handler

SLEEP_FOREVER = "import time\ntime.sleep(3600)\n"
"""A test script that never exits on its own."""


@pytest.fixture
def candidate(field: Workspace) -> str:
    """Return a candidate that may be checked with any command."""
    (field.repo_root / ".git/waggle/config.toml").write_text("mcp_commands = true\n")
    field.json("task", "add", "make the test pass")
    field.write({"calc.py": FIX})
    candidate_id: str = field.json("publish")["candidate"]["id"]
    return candidate_id


def start_check(field: Workspace, wire: PipeClient, candidate: str, test: str) -> int:
    """Start a check, and return the request's id once its test is running."""
    command = field.write_agent("slow", field.mark_script("test") + test)
    request_id = wire.send_request(
        "tools/call", {"name": "check", "arguments": {"candidate": candidate, "tests": [command]}}
    )
    wait_until((field.marks / "test").exists, "the test runs")
    return request_id


def test_server_exits_when_client_disconnects(wire: PipeClient) -> None:
    wire.call("task_add", title="x")
    assert wire.disconnect() == (0, "", "")


def test_requests_sent_before_disconnect_are_answered(wire: PipeClient) -> None:
    """A script writes all its calls, closes stdin, and then reads."""
    adds = [{"name": "task_add", "arguments": {"title": f"task {n}"}} for n in range(5)]
    request_ids = {wire.send_request("tools/call", item) for item in adds}
    status, stdout, stderr = wire.disconnect()
    answers = [json.loads(row) for row in stdout.splitlines()]
    assert {item["id"] for item in answers if "result" in item} == request_ids
    assert (status, len(answers), stderr) == (0, len(request_ids), "")


def test_a_signal_ends_the_server(wire: PipeClient) -> None:
    wire.call("task_add", title="x")
    wire.process.send_signal(signal.SIGTERM)
    assert wire.wait_for_exit() == (0, "", "")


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


def test_client_that_stops_reading_causes_no_error(wire: PipeClient) -> None:
    assert wire.process.stdout is not None
    wire.process.stdout.close()
    for _ in range(3):
        wire.send_request("tools/list", {})
    assert wire.process.stdin is not None
    wire.process.stdin.close()
    assert wire.process.wait(WAIT_TIMEOUT_S) == 0
    assert wire.read_stderr() == ""


@pytest.mark.parametrize("ending", ["leaves", "SIGTERM", "SIGINT", "SIGHUP"])
def test_running_test_ends_with_the_server(
    field: Workspace, candidate: str, wire: PipeClient, ending: str
) -> None:
    start_check(field, wire, candidate, SLEEP_FOREVER)
    if ending == "leaves":
        assert wire.process.stdin is not None
        wire.process.stdin.close()
    else:
        wire.process.send_signal(signal.Signals[ending])
    status, stdout, stderr = wire.wait_for_exit()
    assert (status, stderr) == (0, "")
    assert ("this was stopped" in stdout) == (ending == "leaves")
    wait_until(lambda: not field.is_agent_running("slow"), "the test has ended, too")
    assert field.entries("check.record") == []


def test_test_that_ignores_sigterm_ends_despite_repeated_signals(
    field: Workspace, candidate: str, wire: PipeClient
) -> None:
    stubborn = "import signal\nsignal.signal(signal.SIGTERM, signal.SIG_IGN)\n" + field.wait_script(
        "never"
    )
    start_check(field, wire, candidate, stubborn)
    wire.process.send_signal(signal.SIGTERM)
    wire.process.send_signal(signal.SIGTERM)
    wire.process.send_signal(signal.SIGINT)
    assert wire.wait_for_exit()[0] == 0
    wait_until(lambda: not field.is_agent_running("slow"), "the test has ended, too")


def test_test_process_cannot_read_or_write_the_protocol_stream(
    candidate: str, wire: PipeClient
) -> None:
    test = f"{PYTHON} -c \"import sys; print('noise'); sys.exit(len(sys.stdin.read()))\""
    (check,) = wire.call("check", candidate=candidate, tests=[test])["checks"]
    assert check["exit"] == 0
    assert wire.disconnect() == (0, "", "")


def test_long_check_blocks_nobody_and_can_be_cancelled(
    field: Workspace, candidate: str, wire: PipeClient
) -> None:
    """Clients cancel a call after about a minute, and several agents may share a server."""
    request_id = start_check(field, wire, candidate, SLEEP_FOREVER)
    assert wire.call("tasks")["tasks"]
    wire.send_notification("cancelled", {"requestId": request_id})
    wait_until(lambda: not field.is_agent_running("slow"), "the test has ended")
    assert wire.disconnect()[::2] == (0, "")
    assert field.entries("check.record") == []
