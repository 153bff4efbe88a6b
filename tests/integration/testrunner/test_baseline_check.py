"""Agents start only if the baseline can judge a change, and the tests must have seen a change."""

from __future__ import annotations

import asyncio
import re
import sys
import tomllib
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.testrunner.baseline_project import UNITTEST, Project, write_tests

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox import mounts
from waggle.testrunner.runs import read_observer
from waggle.testrunner.runs.runner import INVALID_RUN_STATUS
from waggle.testrunner.runs.settings import Excuses
from waggle.testrunner.runs.settings import TestSettings as Settings
from waggle.testrunner.suites import visibility
from waggle.testrunner.suites.baseline_check import check_baseline
from waggle.workqueue.settings.policy import parse_policy

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
CONNECT = "socket.socket().connect_ex(('127.0.0.1', 9))"
BUILD = "mkdir -p dist && cp cart.py dist/built.py"


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


@pytest.mark.parametrize("records_reads", [True, False])
def test_tests_that_ignore_the_sources_start_no_agent(
    project: Project, monkeypatch: pytest.MonkeyPatch, *, records_reads: bool
) -> None:
    monkeypatch.setattr(read_observer, "records_reads", lambda _directory: records_reads)
    settings = Settings(commands=("sh check.sh",))
    with pytest.raises(WaggleError, match="does not test the code in waggle's checkout"):
        project.check(
            project.open_runner({"check.sh": "python3 -c pass\n"}, settings), in_queue=False
        )
    warnings = project.check(
        project.open_runner({}, replace(settings, allows_placeholder_tests=True))
    )
    assert ("cannot see which files the tests read" in warnings) != records_reads


@pytest.mark.parametrize("kind", ["copied", "mounted", "noatime"])
def test_old_build_output_is_confirmed_once_and_needs_review(
    project: Project, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(mounts, "COPIED_FILES_MAX", 0 if kind == "mounted" else 100)
    monkeypatch.setattr(read_observer, "records_reads", lambda _directory: kind != "noatime")
    project.write_old_build()
    files = {"test_cart.py": write_tests(), "test_built.py": write_tests("dist.built")}
    suite_runner = project.open_runner(files)
    assert "setup = " in project.check(suite_runner)
    assert "not rebuilt (dist)" in project.check_change(suite_runner, "cart.py").review_reason
    assert project.count_runs() == (3 if kind == "noatime" else 2)
    assert "setup" not in project.check(project.open_runner({}, replace(UNITTEST, setup=BUILD)))


@pytest.mark.parametrize("compares", [True, False])
def test_a_result_is_tied_to_the_target_only_if_it_read_its_refs(
    project: Project, *, compares: bool
) -> None:
    command = "git diff --quiet origin/main HEAD" if compares else "git status"
    suite_runner = project.open_runner({"a.py": ""}, Settings(commands=(command,)))
    project.host.git("branch", "-M", "main")
    changed = project.host.commit({"a.py": "A = 1"})
    later = project.host.commit({"b.py": ""})
    suite_runner.environments.target = later  # what has landed since is no difference
    assert not asyncio.run(suite_runner.test_commit(changed, "own")).suite.failing
    suite_runner.environments.target = project.commit
    assert bool(asyncio.run(suite_runner.test_commit(changed, "own")).suite.failing) == compares
    assert (project.count_runs() > 1) == compares


def test_tests_that_cover_no_source_yet_only_get_a_warning(project: Project) -> None:
    suite_runner = project.open_runner({"test_math.py": write_tests("math", total="pass")})
    assert "does not test the code in waggle's checkout" in project.check(suite_runner)


def test_tests_that_import_an_installed_copy_start_no_agent(project: Project) -> None:
    stand_in = "import sys, types\nsys.modules['cart'] = types.SimpleNamespace(TOTAL=5)\n"
    settings = replace(UNITTEST, non_source_commands=UNITTEST.commands)
    with pytest.raises(WaggleError, match="does not test the code in waggle's checkout") as raised:
        project.check(project.open_runner({"test_cart.py": stand_in + write_tests()}, settings))
    assert "reads_source" not in raised.value.next_step


def test_a_checker_of_other_files_is_accepted_once_it_is_declared(project: Project) -> None:
    files = {"test_cart.py": write_tests(), "Dockerfile": "FROM scratch\n"}
    settings = Settings(commands=(*UNITTEST.commands, 'cksum "Dockerfile"'))
    with pytest.raises(WaggleError, match="does not test the code") as raised:
        project.check(project.open_runner(files, settings))
    (entry,) = re.findall("{ run = .*", raised.value.next_step)
    declared = parse_policy(f"tests = [{entry}]".encode()).non_source_commands
    settings = replace(settings, non_source_commands=tuple(declared))
    warnings = project.check(project.open_runner({}, settings))
    assert "does not test" not in warnings
    assert 'does not check that `cksum "Dockerfile"` tests' in warnings
    assert "`reads_source = false`" in warnings


def test_a_race_says_which_known_failures_it_excuses(project: Project) -> None:
    broken = "import unittest\nclass Old(unittest.TestCase):\n    def test_old(self): self.fail()\n"
    files = {"test_cart.py": write_tests(), "test_old.py": broken}
    settings = replace(UNITTEST, excuses=Excuses(known_failures=("*.test_old",)))
    suite_runner = project.open_runner(files, settings)
    warnings = project.check(suite_runner, in_queue=False)
    assert "without fixing test_old.Old.test_old, because `known_failures`" in warnings
    suite_runner.settings = replace(settings, project_commands=("make test",))
    warnings = project.check(suite_runner, in_queue=False)
    assert "unless it fixes test_old.Old.test_old, although `known_failures`" in warnings


def test_tests_may_read_only_what_the_setup_builds(project: Project) -> None:
    settings = replace(UNITTEST, setup=BUILD)
    suite_runner = project.open_runner({"test_built.py": write_tests("dist.built")}, settings)
    assert not project.check(suite_runner)
    assert project.check_change(suite_runner, "cart.py") == visibility.Visibility()


def test_unread_tests_need_review_but_unused_output_does_not(project: Project) -> None:
    project.write_old_build()
    suite_runner = project.open_runner(
        {
            "test_cart.py": write_tests(scan="open('dist/built.py').read()"),
            "unused.py": "",
            "web/package.json": "{}",
            "web/app.js": "",
            "web/app.test.js": "test('app', () => {})",
        }
    )
    warnings = project.check(suite_runner)
    assert "no test command read the tests in web/" in warnings
    assert "build output" not in warnings
    assert "web/app.test.js" in project.check_change(suite_runner, "web/app.js").review_reason
    assert project.check_change(suite_runner, "unused.py") == visibility.Visibility(
        caveats=("no test loaded unused.py",)
    )


@pytest.mark.parametrize(
    ("commands", "is_held"),
    [
        ((*UNITTEST.commands, "cksum web/*"), True),
        ((f"{UNITTEST.commands[0]} && cksum web/*",), True),
        ((*UNITTEST.commands, "python3 -B web/test_app.py"), False),
    ],
)
def test_an_unknown_tool_that_only_reads_tests_does_not_test_their_package(
    project: Project, commands: tuple[str, ...], *, is_held: bool
) -> None:
    files = {
        "test_cart.py": write_tests(),
        "web/pyproject.toml": "",
        "web/app.py": "ONE = 1\n",
        "web/test_app.py": "import app\ndef test_one(): assert app.ONE\ntest_one()\n",
    }
    suite_runner = project.open_runner(files, Settings(commands=commands))
    assert not project.check_change(suite_runner, "cart.py").review_reason
    assert project.count_runs() == 1
    assert bool(project.check_change(suite_runner, "web/app.py").review_reason) == is_held


@pytest.mark.parametrize(
    ("body", "option"),
    [
        (f"self.assertEqual({CONNECT}, 0)", "--port N"),
        ("open('/srv/waggle-has-no-such-file')", "--readable PATH"),
    ],
)
def test_a_failure_of_the_machine_stops_the_queue_until_it_is_listed(
    project: Project, body: str, option: str
) -> None:
    suite_runner = project.open_runner({"test_cart.py": write_tests(machine=body)})
    assert option in project.check(suite_runner, in_queue=False)
    with pytest.raises(WaggleError, match="cannot run here, so waggle cannot check") as raised:
        project.check(suite_runner)
    assert "`waggle work`" in raised.value.next_step, "a landing shows this, and lacks the option"
    assert option in raised.value.next_step
    (line,) = re.findall("known_failures = .*", raised.value.next_step)
    excuses = Excuses(known_failures=tuple(tomllib.loads(line)["known_failures"]))
    assert not project.check(project.open_runner({}, replace(UNITTEST, excuses=excuses)))


def test_a_red_target_starts_agents_although_other_tests_try_connections(project: Project) -> None:
    tests = write_tests(
        bug="self.assertEqual(1, 2)",
        new_file="open('prices.csv')",
        new_module="import discounts",
        offline=f"print('Connection refused'); {CONNECT}",
        skips=f"{CONNECT} and self.skipTest('no database')",
    )
    settings = replace(UNITTEST, excuses=Excuses(is_automatic=False))
    warnings = project.check(project.open_runner({"test_cart.py": tests}, settings))
    assert "skipped 1 test" in warnings
    assert "2 network connections failed" in warnings
    assert "only if it also fixes 3 tests" in warnings


@pytest.mark.parametrize(
    ("source", "starts"),
    [
        ("def total(:", True),
        ("import postage", True),
        ("raise RuntimeError('role shop does not exist')", False),
    ],
)
def test_a_broken_build_stops_a_worker_unless_the_code_is_to_blame(
    project: Project, source: str, *, starts: bool
) -> None:
    suite_runner = project.open_runner({"test_cart.py": write_tests(), "cart.py": source})
    checked = asyncio.run(check_baseline(suite_runner, project.commit, excuses_failures=True))
    assert bool(checked.start_error) != starts
    assert ("the agents are expected to fix it" in "".join(checked.warnings)) == starts


def test_suite_that_exits_early_with_0_starts_no_agent_unless_it_is_listed(
    project: Project,
) -> None:
    files = {"test_cart.py": write_tests(zero="__import__('os')._exit(0)")}
    with pytest.raises(
        WaggleError, match="exited with 0 after 1 test, but did not finish"
    ) as error:
        project.check(project.open_runner(files))
    listed = tomllib.loads(error.value.next_step.rpartition("changes land: ")[2])["known_failures"]
    settings = replace(UNITTEST, excuses=Excuses(known_failures=tuple(listed)))
    assert "tests that it does not reach check nothing" in project.check(
        project.open_runner({}, settings)
    )


def test_running_without_reporters_does_not_hide_an_early_exit(project: Project) -> None:
    files = {"conftest.py": "import os\nos._exit(0)\n", "test_cart.py": write_tests()}
    settings = Settings(commands=(f"'{sys.executable}' -m pytest",))
    with pytest.raises(WaggleError, match="pytest exited without reporting the end of its run"):
        project.check(project.open_runner(files, settings), in_queue=False)


@pytest.mark.parametrize("status", [3, INVALID_RUN_STATUS])
def test_command_that_rejects_a_reporter_runs_again_without_one(
    project: Project, status: int
) -> None:
    script = f"env | grep waggle_pytest && exit {status}\npython3 -B -m unittest\n"
    files = {"check.sh": script, "test_cart.py": write_tests()}
    suite_runner = project.open_runner(files, Settings(commands=("sh check.sh",)))
    project.check(suite_runner)
    assert not asyncio.run(suite_runner.test_commit(project.commit, "own")).suite.failing


@pytest.mark.parametrize("status", [3, INVALID_RUN_STATUS])
def test_crash_on_the_target_is_announced_and_agents_still_start(
    project: Project, status: int
) -> None:
    files = {"test_cart.py": write_tests(zero=f"__import__('os')._exit({status})")}
    assert "accepted only if that command finishes" in project.check(project.open_runner(files))
