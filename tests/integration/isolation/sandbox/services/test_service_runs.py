"""Each program gets its own real PostgreSQL and Redis, and a failure is blamed on its cause."""

from __future__ import annotations

import asyncio
import glob
import os
import shlex
import socket
import sys
from pathlib import Path
from typing import cast

import msgspec
import pytest
from tests.support.ports import reserve_port
from tests.support.queue.invited_workers import Fleet, fleet
from tests.support.race.fixtures import workspace
from tests.support.race.workspace import FIX, PYTHON, TEST, Workspace

from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.base.git.locate import find_repository
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.shared_types import SandboxChoice
from waggle.isolation.sandbox import backend, landlock
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.service_spec import ServiceError
from waggle.isolation.sandbox.services import checks, presets
from waggle.testrunner.runs import runner
from waggle.workqueue.records.forge_entries import ForgeTask
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.policy import POLICY_FILE

__all__ = ["fleet", "workspace"]
pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
SQL = "psql -Atq -v ON_ERROR_STOP=1 -U shop shop -c"
DATABASE = f"""
[services.db]
kind = "postgres"
user = "shop"
init = "{SQL} 'create table item(name text)'"
env = {{ DB_PORT = "{{port}}" }}
"""
CACHE = '[services.cache]\nkind = "redis"\nenv = { CACHE_PORT = "{port}" }\n'
SERVER = f"{PYTHON} -m http.server -b 127.0.0.1 {{port}}"


def build_env(
    workspace: Workspace, table: str, choice: str = "auto", ports: tuple[int, ...] = ()
) -> runner.TestEnvironment:
    repository = find_repository(str(workspace.repo_root), {})
    project = policy.parse_policy(table.encode())
    services = policy.load_services(repository, project, "HEAD")
    sandbox = backend.select_sandbox(
        repository,
        str(workspace.worktrees),
        SandboxPolicy(services=services, ports=ports),
        workspace.env,
        choice=cast("SandboxChoice", choice),
    )
    return runner.TestEnvironment(
        repository=repository, sandbox=sandbox, environ=workspace.env, entropy=os.urandom
    )


async def run_script(env: runner.TestEnvironment, script: str, name: str = "run") -> str:
    directory = os.path.join(env.sandbox.runs_dir, name)
    head = resolve_head_commit(env.repository)
    tree = await runner.check_out_commit(env, directory, head)
    ended = await runner.run_in_sandbox(env, tree, script, f"{directory}.log", None)
    output = await asyncio.to_thread(Path(f"{directory}.log").read_text)
    assert ended.exit == 0, output
    assert not await asyncio.to_thread(glob.glob, ".services-*", root_dir=tree.tmp)
    return output


@pytest.mark.parametrize("choice", ["bubblewrap", "container", "none"])
def test_concurrent_runs_have_their_own_data(workspace: Workspace, choice: str) -> None:
    env = build_env(workspace, DATABASE + CACHE, choice)
    insert, select = "insert into item values ('b'), ('A'), ('C')", "table item order by name"
    script = f'{SQL} "{insert}"; redis-cli -p $CACHE_PORT incr n; {SQL} "{select}"; echo $DB_PORT'

    async def run_both() -> list[str]:
        return await asyncio.gather(*(run_script(env, script, name) for name in ("one", "two")))

    for count, *names, port in map(str.split, asyncio.run(run_both())):
        assert (count, names) == ("1", ["A", "b", "C"])
        assert (port == "5432") == (choice != "none")
    if choice == "none":
        assert "can change your data" in checks.list_service_warnings(env.sandbox)[0]
        assert "password authentication failed" in asyncio.run(
            run_script(env, f"! PGPASSWORD=guess {SQL} 'select 1'")
        )
    if choice == "bubblewrap":
        hosts = ("::1", "/tmp", "/run/postgresql")  # noqa: S108 - in the sandbox
        asyncio.run(run_script(env, " && ".join(f"PGHOST={h} {SQL} 'select 1'" for h in hosts)))


def test_variables_apply_only_inside_the_sandbox(workspace: Workspace) -> None:
    trace = workspace.directory / "loader"  # each program that gets the variables writes its own
    table = f'[services.cache]\nkind = "redis"\nenv.LD_DEBUG_OUTPUT = "{trace}"\n'
    env = build_env(workspace, f'{table}env.LD_DEBUG = "statistics"', "bubblewrap")
    assert str(trace) in asyncio.run(run_script(env, "echo $LD_DEBUG_OUTPUT"))
    assert not list(workspace.directory.glob("loader*"))


def test_redis_accepts_any_password_or_none(workspace: Workspace) -> None:
    script = (
        "redis-cli incr n; REDISCLI_AUTH=local redis-cli incr n; "
        "redis-cli --no-auth-warning -u redis://default:other@localhost incr n; "
        "head -c 3000000 /dev/zero | redis-cli -x append big"
    )
    output = asyncio.run(run_script(build_env(workspace, CACHE), script))
    assert output.split() == ["1", "2", "3", "3000000"]


def test_doctor_says_how_a_preset_differs(workspace: Workspace) -> None:
    compose = "services:\n  db:\n    image: postgres:9.6-alpine\n"
    workspace.commit({POLICY_FILE: f"tests = [{TEST!r}]{DATABASE}", "compose.yaml": compose})
    output = " ".join(workspace.waggle("doctor").out.split())
    assert "ICU's en-US; postgres:9.6-alpine in compose.yaml is version 9 and" in output


@pytest.mark.parametrize(
    ("settings", "script", "stage", "message"),
    [
        ('run = "echo oops; exit 3"', "true", "start", "status 3 before it was ready:\noops"),
        ('run = "sleep 600"\ntimeout = 0.2', "true", "start", "not ready after 0.2 s"),
        (f'run = "{SERVER}"\nready = "false"\ntimeout = 0.5', "true", "start", "not ready after"),
        (f'run = "{SERVER}"\ninit = "echo conflict; false"', "true", "init", "status 1:\nconflict"),
        (f'run = "echo $$ >pid; exec {SERVER}"', "kill $(cat pid); sleep 600", "run", "in use"),
    ],
)  # fmt: skip
def test_a_failure_names_its_stage_and_output(
    workspace: Workspace, settings: str, script: str, stage: str, message: str
) -> None:
    env = build_env(workspace, f"[services.api]\nport = 8025\n{settings}")
    with pytest.raises(ServiceError) as caught:
        asyncio.run(run_script(env, script))
    assert (caught.value.stage, caught.value.code) == (stage, "environment")
    assert message in caught.value.message


def test_problems_that_can_be_known_beforehand(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    def find_error(table: str, choice: str = "auto", ports: tuple[int, ...] = ()) -> WaggleError:
        with pytest.raises(WaggleError) as caught:
            checks.require_usable_services(build_env(workspace, table, choice, ports).sandbox)
        return caught.value

    assert find_error(DATABASE, ports=(5432,)).code == "usage"
    assert 'DB_PORT = "{port}"' in find_error('[services.db]\nkind = "redis"', "none").next_step
    absent = msgspec.structs.replace(presets.PRESETS["postgres"], programs=("no-such-server",))
    monkeypatch.setitem(presets.PRESETS, "postgres", absent)
    assert "apt install postgresql" in find_error(DATABASE).next_step


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ('[services.db]\nkind = "postgres"\nprot = 1\nuser = "x"', "line 3: `services.db.prot`"),
        ('[services.db]\nkind = "redis"\ntests = ["a"]', "line 3: .*tests must come before"),
        ('[services.a]\nkind = "redis"\n[services.b]\nkind = "redis"', "line 3: .*service a"),
        ('[services.a]\nkind = "redis"\nrun = "x"', "line 1: .*exactly one"),
        ('[services.a]\nstart = "x"\nport = 2000', "line 1: .*start and stop"),
        ('[services.a]\nstart = "x"\nstop = "y"\nport = 2000\nfiles = ["../a"]', "write files"),
        ('[services.db]\nkind = "postgres"\nuser = "a\\"b"', "line 3: services.db: user"),
        ('[services."../a"]\nkind = "redis"', "a name has"),
        ('[try]\nrun = "x"\nport = 80', "line 3: try: port"),
        ("services = 3", "line 1: services"),
    ],
)
def test_a_bad_table_is_reported_with_its_line(table: str, message: str) -> None:
    with pytest.raises(WaggleError, match=message) as caught:
        policy.parse_policy(table.encode())
    assert caught.value.code == "invalid"


def test_waiting_for_a_service_is_not_a_failed_connection_of_the_tests(
    workspace: Workspace,
) -> None:
    env = build_env(workspace, f"[services.api]\nport = 8025\nrun = '{SERVER}'")
    head, directory = workspace.git("rev-parse", "HEAD"), str(workspace.worktrees / "run")
    connect = f"{PYTHON} -c \"import socket; socket.socket().connect(('127.0.0.1', 8026))\""
    plan = runner.TestPlan(base=head, commit=head, tests=("false", connect), timeout_s=None)
    test_runs = asyncio.run(runner.run_tests(env, plan, directory, directory))
    assert [test_run.failed_connections for test_run in test_runs] == [0, 1]


def commit_api(workspace: Workspace, init: str, run: str = SERVER) -> None:
    table = f"[services.api]\nport = 8025\nrun = '''{run}'''\ninit = 'sh init.sh'\n"
    workspace.commit({POLICY_FILE: table, "init.sh": init})


def test_only_the_candidate_that_breaks_init_fails(workspace: Workspace) -> None:
    commit_api(workspace, "true")
    script = f"open('calc.py', 'w').write({FIX!r})\nopen('init.sh', 'w').write('echo clash; false')"
    agents = (
        "--agent",
        workspace.write_agent("breaker", script),
        "--agent",
        workspace.write_fixer(),
    )
    result = workspace.race(*agents, "--test", TEST).result
    assert result["winner"]["verdict"]["kind"] == "verified"
    (loser,) = result["rivals"]
    assert loser["verdict"]["kind"] == "failed"
    assert "`init` of service api" in loser["verdict"]["reason"]


def test_no_agent_starts_if_init_fails_on_the_target_even_without_tests(
    workspace: Workspace,
) -> None:
    commit_api(workspace, "echo clash; false")
    workspace.git("rm", "-rq", "tests")
    workspace.commit({})
    agent = workspace.write_agent("agent", workspace.mark_script("started"))
    error = workspace.waggle("race", "x", "--agent", agent, "--json").result["error"]
    assert (error["code"], error["message"][-5:]) == ("environment", "clash")
    assert workspace.count_marks("started") == 0


def test_a_service_that_breaks_later_fails_no_candidate(workspace: Workspace) -> None:
    broken = workspace.marks / "broken"
    commit_api(workspace, "true", f"test ! -e {shlex.quote(str(broken))} && exec {SERVER}")
    script = f"open('calc.py', 'w').write({FIX!r})\n{workspace.mark_script('broken')}"
    agent = workspace.write_agent("fixer", script)
    result = workspace.race("--agent", agent, "--test", TEST, status=EXIT_FAILED).result
    assert "on the unchanged code service api exited" in result["unfinished"][0]
    assert not workspace.entries("check.record")
    broken.unlink()
    resumed = workspace.waggle("race", "--resume", "--json")
    assert resumed.result["winner"]["verdict"]["kind"] == "verified"


def test_the_developers_server_is_out_of_reach_and_services_get_no_key(
    workspace: Workspace,
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as own:
        port = own.getsockname()[1]
        table = (
            f"[services.api]\nport = {reserve_port()}\nrun = '{SERVER}'\ninit = 'env >/tmp/env'\n"
        )
        workspace.write({POLICY_FILE: table})  # a first table applies before it is committed
        workspace.env |= {"OPENAI_API_KEY": "for-the-model"}
        script = (
            f"import os, socket\nassert socket.socket().connect_ex(('127.0.0.1', {port}))\n"
            "assert os.environ['OPENAI_API_KEY'] not in open('/tmp/env').read()\n"
            f"open('calc.py', 'w').write({FIX!r})\n"
        )
        assert workspace.race("--agent", workspace.write_agent("a", script), "--test", TEST).result[
            "passed"
        ]
    workspace.json("task", "add", "Fix add")
    refused = workspace.waggle("work", "--agent", workspace.write_fixer(), "--json")
    assert refused.result["error"]["code"] == "invalid"
    assert "`services`" in refused.result["error"]["message"]


@pytest.mark.skipif(not landlock.get_abi_version(), reason="needs Landlock")
def test_a_candidates_init_cannot_change_its_reviewers_files(workspace: Workspace) -> None:
    export = f"""{SQL} "copy (select 1) to '$PWD/planted'" """
    init = f"{SQL} 'create table item(name text)'; touch planted; {export}; true"
    table = f'tests = ["true"]\n{DATABASE.partition("init")[0]}init = "sh init.sh"\n'
    workspace.commit({POLICY_FILE: table, "init.sh": init, ".gitignore": "planted\n"})
    query = f"{SQL} 'table item'"
    review = (
        f"import os\nassert not os.system({query!r})\n"
        "assert not os.path.exists('planted')\nprint('Looks right.\\nAPPROVE')\n"
    )
    workspace.json("init")
    workspace.json("task", "add", "Fix add")
    agents = ("--agent", workspace.write_fixer(), "--reviewer", workspace.write_agent("r", review))
    worked = workspace.waggle("work", *agents, "--max-tasks", "1")
    assert [vote["reason"] for vote in workspace.entries("vote.cast")] == ["Looks right."], worked


COUNTER_TEST = 'test "$(redis-cli incr runs)" = 1'
"""Passes only with a Redis that no other program has used."""
COUNTER_AGENT = "test $(redis-cli incr runs) = 1 && echo x >$WAGGLE_AGENT.txt"


def test_an_invited_worker_gives_a_forge_task_its_services(fleet: Fleet) -> None:
    fleet.commit({POLICY_FILE: f"tests = [{COUNTER_TEST!r}]\nplaceholder_tests = true\n{CACHE}"})
    fleet.git("push", "-q", "origin", "main")
    secret, worker = fleet.invite(), fleet.clone("worker")
    issue = ForgeTask(title="issue", prompt="do it", forge="gitea", repository="o/r", number=1)
    fleet.forge_entry(fleet.repo_root, issue)
    fleet.json("sync")
    agent = shlex.join(["sh", "-c", COUNTER_AGENT])
    worked = fleet.run_on(worker, "work", "--agent", agent, "--json", WAGGLE_INVITE=secret)
    assert [event["status"] for event in worked.events if event["event"] == "ended"] == ["done"]
    assert (worked.status, worked.result["branch"]["tested"]) == (0, True), worked


def test_check_and_combine_get_services_too(workspace: Workspace) -> None:
    workspace.commit(
        {POLICY_FILE: f"tests = [{COUNTER_TEST!r}]\nplaceholder_tests = true\n{CACHE}"}
    )
    result = workspace.race("--agent", shlex.join(["sh", "-c", COUNTER_AGENT]), "-n", "2").result
    first, second = result["winner"]["id"], result["rivals"][0]["id"]
    assert [check["exit"] for check in workspace.json("check", first)["checks"]] == [0]
    combined = workspace.waggle("combine", first, second)
    assert combined.status == 0, combined


def test_doctor_does_not_repeat_failing_tests_outside_the_sandbox(workspace: Workspace) -> None:
    test = f"echo x >>{workspace.marks / 'ran'}; false"
    workspace.commit({POLICY_FILE: f"tests = [{test!r}]\n{CACHE}"})
    workspace.json("init")
    assert "exited with 1" in workspace.waggle("doctor").out
    assert workspace.count_marks("ran") == 1


def test_changes_whose_init_conflicts_do_not_land_together(workspace: Workspace) -> None:
    table = f'tests = ["true"]\n{CACHE}init = "test $(cat *.sql | wc -l) -lt 3"\n'
    workspace.commit({POLICY_FILE: table, "first.sql": "x\n"})
    workspace.json("init")
    for title in ("one", "two"):
        workspace.json("task", "add", title)
    agent = shlex.join(["sh", "-c", "echo x >$WAGGLE_TASK.sql"])
    workspace.waggle("work", "--agent", agent, "--jobs", "2", "--max-tasks", "2", "--no-reviewer")
    landed = workspace.waggle("land")
    assert workspace.git("ls-tree", "--name-only", "main").count(".sql") < 3
    assert landed.status == 0 or "The setup command or a service fails" in landed.err
