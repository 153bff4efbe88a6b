"""Without a working sandbox no program starts, and calls to models and functions still work."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator

import pytest
from tests.support import model_server as mock
from tests.support.race.workspace import TEST, Workspace

import waggle

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="bubblewrap requires Linux")
MODEL = "ollama:qwen3"


def answer_or_vote(request: mock.Request) -> mock.Completion:
    return mock.text("VOTE 1: UP - it adds up" if "VOTE" in request.prompt else "ANSWER: 42")


@pytest.fixture
def machine(workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> Iterator[Workspace]:
    """A machine with a local model, and a bubblewrap that fails and leaves the mark `probed`."""
    program = workspace.agents / "bwrap"
    program.write_text(f"#!/bin/sh\necho >> {workspace.marks}/probed\nexit 1\n")
    program.chmod(0o755)
    with mock.run_model_server(mock.Ollama(), answer_or_vote) as server:
        path = f"{workspace.agents}{os.pathsep}{workspace.env['PATH']}"
        workspace.env |= {"PATH": path, "OLLAMA_HOST": server.url}
        for name, value in workspace.env.items():
            monkeypatch.setenv(name, value)
        workspace.json("init")
        yield workspace


@pytest.mark.parametrize(
    ("command", "container", "unconfined"),
    [
        (("race", "fix"), "--sandbox container", "--no-sandbox"),
        (("work",), "--sandbox container", "--no-sandbox"),
        (("plan", "fix"), "--sandbox container", "--sandbox none"),
    ],
)
def test_no_agent_or_test_starts(
    machine: Workspace, command: tuple[str, ...], container: str, unconfined: str
) -> None:
    machine.json("task", "add", "fix")
    program = machine.write_agent("marker", machine.mark_script("started"))
    _, error = machine.expect_error(*command, "--agent", program, "--test", program)
    assert error["code"] == "environment"
    assert container in error["next"]
    assert unconfined in error["next"]
    assert machine.count_marks("started") == 0
    assert machine.count_marks("probed")
    assert len(machine.entries("task.add")) == 1


def test_command_without_the_options_names_the_variable(machine: Workspace) -> None:
    options = ("--agent", machine.write_fixer(), "--test", TEST, "--json")
    race = machine.waggle("race", "fix", *options, env={"WAGGLE_SANDBOX": "none"})
    candidate = race.get_run()["candidate"]
    _, error = machine.expect_error("check", candidate)
    assert "WAGGLE_SANDBOX=none" in error["next"]
    assert "--no-sandbox" not in error["next"]
    machine.json("check", candidate, env={"WAGGLE_SANDBOX": "none"})


@pytest.mark.parametrize("command", ["race", "work"])
@pytest.mark.parametrize("was_broken", [True, False])
def test_choice_for_lack_of_a_sandbox_ends_when_one_works(
    machine: Workspace, command: str, *, was_broken: bool
) -> None:
    broken, outside = machine.agents / "bwrap", machine.repo_root.parent / "unconfined"
    if not was_broken:
        broken.unlink()
    task = machine.json("task", "add", "fix")["task"]["id"]
    test = f"touch {outside}; grep -q add calc.py"
    options = ("--agent", machine.write_fixer(), "--test", test, "--no-sandbox")
    started = machine.waggle(command, *options, *(("--task", task) if command == "race" else ()))
    assert started.status == 0, started
    candidate = machine.json("choose", task)["winner"]["id"]
    machine.json("check", candidate)
    broken.unlink(missing_ok=True)
    for later in (("check", candidate), ("remark", candidate, "Add a comment")):
        outside.unlink(missing_ok=True)
        outcome = machine.waggle(*later)
        assert ("WAGGLE_SANDBOX=auto" in outcome.out + outcome.err) != was_broken, outcome
        assert ("without a sandbox" in outcome.out + outcome.err) <= (not was_broken), outcome
        assert not (was_broken and outside.exists())


def test_models_and_functions_need_no_probe(machine: Workspace) -> None:
    machine.write({"rows.csv": "word\nhoney\n"})
    table = ("race", "Rate {{word}}", "--rows", "rows.csv", "--out", "out.csv")
    for command in (table, ("race", "--answer", "Which?", "--judge", MODEL)):
        outcome = machine.waggle(*command, "--agent", MODEL)
        assert outcome.status == 0, outcome
    with waggle.open(machine.repo_root) as space:
        step = space.decide("How many?", agents=[MODEL, lambda _: "42"], judge=MODEL)
        assert asyncio.run(step).value == "42"
    assert machine.count_marks("probed") == 0


def test_step_with_a_program_is_refused_in_python_spelling(machine: Workspace) -> None:
    with waggle.open(machine.repo_root) as space:
        with pytest.raises(waggle.EnvironmentError) as caught:
            asyncio.run(space.decide("Which?", agents="echo ANSWER: 42"))
        assert "sandbox='container'" in caught.value.next_step
        assert "no_box=True" in caught.value.next_step
        step = space.decide("Which?", agents="echo ANSWER: 42", no_box=True)
        assert asyncio.run(step).value == "42"


def test_worker_with_only_a_model_answers(machine: Workspace) -> None:
    plain = machine.json("task", "add", "Which?", "--answer")["task"]["id"]
    outcome = machine.waggle("work", "--agent", MODEL)
    assert outcome.status == 0, outcome
    assert machine.json("choose", plain)["answers"]["chosen"]["text"] == "42"
