"""Each command that an item's action offers runs as it is written, and removes the item."""

from __future__ import annotations

import shlex
import sys

import pytest
from tests.conftest import Forger, git
from tests.support.hints import list_unexplained_ids
from tests.support.race.fixtures import workspace
from tests.support.race.tied_candidates import BASE, FIRST, LAST, TESTS, build_writer_script
from tests.support.race.workspace import FIX, TEST

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.facts import FactAssert
from waggle.core.state.tasks import TaskAdd

__all__ = ["workspace"]

EXPLAINING = ("waggle show ", "waggle task show ", "waggle held", "waggle verify")
PLACEHOLDERS = {"TEXT": "Use addition.", "VALUE": "12", "NUMBER": "1"}


def add_task(workspace, *options):
    return workspace.json("task", "add", "Fix the sum", *options)["task"]["id"]


def work(workspace, script, *options, **where):
    agent = workspace.write_agent("ant", script)
    workspace.waggle("work", "--agent", agent, "--test", TEST, "--no-reviewer", *options, **where)


def fix_in_queue(workspace, *options, **where):
    work(workspace, f"open('calc.py', 'w').write({FIX!r})\n", *options, **where)


def add_remote(workspace):
    git(workspace.directory, "clone", "-q", "--bare", "project", "hub.git")
    workspace.git("remote", "add", "origin", str(workspace.directory / "hub.git"))
    workspace.git("fetch", "-q")


# --- tasks ---------------------------------------------------------------------------------------


def pause_work(workspace):
    workspace.json("pause", "--reason", "a freeze")


def leave_change_in_review(workspace):
    add_task(workspace, "--review")
    fix_in_queue(workspace)


def let_agent_ask(workspace):
    add_task(workspace)
    work(workspace, "print('QUESTION: Which operator is meant?')\n")


def fail_task(workspace):
    add_task(workspace)
    work(workspace, "open('calc.py', 'w').write('add = None\\n')\n")


def stop_task(workspace):
    task = add_task(workspace)
    script = workspace.wait_script("never")
    agent = workspace.write_agent("ant", script)
    worker = workspace.start("work", "--agent", agent, "--test", TEST, "--no-reviewer")
    worker.wait_for_event("started")
    workspace.json("stop", task)
    worker.finish()


def drop_dependency(workspace):
    needed = add_task(workspace)
    workspace.json("task", "add", "Use the sum", "--depends", needed)
    workspace.json("task", "edit", needed, "--state", "dropped")


def offer_effect(workspace):
    (workspace.repo_root / ".git/waggle/effects.toml").write_text('[deploy]\nrun = ["true"]\n')


def request_effect(workspace):
    offer_effect(workspace)
    workspace.json("task", "add", "Go live", "--assignee", "deploy")
    workspace.waggle("work")


def let_effect_wait_for_landing(workspace):
    offer_effect(workspace)
    needed = add_task(workspace)
    workspace.json("task", "add", "Go live", "--assignee", "deploy", "--depends", needed)
    fix_in_queue(workspace)


# --- races ---------------------------------------------------------------------------------------


def win_race(workspace):
    workspace.race("--agent", workspace.write_fixer(), "--test", TEST)


def object_to_winner(workspace):
    win_race(workspace)
    (item,) = list_items(workspace)
    workspace.json("vote", item["candidate"], "--down", "--reason", "too short", "--as", "bee")


def lose_race(workspace):
    lazy = workspace.write_agent("lazy", "open('notes.txt', 'w').write('later')")
    workspace.race("--agent", lazy, "--test", TEST, status=10)


def interrupt_race(workspace):
    script = workspace.wait_script("go") + f"open('calc.py', 'w').write({FIX!r})\n"
    agent = workspace.write_agent("ant", script)
    race = workspace.start("race", "Fix the sum", "--agent", agent, "--test", TEST)
    race.wait_for_event("started")
    race.process.terminate()
    race.finish()
    workspace.unblock("go")


def tie_race(workspace):
    workspace.commit({"shares.py": BASE, "tests/test_shares.py": TESTS, "conftest.py": ""})
    arguments = []
    for name, body in (("ant", FIRST), ("bee", LAST)):
        arguments += ["--agent", workspace.write_agent(name, build_writer_script(body))]
    workspace.race(*arguments, "--test", f"{sys.executable} -m pytest -q")


# --- data and devices ----------------------------------------------------------------------------


def record_conflicting_facts(workspace):
    with workspace.space() as space:
        for author, value in (("ant", "20"), ("bee", "12")):
            fact = FactAssert(entity="the ferry", attribute="cars", value=value)
            space.append(Draft(body=fact), Agent(name=author))


def record_secret(workspace):
    key = "ghp_" + "a8Zk2Lq9Xw7Rt5Yb3Nc1Vd6Mf4Gh0Js2Kp8Q"
    workspace.expect_error("fact", "add", "github", "token", key)


def publish_on_unpushed_commit(workspace):
    add_remote(workspace)
    workspace.commit({"private.txt": "a draft"})
    task = add_task(workspace)
    workspace.write({"calc.py": FIX})
    workspace.json("publish", task)
    workspace.json("sync")


def work_on_untrusted_device(workspace):
    add_remote(workspace)
    add_task(workspace)
    workspace.json("sync")
    git(workspace.directory, "clone", "-q", "hub.git", "second")
    second = workspace.directory / "second"
    workspace.json("init", cwd=second)
    workspace.json("sync", cwd=second)
    workspace.json("task", "add", "Fix it here", cwd=second)
    fix_in_queue(workspace, cwd=second)
    workspace.json("sync")


def fork_log(workspace):
    with workspace.space() as space:
        forger = Forger(space.objects)
        first = forger.make_line(TaskAdd(title="first"))
        root, (before,) = forger.write_segment([first]), forger.compute_ids([first])
        for title in ("left", "right"):
            line = forger.make_line(TaskAdd(title=title))
            forger.set_ref(forger.write_segment([line], first=2, before=before, parents=(root,)))
            workspace.waggle("rebuild")


CASES = [
    (pause_work, "paused", "resume"),
    (leave_change_in_review, "review", "approve"),
    (leave_change_in_review, "review", "reject"),
    (let_agent_ask, "question", "answer"),
    (fail_task, "failed", "task edit"),
    (stop_task, "stopped", "remark"),
    (drop_dependency, "dependency", "task edit"),
    (request_effect, "effect", "effects approve"),
    (let_effect_wait_for_landing, "landing", "land"),
    (win_race, "winner", "apply"),
    (object_to_winner, "objection", "apply"),
    (lose_race, "failed", "task edit"),
    (interrupt_race, "stopped", "race --resume"),
    (tie_race, "tie-break", "question"),
    (record_conflicting_facts, "fact conflict", "fact add"),
    (record_secret, "secret", "release"),
    (publish_on_unpushed_commit, "unpushed", "sync"),
    (work_on_untrusted_device, "untrusted", "members trust"),
    (fork_log, "fork", "members admit"),
]


def list_items(workspace):
    return workspace.json("status")["attention"]


def run_as_written(workspace, command):
    _, *words = shlex.split(command)
    return workspace.waggle(*(PLACEHOLDERS.get(word, word) for word in words))


@pytest.mark.parametrize(("cause", "kind", "remedy"), CASES)
def test_the_action_removes_its_item(workspace, cause, kind, remedy):
    workspace.json("init")
    cause(workspace)
    items = list_items(workspace)
    assert kind in [item["kind"] for item in items], items
    (item,) = (item for item in items if item["kind"] == kind)
    status = workspace.waggle("status").out
    assert list_unexplained_ids(status) == [], status
    commands = item["action"].split("`")[1::2]
    for command in commands:
        if command.startswith(EXPLAINING):
            outcome = run_as_written(workspace, command)
            assert outcome.out, outcome
    remedies = [command for command in commands if command.startswith(f"waggle {remedy}")]
    assert remedies, item["action"]
    outcome = run_as_written(workspace, remedies[0])
    assert outcome.status == 0, outcome
    assert kind not in [item["kind"] for item in list_items(workspace)], outcome
