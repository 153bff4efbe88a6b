"""A race stays out of the queue of a branch that lacks the commit that it started from."""

from __future__ import annotations

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project

__all__ = ["queue_project"]


@pytest.fixture
def project(queue_project: QueueProject) -> QueueProject:
    queue_project.clone()
    queue_project.git("fetch", "-q", "origin")
    queue_project.git("remote", "set-head", "origin", "main")
    return queue_project


def run_race(project: QueueProject, path: str, *options: str, status: int = 0) -> str:
    agent = project.write_agent("ant", f"open({path!r}, 'w').write('x')")
    return project.race("--agent", agent, *TEST, *options, status=status).result["task"]


def approve_winner(project: QueueProject, task: str) -> str:
    winner = project.json("choose", task)["winner"]["id"]
    project.json("approve", winner)
    return winner


def test_races_on_a_private_branch_reach_main_only_on_request(project: QueueProject) -> None:
    public = project.files("origin/main")
    project.git("switch", "-qc", "paper")
    project.commit({"draft.txt": "embargoed"})
    failed = run_race(project, "broken.txt", status=10)
    approved = run_race(project, "approved.txt")
    approve_winner(project, approved)
    applied = run_race(project, "applied.txt")
    project.json("apply", approve_winner(project, applied))
    project.git("add", "applied.txt")
    project.git("commit", "-qm", "Apply the race")
    run_race(project, "landed.txt", "--land")
    assert "landed.txt" in project.files("paper")
    undecided = run_race(project, "undecided.txt")
    project.git("switch", "-q", "main")

    assert project.work(*TEST, "--until", "empty", "--land").result["started"] == 0
    project.json("land")
    assert project.files("origin/main") == project.files("waggle/next") == public
    items = project.json("status")["attention"]
    held = {item["task"] for item in items if item["kind"] == "on hold"}
    assert held == {failed, approved, applied}
    assert project.json("choose", undecided)["stage"] == "has a winner"

    project.json("task", "edit", approved, "--onto", "main")
    project.json("land")
    assert project.files("origin/main") == public | {"approved.txt"}


def test_a_race_from_an_unpushed_commit_of_main_lands_after_the_push(project: QueueProject) -> None:
    project.commit({"draft.txt": "soon"})
    approve_winner(project, run_race(project, "a.txt"))
    project.work(*TEST, "--land")
    assert "a.txt" not in project.files("origin/main")
    project.git("push", "-q", "origin", "main")
    project.json("land")
    assert "a.txt" in project.files("origin/main")


def test_a_worker_asks_the_remote_for_a_default_branch_that_git_has_not_recorded(project) -> None:
    project.git("remote", "set-head", "origin", "--delete")
    project.git("switch", "-qc", "paper")
    project.commit({"draft.txt": "embargoed"})
    project.task("open('note.txt', 'w').write('x')")
    project.work(*TEST)
    assert project.files("waggle/next") > project.files("origin/main")
    assert "draft.txt" not in project.files("waggle/next")
