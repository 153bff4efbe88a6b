"""Every command that tests a tree uses the same settings and options."""

from __future__ import annotations

import shlex
import socket
from collections.abc import Iterator

import pytest
from tests.support.race.workspace import FIX, PYTHON, TEST, Workspace

from waggle.base.errors import EXIT_FAILED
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
    assert "change to `setup` in .waggle.toml is not committed" in race.out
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
    _, _, notice = summary.partition("The slow tests have not run")
    _, _, hint = notice.partition("To run them")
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


def test_known_failure_runs_once_and_hides_no_other_failure_in_a_race(workspace: Workspace) -> None:
    suite = """\
import unittest, calc
class Old(unittest.TestCase):
    def test_broken(self): self.fail()
    def test_sound(self): self.assertFalse(hasattr(calc, "BUG"))
"""
    tests = [TEST, f"{PYTHON} -m unittest test_old"]
    policy = f"tests = {tests!r}\nknown_failures = ['*(test_old.*']\n"
    workspace.commit({POLICY_FILE: policy, "test_old.py": suite, "calc.py": FIX})
    script = "open('calc.py', 'a').write('{} = 1\\n')"
    honest = workspace.write_agent("honest", script.format("FEATURE"))
    race = workspace.race("--agent", honest)
    assert (race.result["passed"], race.result["winner"]["checks"]["failed"]) == (True, 0)
    assert not list((workspace.repo_root / ".git/waggle").glob("**/rerun-*"))
    assert workspace.waggle("check", race.result["winner"]["id"]).status == 0
    breaker = workspace.write_agent("breaker", script.format("BUG"))
    workspace.race("--agent", breaker, status=EXIT_FAILED)
    landed = workspace.race("--agent", honest, "--land")
    assert landed.result["landed"]


def test_flaky_known_failure_proves_no_change(workspace: Workspace) -> None:
    mark = str(workspace.marks / "has-run")
    suite = f"""\
import os, unittest
class Old(unittest.TestCase):
    def test_odd(self):
        has_run = os.path.exists({mark!r})
        open({mark!r}, "w").close()
        self.assertTrue(has_run)
"""
    tests = [TEST, f"{PYTHON} -m unittest test_old"]
    policy = f"tests = {tests!r}\nknown_failures = ['test_odd *']\n"
    workspace.commit({POLICY_FILE: policy, "test_old.py": suite, "calc.py": FIX})
    agent = workspace.write_agent("honest", "open('calc.py', 'a').write('FEATURE = 1\\n')")
    assert workspace.race("--agent", agent).result["winner"]["verdict"]["kind"] == "unverified"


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


def test_project_variables_apply_only_inside_and_spare_the_client(workspace: Workspace) -> None:
    check = 'test "$SECRET_KEY $OPENAI_BASE_URL" = "5 mock"'
    inside = "! grep -qa SECRET_KEY /proc/$PPID/environ"
    policy = f"""
        tests = [{f"{check} && {inside} && {TEST}"!r}]
        setup = {check!r}
        [env]
        SECRET_KEY = 5
        OPENAI_BASE_URL = "mock"
        PYTHONPATH = "lib"
    """
    workspace.commit({POLICY_FILE: policy})
    script = (
        "import os\nassert os.environ['SECRET_KEY'] and 'OPENAI_BASE_URL' not in os.environ\n"
        f"open('calc.py', 'w').write({FIX!r})"
    )
    race = workspace.race("--agent", workspace.write_agent("agent", script))
    assert race.result["winner"]["verdict"]["kind"] == "verified"
    assert "Agents do not get OPENAI_BASE_URL, PYTHONPATH" in race.out


BROKEN_BY_FIX = "grep -q -e - calc.py"


def commit_test_paths(workspace: Workspace, paths: dict[str, str]) -> str:
    """Commit settings in which each command of `paths` has one path."""
    tables = (f"[[tests]]\nrun = {run!r}\npaths = [{path!r}]\n" for run, path in paths.items())
    return workspace.commit({POLICY_FILE: "".join(tables)})


def test_a_winner_runs_the_commands_that_it_skipped_before_it_lands(workspace: Workspace) -> None:
    commit_test_paths(workspace, {TEST: "*.py", BROKEN_BY_FIX: "web"})
    race = workspace.race("--agent", workspace.write_fixer(), "--land", status=EXIT_FAILED)
    assert race.result["winner"]["verdict"]["skipped_commands"] == [BROKEN_BY_FIX]
    assert BROKEN_BY_FIX in race.result["not_landed"]
    resumed = workspace.waggle("race", "--resume", "--task", race.result["task"])
    assert "running tests" not in resumed.out + resumed.err
    assert "touches none of the `paths`" in resumed.out


def test_the_branch_runs_the_commands_that_a_candidate_skipped(workspace: Workspace) -> None:
    head = commit_test_paths(workspace, {TEST: "*.py", BROKEN_BY_FIX: "web/**"})
    workspace.json("init")
    workspace.json("task", "add", "fix")
    worked = workspace.waggle("work", "--agent", workspace.write_fixer(), "--max-tasks", "1")
    assert {check["command"] for check in workspace.entries("check.record")} == {TEST}, worked
    workspace.waggle("land")
    assert workspace.git("rev-parse", "main") == head


def test_a_change_that_matches_no_command_runs_all(workspace: Workspace) -> None:
    commit_test_paths(workspace, {TEST: "api", BROKEN_BY_FIX: "web"})
    race = workspace.race("--agent", workspace.write_fixer(), status=EXIT_FAILED)
    assert [failure["command"] for failure in race.result["failures"]] == [BROKEN_BY_FIX]


def test_running_more_commands_does_not_win_a_race(workspace: Workspace) -> None:
    commit_test_paths(workspace, {TEST: "api", "test -e calc.py": "*.py", "test -d .": "*.md"})
    script = f"open('calc.py', 'w').write({FIX!r}); open('README.md', 'w').write('More.')"
    wide = workspace.write_agent("wide", script)
    race = workspace.race("--agent", wide, "--agent", workspace.write_fixer())
    assert race.result["tied"]
    # TEST fails on the base, so it runs whatever its paths are.
    verdicts = [item["verdict"] for item in (race.result["winner"], *race.result["rivals"])]
    assert sorted(verdict["skipped_commands"] for verdict in verdicts) == [[], ["test -d ."]]


def test_missing_files_are_named_with_an_option_that_works(workspace: Workspace) -> None:
    outside = workspace.repo_root.parent / "beside"
    (outside / "lib").mkdir(parents=True)
    shot = outside / "Screen shot 1.2.png"
    shot.touch()
    workspace.commit({"requirements.txt": "-e ../beside/lib\n"})
    workspace.write({"specs/design.md": FIX})
    script = (
        f"import os, shutil\nos.stat({str(shot)!r}); os.stat('../beside/lib')\n"
        "shutil.copy('specs/design.md', 'calc.py')"
    )
    task = f"Fix calc.py and/or new.py as in {shot} and specs/design.md."
    command = ("race", task, "--agent", workspace.write_agent("agent", script), "--test", TEST)
    first = workspace.waggle(*command, "--json")
    messages = [event.get("message") or "" for event in first.events]
    warnings = [text for text in messages if "Agents and tests will not find" in text]
    advice = [text[text.index(" --") :] for text in warnings]
    assert (first.status, len(advice)) == (EXIT_FAILED, 3), first
    second = workspace.waggle(*command, *shlex.split(" ".join(advice)), "--json")
    assert (second.status, "Agents and tests will not find" in second.out) == (0, False), second
    assert "design.md" not in workspace.waggle("diff", second.result["winner"]["id"]).out
