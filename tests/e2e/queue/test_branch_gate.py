"""The branch as the full gate of `waggle work`: batches, slow tests, skips and errors."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest
from tests.support.queue.gate_project import TEST, Project, project, write_test
from tests.support.queue.queue_project import AGENT

from waggle.agents.runs.submission import DeliveryResult, Submission
from waggle.base.errors import EXIT_FAILED
from waggle.interfaces import system
from waggle.testrunner.suites.note_cache import TIMINGS
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.integration.model import BranchPrefix
from waggle.workqueue.records.branch import TreeCheck
from waggle.workqueue.scheduling import retries
from waggle.workqueue.workers import task_runner, worker
from waggle.workqueue.workers.delivery import Delivery
from waggle.workqueue.workers.progress_text import END_TIME_IS_NEAR

__all__ = ["project"]

TOKEN = "ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0iL3oR6"


def test_six_independent_tasks_cost_one_suite_run_for_each_change_and_start_commit(
    project: Project,
) -> None:
    """The first candidate's tests end only once the second agent has started."""
    started = project.marks / "second"
    for number in range(6):
        test = write_test(f"self.assertEqual(m{number}.VALUE, 1)", "new", f"m{number}")
        files = {f"m{number}.py": "VALUE = 1\n", f"tests/test_m{number}.py": test}
        project.change(files, then=f"open('{started}', 'w')" if number else "")
    wait = f"while [ -e m0.py ] && [ ! -e {started} ]; do sleep 0.1; done; {TEST}"
    branch = project.run_queue("--timeout", "60", test=wait)
    assert (branch["verdicts"], branch["tested"]) == ({"verified": 6}, True)
    (timings,) = (project.repo_root / ".git").rglob(TIMINGS[-1])
    runs = [json.loads(line) for line in timings.read_text().splitlines()]
    starts = {entry["base"] for entry in project.entries("run.plan")}
    assert len(starts) > 1, "later tasks build on the accepted ones"
    assert len([run for run in runs if not run["partial"]]) <= 6 + len(starts) + 1, runs


def test_a_night_stops_its_agents_in_time_to_test_the_branch(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The end comes closer once two changes are judged, and is reached once they are tested."""
    real_now_ms, skipped_minutes = system.now_ms, [0]
    publish, run_on_branch = Delivery.publish, QueueTests.run_on_branch

    async def publish_late(delivery: Delivery, submission: Submission) -> DeliveryResult:
        result = await publish(delivery, submission)
        skipped_minutes.append(3)
        return result

    async def test_last(tests: QueueTests, prefix: BranchPrefix) -> TreeCheck:
        check = await run_on_branch(tests, prefix)
        skipped_minutes.append(4)
        return check

    monkeypatch.setattr(system, "now_ms", lambda: real_now_ms() + sum(skipped_minutes) * 60_000)
    monkeypatch.setattr(Delivery, "publish", publish_late)
    monkeypatch.setattr(QueueTests, "run_on_branch", test_last)
    monkeypatch.setattr(worker, "CLOSING_MARGIN_MS", 4 * 60_000)
    project.change({"a.md": "x"})
    project.change({"b.md": "x"})
    project.task("import signal; signal.pause()")
    end = datetime.now(UTC) + timedelta(minutes=10)
    ran = project.work("--test", TEST, "--until", end.isoformat())
    assert (ran.result["branch"]["counts"]["done"], ran.result["branch"]["tested"]) == (2, True)
    assert any(END_TIME_IS_NEAR in event.get("message", "") for event in ran.events)


def test_slow_tests_blame_a_candidate_and_its_rebase_sees_their_output(project: Project) -> None:
    slow = f"test ! -e bad.md || {{ echo found the bad file; cat {project.marks}/token; exit 1; }}"
    (project.marks / "token").write_text(f"{TOKEN}\n")
    project.commit({".waggle.toml": f"slow_tests = [{json.dumps(slow)}]\n"})
    project.change({"good.md": "x"})
    project.task(
        "import os; prompt = os.environ['WAGGLE_PROMPT']; "
        "open('prompt.md' if 'was done ' + 'before' in prompt else 'bad.md', 'w').write(prompt)"
    )
    assert project.run_queue()["counts"] == {"done": 2}
    assert project.files() - project.files("main") == {"good.md", "prompt.md"}
    assert "```\nfound the bad file\n(withheld" in project.content("waggle/next", "prompt.md")
    assert TOKEN not in json.dumps(project.entries("tree.check"))


def test_land_runs_the_slow_tests_that_no_worker_has_run(project: Project) -> None:
    project.change({"bad.md": "x"})
    assert project.run_queue()["tested"]
    project.commit({".waggle.toml": 'slow_tests = ["test ! -e bad.md"]\n'})
    assert "bad.md" in project.expect_error("land")[1]["message"]


def test_candidates_that_together_skip_a_test_are_not_merged(project: Project) -> None:
    skip = "os.path.exists('a.md') and os.path.exists('b.md') and self.skipTest('x')"
    project.commit({"tests/test_b.py": write_test(skip, "b", "os")})
    project.change({"a.md": "x"})
    project.change({"b.md": "x"})
    tasks = project.run_queue("--jobs", "2")["tasks"]
    assert [task["state"] for task in tasks] == ["review"], tasks
    (name,) = project.entries("result.breaks")[0]["failing"]
    assert name.endswith("test_b (newly skipped)")


def test_a_worker_stops_after_two_tasks_that_share_the_targets_failure(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 3)
    project.commit({"other.py": "def broken(:\n"})
    for name in "abc":
        project.change({f"{name}.md": "x"})
    test = ("--test", f"python3 -B other.py && {TEST}")
    result = project.work(*test, status=EXIT_FAILED).result
    assert (result["started"], result["branch"]["counts"]) == (2, {"failed": 2, "ready": 1})
    assert "main fails its tests even without any change" in result["not_started"]
    project.change({"other.py": "VALUE = 1\n"}, "--priority", "1")
    assert project.work(*test).result["branch"]["counts"] == {"done": 4}


@pytest.mark.parametrize("errors", [1, 3])
def test_work_is_judged_again_after_an_exception_without_a_new_agent_run(
    project: Project, monkeypatch: pytest.MonkeyPatch, errors: int
) -> None:
    publish, pending = Delivery.publish, [SystemError("depth mismatch")] * errors

    async def fail_at_first(delivery: Delivery, submission: Submission) -> DeliveryResult:
        if pending:
            raise pending.pop()
        return await publish(delivery, submission)

    monkeypatch.setattr(Delivery, "publish", fail_at_first)
    monkeypatch.setattr(task_runner, "JUDGE_RETRY_DELAYS_S", (0, 0))
    project.change({"a.md": "x"}, then=f"open('{project.marks}/starts', 'a').write('x')")
    ran = project.work("--test", TEST, status=0 if errors == 1 else 1)
    assert any("depth mismatch" in event.get("message", "") for event in ran.events)
    if errors > 1:
        assert "depth mismatch" in project.entries("run.end")[0]["note"]
        project.waggle("work", "--agent", project.write_agent("other", AGENT), "--test", TEST)
    assert "a.md" in project.files()
    assert (project.marks / "starts").read_text() == "x"


def test_status_names_the_device_and_the_flaky_tests_of_the_branch(project: Project) -> None:
    failed = project.marks / "failed"
    body = (
        f"if os.path.exists('a.md') and os.path.exists('b.md') and not os.path.exists('{failed}'):"
        f" open('{failed}', 'w').close(); self.fail()"
    )
    project.commit({"tests/test_b.py": write_test(body, "sometimes", "os")})
    project.change({"a.md": "x"})
    project.change({"b.md": "x"})
    assert project.run_queue("--jobs", "2")["counts"] == {"done": 2}
    lines = project.waggle("status").out.splitlines()
    assert any(line.endswith("The tests ran on this device.") for line in lines), lines
    assert any(line.startswith("flaky ") and "test_sometimes" in line for line in lines), lines
