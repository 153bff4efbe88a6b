"""What `--verbose` logs about a queue run with a sandboxed agent."""

from __future__ import annotations

import re

from tests.support.race.workspace import Workspace


def test_scheduling_decisions_and_sandboxes_are_logged(subprocess_workspace: Workspace) -> None:
    workspace = subprocess_workspace
    workspace.json("init")
    first = workspace.json("task", "add", "one")["task"]["id"][:8]
    second = workspace.json("task", "add", "two", "--depends", first)["task"]["id"][:8]
    agent = "sh -c 'SOME_SETTING=private-value; echo line >> notes'"
    outcome = workspace.waggle("--verbose", "work", "--agent", agent, "--test", "true", "--json")
    assert outcome.status == 0, outcome
    decisions = re.findall(r" waggle\.scheduler: (.*)", outcome.err)
    assert f"task {first} starts on {workspace.git('rev-parse', 'HEAD')[:8]} with sh" in decisions
    assert decisions.count(f"task {second} waits for {first}") == 1
    assert any(line.startswith(f"task {second} starts on ") for line in decisions)
    assert re.search(r" waggle\.sandbox: .*SOME_SETTING=\*\*\* echo line", outcome.err), outcome
    assert "private-value" not in outcome.err
