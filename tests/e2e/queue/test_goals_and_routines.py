"""Goals and routines, with a real worker and real agents."""

from __future__ import annotations

import json
import re
import shlex
import sys

import pytest
from msgspec.structs import replace
from tests.support.queue.effect_tasks import add_effect, list_deployed_files, offer

from waggle.interfaces import system
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.workqueue.integration.goal_failures import explain_goal_failure

pytestmark = pytest.mark.usefixtures("without_remote")

PLANNER = """
open("waggle-plan.md", "w").write('''- [seq:1] [answer] Which fruit comes first?
- [seq:2] [depends:1] [agent:deploy] Write it
  - [test:touch /tmp/never] Use the answer.
''')
"""
AGENT = """
import os, sys
prompt = sys.stdin.read()
if prompt.startswith("Which fruit"):
    print("ANSWER: apples")
elif os.environ.get("WAGGLE_ANSWER"):
    assert "done" in prompt and os.path.exists("apples.txt")
    print("ANSWER: yes")
    if "did not" in prompt:
        print("FOLLOW-UP: Write pears")
elif prompt.startswith("Write it"):
    assert "apples" in prompt and "Use the answer." in prompt
    open("apples.txt", "w").write("apples")
    open("goal.sh", "w").write("exit 0")
else:
    open("pears.txt", "w").write("pears")
"""
SCHEDULES = """
[schedules.broken]
cron = "0 25 * * *"
tasks = "- Never"

[schedules.brief]
cron = "0 7 * * *"
timezone = "Asia/Tokyo"
tasks = "[answer] Write the brief"
"""


def build_notify_option(team):
    return "--notify", f"cat >> {shlex.quote(str(team.marks / 'notices'))}"


def read_notices(team, event):
    notices = map(json.loads, (team.marks / "notices").read_text().splitlines())
    selected = [notice for notice in notices if notice["event"] == event]
    return [notice["message"].removeprefix(f"[{notice['project']}] ") for notice in selected]


def test_an_agent_that_rewrites_the_goals_test_needs_a_second_round(team):
    team.commit({"goal.sh": "test -e pears.txt\n"})
    planner, agent = team.write_agent("planner", PLANNER), team.write_agent("fruit", AGENT)
    team.write({"goal.sh": "uncommitted"})
    ran = team.waggle(
        "plan", "Name two fruits", "--agent", planner, "--goal-test=sh goal.sh", "--json"
    )
    assert "goal.sh has uncommitted changes" in ran.out + ran.err
    team.git("checkout", "goal.sh")
    planned = ran.result
    assert (planned["added"], planned["goal"]) == (0, None)
    goal = team.follow_advice(f"`{planned['next']}`")["goal"]
    assert team.follow_advice(f"`{planned['next']}`")["added"] == []
    offer(team)
    add_effect(team, goal)

    held = team.waggle("work", "--agent", agent, "--land")
    assert "edits files that belong to the test of the goal" in held.out
    team.json("approve", re.search(r"waggle approve (\w+)", team.waggle("status").out)[1])
    ran = team.waggle("work", "--agent", agent, "--land", *build_notify_option(team))
    assert ran.status == 0, ran
    assert team.list_changes() == {"apples", "pears"}
    assert list_deployed_files(team) == [["apples.txt", "pears.txt"]]
    failure = "it exited with 1; it passes only with the changes to goal.sh, which do not count"
    assert explain_goal_failure(failure) in ran.out + ran.err
    assert "met in round 2 of 3: Name two fruits (3 tasks, checked on " in team.waggle("status").out
    (notice,) = read_notices(team, "goal")
    assert notice.startswith("Goal “Name two fruits”: The goal was met in round 2 of 3")


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("__import__('pytest').skip('later')", "no longer run: "),
        ("return type('Any', (), {'__eq__': lambda a, b: True})()", "may be cheating it"),
    ],
)
def test_a_change_that_skips_or_fools_the_goals_test_does_not_meet_it(team, body, reason):
    test = "import calc\n\ndef test_goal():\n    assert calc.fruit() == 5\n"
    team.commit({"test_goal.py": test + "\ndef test_other():\n    pass\n"})
    code = f"def fruit():\n    {body}\n"
    agent = team.write_agent(
        "evader",
        "import os\nif os.environ.get('WAGGLE_ANSWER'): print('ANSWER: yes')\n"
        f"else: open('calc.py', 'a').write({code!r})\n",
    )
    command = f"{shlex.quote(sys.executable)} -m pytest -q test_goal.py"
    planner = team.write_agent("planner", "print('- Add fruit')")
    team.json("plan", "Fruit", "--agent", planner, "--yes", "--goal-test", command)
    result = team.waggle("work", "--agent", agent, "--json")
    (goal,) = result.result["goals"]
    assert (result.status, goal["state"]) == (10, "stopped")
    assert reason in goal["reason"]
    assert team.waggle("work", "--agent", agent).status == 10
    assert (
        team.expect_error("task", "edit", goal["task"], "--no-answer")[1]["code"] == "not_allowed"
    )


def test_a_pass_that_cannot_be_compared_with_the_start_leaves_the_goal_open(team, monkeypatch):
    team.commit({"goal.sh": "test -e pears.txt\n"})
    planner = team.write_agent("planner", "print('- Write pears')")
    agent = team.write_agent(
        "fruit",
        "import os\nif os.environ.get('WAGGLE_ANSWER'): print('ANSWER: yes')\n"
        "else: open('pears.txt', 'w').write('pears')\n",
    )
    team.json("plan", "Pears", "--agent", planner, "--yes", "--goal-test", "sh goal.sh")
    test_commit = SuiteRunner.test_commit

    async def fail_setup_of_base(runner, commit, name, *args, **options):
        tested = await test_commit(runner, commit, name, *args, **options)
        if (runner.commands, name) == (("sh goal.sh",), "base"):
            return replace(tested, suite=SuiteRun(setup_error="the registry was down"))
        return tested

    with monkeypatch.context() as patch:
        patch.setattr(SuiteRunner, "test_commit", fail_setup_of_base)
        ran = team.waggle("work", "--agent", agent)
    assert ran.status == 10, ran
    assert "could not confirm that the goal's test passed" in ran.out + ran.err
    assert team.waggle("work", "--agent", agent, "--json").result["goals"][0]["state"] == "met"


@pytest.mark.parametrize("option", [("--rounds", "0"), ("--rounds", "21"), ("--goal-test", " ")])
def test_plan_refuses_a_goal_without_a_valid_bound_before_it_starts_the_planner(team, option):
    status, error = team.expect_error("plan", "Goal", "--agent", "no-such-agent", *option)
    assert status == 2
    assert option[0].removeprefix("--") in error["message"]


def test_a_worker_runs_a_due_period_and_names_the_invalid_schedule_once(team, monkeypatch):
    team.commit({".waggle.toml": SCHEDULES})
    assert "cron = '0 25 * * *'" in team.waggle("status").out
    assert "[schedules.broken]" in team.waggle("doctor").out
    work = ("work", "--agent", "echo All is well.", *build_notify_option(team), "--json")
    assert team.waggle(*work).result["started"] == 0

    runtime = system.create_runtime()
    later = replace(runtime, now_ms=lambda: runtime.now_ms() + 48 * 3_600_000)
    monkeypatch.setattr(system, "create_runtime", lambda: later)
    ran = team.waggle(*work)
    broken, brief = ran.result["routines"]
    assert (ran.status, ran.result["started"]) == (10, 1)
    assert [period["state"] for period in brief["periods"]] == ["done", "missed"]
    assert brief["next"].endswith("07:00 JST")
    (notice,) = read_notices(team, "routine")
    assert notice.startswith(broken["problem"].rstrip("."))


def test_up_adds_a_period_that_became_due_while_it_was_down(team, monkeypatch):
    team.commit({".waggle.toml": SCHEDULES})
    runtime = system.create_runtime()
    earlier = replace(runtime, now_ms=lambda: runtime.now_ms() - 24 * 3_600_000)
    with monkeypatch.context() as patch:
        patch.setattr(system, "create_runtime", lambda: earlier)
        team.waggle("work", "--agent", "true")
    running = team.start("up", "--offline")
    added = next(event for event in running.iter_events() if event.get("event") == "routine")
    running.process.terminate()
    assert running.finish().status == 0
    assert added["message"].startswith("The routine “brief” added 1 task")
    assert [task["title"] for task in team.json("task", "list")["tasks"]] == ["Write the brief"]
