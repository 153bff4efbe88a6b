"""A race whose change a person has reverted waits for that person."""

from __future__ import annotations

import pytest
from tests.support.queue.queue_project import TEST, QueueProject, queue_project

__all__ = ["queue_project"]


def run_race(project: QueueProject, *options: str) -> tuple[str, str]:
    agent = project.write_agent("ant", "open('a.txt', 'w').write('x')")
    task = project.race("--agent", agent, *TEST, *options).result["task"]
    return task, project.json("choose", task)["winner"]["id"]


def require_hold(project: QueueProject, task: str) -> None:
    assert project.work(*TEST, "--land").result["started"] == 0
    assert "a.txt" not in project.files("main")
    (item,) = project.json("status")["attention"]
    assert (item["kind"], item["task"]) == ("on hold", task)


def test_an_undo_ends_an_earlier_approval_until_the_next_one(queue_project: QueueProject) -> None:
    task, winner = run_race(queue_project)
    queue_project.json("approve", winner)
    queue_project.work(*TEST)
    for _ in range(2):  # the first apply finds the task done, and the second one closes it
        queue_project.json("apply", winner)
        assert queue_project.json("apply", "--undo")["closed"]
        require_hold(queue_project, task)
    queue_project.json("approve", winner)
    queue_project.work(*TEST, "--land")
    assert "a.txt" in queue_project.files("main")


@pytest.mark.parametrize("is_landed", [False, True])
def test_a_rejected_race_waits_for_an_edit(queue_project: QueueProject, *, is_landed: bool) -> None:
    task, winner = run_race(queue_project, *(["--land"] if is_landed else []))
    if is_landed:
        queue_project.json("task", "release", task)  # as when the race's claim expires
    else:
        queue_project.json("apply")
        queue_project.git("clean", "-qf", "a.txt")
    queue_project.json("reject", winner, "--reason", "no")
    require_hold(queue_project, task)
    queue_project.json("task", "edit", task, "--note", "try b.txt")
    agent = queue_project.write_agent("bee", "open('b.txt', 'w').write('x')")
    assert queue_project.waggle("work", "--agent", agent, *TEST, "--json").result["started"] == 1
