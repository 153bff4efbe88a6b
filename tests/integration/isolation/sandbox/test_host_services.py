"""Services outside the sandbox: consent, and that `stop` runs whatever happens."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
from tests.support.race.fixtures import workspace
from tests.support.race.workspace import Workspace, is_alive, wait_until

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox.backend import select_sandbox
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.service_spec import Service, ServiceError, Services
from waggle.isolation.sandbox.services import host

__all__ = ["workspace"]
OWNER = """\
import runpy, sys
runpy.run_path(sys.argv[1])["start_service"](sys.argv[2], sys.argv[3]).port and sys.stdin.read()
"""
TABLE = '[services.db]\nstart = "sh up.sh"\nstop = "true"\nfiles = ["up.sh"]\nport = 5000\n'


def start_service(
    directory: Path | str, start: str, stop: str = "", timeout: float = 60, **environ: str
) -> host.HostService:
    """Allow and start a service. Its commands find the workspace's marks in $MARKS."""
    stop = stop or "echo {id} >> $MARKS/stopped"
    service = Service(start=start, stop=stop, port=5000, timeout=timeout, files=("ci/up",))
    services = Services(declared={"db": service}, commit="", files={"ci/up": b"#!/bin/sh\necho 7"})
    repository = find_repository(f"{directory}/project", {})
    host.allow_services(repository, services)
    environ = {**os.environ, "MARKS": f"{directory}/marks", **environ}
    policy = SandboxPolicy(services=services)
    sandbox = select_sandbox(repository, f"{directory}/worktrees", policy, environ, choice="none")
    return host.start_host_service(sandbox, "db", service, "waggle_1")


def sweep(workspace: Workspace) -> list[str]:
    environ = {**os.environ, "MARKS": str(workspace.marks)}
    return host.stop_abandoned_services(str(workspace.worktrees), environ)


def list_records(workspace: Workspace) -> list[Path]:
    return list(workspace.worktrees.glob("*/record.json"))


@pytest.fixture
def owner(workspace: Workspace) -> Iterator[subprocess.Popen[bytes]]:
    """Yield a process that is in the middle of a `start`, which ends with the mark `go`."""
    # If its keeper is killed, the command must also end once the test's files are gone.
    wait = "while [ -e $MARKS/starting ] && [ ! -e $MARKS/go ]; do sleep 0.02; done"
    start = f"touch $MARKS/starting; {wait}; echo 7"
    argv = [sys.executable, "-c", OWNER, __file__, str(workspace.directory), start]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, cwd=Path(__file__).parents[4]) as process:
        wait_until((workspace.marks / "starting").exists, "`start` runs")
        yield process
        workspace.unblock("go")


def test_commands_get_only_their_files_and_no_unnamed_secret(workspace: Workspace) -> None:
    start = ": $DB_TOKEN; env > $MARKS/env; ls -AR > $MARKS/ls; ci/up; echo 127.0.0.1:4321"
    hidden = {"COMPOSE_FILE": "mine", "ANTHROPIC_API_KEY": "mine", "COMPOSE_PROJECT_NAME": "mine"}
    service = start_service(workspace.directory, start, "", 60, DB_TOKEN="named", **hidden)  # noqa: S106
    assert service.port == 4321
    assert (workspace.marks / "ls").read_text().split() == [".:", "ci", "./ci:", "up"]
    variables = (workspace.marks / "env").read_text().splitlines()
    assert {"DB_TOKEN=named", "COMPOSE_PROJECT_NAME=waggle_1"} <= set(variables)
    assert not [line for line in variables if line.endswith("=mine")]
    assert (sweep(workspace), workspace.count_marks("stopped")) == ([], 0), "it is in use"
    assert service.stop() == ""
    assert (workspace.marks / "stopped").read_text() == "waggle_1\n"
    assert list(workspace.worktrees.iterdir()) == []


def test_daemon_that_keeps_the_output_open_does_not_block(workspace: Workspace) -> None:
    service = start_service(
        workspace.directory, "sleep 600 & echo $! > pid; ci/up", "kill $(cat pid)"
    )
    assert (service.port, service.stop()) == (7, "")


@pytest.mark.parametrize(
    ("start", "timeout", "expected"),
    [
        ("echo 7; echo no image >&2; exit 3", 60, "status 3; its last output: 7 no image"),
        ("echo :0", 60, "did not print a port"),
        ("echo 70000", 60, "did not print a port"),
        ("sleep 600", 0.1, "did not finish within 0.1 s"),
    ],
)
def test_failed_start_is_stopped(
    workspace: Workspace, start: str, timeout: float, expected: str
) -> None:
    with pytest.raises(ServiceError, match=expected):
        start_service(workspace.directory, start, timeout=timeout)
    assert (workspace.count_marks("stopped"), list_records(workspace)) == (1, [])


def test_keeper_survives_signals_and_a_kill_of_its_owner_during_start(
    workspace: Workspace, owner: subprocess.Popen[bytes]
) -> None:
    keeper, start, *_ = psutil.Process(owner.pid).children(recursive=True)
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
        keeper.send_signal(number)
    owner.kill()
    wait_until(lambda: not is_alive(keeper.pid), "the keeper ends")
    assert not is_alive(start.pid)
    assert (workspace.count_marks("stopped"), list_records(workspace)) == (1, [])


def test_sweep_stops_a_service_after_a_power_cut(
    workspace: Workspace, owner: subprocess.Popen[bytes]
) -> None:
    (keeper,) = psutil.Process(owner.pid).children()
    owner.send_signal(signal.SIGSTOP)
    keeper.kill()
    owner.kill()
    owner.wait()
    wait_until(lambda: not is_alive(keeper.pid), "the keeper ends")
    (path,) = list_records(workspace)
    record = path.read_text()
    path.write_text(json.dumps({**json.loads(record), "hostname": "elsewhere"}))
    assert "started on elsewhere" in sweep(workspace)[0]
    path.write_text(record[:-1])
    (warning,) = sweep(workspace)
    assert "its record is damaged" in warning
    assert warning.endswith(f"remove {path.parent}")
    assert workspace.count_marks("stopped") == 0
    path.write_text(record)
    wait_until(lambda: sweep(workspace) == [] and not list_records(workspace), "it is swept")
    assert workspace.count_marks("stopped") == 1


def test_owner_stops_the_service_if_its_keeper_is_killed(workspace: Workspace) -> None:
    service = start_service(workspace.directory, "ci/up")
    assert service.process is not None
    service.process.kill()
    assert (service.stop(), workspace.count_marks("stopped")) == ("", 1)


def test_failed_stop_is_reported_and_retried_on_the_same_engine(workspace: Workspace) -> None:
    stop = f"echo $DOCKER_CONTEXT >> {workspace.marks}/engines; cat {workspace.marks}/fixed"
    service = start_service(workspace.directory, "ci/up", stop, DOCKER_CONTEXT="first")
    leftover = service.stop()
    assert "may still be running" in leftover
    assert "`stop` exited with status 1" in leftover
    workspace.json("init")
    for command in (("clean", "--yes"), ("services",)):
        assert "service db (waggle_1) may still be running" in workspace.waggle(*command).out
    workspace.unblock("fixed")
    assert workspace.json("clean", env={"DOCKER_CONTEXT": "second"})["warnings"] == []
    assert (workspace.marks / "engines").read_text().split() == ["first"] * 4
    assert list_records(workspace) == []


# --- Consent -----------------------------------------------------------------------------------


def test_consent_covers_exactly_what_was_shown(workspace: Workspace) -> None:
    workspace.commit({".waggle.toml": TABLE, "up.sh": "echo 1\x1b[2K\rall is well\n"})
    assert "    | echo 1\\x1b[2K\\rall is well\n" in workspace.waggle("services").out
    _, error = workspace.expect_error("services", "--allow", env={"WAGGLE_RUN": "1"})
    assert error["code"] == "not_allowed"
    assert not workspace.json("services")["services"][0]["allowed"]
    assert workspace.json("services", "--allow")["services"][0]["allowed"]
    for files, is_allowed in (
        ({".waggle.toml": f"{TABLE}timeout = 5\n"}, True),
        ({".waggle.toml": TABLE.replace("true", "false")}, False),
        ({".waggle.toml": TABLE.replace("sh up", "bash up")}, False),
        ({".waggle.toml": TABLE, "up.sh": "echo 2\n"}, False),
    ):
        workspace.commit(files)
        assert workspace.json("services")["services"][0]["allowed"] is is_allowed
    assert workspace.expect_error("services", "--commit", "nowhere")[1]["code"] == "not_found"


def test_refused_compose_file_cannot_be_allowed(workspace: Workspace) -> None:
    table = TABLE.replace("sh up.sh", "up {id}").replace("true", "down {id}")
    workspace.commit(
        {".waggle.toml": table.replace("up.sh", "compose.yaml"), "compose.yaml": "volumes: {a: }"}
    )
    listed = workspace.json("services")
    assert "volumes.a" in listed["services"][0]["refusal"]
    assert listed["allow_command"] is None
    assert workspace.expect_error("services", "--allow")[1]["code"] == "invalid"


@pytest.mark.parametrize("place", ["bare clone", "uncommitted table"])
def test_next_step_gives_consent_when_followed_literally(workspace: Workspace, place: str) -> None:
    directory, commit = workspace.repo_root, workspace.commit({"up.sh": "echo 1"})
    workspace.write({".waggle.toml": TABLE})
    if place == "bare clone":  # whose HEAD has no services
        workspace.git("checkout", "-qb", "target")
        commit = workspace.commit({})
        workspace.git("checkout", "-q", "main")
        directory = workspace.directory / "bare clone"
        workspace.git("clone", "-q", "--bare", ".", str(directory))
    service = Service(start="sh up.sh", stop="true", files=("up.sh",), port=5000)
    services = Services(declared={"db": service}, commit=commit, files={"up.sh": b"echo 1"})
    repository = find_repository(str(directory), {})
    with pytest.raises(WaggleError, match="not allowed") as caught:
        host.require_allowed_services(repository, services)
    for command in caught.value.next_step.split("`")[1::2]:
        outcome = workspace.waggle(*shlex.split(command)[1:], cwd=workspace.marks)
        assert "| sh up.sh" in outcome.out, outcome
    host.require_allowed_services(repository, services)
