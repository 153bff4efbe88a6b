"""The totals of `status` count the same states that the list of tasks shows."""

from __future__ import annotations

from collections import Counter

from tests.support.race.workspace import Workspace


def add_task(workspace: Workspace, title: str, *options: str) -> str:
    return workspace.json("task", "add", title, *options)["task"]["id"]


def test_the_totals_count_each_task_in_the_state_that_is_shown(workspace: Workspace) -> None:
    workspace.json("init")
    first = add_task(workspace, "First")
    add_task(workspace, "Second", "--depends", first)
    workspace.json("task", "take", add_task(workspace, "Third"), "--as", "ann")
    workspace.json("task", "done", add_task(workspace, "Fourth"))

    listed = workspace.json("task", "list", "--all")["tasks"]
    counts = workspace.json("status")["stage_counts"]
    assert counts == Counter(task["stage"] for task in listed)
    assert counts == {"ready": 1, "waiting": 1, "claimed": 1, "done": 1}
    report = workspace.waggle("status").out
    for stage, count in counts.items():
        assert f"{count} {stage}" in report


def test_the_verbose_report_is_apart_from_the_debug_log(subprocess_workspace: Workspace) -> None:
    subprocess_workspace.json("init")
    add_task(subprocess_workspace, "First")
    outcome = subprocess_workspace.waggle("status", "--verbose")
    assert "1 ready" in outcome.out
    assert " waggle.git: " not in outcome.out
    assert "1 ready" not in outcome.err
