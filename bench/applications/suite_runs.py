"""Count the suite runs that six independent tasks cost. The suite keeps the count itself."""

from __future__ import annotations

from bench.applications.catalog import Application
from bench.applications.workspace import create_workspace
from bench.replay.history import BenchmarkError

TASKS = 6
FULL_RUNS_MAX = 9
CONFTEST = """\
files = set()


def pytest_runtest_call(item):
    files.add(item.path.name)


def pytest_sessionfinish():
    with open("@ROOT@/counts/runs", "a") as log:
        print(*files, file=log)
"""
AGENT = r"""
number=$(grep -o 'Task-[0-9]' | head -n 1 | cut -d- -f2)
printf '\n\ndef half(amount):\n    return amount / 2\n' >> shop/part$number.py
file=tests/test_part$number.py
if [ $((number % 2)) = 1 ]; then
  file=tests/test_half$number.py
  echo "from shop import part$number" > $file
fi
printf '\n\ndef test_half():\n    assert part%s.half(4) == 2\n' $number >> $file
"""
"""Adds a function to the task's module, and a test: odd tasks in a new file, even ones not."""


def count_suite_runs() -> tuple[int, int]:
    """Return how many runs had tests of every original test file, and how many did not."""
    files = {"conftest.py": CONFTEST, "shop/__init__.py": "", "../counts/runs": ""}
    for number in range(TASKS):
        files[f"shop/part{number}.py"] = "def total(count):\n    return count * 5\n"
        files[f"tests/test_part{number}.py"] = (
            f"from shop import part{number}\n\n\n"
            f"def test_total():\n    assert part{number}.total(2) == 10\n"
        )
    with create_workspace(Application(about="", files=files, correct=AGENT)) as workspace:
        root = workspace.root
        workspace.reset()
        workspace.run_waggle("init")
        for number in range(TASKS):
            workspace.run_waggle("task", "add", f"Task-{number}")
        agent = f"--agent=sh {root}/agent/correct.sh"
        workspace.run_waggle("work", "--no-reviewer", agent, f"--writable={root}/counts")
        workspace.run_waggle("land")
        landed = workspace.run("git grep -l 'def half' origin/main", check=False)[1].split()
        if len(landed) != TASKS:
            raise BenchmarkError(f"{len(landed)} tasks landed:\n{(root / 'log').read_text()}")
        runs = (root / "counts" / "runs").read_text().splitlines()
    originals = {f"test_part{number}.py" for number in range(TASKS)}
    full = sum(originals <= set(run.split()) for run in runs)
    return full, len(runs) - full
