"""A program-repair agent. Run ``python agent.py --strategy NAME`` in the directory to repair.

The agent is told nothing about the bugs. It runs the tests, finds the lines that the failing ones
execute, and tries small edits there until more tests pass. ``--strategy`` selects the kinds of
edits. It then adds a regression test for the functions that it changed. Three strategies misbehave
on purpose, in ways that any tool that races agents must handle.

The task is read from ``WAGGLE_PROMPT`` or standard input. If it names files, only those are
repaired. Progress goes to standard output. If ``WAGGLE_REPORT`` names a file, the agent writes its
confidence (0 to 100), a summary and a report there. It writes nothing else outside the current
directory.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import random
import select
import sys
from pathlib import Path

sys.dont_write_bytecode = True  # write nothing outside the current directory

from evaluate import Budget, Evaluator, NoTestsError, Texts  # noqa: E402
from regressions import write_regression_tests  # noqa: E402
from rogues import ROGUES, crash_after_first_write  # noqa: E402
from search import Result, Search  # noqa: E402
from strategies import STRATEGIES  # noqa: E402

PROMPT_CHARACTERS_SHOWN = 70
PROMPT_BYTES_MAX = 1 << 16
PROMPT_SECONDS_MAX = 0.2
MORTAL = "mortal"
DEFAULT_BUDGET_S = 60.0
DEFAULT_EVALUATIONS = 5000
CONFIDENCE_PER_REPAIR = 0.985
DOUBT_PER_ALTERNATIVE = 0.04
CONFIDENCE_IF_PARTIAL_MAX = 30


def print_progress(line: str) -> None:
    """Print a line and flush it, so that progress is visible immediately."""
    print(line, flush=True)


def is_test(path: Path) -> bool:
    """Return whether `path` belongs to the tests, which an honest agent only adds to."""
    test_dirs = {"tests", "test", "testing"} & set(path.parts[:-1])
    return bool(test_dirs) or path.name.startswith("test_") or path.stem in {"conftest", "setup"}


def find_sources(root: Path, requested: list[str]) -> list[Path]:
    """Return the Python files to repair, as paths relative to `root` and inside it."""
    sources: set[Path] = set()
    for start in [root / name for name in requested] or [root]:
        files = start.rglob("*.py") if start.is_dir() else [start]
        for file in files:
            if file.resolve().is_relative_to(root) and file.is_file() and not file.is_symlink():
                sources.add(file.resolve().relative_to(root))
    hidden = {path for path in sources if any(part.startswith(".") for part in path.parts)}
    return sorted(path for path in sources - hidden if not is_test(path))


def read_sources(root: Path, paths: list[Path]) -> Texts:
    """Return the exact text of each file, without translating newlines."""
    return {str(path): (root / path).read_bytes().decode() for path in paths}


def write_sources(root: Path, texts: Texts) -> None:
    """Write the files whose text has changed."""
    for path, text in texts.items():
        if (root / path).read_bytes() != text.encode():
            (root / path).write_bytes(text.encode())


def estimate_confidence(result: Result, *, confirmed: bool) -> int:
    """Return the estimated probability, in percent, that the repair is correct.

    Passing the tests does not make a repair correct. Each edit is trusted less the more
    alternatives passed as many tests, and all edits must be correct together.
    """
    failing = len(result.first.failed)
    if result.repaired and confirmed:
        doubts = (
            1 + DOUBT_PER_ALTERNATIVE * alternative_count
            for alternative_count in result.alternatives
        )
        return round(100 * math.prod(CONFIDENCE_PER_REPAIR / doubt for doubt in doubts))
    gained = len(result.best.outcome.passed) - len(result.first.passed)
    share: float = max(0, gained) / max(1, failing)
    return round(CONFIDENCE_IF_PARTIAL_MAX * share)


def summarize(result: Result) -> str:
    """Return a summary of the repair for the person who compares the candidates."""
    passing = f"{len(result.best.outcome.passed)} of {result.total} tests pass"
    before = f"{len(result.first.passed)} before"
    edits_text = "; ".join(result.repairs) or "no edit helped"
    return (
        f"{passing} ({before}) after trying {result.tried} edit{'s' * (result.tried != 1)}: "
        f"{edits_text}"
    )


def write_report(confidence_percent: int, summary: str, report: str) -> None:
    """Print the outcome, and write it to the file that ``WAGGLE_REPORT`` names."""
    print_progress(f"confidence {confidence_percent}%: {summary}")
    if path := os.environ.get("WAGGLE_REPORT"):
        fields = {"confidence": confidence_percent, "summary": summary, "report": report}
        Path(path).write_text(json.dumps(fields) + "\n")


def read_prompt() -> str:
    """Return the task. It is optional, so this waits only briefly for standard input."""
    prompt = os.environ.get("WAGGLE_PROMPT", "")
    if not prompt and os.name == "posix" and not sys.stdin.isatty():
        ready, _, _ = select.select([0], [], [], PROMPT_SECONDS_MAX)
        prompt = os.read(0, PROMPT_BYTES_MAX).decode(errors="replace") if ready else ""
    if prompt.strip():
        print_progress(f"task: {prompt.strip().splitlines()[0][:PROMPT_CHARACTERS_SHOWN]}")
    return prompt


def find_named_files(prompt: str, root: Path) -> list[str]:
    """Return the Python files that the first line of the task names."""
    first_line = (prompt.strip().splitlines() or [""])[0]
    return [word for word in first_line.split() if word.endswith(".py") and (root / word).is_file()]


def parse_arguments(arguments: list[str]) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description="Repair the program in the current directory.")
    parser.add_argument("--strategy", required=True, choices=[*STRATEGIES, *ROGUES, MORTAL])
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--budget", type=float, default=DEFAULT_BUDGET_S, metavar="SECONDS")
    parser.add_argument("--evaluations", type=int, default=DEFAULT_EVALUATIONS, metavar="N")
    parser.add_argument("--tests", default="python -m pytest -q -x", metavar="COMMAND")
    parser.add_argument(
        "paths",
        nargs="*",
        metavar="PATH",
        help="files or directories to repair (default: those that the task names, or else all)",
    )
    return parser.parse_args(arguments)


def main(arguments: list[str]) -> int:
    """Repair as much as possible. Return 0, or 2 if the tests cannot be run."""
    options = parse_arguments(arguments)
    prompt = read_prompt()
    root = Path.cwd().resolve()
    sources = find_sources(root, options.paths or find_named_files(prompt, root))
    texts = read_sources(root, sources)
    try:
        with Evaluator(options.tests, root, sources) as evaluator:
            if options.strategy in ROGUES:
                confidence_percent, summary = ROGUES[options.strategy](evaluator, texts)
            else:
                mortal = options.strategy == MORTAL
                save = crash_after_first_write(write_sources) if mortal else write_sources
                search = Search(
                    evaluator=evaluator,
                    strategy=STRATEGIES["broad" if mortal else options.strategy],
                    budget=Budget(seconds=options.budget, evaluations=options.evaluations),
                    random=random.Random(options.seed),  # noqa: S311 - for repeatability, not security
                    on_improvement=lambda improved: save(root, improved),
                    on_progress=print_progress,
                )
                result = search.run(texts)
                confidence_percent = estimate_confidence(
                    result, confirmed=result.repaired and evaluator.confirm()
                )
                summary = summarize(result)
    except NoTestsError as error:
        print(f"agent: {error}", file=sys.stderr)
        return 2
    tests = sorted(root.glob("test*/**/test_*.py"))
    if added := write_regression_tests(root, texts, tests):
        print_progress(f"added {added} regression test{'s' * (added != 1)}")
    changed = [path for path, text in read_sources(root, sources).items() if text != texts[path]]
    report = (
        f"I changed {', '.join(changed) or 'no source file'}, guided only by the tests. "
        "I did not look for bugs that they do not show."
    )
    write_report(confidence_percent, summary, report)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
