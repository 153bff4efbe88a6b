"""`waggle try` without a browser: the relay, stopping, and what can go wrong."""

from __future__ import annotations

import signal
import socket
from urllib.parse import urlsplit

import psutil
import pytest
from tests.support.race.workspace import PYTHON, Workspace, is_alive, wait_until
from tests.support.web.application import (
    APPLICATION_PORT,
    format_settings,
    publish_candidates,
    wait_for_url,
)

RED = {"name.txt": "red"}


def test_an_upgraded_connection_is_relayed_while_another_candidate_fails(
    workspace: Workspace,
) -> None:
    own_settings = {".waggle.toml": format_settings(run="exit 3 # {port}")}
    crash = {"app.py": "raise SystemExit('no such column')"}
    settings = f"ports = [18001]\n{format_settings()}"
    publish_candidates(workspace, {"ann": {**RED, **own_settings}, "bob": crash}, settings)
    command = workspace.start("try", "ann", "bob")
    address = ("127.0.0.1", urlsplit(wait_for_url(command, "ann")).port or 0)
    command.ensure_event("trouble", "bob")
    with socket.create_connection(address) as client, client.makefile("rb") as replies:
        client.sendall(b"GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        assert b" 101 " in replies.readline() + replies.readline()
        for message in (b"ping\n", b"pong\n"):
            client.sendall(message)
            assert replies.readline() == message.upper()
        command.process.terminate()
        outcome = command.finish()
    assert (outcome.status, outcome.err) == (10, "")
    (error,) = outcome.result["errors"].values()
    assert "no such column" in error
    assert "can reach port 18001" in outcome.out
    assert "outside the sandbox" in outcome.out
    assert list(workspace.worktrees.iterdir()) == []
    assert workspace.git("status", "--porcelain") == ""


@pytest.mark.parametrize(
    ("sandbox", "stop", "status"),
    [("auto", signal.SIGTERM, 0), ("auto", signal.SIGKILL, -9), ("none", signal.SIGKILL, -9)],
)
def test_nothing_is_left(workspace: Workspace, sandbox: str, stop: int, status: int) -> None:
    publish_candidates(workspace, {"ann": RED})
    workspace.env["WAGGLE_SANDBOX"] = sandbox
    command = workspace.start("try", "ann")
    wait_for_url(command, "ann")
    children = psutil.Process(command.process.pid).children(recursive=True)
    command.process.send_signal(stop)
    outcome = command.finish()
    assert outcome.status == status
    assert sandbox == "auto" or "without a sandbox" in outcome.out
    wait_until(lambda: not any(is_alive(child.pid) for child in children), "all have exited")
    assert list(workspace.worktrees.iterdir()) == []


@pytest.mark.parametrize(
    ("settings", "code", "text"),
    [
        ("", "not_found", "no [try] table"),
        (format_settings(run="echo gone {port}"), "failed", "gone"),
        (
            format_settings(run=f"{PYTHON} -c 'import signal; signal.pause()' {{port}}")
            + "timeout = 1\n",
            "failed",
            "did not open port",
        ),
        (format_settings(init="echo two $((1+1)); false"), "environment", "two 2"),
        (f'setup = "echo three $((1+2)); false"\n{format_settings()}', "failed", "three 3"),
    ],
    ids=["no table", "exit", "timeout", "init", "setup"],
)
def test_a_failure_is_explained(workspace: Workspace, settings: str, code: str, text: str) -> None:
    publish_candidates(workspace, {"ann": RED}, settings)
    _, error = workspace.expect_error("try", "ann")
    assert error["code"] == code
    assert text in error["message"]


def test_what_cannot_work_is_refused_before_anything_starts(workspace: Workspace) -> None:
    task = publish_candidates(workspace, {"ann": RED}, f"ports = [{APPLICATION_PORT}]\n")
    workspace.json("publish", task, "--text", "an answer", "--as", "bob")
    workspace.write({".waggle.toml": f'[try]\nrun = "serve"\nport = {APPLICATION_PORT}\n'})
    assert "is text" in workspace.expect_error("try", "ann", "bob")[1]["message"]
    _, error = workspace.expect_error("try", "ann", env={"WAGGLE_SANDBOX": "none"})
    assert "does not contain {port}" in error["message"]
    assert workspace.expect_error("try", "ann")[1]["code"] == "invalid"
