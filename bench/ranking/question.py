"""Measure how much a tie-break question helps, on recorded programs.

  python -m bench question --data DIR [--out FILE] [--draws N] [--seed N]

DIR is a checkout of github.com/my-other-github-account/llm-humaneval-benchmarks (MIT), with the
tasks in HumanEval.jsonl.gz from github.com/openai/human-eval (MIT) added to it. The programs run as
candidates do when waggle searches for a question: in the sandbox, with one process per call.
"""

from __future__ import annotations

import argparse
import ast
import asyncio
import gzip
import json
import os
import re
import statistics
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from random import Random

import msgspec
from msgspec import Struct

from bench.pages import get_page, write_results
from waggle.base.git.locate import find_repository
from waggle.core.votes.tiebreak import find_best_question
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.testrunner.comparison import differential
from waggle.testrunner.ecosystems.calls import TestCall
from waggle.testrunner.ecosystems.python import inputs
from waggle.testrunner.runs.runner import TestEnvironment

CANDIDATE_COUNTS = (3, 5, 10)
DRAWS = 2000

RIGHT_IN_FIVE = 4
"""The unreliable judge is right this many times out of five."""
_EXAMPLE = re.compile(
    r">>> (.+)\n\s*(\S.*)|^\s*(\w+\(.+\)) *(?:==|=>|➞|->|=) *(\S.*)$", re.MULTILINE
)
_HARNESS = '''\
"""Calls programs by their number; each is loaded by the call itself, so none ends another."""

import contextlib
import importlib
import io
import json

TASK = json.load(open("task.json"))


def load(number):
    space = {}
    with contextlib.redirect_stdout(io.StringIO()):
        exec(compile(open(f"programs/{number}.py").read(), "program", "exec"), space)
    return space


def seen(number):
    space = load(number)
    for call, value in TASK["seen"]:
        assert eval(call, space) == eval(value, space)
    return True


def right(number):
    space = load(number)
    exec(TASK["test"], space)
    space["check"](space[TASK["entry_point"]])
    return True


def gives(number, call):
    return eval(call, load(number))
'''


class MeasuredTask(Struct, frozen=True):
    """A task with the distinct programs that pass its visible examples."""

    right: Mapping[str, bool]
    """Whether each program is correct."""
    weight: Mapping[str, int]
    """The number of model configurations that wrote each program."""
    outcomes: Sequence[tuple[str, Mapping[str, str]]]
    """Each call, with the value that each program returns."""
    truth: Mapping[str, str]
    """The reference solution's value for each call."""


def load(directory: Path) -> tuple[dict[str, dict[str, object]], dict[str, dict[str, int]], int]:
    """Read the tasks, and each task's programs with how many configurations wrote them."""
    with gzip.open(directory / "HumanEval.jsonl.gz", "rt", encoding="utf-8") as file:
        tasks = {row["task_id"]: row for row in map(json.loads, file)}
    programs: dict[str, dict[str, int]] = {name: {} for name in tasks}
    files = sorted((directory / "jsonl_examples").glob("*.jsonl"))
    for path in files:
        for line in path.read_text(encoding="utf-8").splitlines():
            row = json.loads(line)
            text = str(row["completion"]).strip()
            known = programs[row["task_id"]]
            known[text] = known.get(text, 0) + 1
    return tasks, programs, len(files)


def parse_examples(task: Mapping[str, object]) -> list[tuple[str, str]]:
    """Return the example calls and values in a task's text, which are its visible tests."""
    results = []
    for item in _EXAMPLE.finditer(str(task["prompt"])):
        call, value = (item[1], item[2]) if item[1] else (item[3], item[4])
        try:
            ast.literal_eval(value.strip())
            ast.parse(call.strip(), mode="eval")
        except SyntaxError, ValueError:
            continue
        if call.strip().startswith(f"{task['entry_point']}("):
            results.append((call.strip(), value.strip()))
    return results


def commit_programs(directory: Path, task: Mapping[str, object], programs: Sequence[str]) -> str:
    """Commit a task's programs, with the reference solution first, and return the commit."""
    head = str(task["prompt"]).partition("def ")[0]
    (directory / "programs").mkdir(exist_ok=True)
    for old in (directory / "programs").iterdir():
        old.unlink()
    reference = f"{task['prompt']}{task['canonical_solution']}"
    for number, text in enumerate([reference, *(f"{head}\n{item}" for item in programs)]):
        (directory / "programs" / f"{number}.py").write_text(f"{text}\n", encoding="utf-8")
    (directory / "tries.py").write_text(_HARNESS, encoding="utf-8")
    task_data = {
        "seen": parse_examples(task),
        "test": task["test"],
        "entry_point": task["entry_point"],
    }
    (directory / "task.json").write_text(json.dumps(task_data), encoding="utf-8")
    git = ("git", "-c", "user.name=bench", "-c", "user.email=bench@waggle.invalid", "-C", directory)
    subprocess.run([*git, "add", "-A"], check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "programs"], check=True)
    out = subprocess.run([*git, "rev-parse", "HEAD"], check=True, capture_output=True, text=True)
    return out.stdout.strip()


class Workspace(Struct, frozen=True):
    """The repository and sandbox in which programs run."""

    test_env: TestEnvironment
    folder: Path
    scratch: Path

    def evaluate(self, commit: str, calls: Sequence[tuple[str, str]]) -> list[str]:
        """Return the values of calls to functions in tries.py."""
        asked = {n: TestCall("python", "tries", *item) for n, item in enumerate(calls)}
        where, logs = str(self.scratch / "run"), str(self.scratch)
        evaluated = asyncio.run(
            differential.run_calls_on_candidate(self.test_env, commit, asked, (), where, logs)
        )
        return [evaluated.values.get(n, "") for n in asked]


def create_workspace(scratch: Path) -> Workspace:
    """Create a repository and the sandbox that its programs run in."""
    directory = scratch / "programs"
    directory.mkdir()
    subprocess.run(["git", "init", "-q", str(directory)], check=True)
    repository = find_repository(str(directory), os.environ)
    chosen = backend.select_sandbox(repository, str(scratch), SandboxPolicy(), os.environ)
    return Workspace(
        TestEnvironment(repository=repository, sandbox=chosen, environ=os.environ),
        directory,
        scratch,
    )


def measure_task(
    workspace: Workspace, task: Mapping[str, object], programs: Mapping[str, int]
) -> MeasuredTask | None:
    """Run a task's programs. Return None unless both right and wrong ones pass the examples."""
    shown, texts = parse_examples(task), list(programs)
    if not shown:
        return None
    commit = commit_programs(workspace.folder, task, texts)
    numbers = range(1, len(texts) + 1)
    seen = workspace.evaluate(commit, [("seen", str(n)) for n in numbers])
    left = [n for n, answers in zip(numbers, seen, strict=True) if answers == "True"]
    answers = workspace.evaluate(commit, [("right", str(n)) for n in left])
    right = {str(n): item == "True" for n, item in zip(left, answers, strict=True)}
    if len(set(right.values())) < len((True, False)):
        return None
    name = task["entry_point"]
    tests = f"from solution import {name}\ndef test():\n" + "".join(
        f"    assert {call} == {value}\n" for call, value in shown
    )
    found = inputs.find_calls_in_tests([tests], lambda module, _: module == "solution")
    calls = [str(item) for item in found]
    pairs = [(program, call) for program in ["0", *right] for call in calls]
    values = workspace.evaluate(
        commit, [("gives", f"{program}, {call!r}") for program, call in pairs]
    )
    by_call: dict[str, dict[str, str]] = {call: {} for call in calls}
    for (program, call), value in zip(pairs, values, strict=True):
        if value:
            by_call[call][program] = value
    truth = {call: item.pop("0", "") for call, item in by_call.items()}
    weight = {program: programs[texts[int(program) - 1]] for program in right}
    return MeasuredTask(right, weight, list(by_call.items()), truth)


def measure_all_tasks(
    tasks: Mapping[str, Mapping[str, object]], programs: Mapping[str, Mapping[str, int]]
) -> list[MeasuredTask]:
    """Run the programs of all tasks, one task per core."""
    with ProcessPoolExecutor(os.cpu_count()) as pool:
        results = []
        each = pool.map(_measure_in_temp_dir, tasks.values(), [programs[name] for name in tasks])
        for name, item in zip(tasks, each, strict=True):
            print(f"{name}: {'counts' if item else 'left out'}", flush=True)
            results += [item] if item else []
        return results


def _measure_in_temp_dir(
    task: Mapping[str, object], programs: Mapping[str, int]
) -> MeasuredTask | None:
    with tempfile.TemporaryDirectory(prefix="waggle-question-") as scratch:
        return measure_task(create_workspace(Path(scratch)), task, programs)


# --- simulation ----------------------------------------------------------------------------------


def apply_questions(
    task: MeasuredTask, drawn: Sequence[str], questions: int, judge: Random | None
) -> list[str]:
    """Return the programs that remain after the questions. A `judge` is sometimes wrong."""
    for _ in range(questions):
        outcomes = [(call, {w: v[w] for w in drawn if w in v}) for call, v in task.outcomes]
        question = find_best_question(outcomes)
        if question is None:
            break
        answer = task.truth[question.call]
        if judge is not None and judge.randrange(5) >= RIGHT_IN_FIVE:
            answer = judge.choice([side.value for side in question.sides if side.value != answer])
        left = [
            program
            for side in question.sides
            if side.value == answer
            for program in side.candidates
        ]
        if not left:
            break  # no program is correct, so the question stays unanswered
        drawn = left
    return list(drawn)


def format_rows(tasks: Sequence[MeasuredTask], draws: int, seed: int) -> Iterator[str]:
    """Yield the rows of the results table."""
    columns = (
        "No question",
        "One question",
        "Up to three questions",
        "One question, answered correctly 4 times in 5",
        "At least one candidate is correct",
    )
    yield f"| Candidates | {' | '.join(columns)} |"
    yield "|---" * (len(columns) + 1) + "|"
    for k in CANDIDATE_COUNTS:
        random = Random(f"{seed}/{k}")
        results: list[list[float]] = []
        for _ in range(draws):
            item = random.choice(tasks)
            pool = [program for program, n in item.weight.items() for _ in range(n)]
            drawn = [random.choice(pool) for _ in range(k)]
            left = [
                apply_questions(item, drawn, *strategy)
                for strategy in ((0, None), (1, None), (3, None), (1, random))
            ]
            shares = [
                statistics.mean(item.right[program] for program in who_left) for who_left in left
            ]
            results.append([*shares, float(any(item.right[program] for program in drawn))])
        cells = []
        for column in zip(*results, strict=True):
            spread = 196 * statistics.stdev(column) / len(column) ** 0.5
            cells.append(f"{100 * statistics.mean(column):.0f} ± {spread:.0f}")
        yield f"| {k} | {' | '.join(cells)} |"


_RESULTS_TEMPLATE = """\
The programs come from {setups} model configurations and cover the {all} tasks of HumanEval, of
which {count} qualify. Candidates are drawn {draws} times. Each cell is the share of correct picks,
in percent, with a 95 % interval.

{table}
"""


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the benchmark and write its section."""
    parser = argparse.ArgumentParser(prog="python -m bench question", description=__doc__)
    parser.add_argument("--data", required=True, type=Path)
    parser.add_argument("--out", default=get_page("question"), type=Path)
    parser.add_argument("--draws", type=int, default=DRAWS)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--keep", type=Path, help="a file in which the programs' values are cached")
    options = parser.parse_args(arguments)
    tasks, programs, setups = load(options.data)
    if options.keep is not None and options.keep.exists():
        results = msgspec.json.decode(options.keep.read_bytes(), type=list[MeasuredTask])
    else:
        results = measure_all_tasks(tasks, programs)
        if options.keep is not None:
            options.keep.write_bytes(msgspec.json.encode(results))
    table = "\n".join(format_rows(results, options.draws, options.seed))
    text = _RESULTS_TEMPLATE.format(
        setups=setups,
        all=len(tasks),
        count=len(results),
        draws=options.draws,
        table=table,
    )
    write_results(options.out, text)
    print(table)


if __name__ == "__main__":
    main()
