"""Which files belong to a goal's test, and which failures that test makes expected."""

from __future__ import annotations

import pytest

from waggle.testrunner.changes.checkout import TreeEntry
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.judging_files import find_judging_files
from waggle.testrunner.runs.settings import Excuses

FILES = {
    "shop.py": "",
    "size.js": "",
    "limits.json": "",
    "README.md": "",
    "check.sh": "size=$(node tools/measure.js)\ntest $size -lt 5\n",
    "Makefile": "size:\n\t@$(PYTHON) perf/size.py\nserve:\n\tpython shop.py\n",
    "package.json": '{"scripts": {"size": "node bench/size.js", "start": "node src/app.js"}}',
    "bench/size.js": "",
    "bench/main.go": "",
    "perf/size.py": "",
    "perf/__init__.py": "",
    "tools/measure.js": "",
    "src/app.js": "",
    "checkout/cart.py": "",
    "store/__init__.py": "",
    "store/verify.py": "",
    "tests/test_goal.py": "",
}


def find(command):
    entries = {path: TreeEntry("100644", path) for path in FILES}
    tree = FileTree(entries, lambda blobs: {blob: FILES[blob].encode() for blob in blobs})
    return find_judging_files(tree, command)


@pytest.mark.parametrize(
    ("command", "frozen"),
    [
        ("node size.js", {"size.js"}),
        ("/usr/bin/python3 -u perf/size.py shop.py", {"perf/**"}),
        ("python -m perf.size", {"perf/**"}),
        ("uv run perf/size.py", {"perf/**"}),
        ("locust -f perf/size.py", {"perf/**"}),
        ("pytest perf", {"perf/**"}),
        ("go run ./bench", {"bench/**"}),
        ("cd bench && node size.js", {"bench/**"}),
        ("npm run size", {"bench/**"}),
        ("make size", {"perf/**"}),
        ("sh check.sh", {"check.sh", "tools/**"}),
        ("bash -c 'node size.js | tee log'", {"size.js"}),
        ("node -r ./size.js src/app.js", {"size.js", "src/app.js"}),
        ("node bench/size.js | grep -q ok", {"bench/**"}),
        ("python store/verify.py --limits=limits.json", {"store/verify.py", "limits.json"}),
        ("python accept.py", {"accept.py"}),
        ("pytest tests/test_goal.py::test_tax", {"tests/test_goal.py"}),
    ],
)
def test_a_program_whose_exit_status_counts_is_frozen_with_what_belongs_to_it(command, frozen):
    assert set(find(command).globs) == frozen


@pytest.mark.parametrize(
    "command",
    [
        "python shop.py total | grep -q 5",
        'test "$(node src/app.js --version)" = 2',
        "python shop.py > out && test -s out",
        "python -c 'import shop; assert shop.RATE'",
        "grep -q RATE shop.py limits.json",
        "mypy shop.py store checkout/cart.py",
        "python -m pytest --cov=store tests",
        "markdownlint README.md",
        "test -e pears.txt",
    ],
)
def test_what_a_command_only_examines_stays_open_to_the_work(command):
    assert find(command).globs == ()


def test_a_program_that_is_run_for_its_output_and_a_missing_test_are_named():
    assert find("python shop.py | grep 5").under_test == ("shop.py",)
    assert find("pytest tests/test_gaol.py").missing == ("tests/test_gaol.py",)


@pytest.mark.parametrize(
    ("entry", "name", "is_expected"),
    [
        ("tests/test_goal.py::test_tax", "tests/test_goal.py::test_tax", True),
        ("tests/test_goal.py::test_tax", "tests/test_goal.py::test_total", False),
        ("tests.test_goal.Goal.test_tax", "test_goal.Goal.test_tax", True),
        ("tests.test_goal.Goal.test_tax", "tests/test_goal.py::Goal::test_tax", True),
        ("tests/test_goal.py", "tests.test_goal.Goal.test_tax", True),
        ("tests/new/test_goal.py", "tests/old/test_goal.py::test_tax", False),
        ("tests/test_goal.py::test_tax", "tests/test_goal.py", False),
        ("check.sh", "`sh ./check.sh --all`", False),
    ],
)
def test_a_goal_expects_its_own_failures_under_any_runners_name(entry, name, is_expected):
    assert Excuses(expected=(entry,)).is_listed(name) == is_expected
