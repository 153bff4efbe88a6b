"""A change that makes a test fail at times waits, wherever that failure is first seen."""

from __future__ import annotations

import pytest
from tests.support.queue.gate_project import APP, Project, project, write_test

from waggle.base.errors import EXIT_FAILED
from waggle.testrunner.suites import intermittent
from waggle.workqueue.scheduling import retries

__all__ = ["project"]


@pytest.fixture(autouse=True)
def _few_reruns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(intermittent, "RERUNS", 3)
    monkeypatch.setattr(intermittent, "FREQUENT_FAILURES", 1)


def fail_at_times(project: Project, condition: str = "True", period: int = 3) -> str:
    """Return a statement that fails the first time that `condition` holds, then periodically."""
    tally = str(project.marks / "tally")
    return (
        f"assert not ({condition}) or "
        f"(open({tally!r}, 'ab', 0).write(b'x') and os.path.getsize({tally!r}) % {period} != 1)"
    )


def list_doubted(project: Project) -> list[str]:
    entries = project.entries("candidate.publish") + project.entries("candidate.verdict")
    verdicts = [entry.get("verdict") or {} for entry in entries]
    return [doubt["code"] for verdict in verdicts for doubt in verdict.get("doubts", ())]


def find_candidate(project: Project) -> str:
    entries = project.json("log", "--limit", "0")["entries"]
    return next(entry["id"] for entry in entries if entry["kind"] == "candidate.publish")


def test_neither_a_change_nor_its_lucky_next_attempt_lands(project, monkeypatch) -> None:
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 2)
    code = f"import os\ndef total(items):\n    {fail_at_times(project)}\n    return sum(items)\n"
    project.change({"app.py": code})
    project.run_queue("--land")
    assert (project.list_kinds(), list_doubted(project)) == (
        ["needs_review"],
        ["intermittent_tests"],
    )
    (project.marks / "tally").write_text("x")
    project.json("reject", find_candidate(project), "--reason", "try again")
    project.run_queue("--land")
    assert list_doubted(project).count("intermittent_tests") == 2
    assert project.git("show", "main:app.py").strip() == APP.strip()


def test_a_new_test_that_fails_only_in_the_run_of_its_own_file_is_examined(project) -> None:
    test = write_test(fail_at_times(project, period=4), "new", "os")
    project.change({"other.py": "VALUE = 1\n", "tests/test_new.py": test})
    project.run_queue()
    assert list_doubted(project) == ["intermittent_tests"]


def test_a_test_that_is_flaky_without_the_change_holds_nothing(project: Project) -> None:
    (project.marks / "tally").write_text("xx")  # the baseline passes, and the change's run fails
    project.commit({"tests/test_b.py": write_test(fail_at_times(project), "sometimes", "os")})
    project.change({"a.md": "x"})
    assert project.run_queue()["counts"] == {"done": 1}
    assert project.list_verdicts()[0]["flaky_tests"]


def commit_test_of_two_files(project: Project) -> None:
    body = fail_at_times(project, "os.path.exists('a.md') and os.path.exists('b.md')")
    project.commit({"tests/test_b.py": write_test(body, "sometimes", "os")})


def test_the_worker_holds_the_change_with_which_the_branch_starts_to_fail(project) -> None:
    commit_test_of_two_files(project)
    for name in "abc":
        project.change({f"{name}.md": "x"})
    project.run_queue("--jobs", "3")
    assert list_doubted(project) == ["intermittent_tests"]
    project.waggle("land")
    landed = {*project.git("ls-tree", "--name-only", "main").split()}
    assert "c.md" in landed
    assert len(landed & {"a.md", "b.md"}) == 1


@pytest.mark.parametrize("is_approved", [False, True])
def test_land_holds_a_change_until_it_is_approved_with_the_doubt(project, is_approved) -> None:
    commit_test_of_two_files(project)
    project.change({"a.md": "x"})
    project.run_queue()
    if is_approved:
        project.json("approve", find_candidate(project))
    project.commit({"b.md": "x"})
    assert project.waggle("land").status == EXIT_FAILED
    assert list_doubted(project) == ["intermittent_tests"]
    assert not project.json("next")["results"]
    project.json("approve", find_candidate(project))
    project.json("land")
    assert "a.md" in project.git("ls-tree", "--name-only", "main")
