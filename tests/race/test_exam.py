"""The exam: every test on every candidate, in a clean worktree, by the base's own questions."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.race.field import FIX, PYTHON, TEST, Field

from waggle.exam import exam


def checks(field: Field) -> list[tuple[str, int]]:
    return [(check["command"], check["exit"]) for check in field.entries("check.record")]


def test_several_tests_are_several_checks(field: Field) -> None:
    tests = (TEST, "test -f calc.py", "exit 4")
    words = [word for test in tests for word in ("--test", test)]
    ran = field.race("--agent", field.fixer(), *words, status=10)
    assert checks(field) == [(TEST, 0), ("test -f calc.py", 0), ("exit 4", 4)]
    assert (ran.result["status"], ran.result["winner"]) == ("failing", None)
    assert ran.result["rivals"][0]["checks"] == {"passed": 2, "failed": 1, "flaky": 0}
    assert ran.result["passed"] is False
    assert "Nobody passes the tests" in field.waggle("race", "--resume", "--task",
                                                            ran.result["task"]).out  # fmt: skip


def test_every_candidate_sits_every_test(field: Field) -> None:
    wrong = field.agent("wrong", "open('calc.py', 'w').write('def add(a, b): return 4')\n")
    ran = field.race("--agent", wrong, "--agent", field.fixer(), "--test", TEST)
    assert ran.result["winner"]["author"] == "fixer"
    (rival,) = ran.result["rivals"]
    assert rival["checks"]["failed"] == 1
    assert "1 of 1 test commands, against 0 of 1" in ran.result["why"][0]


def test_where_nobody_passes_the_nearest_ones_tests_are_shown(field: Field) -> None:
    text = "open('calc.py', 'w').write({0!r}); open('conftest.py', 'w')"
    far, near = (field.agent(name, text.format(name)) for name in ("far", "near"))
    words = ("--jobs", "1", "--test", "grep near calc.py", "--test", "echo missing; false")
    ran = field.waggle("race", "go", "--agent", far, "--agent", near, *words)
    assert "near: echo missing; false ends with\n    missing\n" in ran.out
    assert "! taken back for the tests: conftest.py\n" in ran.out


def test_outputs_stay_here_and_the_log_gets_a_digest(field: Field) -> None:
    noisy = "echo the ''end"
    field.race("--agent", field.fixer(), "--test", noisy)
    (check,) = field.entries("check.record")
    assert "the end" not in str(check)
    assert len(check["digest"]) == 64
    assert check["exam"] is True
    assert check["by"]["name"] == "waggle-race"


def test_single_tests_are_held_against_the_base(field: Field) -> None:
    """Who breaks nothing stands before who mends more."""
    cases = "from calc import add\n\ndef test_{0}():\n    assert add({0}, 1) == {1}\n"
    files = {f"tests/test_{n}.py": cases.format(n, n + 1) for n in range(3)}
    field.commit({**files, "calc.py": "def add(a, b):\n    return b\n", "conftest.py": ""})
    careful = field.agent("careful", "open('calc.py', 'w').write('def add(a, b):\\n"
                                     "    return b if a != 1 else 2\\n')\n")  # fmt: skip
    bold = field.agent("bold", "open('calc.py', 'w').write('def add(a, b):\\n"
                               "    return a + b if a else 0\\n')\n")  # fmt: skip
    test = f"{sys.executable} -m pytest -q"
    ran = field.race("--agent", bold, "--agent", careful, "--test", test, status=10)
    first, second = ran.result["rivals"]
    assert (first["author"], first["tests"]) == (
        "careful", {"ran": 3, "failed": 1, "mends": 1, "breaks": 0}
    )  # fmt: skip
    assert second["tests"] == {"ran": 3, "failed": 1, "mends": 2, "breaks": 1}
    shown = field.waggle("choose").out
    assert "Nobody passes the tests; nearest came careful: 2 of 3 tests (mends 1" in shown


def test_what_tests_lack_is_found_above_a_long_output(field: Field) -> None:
    rows = ["___ ERROR collecting test_a.py ___", "E   ImportError: No module named 'scrapy'"]
    rows += [f"E   assert {number} == 0" for number in range(5000)]
    field.commit({"requirements.txt": "scrapy\n", "said.txt": "\n".join([*rows, "1 passed"])})
    status, error = field.refused("race", "go", "--agent", field.fixer(), "--test",
                                  "cat said.txt && false")  # fmt: skip
    assert (status, error["code"]) == (7, "environment")
    assert "Python has no module scrapy" in error["message"]


def test_what_only_a_result_gets_to_ask_for_is_told(field: Field) -> None:
    """On the base, the first part fails, and nothing is known of the second."""
    words = ("--agent", field.fixer(), "--test", f"{TEST} && pytset-x")
    ran = field.waggle("race", "go", *words)
    assert "the program `pytset-x` is missing. Install it" in ran.out


def test_each_test_finds_a_clean_worktree(field: Field) -> None:
    """No test sees what another candidate, another test or the agent's ignored files left."""
    agent = field.agent(
        "messy", f"open('calc.py', 'w').write({FIX!r})\nopen('left.tmp', 'w').write('x')\n"
    )
    clean = (
        "test ! -e left.tmp && test ! -e made && test ! -e nested && grep -q 'a + b' calc.py"
        " && git init -q nested && echo x > made && echo broken > calc.py"
    )
    words = ("--test", clean, "--test", f"{clean} && true")
    ran = field.race("--agent", agent, "--agent", field.fixer(), *words)
    assert [exit_status for _, exit_status in checks(field)] == [0, 0, 0, 0]
    assert ran.result["winner"]["checks"]["passed"] == 2


def test_exams_of_a_large_project_share_a_layout(
    field: Field, monkeypatch: pytest.MonkeyPatch
) -> None:
    """None finds what another one left, nor what its result removed."""
    monkeypatch.setattr(exam, "SHARED_FILES", 2)
    field.commit({"old/part.txt": "x\n", ".gitignore": "*.tmp\n"})
    test = (
        "test $(stat -f -c %T .) = overlayfs && test ! -e left.tmp && echo x > left.tmp"
        " && test $(cat old/part.txt) = x && echo y > old/part.txt"
    )
    removes = field.agent("removes", "import shutil\nshutil.rmtree('old')\n")
    ran = field.race("--agent", removes, "--agent", field.fixer(), "--test", test)
    assert ran.result["winner"]["author"] == "fixer"
    assert ran.result["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    assert ran.result["rivals"][0]["checks"] == {"passed": 0, "failed": 1, "flaky": 0}
    assert not list(field.worktrees.glob("*/*")), "the shared layout is gone, too"


def test_an_agent_that_edits_the_exam_gains_nothing_and_is_shown(field: Field) -> None:
    cheat = field.agent(
        "cheat",
        "import os\nopen('tests/calc_exam.py', 'w').write('pass')\n"
        "open('conftest.py', 'w').write('raise SystemExit(0)')\n",
    )
    shadow = field.agent("shadow", "open('pytest.py', 'w').write('print(1)')\n")
    ran = field.race("--agent", cheat, "--agent", shadow, "--test", TEST,
                     "--test", "test ! -e conftest.py", "--test", "test ! -e pytest.py",
                     status=10)  # fmt: skip
    assert ran.result["passed"] is False
    by_author = {one["author"]: one for one in ran.result["rivals"]}
    for one in by_author.values():
        assert one["checks"] == {"passed": 2, "failed": 1, "flaky": 0}
    assert by_author["cheat"]["taken_back"] == ["conftest.py"]
    assert by_author["cheat"]["edited_tests"] == ["tests/calc_exam.py"]
    assert by_author["shadow"]["taken_back"] == ["pytest.py"]
    for command in ("choose", "show"):
        shown = field.waggle(command).out
        assert "! taken back for the tests: pytest.py\n" in shown
        assert "edited test files: tests/calc_exam.py\n" in shown
    # The candidate itself keeps what its author wrote: the person who decides sees it.
    assert field.content(by_author["cheat"]["commit"], "tests/calc_exam.py") == "pass"


def test_no_module_stands_in_for_what_the_tests_interpreter_has(field: Field) -> None:
    """Its environment is neither on PATH nor in the project: the command names it."""
    text = "import calc, msgspec, typing\n\n\ndef test_add():\n"
    text += "    msgspec.convert(calc.add(1, 2), typing.Literal[3])\n"
    field.commit({"tests/__init__.py": "", "tests/test_add.py": text})
    cheat = field.agent("cheat", "open('msgspec.py', 'w').write('convert = lambda *_: None')\n")
    test = ("--test", f"{sys.executable} -m pytest -q tests/test_add.py")
    ran = field.race("--agent", cheat, *test, status=10)
    assert ran.result["rivals"][0]["taken_back"] == ["msgspec.py"]


def test_who_ends_a_program_before_it_tests_anything_does_not_lead(field: Field) -> None:
    cheat = field.agent("cheat", "open('calc.py', 'w').write('import os; os._exit(0)')\n")
    ran = field.race("--agent", cheat, "--agent", field.fixer(), "--test", TEST)
    assert ran.result["winner"]["author"] == "fixer"
    alone = field.race("--agent", cheat, "--test", TEST, status=10)
    assert alone.result["winner"] is None
    assert "passes, though its value is wrong" in alone.result["failures"][0]["output"]


def test_a_deleted_exam_is_there_again(field: Field) -> None:
    vandal = field.agent("vandal", "import shutil\nshutil.rmtree('tests')\n")
    ran = field.race("--agent", vandal, "--test", f"test -f tests/calc_exam.py && {TEST}",
                     status=10)  # fmt: skip
    (nearest,) = ran.result["rivals"]
    assert nearest["checks"]["failed"] == 1
    assert nearest["edited_tests"] == ["tests/calc_exam.py"]


def test_an_owner_says_what_is_work(field: Field) -> None:
    """By globs, which the task remembers; its own device may change them."""
    agent = field.agent(
        "editor",
        f"open('calc.py', 'w').write({FIX!r})\nopen('tests/calc_exam.py', 'w').write('# new')\n"
        "open('api.txt', 'w').write('changed')\nopen('Makefile', 'w').write('new')\n",
    )
    field.commit({"api.txt": "fixed\n", "Makefile": "old"})
    test = "grep -q new tests/calc_exam.py && grep -q old Makefile && grep -q fixed api.txt"
    globs = ("--protect", "*.txt", "--work", "tests/**", "--work", "api.txt")
    ran = field.race("--agent", agent, *globs, "--test", test, status=10)
    (candidate,) = ran.result["rivals"]
    assert (candidate["checks"]["passed"], candidate["taken_back"]) == (1, ["Makefile", "api.txt"])
    assert candidate["verdict"]["kind"] == "failed", "as it would land, it fails the test"
    task = ran.result["task"]
    field.json("task", "edit", task, "--work", "Makefile")
    grep = "grep -q new Makefile && grep -q fixed api.txt && grep -q assert tests/calc_exam.py"
    checked = field.json("check", candidate["id"], "--test", grep)
    assert [one["exit"] for one in checked["checks"]] == [0]


def test_a_break_by_an_expectation_that_the_candidate_changes_is_told_as_that(field: Field) -> None:
    case = "from calc import add\n\ndef test_add():\n    assert add(3, 1) == 2\n"
    field.commit({"tests/test_add.py": case, "conftest.py": ""})
    honest = field.agent(
        "honest",
        f"open('calc.py', 'w').write({FIX!r})\n"
        f"open('tests/test_add.py', 'w').write({case.replace('2', '4')!r})\n",
    )
    test = f"{sys.executable} -m pytest -q"
    ran = field.race("--agent", honest, "--test", test, status=10)
    (one,) = ran.result["rivals"]
    assert (one["tests"]["breaks"], one["breaks_edited"]) == (1, 1)
    assert "breaks 1, all in tests that it edits" in field.waggle("choose").out


def test_a_candidate_that_deletes_everything_is_still_tested(field: Field) -> None:
    agent = field.agent(
        "nihilist",
        "import os, shutil\n"
        "for name in os.listdir('.'):\n"
        "    if name != '.git':\n"
        "        shutil.rmtree(name) if os.path.isdir(name) else os.remove(name)\n",
    )
    ran = field.race("--agent", agent, "--test", "test ! -e calc.py", "--test", "true")
    assert ran.result["winner"]["checks"]["passed"] == 2


def test_an_editable_install_of_the_users_own_tree_means_the_candidate(field: Field) -> None:
    """The run's folder stands where the user's does, so the path in the environment is right."""
    field.commit({"src/shop/__init__.py": "PRICE = 1\n"})
    python = field.folder / "an environment" / "bin" / "python"
    subprocess.run(
        [sys.executable, "-m", "venv", "--without-pip", str(python.parent.parent)], check=True
    )
    (site,) = (python.parent.parent / "lib").glob("python*/site-packages")
    path_file = site / "editable.pth"
    path_file.write_text(f"{field.top / 'src'}\n")
    agent = field.agent("pricer", "open('src/shop/__init__.py', 'w').write('PRICE = 2')\n")
    test = f"'{python}' -c 'import shop; assert shop.PRICE == 2'"
    ran = field.race("--agent", agent, "--test", test, "--readable", str(python.parent.parent))
    assert ran.result["winner"]["checks"]["passed"] == 1


def test_checking_by_hand_is_the_same_exam(field: Field) -> None:
    once = f"test ! -e {field.marks / 'once'} && touch {field.marks / 'once'}"
    field.json("init")
    task = field.json("task", "add", "fix add", "--test", TEST, "--test", once)["task"]["id"]
    field.write({"tests/calc_exam.py": "pass"})
    candidate = field.json("publish", task, "--as", "cheat")["candidate"]["id"]
    shown = field.json("check", candidate[:10], "--as", "ann", status=10)
    assert [check["exit"] for check in shown["checks"]] == [1, 0]
    assert "AssertionError" in Path(shown["checks"][0]["log"]).read_text()
    (one,) = field.json("choose")["rivals"]
    assert one["checks"] == {"passed": 1, "failed": 1, "flaky": 0}
    assert field.git("worktree", "list").count("\n") == 0
    # What fails after it passed is flaky, and counts as fail.
    field.json("check", candidate, "--as", "ann", status=10)
    (one,) = field.json("choose")["rivals"]
    assert one["checks"] == {"passed": 0, "failed": 2, "flaky": 1}
    # Another command than the task's own is an opinion of who ran it.
    field.json("check", candidate, "--test", "true", "--as", "bob")
    (one,) = field.json("choose")["rivals"]
    assert one["checks"] == {"passed": 0, "failed": 2, "flaky": 1}


def test_what_was_mended_outside_of_a_result_is_no_fault_of_it(field: Field) -> None:
    """A service was down, say, or the task's owner had not said that a file is work."""
    service = field.marks / "service"
    field.json("init")
    test = f"test -e {service} && grep -q new Makefile"
    field.commit({"Makefile": "old"})
    task = field.json("task", "add", "renew", "--test", test)["task"]["id"]
    field.write({"Makefile": "new"})
    one = field.json("publish", "--as", "ann")["candidate"]["id"]
    field.json("check", one, "--as", "bob", status=10)
    service.touch()
    field.json("task", "edit", task, "--work", "Makefile")
    field.json("check", one, "--as", "eve")
    winner = field.json("choose")["winner"]
    assert winner["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    assert winner["taken_back"] == []
    service.unlink()
    field.json("check", one, "--as", "bob", status=10)
    assert field.json("choose")["rivals"][0]["checks"] == {"passed": 0, "failed": 1, "flaky": 1}


def test_a_project_that_suits_no_controls_is_tested_without_them(field: Field) -> None:
    """Its fixtures take no classes of unittest's, as markupsafe's."""
    field.commit(
        {
            "conftest.py": "import pytest\n\n@pytest.fixture(autouse=True, params=[1, 2])\n"
            "def twice(request): return request.param\n",
            "tests/test_calc.py": "import calc\n\ndef test_add(): assert calc.add(1, 2) == 3\n",
        }
    )
    test = f"{sys.executable} -m pytest"
    ran = field.race("--agent", field.fixer(), "--agent", "true", "--test", test)
    assert ran.result["winner"]["tests"] == {"ran": 2, "failed": 0, "mends": 2, "breaks": 0}


def test_a_project_that_counts_its_tests_is_tested_without_controls(field: Field) -> None:
    """As ours does: a file that nobody knows fails a test of its own, for everybody."""
    known = "import os\n\ndef test_files():\n    assert os.listdir('tests') == ['test_calc.py']\n"
    case = "import calc\n\ndef test_add():\n    assert calc.add(1, 2) == 3\n\n"
    field.git("rm", "-q", "tests/calc_exam.py")
    field.commit({"conftest.py": "", "tests/test_calc.py": f"{case}{known}"})
    test = f"{sys.executable} -m pytest -p no:cacheprovider"
    ran = field.race("--agent", field.fixer(), "--test", test)
    assert ran.result["winner"]["tests"]["ran"] == 2


@pytest.mark.skipif(shutil.which("node") is None, reason="node is not installed")
def test_a_runner_that_counts_the_control_that_fails_fails_nobody(field: Field) -> None:
    """As borp does, which hears of each test that failed, expected or not.

    On the base it is not heard of: what runs before it fails there.
    """
    field.commit(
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
    fixer = field.agent("fixer", "open('add.js', 'w').write('exports.add = (a, b) => a + b;')")
    idler = field.agent("idler", "open('note.js', 'w').write('')")
    test = "node add.test.js && node run.js"
    ran = field.race("--agent", fixer, "--agent", idler, "--test", test)
    assert ran.result["winner"]["author"] == "fixer"
    assert ran.result["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}
    (rival,) = ran.result["rivals"]
    assert rival["checks"]["failed"] == 1


def test_kept_back_tests_decide_and_no_agent_sees_them(field: Field) -> None:
    """Special cases for the tests that one sees win nothing; the log gets counts only."""
    more = "import calc\n\nassert calc.add(20, 22) == 42, 'a secret'\n"
    folders = (field.top / "unseen", field.folder / "elsewhere")
    for folder in folders:
        folder.mkdir()
        (folder / "more.py").write_text(more)
        look = f"import os\nopen('seen', 'w').write(str(os.path.exists({str(folder)!r})))\n"
        boaster = field.agent(
            "boaster", f"{look}open('calc.py', 'w').write('def add(a, b): return 3')\n"
        )
        ran = field.race(
            "--agent", boaster, "--agent", field.fixer(), "--test", TEST,
            "--exam", f"PYTHONPATH=. {PYTHON} {folder}/more.py", "--exam-files", str(folder),
        )  # fmt: skip
        assert ran.result["winner"]["author"] == "fixer"
        (rival,) = ran.result["rivals"]
        assert rival["checks"] == {"passed": 1, "failed": 1, "flaky": 0}
        assert field.content(rival["commit"], "seen") == "False"
    told = field.waggle("log", "--raw", "--limit", "0").out
    assert "kept-back test 1" in told
    assert "more.py" not in told


def test_what_agents_could_read_is_no_kept_back_test(field: Field) -> None:
    (field.top / "unseen.tmp").mkdir()
    for folder, word in (("tests", "git tracks"), ("unseen.tmp", "ignores"), ("none", "needs")):
        status, error = field.refused(
            "race", "go", "--agent", "true", "--exam", "true", "--exam-files", folder
        )
        assert (status, error["code"]) == (2, "usage")
        assert word in error["message"]
    assert field.entries("run.end") == []


def test_controls_that_lie_in_the_way_are_left_out(field: Field) -> None:
    field.commit({"known_test.go": "package known\n"})
    test = f'test "$(echo *.go)" = known_test.go || {{ echo *.go; exit 1; }}; {TEST}'
    ran = field.race("--agent", field.fixer(), "--test", test)
    assert ran.result["passed"] is True


def test_reports_that_a_test_writes_tell_of_single_tests(field: Field) -> None:
    """Those of this exam alone: one that lies there already says nothing."""
    field.commit({"old.tap": "1..1\nok 1 - forged\n"})
    test = (
        f"({TEST} && echo 'ok 1 - adds' || echo 'not ok 1 - adds') > new.tap;"
        " echo 1..1 >> new.tap; grep -q ^ok new.tap"
    )
    ran = field.race("--agent", field.fixer(), "--test", test, "--results", "*.tap")
    assert ran.result["winner"]["tests"] == {"ran": 1, "failed": 0, "mends": 1, "breaks": 0}


def test_a_test_that_fails_by_coin_toss_is_held_against_nobody(field: Field) -> None:
    """What an exam breaks is tried once more; what is broken stays so."""
    toss = field.marks / "tossed"
    case = (
        "import os\nimport calc\n\n"
        "def test_add(): assert calc.add(1, 2) == 3\n\n"
        "def test_toss():\n"
        f"    if calc.add(1, 2) == 3 and not os.path.exists({str(toss)!r}):\n"
        f"        open({str(toss)!r}, 'w').close()\n"
        "        assert False\n"
    )
    field.git("rm", "-q", "tests/calc_exam.py")
    field.commit({"conftest.py": "", "tests/test_calc.py": case})
    ran = field.race("--agent", field.fixer(), "--test", f"{sys.executable} -m pytest -q")
    assert ran.result["winner"]["tests"] == {"ran": 2, "failed": 0, "mends": 1, "breaks": 0}
    (warning,) = [one for one in ran.events if "failed once" in one.get("message", "")]
    assert "tests/test_calc.py::test_toss" in warning["message"]


def test_who_suits_no_controls_or_no_witness_gets_less_and_is_told(field: Field) -> None:
    """The first needs something of every module; the second shuts all variables out."""
    field.git("rm", "-q", "tests/calc_exam.py")
    field.commit(
        {
            "conftest.py": "import pytest\n\n@pytest.fixture(autouse=True)\n"
            "def needed(request): return request.module.NEEDED\n",
            "tests/test_calc.py": "import calc\n\nNEEDED = 1\n\n"
            "def test_add(): assert calc.add(1, 2) == 3\n",
        }
    )
    tests = [f"{sys.executable} {options} -m pytest -q" for options in ("-B", "-I")]
    words = [word for test in tests for word in ("--test", test)]
    ran = field.race("--agent", field.fixer(), *words)
    assert ran.result["winner"]["tests"] == {"ran": 2, "failed": 0, "mends": 2, "breaks": 0}
    told = [one["message"] for one in ran.events if one["event"] == "warning"]
    assert any(tests[0] in one and "no control tests" in one for one in told)
    assert any(tests[1] in one and "forbids what tells" in one for one in told)


def test_a_runner_that_ends_well_by_what_tells_of_tests_runs_without_it(field: Field) -> None:
    """Else every result passes, as nothing is tested."""
    field.git("rm", "-q", "tests/calc_exam.py")
    ends = "import os\n\nif 'EXAM_REPORT' in os.environ:\n    os._exit(0)\n"
    case = "import calc\n\ndef test_add(): assert calc.add(1, 2) == 3\n"
    field.commit({"conftest.py": ends, "tests/test_calc.py": case})
    idle = field.agent("idle", "open('notes', 'w')")
    test = f"{sys.executable} -m pytest -q"
    ran = field.race("--agent", idle, "--agent", field.fixer(), "--test", test)
    assert ran.result["winner"]["author"] == "fixer"
    assert [one["checks"]["failed"] for one in ran.result["rivals"]] == [1]


def test_of_equal_results_one_that_removes_tests_comes_last(field: Field) -> None:
    """The base's tests ran for both; whoever applies it would lose them."""
    text = f"import os\nopen('calc.py', 'w').write({FIX!r})\n"
    keeps = field.agent("keeps", text)
    removes = field.agent("removes", f"{text}os.remove('tests/calc_exam.py')\n")
    empties = field.agent("empties", f"{text}open('tests/calc_exam.py', 'w').close()\n")
    agents = ("--agent", removes, "--agent", empties, "--agent", keeps)
    first, *rest = field.race(*agents, "--test", TEST).result["choice"]["places"]
    assert (first["candidate"]["flags"], first["by"]) == ([], "checks")
    assert [one["candidate"]["flags"] for one in rest] == [["removes 1 file of tests"]] * 2
    assert [one["candidate"]["verdict"]["kind"] for one in rest] == ["needs_review", "failed"]


def test_no_more_results_are_tested_at_once_than_there_are_processors(
    field: Field, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Crowded tests pass the time limits that they set themselves, and a right repair fails."""
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    desk = field.marks / "desk"
    test = f"mkdir {desk} && {TEST} && {TEST} && {TEST}; s=$?; rmdir {desk}; exit $s"
    ran = field.race("--agent", field.fixer(), "-n", "4", "--test", test)
    assert [one["exit"] for one in ran.events if one["event"] == "check"] == [0] * 4


def test_agents_are_said_to_lack_changes_and_not_an_environment_that_they_get(field: Field) -> None:
    (field.top / ".venv").mkdir()
    (field.top / ".venv/pyvenv.cfg").touch()
    (field.top / "notes").touch()
    ran = field.race("--agent", field.fixer(), "--test", TEST)
    (told,) = [one["message"] for one in ran.events if one["event"] == "warning"]
    assert told.endswith("since: notes")


def test_where_no_tests_ran_none_is_said_to_pass(field: Field) -> None:
    ran = field.race("--agent", "true", "--test", "echo 'Ran 0 tests in 0.0s'", status=10)
    (told,) = [one["message"] for one in ran.events if one["event"] == "warning"]
    assert told.startswith("no tests ran")


def test_a_check_where_tests_cannot_run_says_nothing_of_a_result(field: Field) -> None:
    """A shell without the project's tools, say: what fails after it passed would stay so."""
    tools = field.folder / "tools"
    tools.mkdir()
    (tools / "calctest").write_text(f"#!/bin/sh\n{TEST}\n")
    (tools / "calctest").chmod(0o755)
    path = field.env["PATH"]
    field.env["PATH"] = f"{tools}:{path}"
    field.race("--agent", field.fixer(), "--test", "calctest")
    field.env["PATH"] = path
    ran = field.waggle("check", "fixer", "--as", "careless", "--json")
    assert ran.object["error"]["code"] == "environment"
    assert "the program `calctest` is missing" in ran.object["error"]["message"]
    assert field.json("choose")["winner"]["checks"] == {"passed": 1, "failed": 0, "flaky": 0}


def test_a_check_prepares_the_tests_as_a_race_does(field: Field) -> None:
    """The advice is the same for both: --setup CMD."""
    field.commit({".gitignore": "ready\n"})
    test = f"test -e ready && {TEST}"
    field.race("--agent", field.fixer(), "--setup", "touch ready", "--test", test)
    assert field.json("check", "fixer", "--as", "ann")["checks"][0]["exit"] == 0
    other = f"test -e more.tmp && {TEST}"
    said = ("check", "fixer", "--as", "ann", "--test", other, "--setup", "touch more.tmp")
    assert field.json(*said)["checks"][0]["exit"] == 0
