"""What landing requires does not keep an agent from starting, or a change from being tested."""

from __future__ import annotations

import itertools
import signal

import pytest
from tests.support.queue.gate_project import TEST, project, write_test
from tests.support.queue.queue_project import AGENT
from tests.support.race.workspace import wait_until

from waggle.workqueue.integration.branch_tests import QueueTests

__all__ = ["project"]

CLASH = write_test("assert not (os.path.exists('a.md') and os.path.exists('b.md'))", "b", "os")


def block_tests(project, condition):
    """Return a test command that waits for the mark `go` on the trees that meet `condition`."""
    wait = f"echo >> {project.marks}/blocked; until [ -e {project.marks}/go ]; do sleep 0.05; done"
    return f"if {condition}; then {wait}; fi; {TEST}"


def start_worker(project, *options):
    return project.start("work", "--agent", project.write_agent("agent", AGENT), *options)


def add_clashing_tasks(project):
    """Add two tasks that pass alone and fail together, unless the agent sees the other's file."""
    project.commit({"tests/test_b.py": CLASH})
    code = "import os; open('c.md' if os.path.exists('{}.md') else '{}.md', 'w').write('x')"
    return [project.task(code.format(*names)) for names in ("ab", "ba")]


def push_during_every_run(project, monkeypatch):
    numbers = itertools.count()

    def wrap(run_tests):
        async def push_and_run(*args):
            number = next(numbers)
            assert number < 60, "the worker makes no progress"
            project.commit({"NEWS.md": str(number)})
            return await run_tests(*args)

        return push_and_run

    for name in ("establish_baseline", "run_on_branch"):
        monkeypatch.setattr(QueueTests, name, wrap(getattr(QueueTests, name)))


@pytest.mark.parametrize("settings", [{}, {".waggle.toml": 'review = ["never/**"]\n'}])
def test_an_agent_starts_on_a_new_target_but_is_judged_after_its_baseline(project, settings):
    project.change({"a.md": "x"}, then=f"exec({project.wait_script('pushed')!r})")
    project.change({"b.md": "x"}, then="assert os.path.exists('NEWS.md')")
    worker = start_worker(project, "--test", block_tests(project, "[ -e NEWS.md ]"))
    worker.wait_for_event("started")
    project.commit({"NEWS.md": "x", **settings})
    project.unblock("pushed")
    worker.wait_for_event("waiting")
    phases = {item["title"]: item["phase"] for item in project.json("status")["running"]}
    assert phases["change b.md"] == "waiting"
    project.unblock("go")
    branch = worker.finish().result["branch"]
    assert (branch["counts"], branch["tested"]) == ({"done": 2}, True)


def test_a_dependent_task_starts_before_the_branch_has_passed(project):
    depends = [f"--depends={project.change({name: 'x'})}" for name in ("a.md", "b.md")]
    project.change({"c.md": "x"}, *depends, then=project.mark_script("go"))
    test = block_tests(project, "[ -e a.md ] && [ -e b.md ]")
    assert project.run_queue("--jobs=2", "--timeout=30", test=test)["counts"] == {"done": 3}


def test_a_change_is_tested_while_another_is_with_the_reviewer(project):
    reviewer = project.write_agent("critic", f"{project.wait_script('go')}print('APPROVE')")
    project.change({"a.py": "A = 1\n"})
    project.change({"b.py": "B = 1\n"})
    test = f"[ ! -e b.py ] || touch {project.marks}/go; {TEST}"
    project.run_queue("--jobs=1", "--reviewer", reviewer, test=test)
    assert [bool(verdict.get("approved_by")) for verdict in project.list_verdicts()] == [True] * 2


def test_nothing_is_judged_on_accepted_changes_that_break_each_other(project):
    depends = [f"--depends={task}" for task in add_clashing_tasks(project)]
    project.change({"d.md": "x"}, *depends)
    ran = project.work("--test", TEST, "--jobs=2")
    assert ran.result["branch"]["counts"] == {"done": 3}
    assert any("fail the tests together" in event.get("message", "") for event in ran.events)
    assert not any(verdict.get("already_failing") for verdict in project.list_verdicts())


def test_the_agents_of_an_interrupted_race_continue_their_own_work(project):
    script = "import os; name = os.path.basename(__file__); open(name + '.md', 'a').write('x')"
    agents = [f"--agent={project.write_agent(name, script)}" for name in ("ann", "bob")]
    project.task("Write a note")
    test = block_tests(project, "git ls-files | grep -qE '^(ann|bob)'")
    command = ("work", *agents, "--race=2", "--test", test)
    worker = project.start(*command)
    wait_until(lambda: project.count_marks("blocked") == 2, "both changes are being tested")
    worker.process.send_signal(signal.SIGTERM)
    worker.finish()
    for outcome in (project.repo_root / ".git").rglob("*.outcome.json"):
        outcome.unlink()  # as on another device, only the checkpoints are left
    project.unblock("go")
    project.waggle(*command)
    published = project.entries("candidate.publish")
    assert len(published) == 2
    for entry in published:
        (note,) = project.files(entry["commit"]) - project.files("main")
        assert project.content(entry["commit"], note) == "xx"


def test_tasks_get_done_and_rebased_while_the_target_outpaces_its_tests(project, monkeypatch):
    add_clashing_tasks(project)
    push_during_every_run(project, monkeypatch)
    ran = project.work("--test", TEST, "--jobs=2")
    assert (ran.result["branch"]["counts"], ran.result["branch"]["tested"]) == ({"done": 2}, False)
    assert any("commits keep arriving on main" in event.get("message", "") for event in ran.events)
    error = project.expect_error("land")[1]
    assert "main must stay unchanged" in str(error)
    assert "c.md" not in project.files("main")
    assert len(project.json("land", "--as", "proposal")["results"]) == 2
    assert "c.md" in project.files("proposal")


def test_finished_changes_are_not_shown_as_working_or_ready(project):
    for name in ("a.md", "b.md"):
        project.change({name: "x"})
    worker = start_worker(project, "--test", block_tests(project, "[ -e a.md ]"))
    worker.wait_for_event("waiting")
    wait_until(lambda: project.count_marks("blocked"), "the first change is being tested")
    assert "waiting for tests" in project.waggle("status").out
    worker.process.send_signal(signal.SIGTERM)
    worker.finish()
    assert ": 2 unjudged." in project.waggle("status").out
    assert "Its agent has finished" in project.waggle("next").out
    project.unblock("go")
    project.run_queue()
    assert project.json("status")["work"]["unjudged"] == []
