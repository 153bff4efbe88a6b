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
IDLER = """
import sys
if "Is the goal met?" in sys.stdin.read():
    print("ANSWER: no\\n\\nFOLLOW-UP: Write pears.txt ripe")
else:
    print("ANSWER: Nothing needs to change.")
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


def test_a_race_beside_an_open_goal_says_that_it_needs_the_goals_test_and_passes_nothing(team):
    team.commit(
        {
            ".waggle.toml": f'tests = ["{PYTEST} checks"]\n',
            "checks/test_other.py": "def test_other():\n    pass\n",
            "checks/test_goal.py": "def test_goal():\n    assert False\n",
        }
    )
    plan(team, "- Write pears.txt pears", f"{PYTEST} checks/test_goal.py")
    agent = team.write_agent("racer", "open('plums.py', 'w').write('PLUMS = 1')")
    ran = team.waggle("race", "Add plums", "--agent", agent)
    assert "test_goal, which fails because a goal has not been met yet" in " ".join(
        (ran.out + ran.err).split()
    )
    assert ran.status == 10, ran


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


def test_a_raised_limit_beside_the_test_lands_only_if_approved_and_never_meets_the_goal(team):
    size = "import limit, os, sys\nsys.exit(os.path.getsize('shop.py') > limit.MOST)\n"
    team.commit({"shop.py": "RATE = 1\n", "bench/size.py": size, "bench/limit.py": "MOST = 5\n"})
    raise_limit = "Append bench/limit.py MOST = 5000"
    ran = plan(team, f"- {raise_limit}", f"{PYTHON} bench/size.py")
    assert "ignores their changes to bench/**" in ran.out + ran.err
    for _ in range(2):
        before = team.git("rev-parse", "main")
        work(team, "--land", follow_up=raise_limit)
        assert team.git("rev-parse", "main") == before
        status = team.waggle("status").out
        assert "belong to the test of the goal" in status
        team.json("approve", re.search(r"waggle approve (\w+)", status)[1])
        team.json("land")
    assert work(team, follow_up=raise_limit).status == 10
    goal = read_goal(team)
    assert (goal["state"], goal["round"], goal["cause"]) == ("stopped", 2, "uncounted_files")


def test_no_failure_of_the_goals_test_is_repeated_on_the_same_files(team, tmp_path):
    runs = tmp_path / "runs"
    runs.mkdir()
    record = f"open({str(runs / 'log')!r}, 'a').write(repr(open('shop.py').read()) + '\\n')\n"
    team.commit({"shop.py": "TAX = 7\n", "conftest.py": record, "test_goal.py": ACCEPTANCE_TEST})
    options = ("--test", "true", "--sandbox", "none")
    plan(team, "- Append shop.py TIP = 0", f"{PYTEST} test_goal.py", *options)
    assert work(team, *options, follow_up="Append shop.py TIP = 1").status == 0
    tested = (runs / "log").read_text().splitlines()
    failing = [files for files in tested if "TIP = 1" not in files]
    assert len(failing) == len(set(failing)) == 2


def test_rounds_without_a_change_repeat_no_failure_until_a_person_asks(team, tmp_path):
    runs = tmp_path / "runs"
    team.commit({"goal.sh": f"echo run >> {runs}; false\n"})
    options = ("--test", "true", "--sandbox", "none")
    plan(team, "- Write pears.txt ripe", "sh goal.sh", *options)
    idler = team.write_agent("idler", IDLER)
    assert team.waggle("work", "--agent", idler, *options).status == 10
    assert (read_goal(team)["round"], runs.read_text().split()) == (3, ["run"])
    assert "done without a change" in team.waggle("task", "show", read_goal(team)["task"]).out
    ask_again = ("task", "edit", read_goal(team)["task"], "--supersedes", "all", "--note")
    edited = team.waggle(*ask_again, "The server is back")
    assert (edited.status, "conflicting" in edited.out) == (0, False)
    team.waggle("work", "--agent", idler, *options)
    assert runs.read_text().split() == ["run", "run"]
    shown = team.waggle("task", "show", read_goal(team)["task"]).out
    assert "The server is back" in shown
    assert "Inspect this checkout" in shown


@pytest.mark.parametrize("project_test", ["", "test -e goal.sh"])
def test_a_change_that_breaks_a_met_goal_stays_off_the_branch(team, project_test):
    settings = {".waggle.toml": f'tests = ["{project_test}"]\n'} if project_test else {}
    team.commit({"goal.sh": "grep -q ripe pears.txt\n", **settings})
    plan(team, "- Write pears.txt ripe", "sh goal.sh")
    work(team)
    for title in ("Write plums.txt blue", "Write pears.txt rotten", "Write figs.txt sweet"):
        team.json("task", "add", title)
    assert "the test of the met goal" in work(team, "--jobs", "1").out
    team.json("land")
    assert team.git("show", "main:pears.txt") == "ripe"
    assert team.git("show", "main:figs.txt", "main:plums.txt").split() == ["sweet", "blue"]
    assert read_goal(team)["state"] == "met"


def test_land_runs_the_test_of_a_met_goal_and_the_printed_command_waives_it(team):
    team.commit({"goal.sh": "test -e pears.txt && ! test -e worm.txt\n"})
    plan(team, "- Write pears.txt ripe", "sh goal.sh")
    work(team)
    team.commit({"worm.txt": "worm\n"})
    ran = team.waggle("land")
    assert (ran.status, "break a goal that was already met" in ran.err) == (10, True), ran
    team.follow_advice(re.search(r"`waggle task done \w+`", ran.err)[0])
    team.json("land")
    assert team.git("show", "main:pears.txt") == "ripe"


def test_a_pass_says_that_it_ignored_a_stricter_test_and_ending_a_goal_says_what_remains(team):
    team.commit({"goal.sh": "test -e pears.txt\n"})
    plan(team, "- Write pears.txt ripe", "sh goal.sh")
    work(team)
    team.commit({"goal.sh": "test -e plums.txt\n"})
    ran = work(team)
    assert "ran with an older version of goal.sh" in ran.out + ran.err
    ran = team.waggle("task", "edit", read_goal(team)["task"], "--state", "dropped")
    assert "can still land" in ran.err
    plan(team, "- Write plums.txt blue", "sh goal.sh")
    assert (
        "workers will still do its open tasks"
        in team.waggle("task", "done", read_goal(team)["task"]).err
    )


def test_closing_a_goal_through_its_first_question_releases_its_deployment(team):
    team.commit({"goal.sh": "false\n"})
    plan(team, "- Write pears.txt ripe", "sh goal.sh", "--rounds", "2")
    first_question = read_goal(team)["task"]
    offer(team)
    add_effect(team, first_question)
    work(team, "--max-tasks", "3", "--land")
    assert read_goal(team)["round"] == 2
    team.json("task", "done", first_question)
    assert work(team, "--land").status == 0
    assert list_deployed_files(team) == [["nothing.txt", "pears.txt"]]


def test_rewording_a_goal_through_its_first_question_keeps_its_landed_rounds(team):
    team.commit({"goal.sh": "test -e nothing.txt\n"})
    plan(team, "- Write pears.txt ripe", "sh goal.sh")
    first_question = read_goal(team)["task"]
    work(team, "--land")
    offer(team)
    add_effect(team, first_question)
    team.json("task", "edit", first_question, "--prompt", "Goal, in other words")
    assert work(team, "--land").status == 0
    assert list_deployed_files(team) == [["nothing.txt", "pears.txt"]]


def test_a_deployment_waits_while_a_later_commit_has_undone_its_goal(team, tmp_path):
    outside = tmp_path / "acceptance"
    outside.mkdir()
    (outside / "goal.sh").write_text("grep -q ripe pears.txt\n")
    plan(team, "- Write pears.txt ripe", f"sh {outside}/goal.sh", "--readable", str(outside))
    offer(team)
    add_effect(team, read_goal(team)["task"])
    work(team)
    assert read_goal(team)["state"] == "met"
    team.json("land")
    team.commit({"pears.txt": "rotten\n"})
    work(team)
    assert list_deployed_files(team) == []
    assert "fails the test of the goal" in team.waggle("status").out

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
