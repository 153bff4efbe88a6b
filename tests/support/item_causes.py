"""Brings about each kind of item that needs a person, in a workspace that has a store.

If the item's first action is an instruction, its function returns another one that follows it.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from unittest import mock

from msgspec.structs import replace
from tests.conftest import Forger, git
from tests.support.api.invoices import Clerk
from tests.support.race.tied_candidates import BASE, FIRST, LAST, TESTS, build_writer_script
from tests.support.race.workspace import FIX, TEST, wait_until

import waggle
from waggle.base.utils.clock import make_timestamp
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.facts import FactAssert
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import TaskAdd
from waggle.workqueue.records.branch import QUEUE_RULES, TreeCheck

ROUTINE = '[schedules.brief]\ncron = "0 7 * * *"\ntasks = "[answer] Write the brief"\n'


def list_items(workspace, kind=None):
    items = workspace.json("status")["attention"]
    return [item for item in items if kind in {None, item["kind"]}]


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
    workspace.choose_origin()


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


def close_dependency_cycle(workspace):
    first = add_task(workspace)
    second = workspace.json("task", "add", "Use the sum", "--depends", first)["task"]["id"]
    with workspace.space() as space:  # as an edit on another device would
        edit = TaskEdit(task=first, depends=(second,), over=(first,))
        space.append(Draft(body=edit), Agent(name="ant"))


def edit_task_twice(workspace):
    task = add_task(workspace)
    for author in ("ant", "bee"):
        with workspace.space() as space:
            edit = TaskEdit(task=task, title=f"As {author} says", over=(task,))
            space.append(Draft(body=edit), Agent(name=author))


def stop_goal(workspace):
    workspace.commit({".waggle.toml": 'tests = ["true"]\n'})
    planner = "p=echo '- [answer] Which fruit?'"
    workspace.json("plan", "Name two fruits", "--agent", planner, "--rounds", "1", "--yes")
    workspace.waggle("work", "--agent", "ant=echo ANSWER: no")


def misspell_routine(workspace):
    workspace.commit({".waggle.toml": ROUTINE.replace("0 7", "0 77")})
    return lambda: workspace.commit({".waggle.toml": ROUTINE})


# --- answers -------------------------------------------------------------------------------------


def leave_answer_in_review(workspace):
    workspace.json("task", "add", "Which fruit?", "--answer", "--review")
    workspace.waggle("work", "--agent", "ant=echo ANSWER: pear")


def let_answers_differ(workspace):
    workspace.json("task", "add", "Which fruit?", "--answer", "--attempts", "2", "--lead", "2")
    workspace.waggle("work", "--agent", "ant=echo ANSWER: pear", "--agent", "bee=echo ANSWER: fig")


def correct_answer_after_payment(workspace):
    with waggle.open(workspace.repo_root) as space:
        clerk = Clerk(space)
        total = clerk.decide("Total?", 100)
        space.after(total).once("pay", clerk.pay, 100)
    workspace.json("approve", total.task, "--text", "10")


def answer_instead_of_changing(workspace):
    add_task(workspace)
    work(workspace, "print('ANSWER: It is correct already.')\n")


# --- effects -------------------------------------------------------------------------------------


def offer_effect(workspace, settings='run = ["true"]'):
    (workspace.repo_root / ".git/waggle/effects.toml").write_text(f"[deploy]\n{settings}\n")


def ask_for_effect(workspace):
    offer_effect(workspace)
    workspace.json("ask", "deploy", "--key", "first", "--as", "ant")


def deny_effect(workspace):
    request_effect(workspace)
    (item,) = list_items(workspace)
    workspace.json("effects", "approve", item["subject"], "--refuse")


def leave_effect_in_doubt(workspace):
    offer_effect(workspace, 'run = ["false"]\napprove = false')
    workspace.json("task", "add", "Go live", "--assignee", "deploy")
    workspace.waggle("work")


def leave_command_in_doubt(workspace):
    workspace.waggle("once", "mail", "--", "false")


def interrupt_saga(workspace):
    with (
        waggle.open(workspace.repo_root) as space,
        suppress(SystemExit),
        space.saga("trip") as saga,
    ):
        saga.step("hotel", lambda: None)
        sys.exit()


def drop_dependency_of_effect(workspace):
    offer_effect(workspace)
    needed = add_task(workspace)
    workspace.json("task", "add", "Go live", "--assignee", "deploy", "--depends", needed)
    workspace.json("task", "edit", needed, "--state", "dropped")
    workspace.waggle("work")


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


def tie_race_without_difference(workspace):
    agents = []
    for name, total in (("ant", "a + b"), ("bee", "b + a")):
        script = f"open('calc.py', 'w').write({FIX.replace('a + b', total)!r})\n"
        agents += ["--agent", workspace.write_agent(name, script)]
    workspace.race(*agents, "--test", TEST)


# --- workers and agents --------------------------------------------------------------------------


def start_service(workspace, kind, *options):
    """Return a worker that runs until it is stopped, once an item of `kind` is listed."""
    worker = workspace.start("work", "--until", "stopped", "--test", TEST, *options)
    wait_until(lambda: list_items(workspace, kind), f"an item of the kind {kind} is listed")
    return worker


def break_settings(workspace):
    add_task(workspace)
    workspace.commit({".waggle.toml": "hold_risk = high\n"})
    start_service(workspace, "worker", "--agent", workspace.write_fixer(), "--no-reviewer")
    return lambda: workspace.commit({".waggle.toml": ""})


def kill_worker(workspace):
    add_task(workspace)
    agent = workspace.write_agent("ant", workspace.wait_script("go"))
    worker = workspace.start("work", "--agent", agent, "--test", TEST, "--no-reviewer")
    worker.wait_for_event("started")
    worker.process.kill()
    worker.process.wait()
    workspace.unblock("go")
    return lambda: fix_in_queue(workspace)


def log_agent_out(workspace):
    add_task(workspace)
    client = workspace.agents / "claude"
    client.write_text("#!/bin/sh\necho 'Invalid API key · Please run /login'\nexit 1\n")
    client.chmod(0o755)
    workspace.env["PATH"] = f"{client.parent}:{workspace.env['PATH']}"
    options = ("--agent", "claude", "--no-sandbox", "--no-reviewer")
    worker = start_service(workspace, "agent", *options)

    def log_in():
        client.write_text(f"#!/bin/sh\ncat >/dev/null\nprintf %s '{FIX}' >calc.py\n")
        worker.process.terminate()
        worker.finish()
        with mock.patch("waggle.agents.runs.availability.PAUSE_S", 0):  # instead of minutes
            workspace.waggle("work", "--test", TEST, *options)

    return log_in


def let_agent_fall_silent(workspace):
    task = add_task(workspace)
    workspace.json("join", "--lease", "10", "--as", "ant")
    workspace.json("task", "take", task, "--as", "ant")
    workspace.json("beat", "--doing", task, "--as", "ant")
    wait_until(lambda: list_items(workspace, "unresponsive"), "the agent's lease has run out")


# --- data and devices ----------------------------------------------------------------------------


def record_conflicting_facts(workspace):
    with workspace.space() as space:
        for author, value in (("ant", "20"), ("bee", "12")):
            fact = FactAssert(entity="the ferry", attribute="cars", value=value)
            space.append(Draft(body=fact), Agent(name=author))


def _connect_laptop(workspace):
    """Return the options that run a command on a laptop, which has synced with this device."""
    git(workspace.directory, "clone", "-q", "hub.git", "laptop")
    key = {"WAGGLE_OPERATOR_KEY": str(workspace.directory / "laptop.key")}
    laptop = {"cwd": workspace.directory / "laptop", "env": key}
    laptop_id = workspace.json("init", "--remote", "origin", **laptop)["replica"]
    workspace.json("members", "trust", workspace.json("init")["replica"], "--operator", **laptop)
    workspace.json("members", "trust", laptop_id, "--operator")
    workspace.json("sync")
    workspace.json("sync", **laptop)
    return laptop


def reject_change_too_late(workspace):
    add_remote(workspace)
    task = add_task(workspace)
    fix_in_queue(workspace)
    laptop = _connect_laptop(workspace)
    workspace.json("reject", task, "--reason", "it rounds down", **laptop)
    workspace.json("land")
    workspace.json("sync", **laptop)
    workspace.json("sync")


def approve_change_of_dropped_task(workspace):
    add_remote(workspace)
    task = add_task(workspace, "--review")
    fix_in_queue(workspace)
    laptop = _connect_laptop(workspace)
    workspace.json("task", "edit", task, "--state", "dropped", **laptop)
    workspace.json("sync", **laptop)
    workspace.json("approve", task)
    workspace.json("sync")


def finish_dropped_dependency_of_effect(workspace):
    offer_effect(workspace, 'run = ["true"]\napprove = false')
    add_remote(workspace)
    workspace.json("ledger", "init")
    needed = add_task(workspace)
    workspace.json("task", "add", "Go live", "--assignee", "deploy", "--depends", needed)
    laptop = _connect_laptop(workspace)
    workspace.json("task", "edit", needed, "--state", "dropped", **laptop)
    workspace.json("sync", **laptop)
    workspace.json("task", "done", needed)
    workspace.waggle("work")


def deny_effect_too_late(workspace):
    offer_effect(workspace)
    add_remote(workspace)
    workspace.json("ledger", "init")
    workspace.json("task", "add", "Go live", "--assignee", "deploy")
    workspace.waggle("work")
    (request,) = workspace.json("effects")["requests"]
    laptop = _connect_laptop(workspace)
    workspace.json("effects", "approve", request["id"], "--refuse", **laptop)
    workspace.json("effects", "approve", request["id"])
    workspace.waggle("work")
    workspace.json("sync", **laptop)
    workspace.json("sync")


def record_secret(workspace):
    key = "ghp_" + "a8Zk2Lq9Xw7Rt5Yb3Nc1Vd6Mf4Gh0Js2Kp8Q"
    workspace.expect_error("fact", "add", "github", "token", key)


def overwrite_shared_file(workspace):
    workspace.write({"MEMORY.md": "".join(f"- Shelf {n} holds mugs\n" for n in range(40))})
    workspace.json("share", "--no-stamp", "MEMORY.md")
    workspace.write({"MEMORY.md": "- The wheel squeaks\n"})
    workspace.json("files")  # it saves the edit


def refuse_sync_once(workspace):
    add_remote(workspace)
    add_task(workspace)
    hook = workspace.directory / "hub.git/hooks/pre-receive"
    hook.write_text("#!/bin/sh\nexit 1\n")
    hook.chmod(0o755)
    workspace.waggle("sync")
    hook.unlink()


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
    workspace.json("init", "--remote", "origin", cwd=second)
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


def write_invalid_log(workspace):
    add_remote(workspace)
    with workspace.space() as space:
        forger = Forger(space.objects)
        commit = forger.write_segment(forger.make_lines(1), overrides={"last": 2})
    workspace.git("push", "-q", "origin", f"{commit}:{forger.ref}")
    workspace.waggle("sync")


def write_as_trusted_device(workspace, body, ahead_ms=0):
    """Add the log of another trusted device, and return a function that appends to it."""
    with workspace.space() as space:
        forger = Forger(space.objects)
        at = make_timestamp(space.runtime.now_ms() + ahead_ms)
        line = forger.make_line(body, at=at)
        root = forger.write_segment([line])
        forger.set_ref(root)
    workspace.waggle("rebuild")
    workspace.json("members", "trust", forger.replica, "--reason", "mine")

    def append(later):
        with workspace.space() as space:
            forger.objects = space.objects
            (before,) = forger.compute_ids([line])
            lines = [forger.make_line(later)]
            forger.set_ref(forger.write_segment(lines, first=2, before=before, parents=(root,)))
        workspace.waggle("rebuild")

    return append


def set_clock_of_device_ahead(workspace):
    write_as_trusted_device(workspace, TaskAdd(title="From tomorrow"), ahead_ms=24 * 3600 * 1000)


def run_older_version(workspace):
    check = TreeCheck(tree="a" * 40, tests="b" * 64, exit=0)
    append = write_as_trusted_device(workspace, check)
    return lambda: append(replace(check, rules=QUEUE_RULES))


def decide_as_passed_on_operator(workspace):
    """Pause on a desktop that only a laptop, which this device trusts, has trusted."""
    add_remote(workspace)
    places, ids = {"project": {}}, {}
    for name in ("laptop", "desktop"):
        git(workspace.directory, "clone", "-q", "hub.git", name)
        key = {"WAGGLE_OPERATOR_KEY": str(workspace.directory / f"{name}.key")}
        places[name] = {"cwd": workspace.directory / name, "env": key}
    for name, place in places.items():
        ids[name] = workspace.json("init", "--remote", "origin", **place)["replica"]
    for link in (("project", "laptop"), ("laptop", "desktop")):
        for name, other in (link, link[::-1]):
            workspace.json("members", "trust", ids[other], "--operator", **places[name])
    workspace.json("pause", "--reason", "a freeze", **places["desktop"])
    for name in (*places, *places):
        workspace.json("sync", **places[name])
