"""Every command that tests a tree uses the same settings and options."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest
from tests.support.race.workspace import FIX, PYTHON, TEST, Workspace

from waggle.errors import EXIT_FAILED
from waggle.workqueue.settings.policy import POLICY_FILE

SECRET = {"SHOP_TOKEN": "value-that-is-never-saved"}


@pytest.fixture
def database_port() -> Iterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


def commit_service_test(workspace: Workspace, port: int, policy: str = "") -> str:
    """Commit `policy`, and a test that needs the port and `SECRET`. Return the test's command."""
    script = (
        f"import calc, os, socket\nsocket.create_connection(('127.0.0.1', {port})).close()\n"
        "assert os.environ['SHOP_TOKEN']\n"
    )
    workspace.commit({"tests/service.py": script, POLICY_FILE: policy})
    return f"PYTHONPATH=. {PYTHON} tests/service.py"


def test_a_race_uses_the_committed_settings(workspace: Workspace, database_port: int) -> None:
    service = commit_service_test(workspace, database_port)
    tests = [f"test -e built.tmp && {TEST}", service]
    policy = f"tests = {tests!r}\nsetup = 'touch built.tmp'\nports = [{database_port}]\n"
    workspace.commit({POLICY_FILE: policy})
    workspace.write({POLICY_FILE: policy.replace("touch", "false")})
    workspace.env |= SECRET
    race = workspace.race("--agent", workspace.write_fixer(), "--env", "SHOP_TOKEN")
    assert race.result["winner"]["checks"]["passed"] == len(tests)
    assert "your change to `setup` in .waggle.toml applies once it is committed" in race.out
    checked = workspace.json("check", race.result["winner"]["id"])
    assert [check["exit"] for check in checked["checks"]] == [0] * len(tests)


def test_the_agent_timeout_applies_to_a_race(workspace: Workspace) -> None:
    workspace.commit({POLICY_FILE: "agent_timeout = 0.2\n"})
    agent = workspace.write_agent("idler", workspace.wait_script("never"))
    race = workspace.race("--agent", agent, "--test", TEST, status=EXIT_FAILED)
    assert race.get_run()["status"] == "timeout"


def test_a_winner_lands_only_after_its_slow_tests(workspace: Workspace) -> None:
    gate = workspace.marks / "slow-tests-pass"
    slow = f"grep -q -e - calc.py || test -e {gate}"  # It passes on the base.
    head = workspace.commit({POLICY_FILE: f"tests = [{TEST!r}]\nslow_tests = [{slow!r}]\n"})
    summary = workspace.waggle("race", "fix", "--agent", workspace.write_fixer()).out
    _, _, hint = summary.partition("the slow tests have not run")
    _, *command = hint.split("`")[1].split()
    refused = workspace.waggle(*command)
    assert (refused.status, workspace.git("rev-parse", "HEAD")) == (EXIT_FAILED, head), refused
    gate.touch()
    landed = workspace.waggle(*command)
    assert (landed.status, workspace.content("HEAD", "calc.py")) == (0, FIX.strip()), landed


def test_a_race_excuses_only_listed_failures_of_slow_tests(workspace: Workspace) -> None:
    slow = "import unittest\nclass Slow(unittest.TestCase):\n    def test_it(self): self.fail()\n"
    policy = f"tests = [{TEST!r}]\nslow_tests = [{f'{PYTHON} -m unittest test_slow'!r}]\n"
    workspace.commit({POLICY_FILE: policy, "test_slow.py": slow})
    race = workspace.race("--agent", workspace.write_fixer(), "--land", status=EXIT_FAILED)
    assert "known_failures" in race.result["not_landed"]
    workspace.commit({POLICY_FILE: f"{policy}known_failures = ['*test_it*']\n"})
    resumed = workspace.waggle("race", "--resume", "--task", race.result["task"], "--land")
    assert resumed.status == 0, resumed.out


def test_a_race_does_not_land_a_change_to_its_settings(workspace: Workspace) -> None:
    script = f"open('calc.py', 'w').write({FIX!r}); open({POLICY_FILE!r}, 'w').write('ports = [1]')"
    agent = workspace.write_agent("agent", script)
    race = workspace.race("--agent", agent, "--test", TEST, "--land", status=EXIT_FAILED)
    assert "it changes .waggle.toml" in race.result["not_landed"]


def test_later_commands_reuse_the_options_of_the_worker(
    workspace: Workspace, database_port: int
) -> None:
    service = commit_service_test(workspace, database_port)
    workspace.json("init")
    workspace.json("task", "add", "fix")
    options = ("--test", service, "--port", str(database_port), "--env", "SHOP_TOKEN")
    worked = workspace.waggle("work", "--agent", workspace.write_fixer(), *options, env=SECRET)
    assert worked.status == 0, worked
    assert SECRET["SHOP_TOKEN"] not in (workspace.repo_root / ".git/waggle/work.json").read_text()
    checked = workspace.json("check", workspace.json("choose")["winner"]["id"], env=SECRET)
    assert [check["exit"] for check in checked["checks"]] == [0]
    workspace.commit({"README": "The branch must be tested again.\n"})
    assert workspace.expect_error("land")[1]["next"].startswith("Export SHOP_TOKEN")
    assert workspace.json("land", env=SECRET)["already_failing"] == []
    assert workspace.content("main", "calc.py") == FIX.strip()
