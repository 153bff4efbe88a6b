"""Several candidates for one task in the queue: what lands, and what waits for a person."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from tests.e2e.queue.test_work import QueueProject, queue_project  # noqa: F401 - a fixture
from tests.support.race.workspace import CommandOutcome

from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.workqueue.workers import task_runner

TEST = ("--test", f"{sys.executable} -m unittest")
SOLUTIONS = {
    "whole": ("max(0, min(value, 10))", "clamp(-1), 0"),
    "half": ("min(value, 10)", "clamp(11), 10"),
    "mirror": ("min(abs(value), 10)", "clamp(-1), 1"),
    "seven": ("7", "clamp(0), 7"),
    "eight": ("8", "clamp(0), 8"),
}
"""What each agent's `clamp` returns, and what its test compares."""


def format_test(comparison: str) -> str:
    return (
        "import unittest\nfrom dial import clamp\n\n\nclass Clamp(unittest.TestCase):\n"
        f"    def test_clamp(self):\n        self.assertEqual({comparison})\n"
    )


@pytest.fixture
def project(queue_project: QueueProject) -> QueueProject:  # noqa: F811 - the fixture
    queue_project.commit(
        {
            ".gitignore": "__pycache__\n",
            "dial.py": "def clamp(value):\n    return value\n",
            "test_dial.py": format_test("clamp(5), 5"),
        }
    )
    queue_project.task("Keep values between 0 and 10")
    return queue_project


def list_agent_options(project: QueueProject, *names: str) -> list[str]:
    options = []
    for name in names:
        expression, comparison = SOLUTIONS[name]
        source = f"def clamp(value):\n    return {expression}\n"
        files = {"dial.py": source, "test_limits.py": format_test(comparison)}
        code = f"for path, text in {files!r}.items():\n    open(path, 'w').write(text)"
        options += ["--agent", project.write_agent(name, code)]
    return options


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
    project.git("remote", "remove", "origin", cwd=other)
    work(project, "half", cwd=project.repo_root)
    work(project, "whole", cwd=other)
    project.git("remote", "add", "origin", str(project.directory / "hub.git"), cwd=other)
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
