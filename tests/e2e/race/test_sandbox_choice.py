"""Choosing a sandbox backend with --sandbox or WAGGLE_SANDBOX, and what `doctor` says about it."""

from __future__ import annotations

import os
import sys

import pytest
from msgspec import structs
from tests.support.race.workspace import FIX, TEST, Workspace

from waggle.base.errors import ERROR_KINDS
from waggle.isolation.sandbox.base import Capabilities

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="bubblewrap requires Linux")


@pytest.fixture
def docker(workspace: Workspace) -> Workspace:
    """A workspace in which bubblewrap fails as it does in a container."""
    program = workspace.agents / "bwrap"
    program.write_text("#!/bin/sh\necho 'bwrap: Creating new namespace failed' >&2\nexit 1\n")
    program.chmod(0o755)
    workspace.env["PATH"] = f"{workspace.agents}{os.pathsep}{workspace.env['PATH']}"
    return workspace


def test_container_mode_runs_a_client_unattended_and_checks_its_candidate(
    docker: Workspace,
) -> None:
    client = docker.agents / "claude"
    client.write_text(
        '#!/bin/sh\ncase "$*" in *--dangerously-skip-permissions*) ;; *) exit 9;; esac\n'
        f"waggle prime > /dev/null || exit 8\ncat > calc.py <<'EOF'\n{FIX}EOF\n"
    )
    client.chmod(0o755)
    outcome = docker.race(
        "--agent", "claude", "--no-reviewer", "--test", TEST, "--sandbox", "container"
    )
    assert "Running in container mode" in outcome.out
    assert "without a sandbox" not in outcome.out
    candidate = outcome.get_run()["candidate"]
    docker.json("check", candidate, env={"WAGGLE_SANDBOX": "container"})
    _, error = docker.expect_error("check", candidate, env={"WAGGLE_SANDBOX": "bubblewrap"})
    assert error["code"] == "environment"


@pytest.mark.parametrize("command", [("race", "fix"), ("plan", "fix"), ("work",)])
def test_requested_backend_that_fails_starts_no_agent(
    docker: Workspace, command: tuple[str, ...]
) -> None:
    agent = docker.write_agent("marker", docker.mark_script("started"))
    docker.json("init")
    docker.json("task", "add", "fix")
    options = ("--agent", agent, "--test", TEST, "--sandbox", "bubblewrap")
    _, error = docker.expect_error(*command, *options, env={"WAGGLE_SANDBOX": "container"})
    assert error["code"] == "environment"
    assert docker.count_marks("started") == 0


def test_invalid_choices_are_usage_errors(workspace: Workspace) -> None:
    race = ("race", "fix", "--agent", "true", "--test", TEST)
    for options, env in (
        (("--sandbox", "docker"), {}),
        (("--sandbox", "container", "--no-sandbox"), {}),
        ((), {"WAGGLE_SANDBOX": "docker"}),
    ):
        assert workspace.expect_error(*race, *options, env=env)[1]["code"] == "usage"


def test_doctor_reports_why_no_sandbox_works(docker: Workspace) -> None:
    docker.json("init")
    report = docker.json("doctor", "--quick")
    assert report["sandbox"] is None
    (finding,) = (item for item in report["diagnoses"] if item["code"] == "sandbox")
    assert finding["severity"] == "warning"
    assert "Creating new namespace failed" in finding["what"]
    report = docker.json("doctor", "--quick", "--sandbox", "container")["sandbox"]
    assert report["capabilities"].keys() == structs.asdict(Capabilities()).keys()
    text = docker.waggle("doctor", "--quick", "--sandbox", "container").out
    assert "run in the container sandbox" in text
    assert "sandbox passed: a program in it could write to its own tree; could run git" in text
    assert "agents and tests can read your other files" in text


def test_doctor_fails_on_an_invalid_network_entry_and_names_its_line(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.write({".waggle.toml": 'network = [\n  "a.test",\n  "not a host",\n]\n'})
    outcome = workspace.waggle("doctor", "--quick")
    assert outcome.status == ERROR_KINDS["damaged"].status
    assert "error    .waggle.toml, line 3: " in outcome.out


@pytest.mark.parametrize(("works_outside", "severity"), [(True, "warning"), (False, "note")])
def test_doctor_finds_an_interpreter_that_can_only_print_its_version(
    workspace: Workspace, severity: str, *, works_outside: bool
) -> None:
    library = workspace.directory / "hidden-library"
    if works_outside:
        library.touch()
    program = workspace.agents / "node"
    program.write_text(f'#!/bin/sh\n[ "$1" = --version ] || cat {library}\n')
    program.chmod(0o755)
    workspace.env["PATH"] = f"{workspace.agents}{os.pathsep}{workspace.env['PATH']}"
    workspace.write({"package.json": "{}"})
    workspace.json("init")
    report = workspace.json("doctor", "--quick")
    assert report["sandbox"]["backend"] == "bubblewrap"
    python, node = (item for item in report["diagnoses"] if item["code"] == "sandbox-tool")
    assert (python["severity"], node["severity"]) == ("ok", severity)
    assert str(library) in node["what"]
