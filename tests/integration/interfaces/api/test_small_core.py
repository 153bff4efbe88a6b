"""`decide`, `decide_rows` and `once` work without the forges, queue, test runner and web UI."""

import os
import subprocess
import sys

import pytest
from tests.conftest import git
from tests.support import model_server as mock
from tests.support.model_server import OpenAI, run_model_server
from tests.support.partial_copy import copy_source_without

DELETED = ("forge", "workqueue", "testrunner", "interfaces/web")

PRELUDE = """
import asyncio, contextlib, json, os, pathlib, subprocess, sys, warnings, waggle

@contextlib.contextmanager
def raises(kind, text=""):
    caught = []
    try:
        yield caught
    except kind as error:
        assert text in str(error), error
        caught.append(error)
    assert caught, f"no {kind}"

def crash(prompt):
    raise ZeroDivisionError

async def say_billing(prompt):
    return "billing"

def run(*arguments, env=None):
    argv = [sys.executable, "-m", "waggle", *arguments]
    return subprocess.run(argv, env=env, capture_output=True, text=True, timeout=60)

def offer_mail():
    pathlib.Path(".git/waggle/effects.toml").write_text('[mail]\\nrun = ["true"]')

space = waggle.open(init=True)
AGREEING = ["openai:one --price 1/1", "openai:two"]
"""

DECIDE = """
async def main():
    first = await space.decide("Which team?", agents=AGREEING)
    assert (first.value, first.samples) == ("sales", 2)
    assert (await space.decide("Which team?", agents=crash)).candidate == first.candidate
    count = await space.decide("How many?", agents=lambda _: 7, type=int, check=bool, after=first)
    assert count.value == 7

    with raises(waggle.OpenQuestionError, "stays open") as caught:
        await space.decide("Tie?", agents=["openai:one", say_billing], attempts=2)
    task = caught[0].task
    answers = {place.candidate.id for place in space.choose(task).places}
    space.approve(max(answers))
    assert (await space.decide("Tie?", agents=crash, attempts=2)).candidate == max(answers)
    assert space.reject(task, reason="wrong").instead == {task: min(answers)}

    with raises(ZeroDivisionError):
        await space.decide("Crash?", agents=crash)
    assert (await space.decide("Crash?", agents=say_billing)).value == "billing"
    with raises(waggle.NotFoundError, "gave no answer"):
        await space.decide("Unknown model?", agents="openai:gone")

async def run_with_daemon():
    async with space:
        await main()

asyncio.run(run_with_daemon())
"""

DECIDE_ROWS = """
def ask(question, rows, agents, **options):
    with warnings.catch_warnings(action="ignore"):
        call = space.decide_rows(question + " {{text}}", rows, agents=agents, **options)
        table = asyncio.run(call)
    return [row.status for row in table.rows], table

pathlib.Path("in.csv").write_text("text,team\\na,sales\\nb,\\nc,\\n")
options = {"known": "team", "out": "out.csv", "budget": 1}
ask("Team?", "in.csv", AGREEING, limit=2, **options)
statuses, table = ask("Team?", "in.csv", AGREEING, **options)
assert statuses == ["known", "decided", "decided"], table
assert [row.samples for row in table.rows] == [2, 2, 2], table
assert pathlib.Path("out.csv").read_text().count("decided") == 2

rows = [{"text": "a"}]
statuses, table = ask("Tie?", rows, ["openai:one", say_billing])
assert statuses == ["open"], table
space.approve(table.rows[0].answers[1].candidate)
assert ask("Tie?", rows, ["openai:one", say_billing])[0] == ["approved"]

assert "ZeroDivisionError" in ask("Crash?", rows, crash)[1].rows[0].problem
assert "gave no answer" in ask("Unknown model?", rows, "openai:gone")[1].rows[0].problem
with raises(waggle.InvalidError, "invalid limit"):
    ask("Team?", rows, AGREEING, limit=0)

subprocess.run(["git", "init", "-q", "--bare", "../hub.git"], check=True)
assert ask("Shared?", rows, AGREEING, share="../hub.git")[1].shared_with
"""

ONCE = """
async def send():
    return "sent"

assert space.once("mail", send) == "sent"
assert space.once("mail", send) == "sent"

with raises(ZeroDivisionError):
    space.once("pay", crash, "")
with raises(waggle.UndecidedError, "may have happened"):
    space.once("pay", crash, "")
space.effects.resolve("pay", not_done=True)
assert space.once("pay", str.upper, "paid") == "PAID"

step = asyncio.run(space.decide("Which team?", agents=say_billing))
assert space.after(step).once("assign", str, step.value) == "billing"
space.approve(step.task, text="legal")
with raises(waggle.NotRunError):
    space.after(step).once("notify", crash, "")

request = space.ask("deploy").request
assert [row.allowed for row in space.effects().requests] == [None]
assert space.effects.approve(request).allowed
"""

PROGRAMS = """
for options in (
    {"agents": "echo sales"},
    {"agents": say_billing, "check": "true"},
    {"agents": ["openai:one", say_billing], "attempts": 2, "judge": "openai:two"},
):
    with raises(waggle.EnvironmentError, "the Python package waggle."):
        asyncio.run(space.decide(f"Team {len(options)}?", **options))
with raises(waggle.EnvironmentError, "the Python package waggle."):
    asyncio.run(space.decide_rows("Team? {{text}}", [{"text": "a"}], agents="echo sales"))
"""

LOST_COMMANDS = """
for command in ("status", "clean"):
    with raises(waggle.EnvironmentError, "waggle.workqueue is missing"):
        getattr(space, command)()
    ran = run(command)
    assert (ran.returncode, "Traceback" in ran.stderr) == (7, False), ran
assert run("--help").returncode == 0

with raises(ModuleNotFoundError):
    space.once("own", lambda: __import__("waggle.forge"))
"""

UP = """
offer_mail()
ran = run("up", "--offline")
assert ran.returncode == 7 and "waggle.workqueue is missing" in ran.stderr, ran
"""

MCP = """
server = subprocess.Popen([sys.executable, "-m", "waggle", "mcp"], stdin=-1, stdout=-1, text=True)

def request(method, **params):
    message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    print(json.dumps(message), file=server.stdin, flush=True)
    return json.loads(server.stdout.readline())["result"]

with server:
    request("initialize", protocolVersion="2025-06-18", clientInfo={"name": "ann"})
    for tool in ("prime", "check"):
        error = request("tools/call", name=tool)["structuredContent"]["error"]
        assert error["code"] == "environment", error
    assert not request("tools/call", name="tasks")["isError"]
"""

EFFECT_TASK = """
offer_mail()
task = json.loads(run("task", "add", "Send", "--assignee", "mail", "--json").stdout)["task"]["id"]
run("work", env=os.environ | {"PYTHONPATH": ""})
with raises(ZeroDivisionError):
    space.once("pay", crash, "")

listed = space.effects()
assert [(row.key, row.state) for row in listed.effects] == [("pay", "in doubt")]
assert [row.state for row in listed.tasks] == ["unknown"]
assert "needs approval" in listed.tasks[0].why
assert "effects approve" not in run("effects").stdout
assert [row.stage for row in space.task.list().tasks] == ["waiting"]
assert "unknown" in run("task", "show", task).stdout
"""

ROUTINE = """
offer_mail()
whole = os.environ | {"PYTHONPATH": ""}
tasks = "[seq:1] [answer] Write the digest\\n[seq:2] [depends:1] [agent:mail] Send it"
routine = f'[schedules.daily]\\ncron = "0 7 * * *"\\ntasks = {json.dumps(tasks)}'
pathlib.Path(".waggle.toml").write_text(routine)
subprocess.run("git add .waggle.toml && git commit -qm Routine", shell=True, check=True)
assert run("import", "--routine", "daily", env=whole).returncode == 0
run("work", "--agent", "echo hi", env=whole)

[task] = space.task.list().tasks
assert (task.title, task.stage) == ("Send it", "waiting")
assert "lacks waggle.workqueue" in task.unknown
assert space.task.show(task.id).task.id == task.id
assert run("task", "edit", task.id, "--state", "dropped").returncode == 0
"""

REPLACED = """
from waggle.base import unexpected

def import_own_module():
    import missing

unexpected._INSTALLATION_AT_START = (0, 0)
with raises(ModuleNotFoundError):
    space.once("own", import_own_module)

for module in ("core.ledger.saga", "agents.steps.decide", "interfaces.commands.race.table"):
    sys.modules[f"waggle.{module}"] = None
for call in (
    lambda: space.once("pay", crash, ""),
    lambda: space.saga("trip").__enter__(),
    lambda: asyncio.run(space.decide("Team?", agents=crash)),
    lambda: asyncio.run(space.decide_rows("{{text}}", [{"text": "a"}], agents=crash)),
    lambda: space.status(),
    lambda: waggle.NothingHappenedError,
):
    for error_class in (waggle.InternalError, ImportError):
        with raises(error_class, "files were replaced"):
            call()
"""


@pytest.fixture(scope="module")
def small_copy(tmp_path_factory):
    return copy_source_without(tmp_path_factory.mktemp("source"), DELETED)["PYTHONPATH"]


@pytest.fixture
def run_program(tmp_path, small_copy):
    """Return a function that runs a program on the small copy, beside a model that says sales."""
    git(tmp_path, "init", "-q", "-b", "main", "project")
    project = tmp_path / "project"
    git(project, "commit", "-q", "--allow-empty", "-m", "Start")

    def run(program):
        with run_model_server(
            OpenAI(models=("one", "two")), lambda _: mock.text("sales")
        ) as server:
            environ = os.environ | {
                "PYTHONPATH": small_copy,
                "OPENAI_BASE_URL": server.base_url,
                "OPENAI_API_KEY": OpenAI.key,
            }
            argv = [sys.executable, "-c", PRELUDE + program]
            ran = subprocess.run(
                argv, cwd=project, env=environ, capture_output=True, text=True, check=False
            )
        assert ran.returncode == 0, ran.stderr
        assert "ModuleNotFoundError" not in ran.stderr

    return run


def test_decide_chooses_resumes_and_reports_what_stays_open(run_program):
    run_program(DECIDE)


def test_decide_rows_scores_resumes_and_reports_what_stays_open(run_program):
    run_program(DECIDE_ROWS)


def test_once_runs_one_time_and_reports_doubts_and_changed_answers(run_program):
    run_program(ONCE)


def test_what_needs_a_race_is_refused_with_the_reason(run_program):
    run_program(PROGRAMS)


def test_a_lost_command_names_the_package_but_a_function_keeps_its_own_error(run_program):
    run_program(LOST_COMMANDS)


def test_up_exits_when_one_of_its_threads_dies(run_program):
    run_program(UP)


def test_the_mcp_server_answers_a_lost_tool_and_goes_on(run_program):
    run_program(MCP)


def test_an_effect_task_is_unknown_and_hides_no_effect_in_doubt(run_program):
    run_program(EFFECT_TASK)


def test_tasks_are_listed_and_edited_after_the_whole_product_has_run_a_routine(run_program):
    run_program(ROUTINE)


def test_a_program_is_told_that_its_files_were_replaced(run_program):
    run_program(REPLACED)
