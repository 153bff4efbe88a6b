"""Benchmark merging many candidates into one branch, and compare with other tools."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from bench.speed.table import Goal, Row
from bench.speed.timing import Timer, make_timer, measure_alternately, report_progress
from waggle.git.locate import find_repository
from waggle.merge.tree_merge import MergeCache, NewCommit, write_commits

LINES_MIN = 64
GAP = 4
"""Candidates that change the same file do so this many lines apart."""
_IDENTITY_OPTIONS = ("-c", "user.name=bench", "-c", "user.email=bench@waggle.invalid")
_IDENTITY = "bench <bench@waggle.invalid> 1700000000 +0000"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """The number of candidates and the size of the tree."""

    results: int = 512
    files: int = 2000
    shared: float = 0.1
    """The fraction of candidates that change one shared file."""
    repetitions: int = 3

    @property
    def lines(self) -> int:
        """The number of lines per file, enough for every change to the shared one."""
        return max(LINES_MIN, GAP * round(self.results * self.shared) + 16)


def _git(directory: Path, *arguments: str, data: bytes = b"") -> str:
    done = subprocess.run(
        ["git", "-c", "gc.auto=0", *arguments],
        cwd=directory,
        input=data,
        capture_output=True,
        check=True,
    )
    return done.stdout.decode().strip()


def _generate_lines(number: int, lines: int) -> list[str]:
    return [f"file {number} line {line}" for line in range(lines)]


def create_repository(directory: Path, sizes: Sizes) -> tuple[str, list[str]]:
    """Create a repository with a base and candidates on it, and return their commits."""
    directory.mkdir(parents=True)
    _git(directory, "init", "--quiet")

    def commit(name: str, before: str, files: dict[str, str]) -> str:
        rows = [
            (
                f"commit refs/heads/{name}\nauthor {_IDENTITY}\ncommitter {_IDENTITY}\ndata 1\nx\n"
                f"{before}"
            )
        ]
        for path, text in files.items():
            rows.append(f"M 100644 inline {path}\ndata {len(text)}\n{text}\n")
        return "".join(rows) + "\n"

    base = {
        f"f{n:05}.txt": "\n".join(_generate_lines(n, sizes.lines)) + "\n"
        for n in range(sizes.files)
    }
    stream = [commit("base", "", base)]
    shared = round(sizes.results * sizes.shared)
    for number in range(sizes.results):
        own = {f"result_{number:05}.txt": f"of {number}\n"}
        if number < shared:
            rows = _generate_lines(0, sizes.lines)
            rows[number * GAP + 2] = f"changed by {number}"
            own["f00000.txt"] = "\n".join(rows) + "\n"
        stream.append(commit(f"result-{number}", "from refs/heads/base\n", own))
    _git(directory, "fast-import", "--quiet", data="".join(stream).encode())
    names = ["base", *(f"result-{number}" for number in range(sizes.results))]
    base_commit, *results = _git(directory, "rev-parse", *names).split("\n")
    return base_commit, results


def merge_with_waggle(directory: Path, base: str, results: Sequence[str]) -> str:
    """Merge all candidates onto the base, one commit each, and return the final tree."""
    repository = find_repository(str(directory), {})
    merge_cache = MergeCache(repository)
    merge_cache.prefetch_diffs((base, result) for result in results)
    tree, steps = merge_cache.create_memory_tree(base), list[NewCommit]()
    for number, result in enumerate(results):
        changes = tree.merge(base, result)
        assert isinstance(changes, tuple), changes
        steps.append(NewCommit(changes=changes, message=f"result {number}", name="bench",
                          email="bench@waggle.invalid", at_s=1_700_000_000))  # fmt: skip
    return write_commits(repository, base, steps)[-1].tree


def merge_with_git(directory: Path, base: str, results: Sequence[str]) -> str:
    """Merge the candidates one by one with `git merge`, and return the final tree."""
    _git(directory, "checkout", "--quiet", "--detach", base)
    for result in results:
        _git(directory, *_IDENTITY_OPTIONS, "merge", "--quiet", "--no-ff", "-m", "x", result)
    return _git(directory, "rev-parse", "HEAD^{tree}")


def _time_sigbound(program: str, sizes: Sizes) -> float:
    """Run Sigbound's own benchmark on an equivalent repository, and return its seconds."""
    asked = {"agents": sizes.results, "files": sizes.files, "overlap": sizes.shared,
             "strategy": "overlay", "runs": 1, "warmup": 0}  # fmt: skip
    arguments = [program, *(f"-{name}={value}" for name, value in asked.items())]
    done = subprocess.run(arguments, capture_output=True, check=False, text=True)
    result = re.search(rf"(?m)^{sizes.results} +([\d.]+) ", done.stdout)
    if result is None:
        raise SystemExit(f"{program} measured nothing; its merges need git 2.40:\n{done.stdout}")
    return float(result[1]) / 1000


def measure_merge_methods(
    directory: Path, sizes: Sizes, merges: int, sigbound: str = ""
) -> tuple[Row, ...]:
    """Time waggle, git and optionally Sigbound on the same merges, in alternation.

    Git merges only the first `merges` candidates, since each merge takes the same time.
    """
    base, results = create_repository(directory / "filled", sizes)
    fresh = (directory / str(number) for number in count())

    def time_in_copy(
        work: Callable[[Path, str, Sequence[str]], str], subset: Sequence[str]
    ) -> float:
        """Time it in a fresh copy, because objects that already exist cost nothing."""
        copy = next(fresh)
        shutil.copytree(directory / "filled", copy)
        seconds = make_timer(lambda: work(copy, base, subset))()
        shutil.rmtree(copy)
        return seconds

    subset = results[:merges]
    assert merge_with_waggle(directory / "filled", base, subset) == merge_with_git(
        directory / "filled", base, subset
    )
    report_progress(f"merging {len(results)} candidates")
    works: list[Timer] = [
        lambda: time_in_copy(merge_with_waggle, results),
        lambda: time_in_copy(merge_with_git, subset),
    ]
    if sigbound:
        works.append(lambda: _time_sigbound(sigbound, sizes))
    ours, merged, *others = measure_alternately(sizes.repetitions, *works)
    description = f"{len(results)} candidates into a tree of {sizes.files:,} files"
    by_git = merged.convert(lambda seconds: seconds * len(results) / len(subset), "s")
    against = f"`git merge` one by one, extrapolated from the first {len(subset)}"
    result = [Row(label=description, measured=ours, baseline=by_git, baseline_label=against)]
    for other in others:
        against, goals = "Sigbound's `overlay`, which makes one commit", (Goal(limit=0.5),)
        result.append(
            Row(
                label=description,
                measured=ours,
                baseline=other,
                baseline_label=against,
                goals=goals,
            )
        )
    return tuple(result)
