"""Several candidates for one task in the queue: what lands, and what waits for a person."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.queue.disagreements import (
    SOLUTIONS,
    TEST,
    format_test,
    list_agent_options,
    project,
)
from tests.support.queue.queue_project import QueueProject, queue_project
from tests.support.race.workspace import CommandOutcome

from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.workqueue.workers import task_runner

__all__ = ["project", "queue_project"]


def work(project: QueueProject, *names: str, cwd: Path | None = None) -> CommandOutcome:
    """Race the agents `names`. Only the first clone lands."""
    options = [*list_agent_options(project, *names), f"--race={len(names)}", *TEST, "--json"]
    return project.waggle("work", *options, *(() if cwd else ("--land",)), cwd=cwd)


def get_candidate(project: QueueProject, name: str) -> str:
    task = project.entries("candidate.publish")[0]["task"]
    candidates = project.json("show", task)["candidates"]
    return next(item["id"] for item in candidates if item["author"].startswith(name))


def has_solution(project: QueueProject, commit: str, name: str) -> bool:
    return project.content(commit, "dial.py").strip().endswith(f"return {SOLUTIONS[name][0]}")


def test_disagreement_lands_only_as_a_person_decides(project: QueueProject) -> None:
    ran = work(project, "whole", "mirror").result
    assert (ran["landed"], ran["branch"]["counts"]) == ([], {"review": 1})
    published = project.entries("candidate.publish")
    assert all(item["review"] for item in published), "older versions hold them too"
    assert project.json("land")["results"] == []
    whole, mirror = get_candidate(project, "whole"), get_candidate(project, "mirror")
    error = project.expect_error("approve", published[0]["task"])[1]
    assert all(f"waggle approve {item[:8]}" in error["next"] for item in (whole, mirror))

    reviser = project.write_agent("reviser", "open('dial.py', 'a').write('LIMIT = 10')")
    assert project.waggle("remark", whole, "name the limit", "--agent", reviser).status == 0
    assert project.json("next")["counts"] == {"review": 1}, "a revision decides nothing"

    for name, candidate in (("whole", whole), ("mirror", mirror)):
        assert project.json("approve", candidate)["to_land"] == 1
        assert has_solution(project, "waggle/next", name)
    project.json("reject", mirror, "--reason", "no")
    assert project.json("land")["results"] == [whole]


def test_interrupted_comparison_is_repeated_without_agents(
    project: QueueProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The loser does not stand in when the winner conflicts, either."""

    async def fail(*_args: object, **_options: object) -> None:
        raise WaggleError("environment", "the machine broke", "Repair it.")

    with monkeypatch.context() as patch:
        patch.setattr(task_runner, "compare_candidates", fail)
        assert "could not be compared" in work(project, "half", "whole").result["error"]["message"]
    assert project.json("next")["counts"] == {"waiting": 1}
    ran = work(project, "half", "whole", cwd=project.repo_root).result
    assert (ran["started"], ran["branch"]["counts"]) == (0, {"done": 1})
    assert has_solution(project, "waggle/next", "whole")

    project.commit({"test_limits.py": format_test(SOLUTIONS["half"][1])})
    assert project.json("next")["counts"] == {"ready": 1}


def test_candidates_of_two_devices_are_compared_before_one_lands(project: QueueProject) -> None:
    other = project.clone()
    project.trust_each_other(other)
    project.remove_origin(other)
    work(project, "half", cwd=project.repo_root)
    work(project, "whole", cwd=other)
    project.git("remote", "add", "origin", str(project.directory / "hub.git"), cwd=other)
    project.choose_origin(other)
    project.json("sync", cwd=other)
    project.json("sync")
    assert project.json("land")["results"] == []
    ran = work(project, "half").result
    assert (ran["started"], ran["landed"]) == (0, [get_candidate(project, "whole")])


def test_test_that_two_families_break_stops_the_landing(project: QueueProject) -> None:
    ran = work(project, "seven", "eight", "whole").result
    assert (ran["landed"], ran["branch"]["counts"]) == ([], {"review": 1})
    assert "test_dial" in project.waggle("next").out


def test_race_does_not_land_a_disagreement(project: QueueProject) -> None:
    agents = list_agent_options(project, "whole", "mirror")
    ran = project.race(*agents, *TEST, "--land", status=EXIT_FAILED).result
    assert "disagree" in ran["not_landed"]
