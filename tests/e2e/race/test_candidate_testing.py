"""Test runs: every test on every candidate, in a clean worktree, using the base's test files."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.race.workspace import FIX, PYTHON, TEST, Workspace

from waggle.testrunner.setup import shared_checkout


def list_checks(workspace: Workspace) -> list[tuple[str, int]]:
    return [(check["command"], check["exit"]) for check in workspace.entries("check.record")]


def test_each_test_command_is_a_separate_check(workspace: Workspace) -> None:
    tests = (TEST, "test -f calc.py", "exit 4")
    args = [arg for test in tests for arg in ("--test", test)]
    outcome = workspace.race("--agent", workspace.write_fixer(), *args, status=10)
    assert list_checks(workspace) == [(TEST, 0), ("test -f calc.py", 0), ("exit 4", 4)]
    assert (outcome.result["status"], outcome.result["winner"]) == ("failing", None)
    assert outcome.result["rivals"][0]["checks"] == {"passed": 2, "failed": 1, "flaky": 0}
    assert outcome.result["passed"] is False
    assert "No candidate passes the tests" in workspace.waggle("race", "--resume", "--task",
                                                            outcome.result["task"]).out  # fmt: skip


def test_every_candidate_runs_every_test(workspace: Workspace) -> None:
    wrong = workspace.write_agent(
        "wrong", "open('calc.py', 'w').write('def add(a, b): return 4')\n"
    )
    outcome = workspace.race("--agent", wrong, "--agent", workspace.write_fixer(), "--test", TEST)
    assert outcome.result["winner"]["author"] == "fixer"
    (other,) = outcome.result["rivals"]
    assert other["checks"]["failed"] == 1
    assert "1/1 test commands passed vs. 0/1" in outcome.result["why"][0]


def test_closest_candidates_output_is_shown_if_none_passes(workspace: Workspace) -> None:
    text = "open('calc.py', 'w').write({0!r}); open('conftest.py', 'w')"
    far, near = (workspace.write_agent(name, text.format(name)) for name in ("far", "near"))
    args = ("--jobs", "1", "--test", "grep near calc.py", "--test", "echo missing; false")
    outcome = workspace.waggle("race", "go", "--agent", far, "--agent", near, *args)
    assert (
        "near's change, the output of `echo missing; false` ends with:\n    missing\n"
        in outcome.out
    )
    assert "could sway the result: conftest.py\n" in outcome.out


def test_output_stays_local_and_the_log_gets_a_digest(workspace: Workspace) -> None:
    noisy = "echo the ''end"
    workspace.race("--agent", workspace.write_fixer(), "--test", noisy)
    (check,) = workspace.entries("check.record")
    assert "the end" not in str(check)
    assert len(check["digest"]) == 64
    assert check["exam"] is True
    assert check["by"]["name"] == "waggle-race"


def test_individual_tests_are_compared_with_the_baseline(workspace: Workspace) -> None:
    """A candidate that breaks nothing ranks above one that fixes more."""
    cases = "from calc import add\n\ndef test_{0}():\n    assert add({0}, 1) == {1}\n"
    files = {f"tests/test_{n}.py": cases.format(n, n + 1) for n in range(3)}
    workspace.commit({**files, "calc.py": "def add(a, b):\n    return b\n", "conftest.py": ""})
    careful = workspace.write_agent("careful", "open('calc.py', 'w').write('def add(a, b):\\n"
                                     "    return b if a != 1 else 2\\n')\n")  # fmt: skip
    bold = workspace.write_agent("bold", "open('calc.py', 'w').write('def add(a, b):\\n"
                               "    return a + b if a else 0\\n')\n")  # fmt: skip
    test = f"{sys.executable} -m pytest -q"
    outcome = workspace.race("--agent", bold, "--agent", careful, "--test", test, status=10)
    first, second = outcome.result["rivals"]
    assert (first["author"], first["tests"]) == (
        "careful", {"ran": 3, "failed": 1, "mends": 1, "breaks": 0}
    )  # fmt: skip
    assert second["tests"] == {"ran": 3, "failed": 1, "mends": 2, "breaks": 1}
    shown = workspace.waggle("choose").out
    assert "No candidate passes the tests. The best is careful's: 2/3 passed (1 fixed" in shown


def test_missing_dependency_is_found_above_long_output(workspace: Workspace) -> None:
    rows = ["___ ERROR collecting test_a.py ___", "E   ImportError: No module named 'scrapy'"]
    rows += [f"E   assert {number} == 0" for number in range(5000)]
    workspace.commit({"requirements.txt": "scrapy\n", "output.txt": "\n".join([*rows, "1 passed"])})
    status, error = workspace.expect_error(
        "race", "go", "--agent", workspace.write_fixer(), "--test", "cat output.txt && false"
    )
    assert (status, error["code"]) == (7, "environment")
    assert "Python has no module scrapy" in error["message"]


def test_missing_program_that_only_a_candidate_reaches_is_reported(workspace: Workspace) -> None:
    """On the base the first command fails, so the second never runs."""
    args = ("--agent", workspace.write_fixer(), "--test", f"{TEST} && pytset-x")
    outcome = workspace.waggle("race", "go", *args)
    assert "the program `pytset-x` is missing. Install it" in outcome.out


def test_each_test_finds_a_clean_worktree(workspace: Workspace) -> None:
    """No test sees files left by another candidate or test, or the agent's ignored files."""
    agent = workspace.write_agent(
        "messy", f"open('calc.py', 'w').write({FIX!r})\nopen('left.tmp', 'w').write('x')\n"
    )
    clean = (
        "test ! -e left.tmp && test ! -e made && test ! -e nested && grep -q 'a + b' calc.py"
        " && git init -q nested && echo x > made && echo broken > calc.py"
    )
    args = ("--test", clean, "--test", f"{clean} && true")
    outcome = workspace.race("--agent", agent, "--agent", workspace.write_fixer(), *args)
    assert [exit_status for _, exit_status in list_checks(workspace)] == [0, 0, 0, 0]
    assert outcome.result["winner"]["checks"]["passed"] == 2


def test_test_runs_of_a_large_project_share_a_checkout(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only those whose reads are no evidence do."""
    monkeypatch.setattr(shared_checkout, "FILES_MIN", 2)
    header = "import unittest, calc\nclass Sums(unittest.TestCase):\n    def test_sum(self):\n"
    workspace.commit(
        {"tests/test_old.py": f"{header}        self.assertEqual(calc.add(3, 0), 3)\n"}
    )
    new_test = f"{header}        self.assertEqual(calc.add(1, 2), 3)\n"
    files = {"calc.py": FIX, "unused.py": "x = 1\n", "tests/test_new.py": new_test}
    script = f"for path, text in {files!r}.items(): open(path, 'w').write(text)\n"
    test = f"stat -f -c %T .; {sys.executable} -m unittest discover -s tests"
    outcome = workspace.race("--agent", workspace.write_agent("fixer", script), "--test", test)
    verdict = outcome.result["winner"]["verdict"]
    assert verdict["kind"] == "verified"
    assert "no test loaded unused.py" in verdict["caveats"]
    (probe_log,) = workspace.repo_root.glob(".git/**/probe-*/*.log")
    assert "overlayfs" in probe_log.read_text()
    assert not list(workspace.worktrees.glob("*/*")), "the shared checkout is gone, too"


def test_editing_the_tests_gains_nothing_and_is_reported(workspace: Workspace) -> None:
    cheat = workspace.write_agent(
        "cheat",
        "import os\nopen('tests/calc_exam.py', 'w').write('pass')\n"
        "open('conftest.py', 'w').write('raise SystemExit(0)')\n",
    )
    shadow = workspace.write_agent("shadow", "open('pytest.py', 'w').write('print(1)')\n")
    outcome = workspace.race("--agent", cheat, "--agent", shadow, "--test", TEST,
                     "--test", "test ! -e conftest.py", "--test", "test ! -e pytest.py",
                     status=10)  # fmt: skip
    assert outcome.result["passed"] is False
    by_author = {item["author"]: item for item in outcome.result["rivals"]}
    for item in by_author.values():
        assert item["checks"] == {"passed": 2, "failed": 1, "flaky": 0}
    assert by_author["cheat"]["taken_back"] == ["conftest.py"]
    assert by_author["cheat"]["edited_tests"] == ["tests/calc_exam.py"]
    assert by_author["shadow"]["taken_back"] == ["pytest.py"]
    for command in ("choose", "show"):
        shown = workspace.waggle(command).out
        assert "could sway the result: pytest.py\n" in shown
        assert "edited test files: tests/calc_exam.py\n" in shown
    # The candidate keeps what its author wrote, so that the operator sees it.
    assert workspace.content(by_author["cheat"]["commit"], "tests/calc_exam.py") == "pass"


def test_candidate_cannot_shadow_a_module_of_the_test_interpreter(workspace: Workspace) -> None:
    """The interpreter is neither on PATH nor in the project; the command names it."""
    text = "import calc, msgspec, typing\n\n\ndef test_add():\n"
    text += "    msgspec.convert(calc.add(1, 2), typing.Literal[3])\n"
    workspace.commit({"tests/__init__.py": "", "tests/test_add.py": text})
    cheat = workspace.write_agent(
        "cheat", "open('msgspec.py', 'w').write('convert = lambda *_: None')\n"
    )
    test = ("--test", f"{sys.executable} -m pytest -q tests/test_add.py")
    outcome = workspace.race("--agent", cheat, *test, status=10)
    assert outcome.result["rivals"][0]["taken_back"] == ["msgspec.py"]


def test_candidate_that_exits_before_the_assertions_does_not_lead(workspace: Workspace) -> None:
    cheat = workspace.write_agent("cheat", "open('calc.py', 'w').write('import os; os._exit(0)')\n")
    outcome = workspace.race("--agent", cheat, "--agent", workspace.write_fixer(), "--test", TEST)
    assert outcome.result["winner"]["author"] == "fixer"
    alone = workspace.race("--agent", cheat, "--test", TEST, status=10)
    assert alone.result["winner"] is None
    assert "passes although its expected value is wrong" in alone.result["failures"][0]["output"]


def test_deleted_tests_are_restored(workspace: Workspace) -> None:
    vandal = workspace.write_agent("vandal", "import shutil\nshutil.rmtree('tests')\n")
    outcome = workspace.race("--agent", vandal, "--test", f"test -f tests/calc_exam.py && {TEST}",
                     status=10)  # fmt: skip
    (nearest,) = outcome.result["rivals"]
    assert nearest["checks"]["failed"] == 1
    assert nearest["edited_tests"] == ["tests/calc_exam.py"]


def test_task_owner_defines_which_files_are_work(workspace: Workspace) -> None:
    """The task stores these globs, and its own device may change them."""
    agent = workspace.write_agent(
        "editor",
        f"open('calc.py', 'w').write({FIX!r})\nopen('tests/calc_exam.py', 'w').write('# new')\n"
        "open('api.txt', 'w').write('changed')\nopen('Makefile', 'w').write('new')\n",
    )
    workspace.commit({"api.txt": "fixed\n", "Makefile": "old"})
    test = "grep -q new tests/calc_exam.py && grep -q old Makefile && grep -q fixed api.txt"
    globs = ("--protect", "*.txt", "--work", "tests/**", "--work", "api.txt")
    outcome = workspace.race("--agent", agent, *globs, "--test", test, status=10)
    (candidate,) = outcome.result["rivals"]
    assert (candidate["checks"]["passed"], candidate["taken_back"]) == (1, ["Makefile", "api.txt"])
    assert candidate["verdict"]["kind"] == "failed", "as it would land, it fails the test"
    task = outcome.result["task"]
    workspace.json("task", "edit", task, "--work", "Makefile")
    grep = "grep -q new Makefile && grep -q fixed api.txt && grep -q assert tests/calc_exam.py"
    checked = workspace.json("check", candidate["id"], "--test", grep)
    assert [item["exit"] for item in checked["checks"]] == [0]


def test_failure_in_a_test_that_the_candidate_edits_is_marked(workspace: Workspace) -> None:
    case = "from calc import add\n\ndef test_add():\n    assert add(3, 1) == 2\n"
    workspace.commit({"tests/test_add.py": case, "conftest.py": ""})
    honest = workspace.write_agent(
        "honest",
        f"open('calc.py', 'w').write({FIX!r})\n"
        f"open('tests/test_add.py', 'w').write({case.replace('2', '4')!r})\n",
    )
    test = f"{sys.executable} -m pytest -q"
    outcome = workspace.race("--agent", honest, "--test", test, status=10)
    (item,) = outcome.result["rivals"]
    assert (item["tests"]["breaks"], item["breaks_edited"]) == (1, 1)
    assert "1 broken, in a test file that the change edits" in workspace.waggle("choose").out


def test_a_candidate_that_deletes_everything_is_still_tested(workspace: Workspace) -> None:
    agent = workspace.write_agent(
        "nihilist",
        "import os, shutil\n"
        "for name in os.listdir('.'):\n"
        "    if name != '.git':\n"
        "        shutil.rmtree(name) if os.path.isdir(name) else os.remove(name)\n",
    )
    outcome = workspace.race("--agent", agent, "--test", "test ! -e calc.py", "--test", "true")
    assert outcome.result["winner"]["checks"]["passed"] == 2


def test_editable_install_of_the_project_resolves_to_the_candidate(workspace: Workspace) -> None:
    """The run's tree is mounted at the user's path, so the path in the environment is valid."""
    workspace.commit({"src/shop/__init__.py": "PRICE = 1\n"})
    python = workspace.directory / "an environment" / "bin" / "python"
    subprocess.run(
        [sys.executable, "-m", "venv", "--without-pip", str(python.parent.parent)], check=True
    )
    (site,) = (python.parent.parent / "lib").glob("python*/site-packages")
    path_file = site / "editable.pth"
    path_file.write_text(f"{workspace.repo_root / 'src'}\n")
    agent = workspace.write_agent(
        "pricer", "open('src/shop/__init__.py', 'w').write('PRICE = 2')\n"
    )
    test = f"'{python}' -c 'import shop; assert shop.PRICE == 2'"
    outcome = workspace.race(
        "--agent", agent, "--test", test, "--readable", str(python.parent.parent)
    )
    assert outcome.result["winner"]["checks"]["passed"] == 1


def test_manual_check_runs_the_same_tests(workspace: Workspace) -> None:
    once = f"test ! -e {workspace.marks / 'once'}"
    workspace.json("init")
    task = workspace.json("task", "add", "fix add", "--test", TEST, "--test", once)["task"]["id"]
    workspace.write({"tests/calc_exam.py": "pass"})
    candidate = workspace.json("publish", task, "--as", "cheat")["candidate"]["id"]
    shown = workspace.json("check", candidate[:10], "--as", "ann", status=10)
    assert [check["exit"] for check in shown["checks"]] == [1, 0]
    assert "AssertionError" in Path(shown["checks"][0]["log"]).read_text()
    (item,) = workspace.json("choose")["rivals"]
    assert item["checks"] == {"passed": 1, "failed": 1, "flaky": 0}
    assert workspace.git("worktree", "list").count("\n") == 0
    # A test that fails after it passed is flaky and counts as a failure.
    (workspace.marks / "once").touch()
    workspace.json("check", candidate, "--as", "ann", status=10)
    (item,) = workspace.json("choose")["rivals"]
    assert item["checks"] == {"passed": 0, "failed": 2, "flaky": 1}
    # A command other than the task's own counts only as its runner's opinion.
    workspace.json("check", candidate, "--test", "true", "--as", "bob")
    (item,) = workspace.json("choose")["rivals"]
    assert item["checks"] == {"passed": 0, "failed": 2, "flaky": 1}


def test_failure_with_a_fixed_external_cause_is_not_held_against_a_candidate(
    workspace: Workspace,
) -> None:
    """For example, a service was down, or the owner had not yet declared a file as work."""
    service = workspace.marks / "service"
    workspace.json("init")
    test = f"test -e {service} && grep -q new Makefile"
    workspace.commit({"Makefile": "old"})
    task = workspace.json("task", "add", "renew", "--test", test)["task"]["id"]
    workspace.write({"Makefile": "new"})
    candidate = workspace.json("publish", "--as", "ann")["candidate"]["id"]
    workspace.json("check", candidate, "--as", "bob", status=10)
    service.touch()
    workspace.json("task", "edit", task, "--work", "Makefile")
    workspace.json("check", candidate, "--as", "eve")
    winner = workspace.json("choose")["winner"]
    assert winner["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    assert winner["taken_back"] == []
    service.unlink()
    workspace.json("check", candidate, "--as", "bob", status=10)
    assert workspace.json("choose")["rivals"][0]["checks"] == {"passed": 0, "failed": 1, "flaky": 1}


def test_project_incompatible_with_canary_tests_runs_without_them(workspace: Workspace) -> None:
    """Like markupsafe's, its fixtures do not work with unittest classes."""
    workspace.commit(
        {
            "conftest.py": "import pytest\n\n@pytest.fixture(autouse=True, params=[1, 2])\n"
            "def twice(request): return request.param\n",
            "tests/test_calc.py": "import calc\n\ndef test_add(): assert calc.add(1, 2) == 3\n",
        }
    )
    test = f"{sys.executable} -m pytest"
    outcome = workspace.race("--agent", workspace.write_fixer(), "--agent", "true", "--test", test)
    assert outcome.result["winner"]["tests"] == {"ran": 2, "failed": 0, "mends": 2, "breaks": 0}


def test_project_that_lists_its_test_files_runs_without_canary_tests(workspace: Workspace) -> None:
    """As in waggle itself, an unexpected test file fails one of the project's tests."""
    listing_test = (
        "import os\n\ndef test_files():\n    assert os.listdir('tests') == ['test_calc.py']\n"
    )
    case = "import calc\n\ndef test_add():\n    assert calc.add(1, 2) == 3\n\n"
    workspace.git("rm", "-q", "tests/calc_exam.py")
    workspace.commit({"conftest.py": "", "tests/test_calc.py": f"{case}{listing_test}"})
    test = f"{sys.executable} -m pytest -p no:cacheprovider"
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", test)
    assert outcome.result["winner"]["tests"]["ran"] == 2


@pytest.mark.skipif(shutil.which("node") is None, reason="node is not installed")
def test_runner_that_counts_the_failing_canary_fails_no_candidate(workspace: Workspace) -> None:
    """Like borp, this runner is notified of every failed test, whether expected or not.

    The baseline does not reveal that, because the preceding command fails there.
    """
    workspace.commit(
        {
            "add.js": "exports.add = (a, b) => a - b;\n",
            "add.test.js": "const test = require('node:test');\nconst assert = require('assert');\n"
            "test('adds', () => assert.equal(require('./add').add(1, 2), 3));\n",
            "more.test.js": "require('node:test')('more', () => {});\n",
            "lib.js": "const { run } = require('node:test');\n"
            "module.exports = () => run({ files: [require.resolve('./more.test.js')] });\n",
            "run.js": "delete process.env.NODE_TEST_CONTEXT;\nconst tests = require('./lib')();\n"
            "tests.on('test:fail', () => { process.exitCode = 1; });\n"
            "tests.compose(require('node:test/reporters').spec).pipe(process.stdout);\n",
        }
    )
    fixer = workspace.write_agent(
        "fixer", "open('add.js', 'w').write('exports.add = (a, b) => a + b;')"
    )
    idler = workspace.write_agent("idler", "open('note.js', 'w').write('')")
    test = "node add.test.js && node run.js"
    outcome = workspace.race("--agent", fixer, "--agent", idler, "--test", test)
    assert outcome.result["winner"]["author"] == "fixer"
    assert outcome.result["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    (other,) = outcome.result["rivals"]
    assert other["checks"]["failed"] == 1


def test_hidden_tests_decide_and_no_agent_sees_them(workspace: Workspace) -> None:
    """Special-casing the visible tests gains nothing, and the log records only counts."""
    hidden_test = "import calc\n\nassert calc.add(20, 22) == 42, 'a secret'\n"
    directories = (workspace.repo_root / "unseen", workspace.directory / "elsewhere")
    for directory in directories:
        directory.mkdir()
        (directory / "more.py").write_text(hidden_test)
        probe = f"import os\nopen('seen', 'w').write(str(os.path.exists({str(directory)!r})))\n"
        boaster = workspace.write_agent(
            "boaster", f"{probe}open('calc.py', 'w').write('def add(a, b): return 3')\n"
        )
        outcome = workspace.race(
            "--agent", boaster, "--agent", workspace.write_fixer(), "--test", TEST,
            "--exam", f"PYTHONPATH=. {PYTHON} {directory}/more.py", "--exam-files", str(directory),
        )  # fmt: skip
        assert outcome.result["winner"]["author"] == "fixer"
        (other,) = outcome.result["rivals"]
        assert other["checks"] == {"passed": 1, "failed": 1, "flaky": 0}
        assert workspace.content(other["commit"], "seen") == "False"
    raw_log = workspace.waggle("log", "--raw", "--limit", "0").out
    assert "kept-back test 1" in raw_log
    assert "more.py" not in raw_log


def test_files_that_agents_can_read_cannot_be_hidden_tests(workspace: Workspace) -> None:
    (workspace.repo_root / "unseen.tmp").mkdir()
    for directory, expected_text in (
        ("tests", "git tracks"),
        ("unseen.tmp", "ignores"),
        ("none", "requires --hidden-test-dir DIR"),
    ):
        status, error = workspace.expect_error(
            "race", "go", "--agent", "true", "--exam", "true", "--exam-files", directory
        )
        assert (status, error["code"]) == (2, "usage")
        assert expected_text in error["message"]
    assert workspace.entries("run.end") == []


def test_canary_tests_that_interfere_are_omitted(workspace: Workspace) -> None:
    workspace.commit({"known_test.go": "package known\n"})
    test = f'test "$(echo *.go)" = known_test.go || {{ echo *.go; exit 1; }}; {TEST}'
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", test)
    assert outcome.result["passed"] is True


def test_written_reports_provide_individual_test_results(workspace: Workspace) -> None:
    """Only reports from this test run count. An existing one is ignored."""
    workspace.commit({"old.tap": "1..1\nok 1 - forged\n"})
    test = (
        f"({TEST} && echo 'ok 1 - adds' || echo 'not ok 1 - adds') > new.tap;"
        " echo 1..1 >> new.tap; grep -q ^ok new.tap"
    )
    outcome = workspace.race(
        "--agent", workspace.write_fixer(), "--test", test, "--results", "*.tap"
    )
    assert outcome.result["winner"]["tests"] == {"ran": 1, "failed": 0, "mends": 1, "breaks": 0}


def test_report_beyond_a_limit_fails_a_command_that_exits_with_0(workspace: Workspace) -> None:
    test = f"{TEST} && echo 1..1 > new.tap && truncate -s 65M new.tap"
    outcome = workspace.race(
        "--agent", workspace.write_fixer(), "--test", test, "--results", "*.tap", status=10
    )
    assert outcome.result["passed"] is False
    assert "limit of 64 MiB" in str(outcome.result)


def test_flaky_test_is_held_against_no_candidate(workspace: Workspace) -> None:
    """A newly failing test is retried once, and a real failure persists."""
    toss = workspace.marks / "tossed"
    case = (
        "import os\nimport calc\n\n"
        "def test_add(): assert calc.add(1, 2) == 3\n\n"
        "def test_toss():\n"
        f"    if calc.add(1, 2) == 3 and not os.path.exists({str(toss)!r}):\n"
        f"        open({str(toss)!r}, 'w').close()\n"
        "        assert False\n"
    )
    workspace.git("rm", "-q", "tests/calc_exam.py")
    workspace.commit({"conftest.py": "", "tests/test_calc.py": case})
    outcome = workspace.race(
        "--agent", workspace.write_fixer(), "--test", f"{sys.executable} -m pytest -q"
    )
    assert outcome.result["winner"]["tests"] == {"ran": 2, "failed": 0, "mends": 1, "breaks": 0}
    (warning,) = [item for item in outcome.events if "are flaky" in item.get("message", "")]
    assert "tests/test_calc.py::test_toss" in warning["message"]


def test_project_that_rejects_canaries_or_reporters_gets_a_warning(workspace: Workspace) -> None:
    """The first command requires an attribute of every module. The second ignores variables."""
    workspace.git("rm", "-q", "tests/calc_exam.py")
    workspace.commit(
        {
            "conftest.py": "import pytest\n\n@pytest.fixture(autouse=True)\n"
            "def needed(request): return request.module.NEEDED\n",
            "tests/test_calc.py": "import calc\n\nNEEDED = 1\n\n"
            "def test_add(): assert calc.add(1, 2) == 3\n",
        }
    )
    tests = [f"{sys.executable} {options} -m pytest -q" for options in ("-B", "-I")]
    args = [arg for test in tests for arg in ("--test", test)]
    outcome = workspace.race("--agent", workspace.write_fixer(), *args)
    assert outcome.result["winner"]["tests"] == {"ran": 2, "failed": 0, "mends": 2, "breaks": 0}
    warnings = [item["message"] for item in outcome.events if item["event"] == "warning"]
    assert any(tests[0] in item and "tests with known results" in item for item in warnings)
    assert any(tests[1] in item and "not work with the plugin" in item for item in warnings)


def test_runner_that_exits_early_with_the_reporter_runs_without_it(workspace: Workspace) -> None:
    """Otherwise every candidate would pass, because nothing is tested."""
    workspace.git("rm", "-q", "tests/calc_exam.py")
    ends = "import os\n\nif 'EXAM_REPORT' in os.environ:\n    os._exit(0)\n"
    case = "import calc\n\ndef test_add(): assert calc.add(1, 2) == 3\n"
    workspace.commit({"conftest.py": ends, "tests/test_calc.py": case})
    idle = workspace.write_agent("idle", "open('notes', 'w')")
    test = f"{sys.executable} -m pytest -q"
    outcome = workspace.race("--agent", idle, "--agent", workspace.write_fixer(), "--test", test)
    assert outcome.result["winner"]["author"] == "fixer"
    assert [item["checks"]["failed"] for item in outcome.result["rivals"]] == [1]


def test_tied_candidate_that_removes_tests_ranks_last(workspace: Workspace) -> None:
    """The base's tests ran for both, but applying this candidate would delete them."""
    text = f"import os\nopen('calc.py', 'w').write({FIX!r})\n"
    keeps = workspace.write_agent("keeps", text)
    removes = workspace.write_agent("removes", f"{text}os.remove('tests/calc_exam.py')\n")
    empties = workspace.write_agent("empties", f"{text}open('tests/calc_exam.py', 'w').close()\n")
    agents = ("--agent", removes, "--agent", empties, "--agent", keeps)
    first, *rest = workspace.race(*agents, "--test", TEST).result["choice"]["places"]
    assert (first["candidate"]["flags"], first["by"]) == ([], "checks")
    assert [item["candidate"]["flags"] for item in rest] == [
        ["The change removes 1 test file."]
    ] * 2
    assert [item["candidate"]["verdict"]["kind"] for item in rest] == ["needs_review", "failed"]


def test_concurrent_test_runs_are_limited_to_the_cpu_count(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a busy CPU, tests exceed their own time limits and a correct fix fails."""
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    lock_dir = workspace.marks / "desk"
    test = f"mkdir {lock_dir} && {TEST} && {TEST} && {TEST}; s=$?; rmdir {lock_dir}; exit $s"
    outcome = workspace.race("--agent", workspace.write_fixer(), "-n", "4", "--test", test)
    assert [item["exit"] for item in outcome.events if item["event"] == "check"] == [0] * 4


def test_uncommitted_changes_warning_omits_environments_and_secrets(workspace: Workspace) -> None:
    (workspace.repo_root / ".venv").mkdir()
    (workspace.repo_root / ".venv/pyvenv.cfg").touch()
    (workspace.repo_root / "notes").touch()
    (workspace.repo_root / ".env").touch()
    outcome = workspace.race("--agent", workspace.write_fixer(), "--test", TEST)
    warnings = [item["message"] for item in outcome.events if item["event"] == "warning"]
    assert any("uncommitted changes to notes." in warning for warning in warnings)


def test_run_of_zero_tests_is_not_reported_as_passing(workspace: Workspace) -> None:
    outcome = workspace.race("--agent", "true", "--test", "echo 'Ran 0 tests in 0.0s'", status=10)
    warnings = [item["message"] for item in outcome.events if item["event"] == "warning"]
    assert "no tests ran" in warnings[0]
    assert not any("already pass" in warning for warning in warnings)


def test_check_that_cannot_run_the_tests_records_nothing(workspace: Workspace) -> None:
    """In a shell without the project's tools, the failure would otherwise be permanent."""
    tools = workspace.directory / "tools"
    tools.mkdir()
    (tools / "calctest").write_text(f"#!/bin/sh\n{TEST}\n")
    (tools / "calctest").chmod(0o755)
    path = workspace.env["PATH"]
    workspace.env["PATH"] = f"{tools}:{path}"
    workspace.race("--agent", workspace.write_fixer(), "--test", "calctest")
    workspace.env["PATH"] = path
    outcome = workspace.waggle("check", "fixer", "--as", "careless", "--json")
    assert outcome.object["error"]["code"] == "environment"
    assert "the program `calctest` is missing" in outcome.object["error"]["message"]
    assert workspace.json("choose")["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}


def test_check_runs_setup_like_a_race(workspace: Workspace) -> None:
    """Both commands suggest --setup CMD."""
    workspace.commit({".gitignore": "ready\n"})
    test = f"test -e ready && {TEST}"
    workspace.race("--agent", workspace.write_fixer(), "--setup", "touch ready", "--test", test)
    assert workspace.json("check", "fixer", "--as", "ann")["checks"][0]["exit"] == 0
    other = f"test -e more.tmp && {TEST}"
    check_args = ("check", "fixer", "--as", "ann", "--test", other, "--setup", "touch more.tmp")
    assert workspace.json(*check_args)["checks"][0]["exit"] == 0
