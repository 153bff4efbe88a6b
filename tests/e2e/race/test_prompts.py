"""Every command takes a prompt in the same way, and agents receive all of it."""

from __future__ import annotations

import pytest
from tests.support.race.workspace import Workspace


@pytest.fixture
def reader(workspace: Workspace) -> str:
    """Return an agent that saves its prompt."""
    path = workspace.marks / "prompt"
    return workspace.write_agent(
        "reader", f"import sys\nopen({str(path)!r}, 'w').write(sys.stdin.read())\n"
    )


@pytest.mark.parametrize("prompt", ["do it\n" * 20_000, "把它修好\n" * 6_000, "do it"])
def test_a_prompt_of_any_length_comes_from_a_file(
    workspace: Workspace, reader: str, prompt: str
) -> None:
    workspace.json("init")
    (workspace.directory / "long.md").write_text(prompt)
    file_argument, received = "@../long.md", workspace.marks / "prompt"
    added = workspace.json("task", "add", "one", "--prompt", file_argument)["task"]["id"]
    edited = workspace.json("task", "add", "two", "--prompt", "x" * 50_000)["task"]["id"]
    workspace.json("task", "edit", edited, "--prompt", file_argument)
    for args in (("--task", added), ("--task", edited), (file_argument,)):
        workspace.waggle("race", *args, "--agent", reader, "--json")
        assert received.read_text() == prompt, args
        received.unlink()


def test_a_long_prompt_reaches_other_devices(workspace: Workspace, reader: str) -> None:
    workspace.json("init")
    prompt = "do it\n" * 20_000
    task = workspace.json("task", "add", "one", "--prompt", prompt)["task"]["id"]
    workspace.waggle("race", "another", "--agent", "true")  # this commits the log to git
    workspace.json("fact", "add", "log", "is", "longer")
    workspace.json("seal")  # the journal drops the earlier segment, as if it had arrived by sync
    workspace.waggle("race", "--task", task, "--agent", reader, "--json")
    assert (workspace.marks / "prompt").read_text() == prompt


def test_overlong_input_is_rejected_with_a_clear_message(workspace: Workspace) -> None:
    workspace.json("init")
    _, error = workspace.expect_error("task", "add", "x" * 2000)
    assert (
        error["message"]
        == "a value is not valid, so nothing was recorded: title has more than 1,024 characters"
    )
    _, error = workspace.expect_error("task", "add", "one", "--label", "x", "--label", "y" * 65)
    assert (
        error["message"]
        == "a value is not valid, so nothing was recorded: labels[1] has more than 64 characters"
    )
    (workspace.directory / "long.md").write_text("x" * 11 * 1024 * 1024)
    for args in (("task", "add", "one", "--prompt"), ("race", "--agent", "true")):
        status, error = workspace.expect_error(*args, "@../long.md")
        assert (status, error["code"]) == (4, "limit")
        assert "long.md: it is larger than the limit of 1 MiB" in error["message"]
