"""Mutation testing: applies small faults, and records which of them the tests catch.

    python -m tools.mutants [--count 160] [--seed 1]

Faults from faults.py are sampled from each file in proportion to its length. The tests first run
unmodified, to record which of them cover each line. For each fault, only the tests that cover its
line run, for at most TESTS_S seconds. Those that cover the least other code go first, because they
are the most specific. Surviving faults are printed. harmless.toml lists those that need not be
caught, with reasons.
"""

from __future__ import annotations

import argparse
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tomllib
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from importlib.util import cache_from_source
from pathlib import Path
from queue import SimpleQueue
from typing import NamedTuple

from coverage import CoverageData
from tools.faults import Fault, list_faults

ROOT = Path(__file__).parent.parent
WORK_DIR = ROOT / "build" / "mutants"
HARMLESS = ROOT / "tools" / "harmless.toml"
SOURCES = {
    "votes": "core/votes/*.py",
    "state": "core/state/*.py",
    "format": "core/log/format/*.py",
    "storage": "core/log/storage/*.py",
    "core/sync/rate_limit.py": "core/sync/rate_limit.py",
    "isolation/worktree/apply.py": "isolation/worktree/apply.py",
}
COMPATIBILITY_TESTS = "tests/unit/test_compatibility.py"
"""Tests that inspect modules without executing their lines."""
TESTS = (
    "tests/unit",
    "tests/property",
    "tests/integration/core/log",
    *(
        f"tests/integration/interfaces/diagnostics/test_{name}.py"
        for name in ("device", "skipped_entries")
    ),
    *(f"tests/integration/forge/test_{name}_stage.py" for name in ("issue", "pull", "repository")),
    "tests/integration/isolation/worktree",
    "tests/integration/core/sessions",
    "tests/integration/core/sync/test_rewritten.py",
    *(
        f"tests/integration/interfaces/cli/test_{name}.py"
        for name in (
            "apply",
            "commands",
            "completion",
            "costs",
            "facts",
            "idempotency_keys",
            "legacy_stores",
            "members",
            "stats",
            "tasks",
        )
    ),
)
TESTS_S = 30.0
LIMIT_S = 240.0
"""A fault that makes the tests exceed this is counted as caught, as an infinite loop."""
COPIES = 2
CONTEXT_CHARS = 25
"""The number of characters shown before and after a change."""
_DURATION_LINE = re.compile(r"^(\d+\.\d+)s (?:call|setup) +(tests/.*\S)\s*$", re.MULTILINE)


def _common_prefix_length(first: str, second: str) -> int:
    """Return the length of the common prefix of two strings."""
    return next(
        (index for index, (a, b) in enumerate(zip(first, second, strict=False)) if a != b),
        min(len(first), len(second)),
    )


class Mutant(NamedTuple):
    """A fault in a file."""

    package: str
    file: str
    """Relative to src/waggle."""
    line: str
    """The source line on which the fault starts."""
    fault: Fault

    @property
    def change(self) -> str:
        """The change, with a little surrounding context."""
        old, new = self.fault.old, self.fault.new
        prefix_length = _common_prefix_length(old, new)
        suffix_length = _common_prefix_length(old[prefix_length:][::-1], new[prefix_length:][::-1])
        start = max(0, prefix_length - CONTEXT_CHARS)
        texts = (
            text[start : len(text) - max(0, suffix_length - CONTEXT_CHARS)] for text in (old, new)
        )
        return " -> ".join(" ".join(text.split()) for text in texts)


class LineCoverage(NamedTuple):
    """Which tests cover each line, and how long each test takes."""

    lines: Mapping[str, Mapping[int, frozenset[str]]]
    durations: Mapping[str, float]
    line_counts: Mapping[str, int]
    """The total number of lines that each test covers."""

    def select_tests(self, mutant: Mutant) -> list[str]:
        """Return the tests to run for `mutant`."""
        tests_by_line = self.lines.get(mutant.file, {})
        covered_line = max((line for line in tests_by_line if line <= mutant.fault.line), default=0)
        # Import-time code can affect every test that uses or inspects the module. Most often it
        # affects the code right after it: a function that has it as a default, or that reads the
        # constant.
        compatibility_tests = {
            test for test in self.durations if test.startswith(COMPATIBILITY_TESTS)
        }
        after = next(
            (
                tests_by_line[line]
                for line in sorted(tests_by_line)
                if line > covered_line and tests_by_line[line]
            ),
            compatibility_tests,
        )
        near = tests_by_line.get(covered_line) or compatibility_tests | after
        relevant = tests_by_line.get(covered_line) or near.union(*tests_by_line.values())
        budget_s, tests = TESTS_S, list[str]()
        for test in sorted(
            relevant, key=lambda item: (item not in near, self.line_counts.get(item, 0), item)
        ):
            budget_s -= self.durations[test]
            if budget_s < 0 and tests:
                break
            tests.append(test)
        return tests


def sample_mutants(count: int, seed: int) -> list[Mutant]:
    """Return random faults, from each file in proportion to its length."""
    source = ROOT / "src" / "waggle"
    files = [
        (package, path) for package, glob in SOURCES.items() for path in sorted(source.glob(glob))
    ]
    texts = [path.read_text("utf-8") for _, path in files]
    texts = ["" if "do not edit" in text else text for text in texts]  # Skip generated files.
    total = sum(text.count("\n") for text in texts)
    rng, mutants, lines_seen = random.Random(seed), list[Mutant](), 0  # noqa: S311 - not security-related
    for (package, path), text in zip(files, texts, strict=True):
        before, lines_seen = lines_seen, lines_seen + text.count("\n")
        quota = round(count * lines_seen / total) - round(count * before / total)
        possible = list_faults(text)
        for fault in rng.sample(possible, min(quota, len(possible))):
            line = text.splitlines()[fault.line - 1].strip()
            mutants.append(Mutant(package, path.relative_to(source).as_posix(), line, fault))
    return mutants


def copy_project(name: str) -> Path:
    """Copy the project, so that every Python that its tests start imports the copy's source."""
    project_copy = WORK_DIR / name
    shutil.rmtree(project_copy, ignore_errors=True)
    list_command = ("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    listing = subprocess.run(list_command, cwd=ROOT, capture_output=True, check=True)
    for file in filter(None, listing.stdout.decode().split("\0")):
        if (ROOT / file).exists():
            (project_copy / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / file, project_copy / file, follow_symlinks=False)
    subprocess.run(
        (sys.executable, "-m", "venv", "--without-pip", project_copy / ".venv"), check=True
    )
    (packages,) = project_copy.glob(".venv/lib/python*/site-packages")
    paths = [project_copy / "src", *(path for path in sys.path if path.endswith("site-packages"))]
    (packages / "copy.pth").write_text("".join(f"{path}\n" for path in paths), "utf-8")
    return project_copy


def run_pytest(
    project_copy: Path, *arguments: str, limit_s: float | None = None
) -> tuple[int | None, str]:
    """Run pytest in a copy; return its exit status (None on timeout) and its output."""
    env = {**os.environ, "WAGGLE_TESTS": "mutants", "PYTHONPATH": ""}
    with subprocess.Popen(
        (project_copy / ".venv/bin/python", "-m", "pytest", "-p", "no:cacheprovider", *arguments),
        cwd=project_copy, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        start_new_session=True,
    ) as tests:  # fmt: skip
        try:
            output = tests.communicate(timeout=limit_s)[0]
        except subprocess.TimeoutExpired:
            os.killpg(tests.pid, signal.SIGKILL)
            return None, ""
    return tests.returncode, output.decode(errors="replace")


def measure_coverage(project_copy: Path) -> LineCoverage:
    """Run all tests without a fault, and record the lines that each one covers."""
    coverage_options = ("--cov=src/waggle", "--cov-context=test", "--cov-report=")
    _, output = run_pytest(
        project_copy, "-n", str(COPIES), "-vv", "--durations=0", *coverage_options, *TESTS
    )
    durations = defaultdict[str, float](float)
    for seconds, test in _DURATION_LINE.findall(output):
        durations[test] += float(seconds)
    failed = set(re.findall(r"^(?:FAILED|ERROR) (tests/.*?)(?: - .*)?$", output, re.MULTILINE))
    if not durations:
        raise SystemExit(f"the tests did not run:\n{output[-2000:]}")
    data = CoverageData(str(project_copy / ".coverage"))
    data.read()
    lines = {}
    for file in data.measured_files():
        lines[Path(file).relative_to(project_copy / "src" / "waggle").as_posix()] = {
            line: frozenset(item.rpartition("|")[0] for item in contexts)
            & durations.keys() - failed
            for line, contexts in data.contexts_by_lineno(file).items()
        }
    line_counts = Counter(
        test
        for tests_by_line in lines.values()
        for tests in tests_by_line.values()
        for test in tests
    )
    return LineCoverage(lines, durations, line_counts)


def _write_module(path: Path, source: str) -> None:
    """Write a module and delete its bytecode, since its size and mtime may be unchanged."""
    path.write_text(source, "utf-8")
    Path(cache_from_source(path)).unlink(missing_ok=True)


def is_caught(project_copy: Path, mutant: Mutant, tests: Sequence[str]) -> bool:
    """Return whether any of `tests` fails with the fault applied."""
    if not tests:
        return False
    path = project_copy / "src" / "waggle" / mutant.file
    source = path.read_text("utf-8")
    _write_module(path, mutant.fault.apply(source))
    try:
        return (
            run_pytest(project_copy, "-x", "-q", "-p", "no:xdist", *tests, limit_s=LIMIT_S)[0] != 0
        )
    finally:
        _write_module(path, source)


def find_survivors(mutants: Sequence[Mutant]) -> list[Mutant]:
    """Apply each fault in turn, and return those that no test catches."""
    free: SimpleQueue[Path] = SimpleQueue()
    copies = [copy_project(str(number)) for number in range(COPIES)]
    coverage = measure_coverage(copies[0])
    for project_copy in copies:
        free.put(project_copy)

    def survives(mutant: Mutant) -> bool:
        project_copy = free.get()
        try:
            caught = is_caught(project_copy, mutant, coverage.select_tests(mutant))
        finally:
            free.put(project_copy)
        if not caught:
            location = f"{mutant.file}:{mutant.fault.line}: {mutant.line}"
            sys.stdout.write(f"{location}\n  {mutant.change}\n")
            sys.stdout.flush()
        return not caught

    with ThreadPoolExecutor(COPIES) as pool:
        survived = list(pool.map(survives, mutants))
    return [mutant for mutant, alive in zip(mutants, survived, strict=True) if alive]


def format_results_table(mutants: Sequence[Mutant], alive: Sequence[Mutant]) -> str:
    """Return the Markdown table of caught, harmless and missed faults per package."""
    harmless_faults = tomllib.loads(HARMLESS.read_text("utf-8"))["fault"]
    reasons = {(item["file"], item["line"], item["change"]) for item in harmless_faults}
    harmless = [item for item in alive if (item.file, item.line, item.change) in reasons]
    all_of, alive_of, harmless_of = (
        Counter(item.package for item in group) for group in (mutants, alive, harmless)
    )
    rows = ["| | faults | caught | harmless | missed |", "|---|---|---|---|---|"]
    for package in SOURCES:
        total, survived, harmless_count = all_of[package], alive_of[package], harmless_of[package]
        rows.append(
            f"| `{package}` | {total} | {total - survived} | {harmless_count} | "
            f"{survived - harmless_count} |"
        )
    total, survived, harmless_count = len(mutants), len(alive), len(harmless)
    share = f"**{total - survived} ({100 * (total - survived) / total:.0f} %)**"
    rows.append(f"| all | {total} | {share} | {harmless_count} | {survived - harmless_count} |")
    return "\n".join(rows) + "\n"


def main() -> None:
    """Print the surviving faults and write the table into the documentation."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=160)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    mutants = sample_mutants(arguments.count, arguments.seed)
    sys.stdout.write(format_results_table(mutants, find_survivors(mutants)))


if __name__ == "__main__":
    main()
