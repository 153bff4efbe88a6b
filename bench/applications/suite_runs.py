"""Count the suite runs that six independent tasks cost. The suite keeps the count itself."""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from bench.applications.ci_steps import run_program
from bench.errors import BenchmarkError

TASKS = 6
FULL_RUNS_MAX = 2 * TASKS + 1
"""One for each task's change, at most one for the commit that it starts from, and the branch."""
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
SCENARIO = """
root=$1 python=$2 tasks=$3
waggle() { "$python" -P -m waggle "$@" >&2; }
PATH=$(dirname "$python"):$PATH
export WAGGLE_WORKTREES="$root/worktrees" WAGGLE_WRITABLE="$root/counts"
git init -q -b main
git config user.name bench
git config user.email bench@example.org
git add -A
git commit -qm Start
git init -q -b main --bare ../remote.git
git remote add origin "$root/remote.git"
git push -qu origin main >&2
waggle init --remote origin
for number in $(seq 0 $((tasks - 1))); do waggle task add "Task-$number"; done
waggle work --no-reviewer --agent="sh agent.sh"
waggle land
git grep -l 'def half' origin/main -- shop
"""
"""Works through the tasks, and prints the modules whose change landed."""


def count_suite_runs() -> tuple[int, int]:
    """Return how many runs had tests of every original test file, and how many did not."""
    files = {
        "conftest.py": CONFTEST,
        "shop/__init__.py": "",
        "../counts/runs": "",
        "agent.sh": AGENT,
        ".gitignore": "__pycache__\n.*_cache\n",
    }
    for number in range(TASKS):
        files[f"shop/part{number}.py"] = "def total(count):\n    return count * 5\n"
        files[f"tests/test_part{number}.py"] = (
            f"from shop import part{number}\n\n\n"
            f"def test_total():\n    assert part{number}.total(2) == 10\n"
        )
    with tempfile.TemporaryDirectory(prefix="waggle-application-") as directory:
        root = Path(directory).resolve()
        for name, text in files.items():
            path = root / "project" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text.replace("@ROOT@", str(root)))
        arguments = (str(root), sys.executable, str(TASKS))
        landed = run_program(root / "project", "sh", "-ec", SCENARIO, "sh", *arguments).split()
        if len(landed) != TASKS:
            raise BenchmarkError(f"only {len(landed)} of {TASKS} tasks landed")
        runs = (root / "counts" / "runs").read_text().splitlines()
    originals = {f"test_part{number}.py" for number in range(TASKS)}
    full = sum(originals <= set(run.split()) for run in runs)
    return full, len(runs) - full
