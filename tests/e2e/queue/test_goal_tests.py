"""A goal's test, from `plan` to the deployment, with real workers, agents and test runners."""

from __future__ import annotations

import re
import shlex
import sys

import pytest
from tests.support.queue.effect_tasks import add_effect, list_deployed_files, offer

pytestmark = pytest.mark.usefixtures("without_remote")

PYTHON = shlex.quote(sys.executable)
PYTEST = f"{PYTHON} -m pytest -q -p no:cacheprovider"
ACCEPTANCE_TEST = """
from shop import TAX, TIP

def test_tip():
    assert TIP == 1

def test_tip_is_lower():
    assert 0 < TIP < TAX
"""
OTHER_TESTS = """
import shop

def test_rate():
    assert shop.RATE

def test_rate_is_small():
    assert shop.RATE < 9

def test_long_broken():
    assert shop.RATE == 2
"""
AGENT = """
import os, re, sys
prompt = sys.stdin.read()
if os.environ.get("WAGGLE_ANSWER"):
    print("ANSWER: no\\nFOLLOW-UP: " + {follow_up!r} if "and did not" in prompt else "ANSWER: yes")
    sys.exit()
if os.path.exists("checks"):
    assert "checks/test_goal.py" in prompt and "test_long_broken" in prompt
verb, path, text = prompt.partition("\\n")[0].split(" ", 2)
os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
open(path, "a" if verb == "Append" else "w").write(text + "\\n")
"""


def plan(team, tasks, test, *options):
    planner = team.write_agent("planner", f"print({tasks!r})")
    ran = team.waggle("plan", "Goal", "--agent", planner, "--yes", "--goal-test", test, *options)
    assert ran.status == 0, ran
    return ran


def work(team, *options, follow_up="Write nothing.txt nothing"):
    agent = team.write_agent("agent", AGENT.format(follow_up=follow_up))
    return team.waggle("work", "--agent", agent, "--no-join", *options)


def read_goal(team):
    (goal,) = team.json("status")["goals"]
    return goal


def test_a_suite_whose_acceptance_test_does_not_even_load_holds_no_round(team):
    team.commit(
        {
            ".waggle.toml": f'tests = ["{PYTEST} checks"]\n',
            "shop.py": "RATE = 1\n",
            "checks/test_shop.py": OTHER_TESTS,
            "checks/test_goal.py": ACCEPTANCE_TEST,
        }
    )
    tasks = "- [seq:1] Append shop.py TAX = 7\n- [seq:2] [depends:1] Append shop.py TIP = 0"
    ran = plan(team, tasks, f"{PYTEST} checks/test_goal.py")
    assert "cannot import name 'TAX'" in ran.out + ran.err
    ran = work(team, "--land", follow_up="Append shop.py TIP = 1")
    assert ran.status == 0, ran
    assert (read_goal(team)["state"], read_goal(team)["round"]) == ("met", 2)
    assert "TIP = 1" in team.git("show", "main:shop.py")


def test_a_mistyped_test_pays_no_author_until_a_person_corrects_it(team):
    team.commit({"goal.sh": "test -e pears.txt\n"})
    ran = plan(team, "- Write pears.txt pears", "sh gaol.sh")
    assert "cannot start: the commit has no file gaol.sh" in ran.out + ran.err
    ran = work(team, "--json")
    assert (ran.status, ran.result["started"]) == (10, 0)

    goal = read_goal(team)["task"]
    for command in (("edit", goal, "--no-goal-test"), ("done", goal)):
        assert team.expect_error("task", *command, "--as", "assistant")[1]["code"] == "not_allowed"
    team.json("task", "edit", goal, "--goal-test", "sh goal.sh")
    assert work(team).status == 0
    assert read_goal(team)["state"] == "met"


def test_work_that_the_test_ignores_stops_the_goal_and_the_printed_command_lets_it_count(team):
    team.commit({"goal.sh": "grep -q Hallo texts/*\n", "texts/de.json": "{}\n"})
    plan(team, "- Write texts/de.json Hallo", "sh goal.sh")
    assert work(team).status == 10
    goal = read_goal(team)
    assert (goal["round"], goal["uncounted"]) == (1, ["texts/de.json"])
    team.follow_advice(
        re.search(r"`waggle task edit \w+ --work .*?`", team.waggle("status").out)[0]
    )
    assert work(team).status == 0
    assert (read_goal(team)["state"], read_goal(team)["round"]) == ("met", 1)


def test_a_raised_limit_beside_the_test_does_not_meet_the_goal(team):
    size = "import limit, os, sys\nsys.exit(os.path.getsize('shop.py') > limit.MOST)\n"
    team.commit({"shop.py": "RATE = 1\n", "bench/size.py": size, "bench/limit.py": "MOST = 5\n"})
    raise_limit = "Append bench/limit.py MOST = 5000"
    ran = plan(team, f"- {raise_limit}", f"{PYTHON} bench/size.py")
    assert "ignores agents' changes to bench/**" in ran.out + ran.err
    assert work(team, follow_up=raise_limit).status == 10
    goal = read_goal(team)
    assert (goal["state"], goal["round"], goal["cause"]) == ("stopped", 2, "uncounted_files")


def test_a_deployment_waits_while_a_later_task_has_undone_its_goal(team, tmp_path):
    outside = tmp_path / "acceptance"
    outside.mkdir()
    (outside / "goal.sh").write_text("grep -q ripe pears.txt\n")
    plan(team, "- Write pears.txt ripe", f"sh {outside}/goal.sh", "--readable", str(outside))
    offer(team)
    add_effect(team, read_goal(team)["task"])
    work(team)
    assert read_goal(team)["state"] == "met"
    team.json("task", "add", "Write pears.txt rotten")
    work(team)
    team.json("land")
    work(team)
    assert list_deployed_files(team) == []
    assert "fails the test of goal" in team.waggle("status").out

    team.json("task", "add", "Write pears.txt ripe again")
    assert work(team, "--land").status == 0
    assert list_deployed_files(team) == [["pears.txt"]]


def test_a_failure_for_lack_of_a_service_is_announced_and_uses_no_round(team):
    refusal = "raise ConnectionRefusedError('localhost:5432: Connection refused')"
    team.commit({"test_goal.py": f"def test_goal():\n    {refusal}\n"})
    ran = plan(team, "- Write pears.txt pears", f"{PYTEST} test_goal.py")
    assert "may fail because of this machine" in ran.err
    assert work(team, "--test", "true").status == 10
    assert (read_goal(team)["round"], read_goal(team)["cause"]) == (1, "machine")


@pytest.mark.parametrize(
    ("command", "can_start"),
    [
        ("make sise", False),
        (f"{PYTHON} -m pytset", False),
        (f"{PYTEST} test_goal.py::test_other", False),
        (f"{PYTHON} -c 'import not_written_yet'", True),
        (f"{PYTHON} not_written_yet.py | grep 5", True),
    ],
)
def test_plan_tells_a_mistyped_test_from_one_that_lacks_the_work(team, command, can_start):
    team.commit({"Makefile": "size:\n\tfalse\n", "test_goal.py": "def test_goal():\n    pass\n"})
    trial = plan(team, "- Write pears.txt pears", command, "--json").result["goal_test"]
    assert (trial["passed"], not trial["problem"]) == (False, can_start)
