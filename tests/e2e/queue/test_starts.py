"""How often the queue starts the test command, and which runs a restarted worker repeats."""

from __future__ import annotations

import sys

import pytest
from tests.support.queue.gate_project import APP, TEST, Project, project, write_test

from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.workqueue.workers import delivery, task_runner

__all__ = ["project"]

ABSOLUTE = "def total(items):\n    return abs(sum(items))\n"
FIX = {
    "app.py": ABSOLUTE,
    "tests/test_2.py": write_test("self.assertEqual(app.total([-1]), 1)", "sign"),
}


def test_a_missing_name_gets_no_rerun_and_a_changed_expectation_one(project: Project) -> None:
    double = write_test("self.assertEqual(more.double(2), 4)", "double", "more")
    project.change({"more.py": "def double(x):\n    return 2 * x\n", "tests/test_2.py": double})
    project.run_queue("--land")
    assert "rerun" not in project.list_test_runs()
    changed = write_test("self.assertEqual(app.total([1, 2]), 30)")
    project.change({"app.py": APP.replace("return", "return 10 *"), "tests/test_app.py": changed})
    project.run_queue()
    assert project.list_kinds() == ["verified", "needs_review"]
    assert project.list_test_runs().count("rerun") == 1


@pytest.mark.parametrize(
    ("source", "runs"), [(f"# Why.\n{ABSOLUTE}", 0), (f"{ABSOLUTE}N = 1\n", 2)]
)
def test_only_different_code_is_cross_run(project: Project, source: str, runs: int) -> None:
    other = {"app.py": source, "tests/test_2.py": FIX["tests/test_2.py"].replace("1", "2")}
    project.task("Ignore the sign")
    agents = [
        project.write_agent(name, f"for p, text in {files!r}.items(): open(p, 'w').write(text)")
        for name, files in (("one", FIX), ("two", other))
    ]
    options = (f"--agent={agent}" for agent in agents)
    project.waggle("work", *options, "--race=2", "--no-reviewer", "--test", TEST)
    assert len(project.entries("candidate.compare")) == 1
    assert project.list_test_runs().count("rival") == runs


def test_a_restarted_worker_repeats_runs_only_in_another_environment(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_args: object, **_options: object) -> None:
        raise WaggleError("environment", "the machine broke", "Repair it.")

    def count_runs_after_restart() -> int:
        project.waggle("work", "--agent", agent, "--test", TEST)
        return len(project.list_test_runs())

    monkeypatch.setattr(task_runner, "JUDGE_RETRY_DELAYS_S", ())
    monkeypatch.setattr(delivery, "publish_commit", fail)
    agent = project.write_agent("one", f"for p, text in {FIX!r}.items(): open(p, 'w').write(text)")
    project.commit({".gitignore": "__pycache__\nlocal.ini\n"})
    (project.repo_root / "local.ini").write_text("a")
    project.task("Ignore the sign")
    assert [count_runs_after_restart(), count_runs_after_restart()] == [6, 6]
    (project.repo_root / "local.ini").write_text("b")
    assert count_runs_after_restart() == 11
    monkeypatch.setenv("SHOP_MODE", "strict")
    assert count_runs_after_restart() == 16


def test_a_checker_runs_once_for_a_change_and_a_build_before_every_test(project: Project) -> None:
    # The tests import a copy of the code, which an ignored directory holds.
    build = "mkdir -p out && cp app.py out/built.py"
    check = "grep -q total app.py"
    uses_build = write_test("self.assertEqual(out.built.total([-1]), 1)", "sign", "out.built")
    project.commit({".gitignore": "out\n"})
    project.change({"app.py": ABSOLUTE, "tests/test_2.py": uses_build})
    project.run_queue("--test", build, "--test", TEST, "--setup", "touch ~/x", test=check)
    assert project.list_kinds() == ["verified"]
    assert not project.list_verdicts()[0].get("proves_only_build")

    def count_commands(purpose: str) -> int:
        return len(list((project.repo_root / ".git").rglob(f"{purpose}-*/run-test-*.log")))

    assert [count_commands(name) for name in ("selected", "probe", "mutated")] == [3, 2, 2]


def test_a_command_that_rejects_the_placeholders_proves_nothing(project: Project) -> None:
    idle = write_test("self.assertTrue(app.double)", "double")
    project.change({"app.py": f"{APP}def double(x):\n    return x\n", "tests/test_2.py": idle})
    project.run_queue(test=f"! grep kwargs app.py && {TEST}")
    (verdict,) = project.list_verdicts()
    assert verdict["kind"] == "unverified"
    assert "placeholders" in verdict["reason"]


def test_a_hidden_suite_still_runs_with_the_old_tests(project: Project) -> None:
    project.commit({"tests/test_2.py": f"{write_test('pass')}LIMIT = 1\n"})
    hidden = (
        f"{sys.executable} -B -c 'import app, tests.test_2 as t; assert app.total([1]) == t.LIMIT'"
    )
    changed = f"{write_test('pass')}LIMIT = 2\n"
    source = "def total(items):\n    return max(sum(items), 2)\n"
    project.change({"app.py": source, "tests/test_2.py": changed})
    project.run_queue("--test", hidden)
    assert project.list_kinds() == ["needs_review"]


def test_a_certain_failure_is_rerun_three_times(project: Project) -> None:
    project.change({"app.py": APP.replace("return", "return 10 *")})
    project.run_queue(status=EXIT_FAILED)
    assert project.list_kinds() == ["failed"]
    assert project.list_test_runs().count("rerun") == 3


def test_a_failure_of_an_old_test_is_confirmed_without_another_full_run(project: Project) -> None:
    project.change({**FIX, "app.py": ABSOLUTE.replace("sum(items)", "items[0]")})
    project.run_queue(status=EXIT_FAILED)
    (verdict,) = project.list_verdicts()
    assert verdict["failing_tests"] == ["tests.test_app.Case.test_total"]
    assert project.list_test_runs() == ["base", "selected", "old", *["rerun"] * 4]


def test_a_test_that_needs_the_new_test_file_does_not_fail_the_change(project: Project) -> None:
    has_tests = "self.assertEqual(os.path.exists('more.py'), os.path.exists(f'tests/test_{2}.py'))"
    project.commit({"tests/test_layout.py": write_test(has_tests, "layout", "os")})
    project.change({**FIX, "more.py": "MORE = 1\n"})
    project.run_queue()
    assert project.list_kinds() == ["needs_review"]


def test_a_failed_change_runs_each_check_once_and_confirms_one_failure(project: Project) -> None:
    project.change({**FIX, "app.py": "def total(items):\n    return 0  # FIXME\n"})
    passing, failing = "grep -q total app.py", "! grep FIXME app.py"
    project.run_queue("--test", passing, "--test", failing, status=EXIT_FAILED)
    (verdict,) = project.list_verdicts()
    assert f"`{failing}`" in verdict["failing_tests"]
    assert project.list_test_runs() == ["base", "selected", "own", "rerun", "rerun"]
    assert len(list((project.repo_root / ".git").rglob("own-*/run-test-*.log"))) == 2
    checks = [entry["command"] for entry in project.entries("check.record")]
    assert checks == [TEST, passing, failing]


def test_an_approved_change_of_a_test_is_not_discovered_again(project: Project) -> None:
    project.commit({"tests/test_other.py": write_test("self.assertTrue(app.total)", "other")})
    plus_one = APP.replace("sum(items)", "sum(items) + 1")
    new_check = write_test("self.assertEqual(app.total([1, 2]), 4)")
    first = project.change({"app.py": plus_one, "tests/test_app.py": new_check})
    project.change({"app.py": f"{plus_one}MORE = 1\n"}, "--depends", first)
    project.run_queue("--reviewer", "sh -c 'cat >/dev/null; echo APPROVE'")
    assert project.list_kinds() == ["needs_review", "unverified"]
    runs = project.list_test_runs()
    assert (runs.count("target"), runs.count("rerun")) == (1, 1)
