"""A test run that is killed or meets a full disk is repeated before it counts against a change."""

from __future__ import annotations

import pytest
from tests.support.queue.gate_project import APP, TEST, project, write_test

from waggle.base.errors import EXIT_FAILED
from waggle.testrunner.suites import interruptions
from waggle.workqueue.scheduling import retries

__all__ = ["project"]

KILL = "os.kill(os.getpid(), 9)"
FILL_DISK = "raise OSError(28, os.strerror(28))"
DOUBLE = {
    "app.py": f"{APP}def double(x):\n    return 2 * x\n",
    "tests/test_double.py": write_test("self.assertEqual(app.double(2), 4)", "double"),
}


@pytest.fixture(autouse=True)
def skip_delays(monkeypatch):
    monkeypatch.setattr(interruptions, "REPEAT_DELAYS_S", (0, 0))


def strike(project, times, condition="hasattr(app, 'double')", fault=KILL):
    """Let the first runs in which `condition` holds meet `fault`. Return the file that counts."""
    marks = project.marks / "strikes"
    marks.write_text("")
    body = (
        f"if {condition} and os.path.getsize({str(marks)!r}) < {times}:\n"
        f"            with open({str(marks)!r}, 'a') as file: file.write('x')\n"
        f"            {fault}"
    )
    project.commit({"tests/test_z.py": write_test(body, "z", "app, os")})
    return marks


@pytest.mark.parametrize(("fault", "name"), [(KILL, "was killed"), (FILL_DISK, "a full disk")])
def test_a_pass_after_a_repeat_needs_no_new_agent_and_says_so(project, fault, name):
    strike(project, 2, fault=fault)
    project.change(DOUBLE)
    project.run_queue()
    (verdict,) = project.list_verdicts()
    assert (verdict["kind"], verdict.get("flaky_tests", [])) == ("verified", [])
    assert f"{name}, and was repeated" in verdict["caveats"][0]


def test_two_repeats_spend_the_attempt_and_the_next_one_is_tested_again(project, monkeypatch):
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 2)
    strike(project, 3)
    project.change({"app.py": DOUBLE["app.py"]})
    project.run_queue()
    assert project.list_kinds() == ["failed", "unverified"]
    assert project.list_verdicts()[0]["reason"].endswith("was killed, even after two repeats")


def test_a_failure_before_the_kill_is_named(project):
    strike(project, 99)
    project.change({"app.py": DOUBLE["app.py"].replace("sum", "len")})
    project.run_queue(status=EXIT_FAILED)
    assert "tests.test_app.Case.test_total fails" in project.list_verdicts()[0]["reason"]


def test_a_killed_run_of_the_old_code_proves_nothing(project):
    new_test = write_test(f"'LIMIT = 1' in open('app.py').read() or {KILL}", "new", "os")
    project.change({"app.py": f"{APP}LIMIT = 1\n", "tests/test_new.py": new_test})
    project.run_queue()
    assert project.list_kinds() == ["unverified"]


@pytest.mark.parametrize(("times", "is_blamed"), [(2, False), (3, False), (6, True)])
def test_a_run_of_the_branch_is_repeated_before_a_change_is_blamed(project, times, is_blamed):
    marks = project.marks / "strikes"
    slow = f"! grep -q double app.py || {{ echo >> {marks}; [ $(wc -l < {marks}) -gt {times} ]; }}"
    project.commit({".waggle.toml": f"slow_tests = ['{slow} || kill -9 $$']\n"})
    project.change(DOUBLE)
    project.run_queue()
    blames = project.entries("result.breaks")
    assert ["was killed" in blame["failing"][0] for blame in blames] == [True] * is_blamed


def test_a_killed_run_of_the_old_tests_shows_no_changed_behaviour(project):
    strike(
        project, 3, "hasattr(app, 'double') and not os.path.exists(f'tests/test_{\"double\"}.py')"
    )
    project.change(DOUBLE)
    project.run_queue()
    (verdict,) = project.list_verdicts()
    assert (verdict["kind"], verdict["is_untested"]) == ("needs_review", True)
    assert not verdict.get("changed_expectations")
    assert "was killed" in verdict["reason"]


def test_a_killed_baseline_of_a_race_verifies_nothing(project):
    strike(project, 3, "not hasattr(app, 'double')")
    agent = "sh -c 'echo double = 2 >> app.py'"
    ran = project.waggle("race", "Add double", "--agent", agent, "--test", TEST)
    assert "cannot tell which tests the change fixes" in " ".join(ran.out.split())
    assert "adds 1 test" not in ran.out
    assert '"kind":"needs_review"' in project.waggle("choose", "--json").out.replace(" ", "")


def test_no_agent_starts_while_the_targets_run_is_killed(project):
    strike(project, 3, "True")
    project.change(DOUBLE)
    _, error = project.expect_error("work", "--agent", "true", "--test", TEST)
    assert (error["code"], "was killed" in error["message"]) == ("environment", True)
    project.run_queue()
    assert project.list_kinds() == ["verified"]


@pytest.mark.parametrize(("times", "kind"), [(2, "unverified"), (3, "failed")])
def test_a_race_repeats_a_killed_run_twice(project, times, kind):
    strike(project, times)
    agent = "sh -c 'echo double = 2 >> app.py'"
    ran = project.waggle("race", "Add double", "--agent", agent, "--test", TEST)
    assert "was killed" in ran.out + ran.err
    assert f'"kind": "{kind}"' in project.waggle("choose", "--json").out.replace('":"', '": "')
