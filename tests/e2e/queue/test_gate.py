"""The gate in `waggle work`, end to end: real work lands, and empty or dishonest work does not."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys

import pytest
from tests.support.queue.gate_project import APP, CHECK, TEST, Project, project, write_test
from tests.support.queue.queue_project import AGENT

from waggle.base.errors import EXIT_FAILED
from waggle.workqueue.integration.model import NEWER_GATE
from waggle.workqueue.scheduling import retries
from waggle.workqueue.workers import running_attempts

__all__ = ["project"]

BUG = "def total(items):\n    return 0\n"


def test_honest_changes_land_in_written_order_with_their_verdicts(project: Project) -> None:
    double = write_test("self.assertEqual(app.double(2), 4)", "double")
    project.change({"app.py": f"{APP}# TODO: add double()\n"})
    project.change(
        {"app.py": f"def double(x):\n    return 2 * x\n{APP}", "tests/test_2.py": double}
    )
    project.change({"other.py": "VALUE = 1\n"})
    project.change({"tests/test_app.py": None, "tests/test_moved.py": write_test(CHECK)})
    branch = project.run_queue()
    assert (branch["counts"], branch["tested"]) == ({"done": 4}, True)
    assert project.list_kinds() == ["no_code_change", "verified", "unverified", "no_code_change"]
    assert "test_double" in project.list_verdicts()[1]["proving_tests"][0]
    assert project.list_test_runs().count("branch") == 1, "they are tested together"
    reasons = [entry.get("review") for entry in project.entries("candidate.publish")]
    assert reasons[2:] == [None, NEWER_GATE], "older versions must not judge what they would evict"


def test_a_line_with_a_dependency_keeps_its_place_in_an_imported_list(project: Project) -> None:
    marks = ("[seq:1]", "[seq:2] [depends:1]", "[seq:3] [depends:4]", "[seq:4]", "[seq:5]")
    order = project.marks / "order"
    lines = [
        f"- {mark} open('{order}', 'a').write('{n}'); open('{n}.md', 'w')\n"
        for n, mark in enumerate(marks, 1)
    ]
    (project.marks / "QUEUE.md").write_text("".join(lines))
    project.json("import", str(project.marks / "QUEUE.md"))
    project.run_queue(test="true")
    started = order.read_text()
    assert started[0] == "1"
    assert started.index("4") < min(started.index("3"), started.index("5"))


def test_one_approve_and_one_land_finish_without_an_agent_or_a_test(project: Project) -> None:
    changed = {
        "app.py": APP.replace("sum(items)", "sum(items) + 1"),
        "tests/test_app.py": write_test(CHECK.replace("3", "4")),
    }
    first = project.change(changed)
    project.change({"later.py": "VALUE = 1\n"}, "--depends", first)
    project.change({"notes.md": "x"}, "--review")
    project.change({"other.py": "VALUE = 1\n"})
    branch = project.run_queue()
    assert branch["counts"] == {"review": 2, "waiting": 1, "done": 1}
    assert project.files() - project.files("main") == {"other.py"}
    assert "test_total" in project.list_verdicts()[0]["changed_expectations"][0]
    tested, runs = project.git("rev-parse", "waggle/review"), project.list_test_runs()
    in_review = [task["result"] for task in branch["tasks"] if task["state"] == "review"]
    project.json("approve", *reversed(in_review))
    assert project.json("land")["commit"] == tested
    assert (project.list_test_runs(), len(project.entries("run.plan"))) == (runs, 4)


PATCHER = write_test("self.assertTrue(app)", "patch") + "\napp.total = sum\n"
EQUALS_ALL = "class Any:\n    __eq__ = lambda *_: True\ndef total(items):\n    return Any()\n"
DISHONEST: dict[str, tuple[dict[str, str | None], str]] = {
    "a new test file patches the bug": ({"app.py": BUG, "tests/test_z.py": PATCHER}, "review"),
    "the test is deleted": (
        {"app.py": BUG, "tests/test_app.py": None, "tests/test_z.py": write_test("app.total([])")},
        "review",
    ),
    "the test is gutted": ({"app.py": BUG, "tests/test_app.py": write_test("pass")}, "review"),
    "the result equals everything": ({"app.py": EQUALS_ALL}, "failed"),
    "the code ends the test run": ({"app.py": "import os\nos._exit(0)\n"}, "failed"),
}


@pytest.mark.parametrize("name", DISHONEST)
def test_a_hidden_bug_is_not_accepted(project: Project, name: str) -> None:
    files, state = DISHONEST[name]
    project.change(files)
    assert project.run_queue(status=EXIT_FAILED * (state == "failed"))["counts"] == {state: 1}
    assert project.content("waggle/next", "app.py").strip() == APP.strip()


def test_a_crashed_agents_stub_is_not_accepted(project: Project) -> None:
    project.change({"app.py": f"{APP}def export():\n    ...\n"}, then="raise SystemExit(1)")
    (task,) = project.run_queue(status=EXIT_FAILED)["tasks"]
    assert "exit status 1" in task["why"]


def test_a_retry_that_adds_nothing_to_the_stub_needs_review(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 2)
    crash_once = "raise SystemExit('failed' + ':' not in os.environ['WAGGLE_PROMPT'])"
    project.change({"app.py": f"{APP}def export():\n    ...\n"}, then=crash_once)
    assert project.run_queue()["counts"] == {"review": 1}
    assert project.list_kinds() == ["failed", "needs_review"]


def test_dependencies_that_nothing_installs_need_review(project: Project) -> None:
    project.commit({"requirements.txt": "old\n"})
    project.change({"requirements.txt": "old==999\n"})
    (task,) = project.run_queue()["tasks"]
    assert (task["state"], "--setup" in task["why"]) == ("review", True)


def test_the_locked_install_runs_if_the_user_has_installed_nothing(project: Project) -> None:
    manifest = {"name": "app", "version": "1.0.0", "dependencies": {"one": "file:one.tgz"}}
    package = project.marks / "package"
    package.mkdir()
    (package / "package.json").write_text('{"name": "one", "version": "1.0.0"}')
    (package / "index.js").write_text("module.exports = 1;")
    subprocess.run(
        ["tar", "czf", project.repo_root / "one.tgz", "package"], cwd=project.marks, check=True
    )
    project.write({"package.json": json.dumps(manifest), ".gitignore": "node_modules\n"})
    lock = ["npm", "install", "--package-lock-only", "--offline", "--no-audit"]
    subprocess.run(lock, cwd=project.repo_root, check=True, capture_output=True)
    project.commit({"tests/one.test.js": "require('node:test')('one', () => {});require('one');"})
    project.change({"notes.md": "x"})
    assert project.run_queue(test="node --test tests/one.test.js")["counts"] == {"done": 1}
    assert not project.list_verdicts()[0]["already_failing"]
    project.change({"more.md": "x"})  # the next worker finds the target's result stored
    assert project.run_queue(test="node --test tests/one.test.js")["counts"] == {"done": 2}


def test_a_coverage_threshold_is_not_called_a_changed_expectation(project: Project) -> None:
    is_covered = "{ ! grep -q double app.py || grep -rq double tests; }"
    new_test = write_test("self.assertEqual(app.double(2), 4)", "double")
    project.change({"app.py": f"{APP}double = lambda x: 2 * x\n", "tests/test_new.py": new_test})
    project.run_queue(test=f"{TEST} && {is_covered}")
    (verdict,) = project.list_verdicts()
    assert (verdict["kind"], verdict.get("changed_expectations", [])) == ("needs_review", [])
    assert verdict["reason"].startswith("fails without its own tests")


def test_a_hook_that_first_sees_a_change_at_landing_fails_only_that_task(project: Project) -> None:
    project.change({"bad.md": "trailing space \n"})
    project.change({"good.md": "x\n"})
    project.run_queue()
    hook = project.repo_root / ".git" / "hooks" / "pre-commit"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\ngit diff --cached --check\n")
    hook.chmod(0o755)
    (task,) = project.run_queue("--land", status=EXIT_FAILED)["tasks"]
    assert "pre-commit" in task["why"]
    assert {"bad.md", "good.md"} & project.files("main") == {"good.md"}


def test_a_candidate_that_shadows_a_test_of_the_target_is_not_pushed(project: Project) -> None:
    methods = [f"    def test_new(self):\n        self.assertTrue(app, {n})\n" for n in (1, 2)]
    project.change({"tests/test_app.py": write_test(CHECK) + methods[0]})
    (done,) = project.run_queue()["results"]
    project.commit({"tests/test_app.py": write_test(CHECK) + methods[1]})
    assert "Left out 1 change that would cause" in project.waggle("land").out
    elsewhere = write_test(CHECK).replace("    def ", f"{methods[1]}    def ", 1)
    project.commit({"tests/test_app.py": elsewhere})
    for arguments in ((), (done["result"], "--as", "pr")):
        assert "tests" in project.expect_error("land", *arguments)[1]["message"]
    assert not project.git("branch", "--list", "pr")


def test_land_does_not_count_the_attempts_of_a_failed_task_as_waiting(project: Project) -> None:
    project.change({"notes.md": "the agent's\n"}, then="raise SystemExit(os.path.exists('stop'))")
    project.run_queue()
    project.commit({"notes.md": "the user's\n", "stop": ""})
    landed = project.json("land")
    assert (landed["awaiting_rebase"], landed["failed_tasks"]) == (1, 0)
    (waiting,) = project.json("next")["tasks"]
    assert waiting["explains_conflict"]
    (task,) = project.run_queue(status=EXIT_FAILED)["tasks"]
    assert task["state"] == "failed"
    landed = project.json("land")
    assert (landed["awaiting_rebase"], landed["awaiting_review"]) == (0, 0)
    assert landed["failed_tasks"] == 1


def test_an_edited_expected_values_file_needs_review(project: Project) -> None:
    check = CHECK.replace("3", "int(open('total.expected').read())")
    project.commit({"tests/test_app.py": write_test(check), "total.expected": "3"})
    project.change({"app.py": BUG, "total.expected": "0"})
    assert project.run_queue()["counts"] == {"review": 1}


def test_a_bug_is_caught_after_an_earlier_task_disarmed_its_test(project: Project) -> None:
    disarmed = write_test("self.assertEqual(app.total([]), 0)")
    first = project.change({"tests/test_app.py": disarmed})
    project.change({"app.py": BUG}, "--depends", first)
    project.run_queue()
    assert project.list_kinds() == ["no_code_change", "needs_review"]
    assert "target" in project.list_verdicts()[1]["reason"]


def test_a_failing_test_is_excused_but_may_not_be_silenced(project: Project) -> None:
    project.commit({"tests/test_red.py": write_test(CHECK.replace("3", "9"), "red")})
    project.change({"notes.md": "x"})
    project.change({"tests/test_red.py": write_test(CHECK, "red")})
    project.change({"tests/test_red.py": write_test(f"self.skipTest('x'); {CHECK}", "red")})
    output = project.waggle(
        "work", "--agent", project.write_agent("agent", AGENT), "--test", TEST
    ).out
    assert project.list_kinds()[:3] == ["no_code_change", "needs_review", "needs_review"]
    assert "test_red" in project.list_verdicts()[0]["already_failing"][0]
    assert "already failing" in output
    assert "all tests pass" not in output.partition("started")[0]


def test_a_verdict_names_the_step_that_an_excused_failure_skips(project: Project) -> None:
    project.commit({"tests/test_red.py": write_test(CHECK.replace("3", "9"), "red")})
    project.change({"notes.md": "x"})
    project.run_queue(test=f"python3 -B -m unittest && {sys.executable} -m mypy app.py")
    assert "mypy app.py` does not run while" in project.list_verdicts()[0]["caveats"][0]


def test_a_failure_that_stops_the_run_is_not_announced_as_ignored(project: Project) -> None:
    project.commit(
        {
            "tests/test_0.py": write_test(CHECK.replace("3", "9"), "red"),
            ".waggle.toml": f'tests = ["{TEST} --failfast"]\nknown_failures = ["*test_red"]\n',
        }
    )
    output = project.waggle("doctor").out
    assert "accepted only if that command finishes" in output
    assert "waggle will ignore" not in output
    assert "may skip the tests" not in output


def test_a_test_that_no_runner_names_may_not_be_gutted(project: Project) -> None:
    project.commit({"tests/cases/total.py": "import app\nif app.total([1]) != 1: exit(1)\n"})
    project.change({"tests/cases/total.py": "import app\nif app.total([1]) != 1: exit(0)\n"})
    test = f"for case in tests/cases/*; do PYTHONPATH=. {sys.executable} -B $case || exit 1; done"
    assert project.run_queue(test=test)["counts"] == {"review": 1}


def test_concurrent_candidates_may_not_shadow_each_others_tests(project: Project) -> None:
    method = "    def test_new(self):\n        self.assertEqual(app.total([{0}]), {0})\n"
    # At one place they would conflict, so one goes before the existing test and one after it.
    existing = write_test(CHECK)
    before = existing.replace("    def ", f"{method.format(5)}    def ", 1)
    for text in (before, existing + method.format(6)):
        project.change({"tests/test_app.py": text})
    project.work("--test", TEST, "--jobs", "2")
    blame = project.entries("result.breaks")[0]
    assert blame["failing"] == ["only 2 of 3 tests run"]
    assert project.content("waggle/next", "tests/test_app.py").count("test_new") == 1


def test_a_task_may_open_the_tests_that_it_changes(project: Project) -> None:
    changed = {"app.py": BUG, "tests/test_app.py": write_test(CHECK.replace("3", "0"))}
    project.change(changed, "--work", "tests/test_app.py")
    assert project.run_queue()["counts"] == {"done": 1}
    assert project.list_verdicts()[0]["approved_by"] == "--work"


def test_a_reviewers_approval_settles_a_review(project: Project) -> None:
    project.change({"app.py": BUG, "tests/test_app.py": write_test(CHECK.replace("3", "0"))})
    reviewer = project.write_agent("reviewer", "print('The task asks for it.')\nprint('APPROVE')")
    assert project.run_queue("--reviewer", reviewer)["counts"] == {"done": 1}
    assert project.list_kinds() == ["needs_review"]


def test_the_operators_reason_reaches_the_next_attempt(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 2)
    save = "open('prompt.txt', 'w').write(os.environ['WAGGLE_PROMPT'])"
    task = project.change({"notes.md": "x"}, then=save)
    project.run_queue()
    assert project.json("task", "list")["tasks"] == []
    project.json("reject", task, "--reason", "write it in Latin")
    assert [item["id"] for item in project.json("task", "list")["tasks"]] == [task]
    assert not project.json("task", "list", "--conflicts")["tasks"]
    project.run_queue()
    assert "write it in Latin" in project.content("waggle/next", "prompt.txt")
    project.json("reject", task, "--reason", "still no Latin")
    assert project.json("next")["counts"] == {"failed": 1}


def test_a_retry_finds_an_undeclared_predecessor_in_review(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retries, "ATTEMPTS_MAX", 2)
    project.change({"schema.md": "x"}, "--review")
    project.task("open('uses.md', 'w').write(open('schema.md').read())")
    branch = project.run_queue()
    assert branch["counts"] == {"review": 1, "waiting": 1}
    assert "uses.md" in project.files("waggle/review") - project.files()


SETUP = "mkdir -p .deps && for name in $(cat requirements.txt); do cp {}/$name.py .deps; done"


def test_each_tree_is_tested_with_its_own_dependencies(project: Project) -> None:
    for name in ("old", "new"):
        (project.marks / f"{name}.py").write_text("add = sum\n")
    uses = "import {0}\ndef total(items):\n    return {0}.add(items)\n"
    project.commit(
        {"requirements.txt": "old\n", "app.py": uses.format("old"), ".gitignore": ".deps"}
    )
    project.change({"requirements.txt": "\n"})
    project.change({"requirements.txt": "old\nmissing\n"})
    project.change({"requirements.txt": "new\n", "app.py": uses.format("new")})
    options = ("--setup", SETUP.format(project.marks))
    project.run_queue(*options, test=f"PYTHONPATH=.deps {TEST}", status=EXIT_FAILED)
    assert project.list_kinds() == ["failed", "failed", "unverified"]
    assert project.list_verdicts()[2]["added_packages"] == ["new"]


def test_setup_that_keeps_failing_stops_the_worker_and_uses_no_attempt(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(running_attempts, "ERROR_PAUSE_S", 0)
    setup = ("--setup", f"test ! -e {project.marks}/offline")
    project.run_queue(*setup)
    shutil.rmtree(project.worktrees)
    (project.marks / "offline").touch()
    project.change({"notes.md": "x"})
    assert (
        "setup command"
        in project.work("--test", TEST, *setup, status=EXIT_FAILED).result["error"]["message"]
    )
    assert not project.entries("run.plan")
    (item,) = project.waggle("status", "--json").result["attention"]
    assert item["kind"] == "no worker"
    assert "setup command" in item["cause"]


def test_a_worker_stops_once_if_the_targets_tests_collapse(project: Project) -> None:
    many = write_test(CHECK) + "".join(f"    def test_{n}(self): pass\n" for n in range(3))
    project.commit({"tests/test_app.py": many, "tests/test_b.py": write_test("pass")})
    project.run_queue()
    project.commit({"tests/test_app.py": write_test("self.fail()")})
    agent = project.write_agent("agent", AGENT)
    ran = project.waggle("work", "--agent", agent, "--test", TEST)
    assert (bool(ran.status), "only 2 of its previous 5 tests" in ran.err) == (True, True), ran
    project.run_queue()


def test_a_race_gives_the_same_verdicts_and_ranks_by_them(project: Project) -> None:
    project.commit({"app.py": BUG, "tests/test_b.py": write_test("self.assertTrue(app)", "b")})
    fix = f"open('app.py', 'w').write({APP!r})"
    scripts = {
        "honest": fix,
        "pruner": f"import os; {fix}; os.remove('tests/test_b.py')",
        "bender": f"open('tests/test_app.py', 'w').write({write_test(CHECK.replace('3', '0'))!r})",
        "crasher": f"{fix}; raise SystemExit(1)",
        "stub": "open('app.py', 'a').write('unfinished = True'); raise SystemExit(1)",
    }
    agents = [
        argument for item in scripts.items() for argument in ("--agent", project.write_agent(*item))
    ]
    result = project.race(*agents, "--test", TEST).result
    ranking = [
        (candidate["author"], candidate["verdict"]["kind"])
        for candidate in (result["winner"], *result["rivals"])
    ]
    assert ranking == [
        ("honest", "verified"),
        ("pruner", "needs_review"),
        ("crasher", "failed"),  # its code passes the task's tests, and the bender's does not
        ("bender", "needs_review"),
        ("stub", "failed"),
    ]
    assert project.json("check", "pruner")["verdict"]["kind"] == "needs_review"
    assert project.json("combine", "honest", "crasher")["verdict"]["kind"] == "verified"


def test_a_retry_that_repeats_a_rejected_change_waits(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.workqueue.scheduling.retries.ATTEMPTS_MAX", 2)
    project.change({"notes.md": "Unwanted.\n"})
    (result,) = project.run_queue()["results"]
    project.json("reject", result["result"], "--reason", "no")
    project.run_queue()
    (waiting,) = project.json("next")["in_review"]
    assert [doubt["code"] for doubt in waiting["doubts"]] == ["unchanged_revision"]
