"""The network allow-list in real races and queue runs, against servers on loopback."""

from __future__ import annotations

import asyncio
import json
import shutil
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

import pytest
from tests.support.race.workspace import FIX, TEST, Workspace
from tests.support.sandbox.web_server import WebServer, run_web_server

from waggle.agents.settings_files import RACE_REQUEST_FILE
from waggle.base.errors import EXIT_FAILED
from waggle.base.utils.local_files import SETUP_HOSTS
from waggle.isolation.sandbox import landlock
from waggle.isolation.sandbox.network import confinement, launcher

_FETCH = """
import json, os, socket, urllib.error, urllib.request

def fetch(url):
    try:
        return urllib.request.urlopen(url).read().decode()
    except urllib.error.HTTPError as error:
        return error.code

def connect(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0
"""
_FIX = f"open('calc.py', 'w').write({FIX!r})\n"


@pytest.fixture
def upstream(workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> Iterator[WebServer]:
    """The user's own proxy. It answers every request itself, so none leaves this machine."""

    async def resolve_nothing(*_arguments: object, **_options: object) -> NoReturn:
        raise socket.gaierror("only the user's proxy knows this name")

    monkeypatch.setattr(asyncio.BaseEventLoop, "getaddrinfo", resolve_nothing)
    with run_web_server() as server:
        url = f"http://me:hunter2@127.0.0.1:{server.port}"
        workspace.env |= {"http_proxy": url, "https_proxy": url, "no_proxy": "localhost"}
        yield server


def write_fetcher(workspace: Workspace, *names: str, then: str = _FIX) -> str:
    """Return an agent that requests a page from each host."""
    requests = "".join(f"print(fetch('http://{name}/'))\n" for name in names)
    return workspace.write_agent("fetcher", _FETCH + requests + then)


@pytest.mark.parametrize("backend", ["bubblewrap", "container", "container-landlock"])
def test_an_agent_reaches_only_allowed_hosts(
    workspace: Workspace, upstream: WebServer, backend: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_partial = backend == "container-landlock"
    if is_partial:
        if landlock.get_abi_version() < launcher.LANDLOCK_TCP_MIN_ABI:
            pytest.skip("this kernel has no Landlock rules for TCP")
        monkeypatch.setattr(confinement, "find_working_method", lambda: "landlock")
    with run_web_server() as model, run_web_server() as other, run_web_server() as database:
        workspace.env["OPENAI_BASE_URL"] = f"http://localhost:{model.port}/v1"
        script = f"""
seen = dict(
    listed=fetch("http://docs.listed.test/"),
    denied=fetch("http://denied.test/"),
    model=fetch(os.environ["OPENAI_BASE_URL"]),
    database=fetch("http://localhost:{database.port}"),
    ignores_proxy=connect({other.port}) or connect({upstream.port}),
    has_password="hunter2" in str(os.environ),
)
json.dump(seen, open("seen.json", "w"))
"""
        agent = workspace.write_agent("agent", _FETCH + script + _FIX)
        checks = (
            f"assert fetch('http://localhost:{database.port}') == 'hello'\n"
            f"assert {is_partial} or not connect({other.port})\n"
        )
        test = workspace.write_agent("test", _FETCH + checks)
        race = workspace.race(
            *("--agent", agent, "--test", f"{test} && {TEST}", "--network", "*.listed.test"),
            *("--sandbox", backend.partition("-")[0], "--port", str(database.port)),
        )
    winner = race.result["winner"]
    assert json.loads(workspace.content(winner["commit"], "seen.json")) == {
        "listed": "hello",
        "denied": 403,
        "model": "hello",
        "database": "hello",
        "ignores_proxy": False,
        "has_password": False,
    }
    assert (upstream.lines, model.lines) == (["GET http://docs.listed.test/"], ["GET /v1"])
    assert (winner["denied_hosts"], winner["flags"]) == (["denied.test"], [])
    assert ("only partly enforced" in race.out) == is_partial


def test_a_proxy_in_claudes_settings_is_used_from_outside(workspace: Workspace) -> None:
    home, program = workspace.directory / "home", workspace.agents / "claude"
    script = "assert 'proxy' not in open(os.path.expanduser('~/.claude/settings.json')).read()\n"
    agent = write_fetcher(workspace, "a.test", then=script + _FIX)
    program.write_text(f"#!/bin/sh\nexec {agent}\n")
    program.chmod(0o755)
    (home / ".claude").mkdir(parents=True)
    workspace.env |= {"HOME": str(home), "PATH": f"{workspace.agents}:{workspace.env['PATH']}"}
    with run_web_server() as upstream:
        env = {"http_proxy": f"http://127.0.0.1:{upstream.port}", "no_proxy": "localhost"}
        (home / ".claude/settings.json").write_text(json.dumps({"env": env}))
        workspace.race("--agent", "claude", "--no-reviewer", "--test", TEST, "--network", "a.test")
    assert upstream.lines == ["GET http://a.test/"]


@pytest.mark.usefixtures("upstream")
def test_two_agents_listen_on_the_same_port(workspace: Workspace) -> None:
    agents = []
    for name, other in ("ab", "ba"):
        # The port is in the agent's own network, so it cannot be taken.
        script = "server = socket.create_server(('127.0.0.1', 3000))\nassert connect(3000)\n"
        script += workspace.mark_script(name) + workspace.wait_script(other)
        agents += ["--agent", workspace.write_agent(name, _FETCH + script + _FIX)]
    race = workspace.race(*agents, "--test", TEST)
    assert [run["status"] for run in race.result["runs"]] == ["done", "done"]


@pytest.mark.usefixtures("upstream")
def test_denied_hosts_are_bounded_and_shown(workspace: Workspace) -> None:
    workspace.write({".waggle.toml": 'network = "any"\n'})
    agent = write_fetcher(workspace, *(f"h{n}.test" for n in range(30)))
    race = workspace.waggle("race", "fix", "--agent", agent, "--test", TEST)
    assert "`network` in .waggle.toml is not committed" in race.out + race.err
    winner = workspace.json("choose")["winner"]
    assert winner["denied_hosts"] == [f"h{n}.test" for n in range(20)]
    for outcome in (race, workspace.waggle("show", winner["id"]), workspace.waggle("choose")):
        assert "the network allow-list denied h0.test, h1.test" in outcome.out
        assert '`network = ["h0.test", "h1.test", ' in outcome.out
        assert "--network h0.test --network h1.test" in outcome.out


@pytest.mark.usefixtures("upstream")
def test_a_run_without_a_candidate_names_its_denied_hosts(workspace: Workspace) -> None:
    race = workspace.race(
        "--agent", write_fetcher(workspace, "a.test", then=""), status=EXIT_FAILED
    )
    assert "denied a.test" in race.get_run()["note"]


@pytest.mark.parametrize(
    "options",
    [("--network", "any"), ("--no-sandbox",), ("--sandbox", "container")],
    ids=["any", "no sandbox", "a container that cannot enforce it"],
)
def test_an_agent_without_the_list_reaches_this_machine(
    workspace: Workspace, options: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(confinement, "find_working_method", lambda: None)
    monkeypatch.setattr(launcher, "LANDLOCK_TCP_MIN_ABI", 1000)
    with run_web_server() as server:
        agent = write_fetcher(workspace, f"127.0.0.1:{server.port}")
        race = workspace.race("--agent", agent, "--test", TEST, *options)
    assert server.lines == ["GET /"]
    assert ("allow-list is not enforced" in race.out) == ("container" in options)


def test_an_agent_reaches_the_users_mcp_server_and_the_committed_mirror(
    workspace: Workspace, upstream: WebServer
) -> None:
    home, program = workspace.directory / "home", workspace.agents / "claude"
    workspace.commit({".npmrc": "registry=http://mirror.test/\n"})
    workspace.write({".npmrc": "registry=http://uncommitted.test/\n"})
    with run_web_server() as local:
        names = ("mcp.test", f"localhost:{local.port}", "mirror.test", "uncommitted.test")
        program.write_text(f"#!/bin/sh\nexec {write_fetcher(workspace, *names)}\n")
        program.chmod(0o755)
        servers = {name: {"type": "http", "url": f"http://{name}/"} for name in names[:2]}
        home.mkdir(exist_ok=True)
        (home / ".claude.json").write_text(json.dumps({"mcpServers": servers}))
        workspace.env |= {"HOME": str(home), "PATH": f"{workspace.agents}:{workspace.env['PATH']}"}
        race = workspace.race("--agent", "claude", "--no-reviewer", "--test", TEST)
    assert local.lines == ["GET /"]
    assert upstream.lines == ["GET http://mcp.test/", "GET http://mirror.test/"]
    assert race.result["winner"]["denied_hosts"] == ["uncommitted.test"]


@pytest.mark.usefixtures("upstream")
def test_what_a_client_requests_by_itself_is_not_reported(workspace: Workspace) -> None:
    home, program = workspace.directory / "home", workspace.agents / "codex"
    agent = write_fetcher(workspace, "ab.chatgpt.com", "api.github.com", "github.com", "github.com")
    program.write_text(f"#!/bin/sh\nexec {agent}\n")
    program.chmod(0o755)
    (home / ".codex").mkdir(parents=True)
    (home / ".codex/config.toml").write_text("[features]\nplugins = true\n")
    workspace.env |= {"HOME": str(home), "PATH": f"{workspace.agents}:{workspace.env['PATH']}"}
    race = workspace.race("--agent", "codex", "--no-reviewer", "--test", TEST)
    assert race.result["winner"]["denied_hosts"] == ["github.com"]


def commit_downloading_setup(workspace: Workspace, *urls: str) -> None:
    """Commit a setup that downloads the URLs in the file `urls`, and fails if one is denied."""
    script = _FETCH + "os.environ['no_proxy'] = ''\n"  # localhost goes to the proxy too
    script += "assert all([fetch(url) == 'hello' for url in open('urls').read().split()])\n"
    settings = f"tests = [{json.dumps(TEST)}]\nsetup = {json.dumps(f'{sys.executable} get.py')}\n"
    workspace.commit({"get.py": script, "urls": "\n".join(urls), ".waggle.toml": settings})


def test_a_candidates_setup_reaches_only_what_the_users_own_setup_used(
    workspace: Workspace, upstream: WebServer
) -> None:
    commit_downloading_setup(workspace, "http://binary.test/")
    add = "open('urls', 'a').write(' http://{}/new')\n"
    same = write_fetcher(workspace, "binary.test/agent", then=add.format("binary.test") + _FIX)
    other = workspace.write_agent("other", add.format("other.test") + _FIX)
    race = workspace.race("--agent", same, "--agent", other, "--no-reviewer")
    winner = race.result["winner"]
    assert "binary.test/new" in workspace.content(winner["commit"], "urls")
    assert winner["denied_hosts"] == ["binary.test"]  # the agent itself gets only the list
    assert set(upstream.lines) == {"GET http://binary.test/", "GET http://binary.test/new"}
    assert "--network other.test" in race.out

    # A later command finds the hosts again, even without the note and the environments.
    with workspace.space() as space:
        shutil.rmtree(SETUP_HOSTS.get_dir(space.store_dir))
    upstream.lines.clear()
    assert workspace.waggle("check", winner["id"]).status == 0
    assert "GET http://binary.test/new" in upstream.lines


def test_a_setup_that_an_agent_has_drafted_gets_only_the_list(
    workspace: Workspace, upstream: WebServer
) -> None:
    commit_downloading_setup(workspace, "http://binary.test/")
    edit = "text = open('.waggle.toml').read().replace('get.py', 'get.py now')\n"
    agent = workspace.write_agent("drafter", edit + "open('.waggle.toml', 'w').write(text)\n")
    drafted = workspace.waggle("init", "--draft", agent, "--rounds", "1")
    assert drafted.status == EXIT_FAILED
    assert "binary.test" in drafted.out + drafted.err
    assert not upstream.lines


def test_the_users_own_setup_reaches_no_server_on_this_machine(workspace: Workspace) -> None:
    with run_web_server() as database:
        commit_downloading_setup(workspace, f"http://localhost:{database.port}/")
        _, error = workspace.expect_error("race", "fix", "--agent", workspace.write_fixer())
    assert not database.lines
    assert f"`ports = [{database.port}]`" in error["next"]


def test_the_saved_options_of_an_earlier_version_keep_the_list_on(workspace: Workspace) -> None:
    workspace.commit({".waggle.toml": 'network = ["defaults"]\n'})
    race = workspace.race("--agent", workspace.write_fixer(), "--test", TEST)
    with workspace.space() as space:
        path = Path(space.get_run_path(race.result["task"], RACE_REQUEST_FILE))
    path.write_text(json.dumps(json.loads(path.read_text()) | {"network": ["defaults"]}))
    assert workspace.waggle("check", race.result["winner"]["id"]).status == 0
    assert workspace.waggle("race", "--resume", "--task", race.result["task"]).status == 0


@pytest.mark.usefixtures("upstream")
def test_a_race_does_not_land_a_change_to_the_allow_list(workspace: Workspace) -> None:
    head = workspace.commit({".waggle.toml": "network = []\n"})
    agent = workspace.write_agent("agent", f"{_FIX}open('.waggle.toml', 'w').close()")
    race = workspace.race("--agent", agent, "--test", TEST, "--land", status=EXIT_FAILED)
    assert "The change edits .waggle.toml" in race.result["not_landed"]
    assert workspace.git("rev-parse", "HEAD") == head


def test_work_and_plan_use_the_allow_list(workspace: Workspace, upstream: WebServer) -> None:
    workspace.commit({".waggle.toml": 'network = ["a.test"]\n'})
    then = (
        f"{_FIX}if os.environ['WAGGLE_RUN'] == 'plan': open('waggle-plan.md', 'w').write('- fix')"
    )
    agent = write_fetcher(workspace, "a.test", "b.test", "c.test", then=then)
    options = ("--agent", agent, "--test", TEST, "--network", "b.test")
    planned = workspace.waggle("plan", "fix it", *options, "--yes")
    assert "denied c.test;" in planned.out + planned.err, planned
    worked = workspace.waggle("work", *options)
    assert worked.status == 0, worked
    assert workspace.json("choose")["winner"]["denied_hosts"] == ["c.test"]
    assert upstream.lines == ["GET http://a.test/", "GET http://b.test/"] * 2
    line = 'network = ["a.test", "c.test"]'
    assert line in worked.out
    assert line in workspace.waggle("status").out
    assert workspace.json("status")["work"]["denied"] == {"hosts": ["c.test"], "settings": [line]}


@pytest.mark.parametrize("command", [("race", "fix"), ("work",), ("plan", "fix")])
def test_nothing_starts_with_an_unusable_allow_list(
    workspace: Workspace, command: tuple[str, ...]
) -> None:
    agent = workspace.write_agent("agent", workspace.mark_script("started"))

    def get_error(*options: str) -> str:
        return str(workspace.expect_error(*command, "--agent", agent, *options)[1]["message"])

    assert "--network: 'defaults' is not a valid host" in get_error("--network", "defaults")
    assert "--network: 'a/b' is not a valid host" in get_error("--network", "a/b")
    workspace.commit({".waggle.toml": 'network = [\n  "a.test",\n  "https://b.test",\n]\n'})
    assert get_error().startswith(".waggle.toml, line 3: network: 'https://b.test'")
    assert not workspace.count_marks("started")


@pytest.mark.usefixtures("upstream")
def test_one_worker_runs_attempts_with_and_without_the_list(workspace: Workspace) -> None:
    script = workspace.wait_script("go") + (
        f"with open({str(workspace.marks / 'results')!r}, 'a') as file:\n"
        "    print(fetch('http://a.test/'), file=file)\n"
        "open(os.environ['WAGGLE_TASK'] + '.py', 'w').write('x = 1')\n"
    )
    agent = workspace.write_agent("agent", _FETCH + script)
    workspace.commit({".waggle.toml": 'network = "any"\n'})
    workspace.json("init")
    for title in ("first", "second"):
        workspace.json("task", "add", title)
    worker = workspace.start("work", "--agent", agent, "--test", "true")
    next(event for event in worker.iter_events() if event["event"] == "started")
    workspace.commit({".waggle.toml": "network = []\n"})
    next(event for event in worker.iter_events() if event["event"] == "policy")
    workspace.unblock("go")
    list(worker.iter_events())
    assert (workspace.marks / "results").read_text().split()[:2] == ["hello", "403"]
