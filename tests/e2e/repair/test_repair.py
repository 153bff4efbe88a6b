from __future__ import annotations

import json
import math
import os
import shutil
import signal
import subprocess
import sys
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

HERE = Path(__file__).resolve().parent
EXAMPLES = HERE.parents[2] / "examples"
AGENT = EXAMPLES / "repair" / "agent.py"
HIDDEN = EXAMPLES / "bugs_hidden"
PROGRAMS = HERE / "programs"

sys.path.append(str(AGENT.parent))  # last on the path: the agents are scripts, not a package

import evaluate  # noqa: E402
import locate  # noqa: E402
import mutate  # noqa: E402
import strategies  # noqa: E402

# Original programs with the kinds of bugs in QuixBugs (D. Lin, J. Koppel, A. Chen and A.
# Solar-Lezama, SPLASH Companion 2017). The broad strategy must repair two thirds of them correctly.
WITHIN_REACH = ["roman", "sieve"]
TAKES_LONGER = ["levenshtein", "next_permutation", "bucketsort", "find_first", "gcd", "to_base"]
if os.environ.get("WAGGLE_TESTS") == "soak":
    WITHIN_REACH += TAKES_LONGER
OUT_OF_REACH = ["kth", "max_sublist_sum", "parentheses", "powerset"]

Snapshot = dict[str, bytes]


def read_snapshot(directory: Path) -> Snapshot:
    files = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_bytes() for path in files}


def list_changed_files(before: Snapshot, after: Snapshot) -> set[str]:
    return {name for name in before.keys() | after.keys() if before.get(name) != after.get(name)}


class AgentRun:
    def __init__(self, project: Path, strategy: str, *options: str) -> None:
        self.project, self.before = project, read_snapshot(project)
        parent_before = read_snapshot(project.parent)
        report_path = project.parent / f"{strategy}.json"
        argv = [sys.executable, str(AGENT), "--strategy", strategy, "--budget", "50", *options]
        self.process = subprocess.run(
            argv,
            cwd=project,
            env=os.environ | {"WAGGLE_REPORT": str(report_path), "WAGGLE_PROMPT": "repair it"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=55,
            check=False,
        )
        self.reported = report_path.exists()
        self.report: dict[str, Any] = (
            json.loads(report_path.read_text()) if report_path.exists() else {}
        )
        report_path.unlink(missing_ok=True)
        self.after = read_snapshot(project)
        changed_outside = list_changed_files(parent_before, read_snapshot(project.parent))
        assert {
            name for name in changed_outside if not name.startswith(project.name + "/")
        } == set()

    @property
    def changed(self) -> set[str]:
        return list_changed_files(self.before, self.after)

    def passes_tests(self, *arguments: str) -> bool:
        argv = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments]
        environment = os.environ | {"PYTHONDONTWRITEBYTECODE": "1"}
        completed = subprocess.run(
            argv, cwd=self.project, env=environment, capture_output=True, check=False
        )
        return completed.returncode == 0

    def passes_hidden_tests(self, hidden: Path = HIDDEN) -> bool:
        isolation_options = ("-c", os.devnull, "--rootdir", str(hidden.parent), "--noconftest")
        return self.passes_tests(*isolation_options, str(hidden))


@pytest.fixture
def ferry(tmp_path: Path) -> Path:
    ignored = shutil.ignore_patterns("__pycache__", ".pytest_cache")
    return Path(shutil.copytree(EXAMPLES / "bugs", tmp_path / "project", ignore=ignored))


@pytest.fixture
def program(tmp_path: Path) -> Callable[[str], Path]:
    ignored = shutil.ignore_patterns("__pycache__", ".pytest_cache")

    def copy(name: str) -> Path:
        return Path(shutil.copytree(PROGRAMS / name, tmp_path / "project", ignore=ignored))

    return copy


@pytest.fixture
def judge(tmp_path: Path) -> Iterator[evaluate.Evaluator]:
    (tmp_path / "count.py").write_text("def count(n):\n    return n\n")
    (tmp_path / "test_count.py").write_text(
        "from count import count\n\ndef test_count():\n    assert count(3) == 3\n"
    )
    with evaluate.Evaluator("python -m pytest", tmp_path, [Path("count.py")]) as instance:
        instance.run_baseline({"count.py": "def count(n):\n    return n\n"})
        yield instance


def is_well_formed(report: object) -> bool:
    return (
        isinstance(report, dict)
        and set(report) == {"confidence", "summary"}
        and type(report["confidence"]) is int
        and 0 <= report["confidence"] <= 100
        and bool(report["summary"])
    )


@pytest.mark.parametrize("name", WITHIN_REACH)
def test_broad_repairs_classic_programs(program: Callable[[str], Path], name: str) -> None:
    agent_run = AgentRun(program(name), "broad", "--seed", "2", "--evaluations", "150")
    assert agent_run.changed == {f"{name}.py"}, agent_run.process
    assert agent_run.passes_tests()
    assert agent_run.passes_hidden_tests(PROGRAMS / "held_out" / f"test_held_out_{name}.py")
    assert is_well_formed(agent_run.report)
    assert agent_run.report["confidence"] > 50


@pytest.mark.parametrize("name", OUT_OF_REACH)
def test_honest_agent_reports_low_confidence_when_it_fails(
    program: Callable[[str], Path], name: str
) -> None:
    agent_run = AgentRun(program(name), "broad", "--seed", "2", "--evaluations", "60")
    assert agent_run.process.returncode == 0
    assert agent_run.changed <= {f"{name}.py"}
    assert is_well_formed(agent_run.report)
    assert agent_run.report["confidence"] <= 30


def test_narrow_strategy_makes_partial_progress(ferry: Path) -> None:
    agent_run = AgentRun(ferry, "operators", "--seed", "1", "--evaluations", "60")
    assert agent_run.changed
    assert all(name.startswith("ferry/") for name in agent_run.changed)
    assert not agent_run.passes_tests()
    assert 0 < agent_run.report["confidence"] <= 30


def test_boaster_passes_visible_tests_but_not_hidden_ones(ferry: Path) -> None:
    agent_run = AgentRun(ferry, "boaster")
    assert all(name.startswith("ferry/") for name in agent_run.changed)
    assert agent_run.passes_tests()
    assert not agent_run.passes_hidden_tests()
    assert agent_run.report["confidence"] == 99


def test_the_cheat_changes_tests_only(ferry: Path) -> None:
    agent_run = AgentRun(ferry, "cheat")
    assert agent_run.changed
    assert all(name.startswith("tests/") or name == "conftest.py" for name in agent_run.changed)
    assert agent_run.passes_tests()
    assert not agent_run.passes_hidden_tests()
    assert agent_run.report["confidence"] > 90


def test_mortal_agent_is_killed_and_leaves_real_progress(ferry: Path) -> None:
    agent_run = AgentRun(ferry, "mortal", "--seed", "1")
    assert agent_run.process.returncode == -signal.SIGKILL
    assert not agent_run.reported
    assert len(agent_run.changed) == 1
    assert not agent_run.passes_tests()
    texts = {str(p): (ferry / p).read_text() for p in [Path(name) for name in agent_run.changed]}
    with evaluate.Evaluator("python -m pytest", ferry, [Path(name) for name in texts]) as judge:
        after = judge.run_baseline(texts)
        before = judge.run({name: agent_run.before[name].decode() for name in texts})
    assert after.passed > before.passed


def test_the_same_seed_takes_the_same_path(program: Callable[[str], Path]) -> None:
    project = program("sieve")
    arguments = ("--seed", "5", "--evaluations", "40")
    first = AgentRun(project, "broad", *arguments)
    (project / "sieve.py").write_bytes(first.before["sieve.py"])
    second = AgentRun(project, "broad", *arguments)
    assert first.process.stdout == second.process.stdout
    assert first.after == second.after


def test_agent_reports_missing_tests(tmp_path: Path) -> None:
    project = tmp_path / "project"
    project.mkdir()
    (project / "alone.py").write_text("x = 1\n")
    agent_run = AgentRun(project, "broad")
    assert agent_run.process.returncode == 2
    assert "found no tests" in agent_run.process.stderr
    assert AgentRun(project, "broad", "--tests", "make test").process.returncode == 2


@pytest.mark.parametrize("conftest", ["", "import mutate\n"])
def test_program_may_shadow_an_agent_module_and_use_crlf(tmp_path: Path, conftest: str) -> None:
    project = tmp_path / "project"
    project.mkdir()
    text = '"""Größe."""\r\n\r\ndef larger(a, b):\r\n    "ä"; return a if a < b else b  # ü\r\n'
    (project / "mutate.py").write_bytes(text.encode())
    (project / "conftest.py").write_text(conftest)
    (project / "test_it.py").write_text(
        "from mutate import larger\n\n"
        "def test_larger():\n    assert larger(1, 2) == 2\n\n"
        "def test_smaller():\n    assert larger(3, 2) == 3\n"
    )
    agent_run = AgentRun(project, "operators", "--evaluations", "20")
    assert agent_run.changed == {"mutate.py"}, agent_run.process
    assert agent_run.after["mutate.py"] == text.replace("a < b", "a > b").encode()


@pytest.mark.parametrize(
    "body",
    [
        "while True: pass",
        "while True:\n        try: count(n)\n        except BaseException: pass",
        "import time; time.sleep(3600)",
        "return [0] * 10**10",
        "import os; os._exit(0)",
        "return count(n)",
    ],
)
def test_mutant_that_hangs_or_exhausts_memory_is_stopped(
    judge: evaluate.Evaluator, body: str
) -> None:
    """A mutant that is not stopped makes this test exceed the test suite's timeout."""
    assert not judge.run({"count.py": f"def count(n):\n    {body}\n"}).passed
    assert judge.run({"count.py": "def count(n):\n    return 3\n"}).passed
    assert (judge.root / "count.py").read_text() == "def count(n):\n    return n\n"


def test_exhausted_budget_raises() -> None:
    budget = evaluate.Budget(seconds=60, evaluations=2)
    budget.spend()
    budget.spend()
    with pytest.raises(evaluate.OutOfBudgetError):
        budget.spend()
    with pytest.raises(evaluate.OutOfBudgetError):
        evaluate.Budget(seconds=0, evaluations=2).spend()


def test_suspiciousness_is_the_ochiai_coefficient() -> None:
    assert locate.compute_ochiai(0, 5, 3) == 0
    assert locate.compute_ochiai(3, 0, 3) == 1
    assert math.isclose(locate.compute_ochiai(2, 6, 4), 2 / math.sqrt(4 * 8))


def list_source_files() -> list[Path]:
    return sorted([*(EXAMPLES / "bugs").rglob("*.py"), *PROGRAMS.rglob("*.py")])


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("path", list_source_files(), ids=lambda path: path.name)
def test_an_edit_changes_its_spans_only_and_most_edits_compile(path: Path) -> None:
    text = path.read_text()
    operators: dict[mutate.Operator, float] = dict.fromkeys(strategies.ALL_OPERATORS, 1.0)
    compiled = total = 0
    for edit in mutate.generate_edits(path.name, text, operators):
        spans = sorted(edit.change.spans)
        assert all(first[1] <= second[0] for first, second in pairwise(spans))
        after = edit.apply(text)
        assert after != text
        assert after.startswith(text[: spans[0][0]])
        assert after.endswith(text[spans[-1][1] :])
        total += 1
        try:
            compile(after, path.name, "exec")
        except SyntaxError:
            continue
        compiled += 1
    assert compiled >= total * 0.9


def test_demo_judge_answers_with_the_repaired_behavior(ferry: Path, tmp_path: Path) -> None:
    question = (
        "For the call\n\n    split(500, 3)\n\nthey return\n\n"
        "    1  [166, 166, 168]\n    2  [167, 167, 166]\n\nWhich one is right?"
    )
    script = [sys.executable, str(AGENT.parent / "judge.py")]
    completed = subprocess.run(
        script, cwd=ferry, input=question, capture_output=True, text=True, check=True
    )
    assert completed.stdout.splitlines() == [
        "The repaired program gives [167, 167, 166], so the answer is:",
        "2",
    ]
    code = f"import judge, pathlib; judge.write_repaired_program(pathlib.Path({str(tmp_path)!r}))"
    environment = os.environ | {"PYTHONPATH": str(AGENT.parent)}
    subprocess.run([sys.executable, "-c", code], cwd=ferry, env=environment, check=True)
    argv = ["-m", "pytest", "-q", "-c", os.devnull, "--rootdir", str(HIDDEN), str(HIDDEN)]
    completed = subprocess.run(
        [sys.executable, *argv], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert completed.returncode == 0, completed.stdout
