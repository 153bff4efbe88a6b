"""Measure the overhead of a race beyond the worktrees and test runs that it needs."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.projects.prepare import commit_to_new_repository
from bench.speed.commands import WAGGLE, run_process
from bench.speed.timing import make_timer, measure_alternately, report_progress

FILES = 20_000
AGENTS = 4
REPETITIONS = 3
_FILES_PER_DIR = 100
_TESTS = "test:\n\tsleep 1\n"
_SETTING = (
    f"{AGENTS} agents change one line each in a repository of {FILES:,} files whose tests take a "
    "second. A race needs a clean worktree to test the last commit, one for each agent and one "
    "for each candidate. The baseline creates the same worktrees with `git worktree add`, runs "
    "the tests with the same concurrency, and removes nothing. The two are measured alternately."
)


def measure_overhead(directory: Path) -> list[str]:
    """Measure the overhead in a new directory, and return its section of the page."""
    report_progress("overhead")
    repository = _create_repository(directory / "project")
    race = [str(WAGGLE), "race", "change a line"]
    for number in range(AGENTS):
        race += ["--agent", f"agent-{number}=sed -i 1s/0$/1/ 0/{number}.txt"]
    run_process(race, repository)
    plain_git = _PlainGitBaseline(repository, directory / "worktrees")
    ours, baseline = measure_alternately(
        REPETITIONS,
        make_timer(lambda: run_process(race, repository)),
        make_timer(plain_git.run_once),
    )
    return [
        "## Overhead of a race",
        "",
        _SETTING,
        "",
        "| waggle | Baseline | Ratio | Repetitions |",
        "|---|---|---|---|",
        f"| {ours} | {baseline} | {ours.median / baseline.median:.2f} | {ours.n} |",
    ]


def _create_repository(repository: Path) -> Path:
    for number in range(FILES - 1):
        path = repository / str(number // _FILES_PER_DIR) / f"{number}.txt"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{number} 0\n" * 20, encoding="utf-8")
    (repository / "Makefile").write_text(_TESTS, encoding="utf-8")
    commit_to_new_repository(repository)
    return repository


class _PlainGitBaseline:
    """Does the minimum that any race needs, with plain git."""

    def __init__(self, repository: Path, directory: Path) -> None:
        self._repository = repository
        self._directory = directory

    def run_once(self) -> None:
        """Test the last commit, then create one worktree per agent and test one per candidate."""
        shutil.rmtree(self._directory, ignore_errors=True)
        run_process(("git", "worktree", "prune"), self._repository)
        self._test_in_worktree("base")
        with ThreadPoolExecutor(AGENTS) as pool:
            list(pool.map(self._add_worktree, (f"agent-{number}" for number in range(AGENTS))))
            list(pool.map(self._test_in_worktree, (f"result-{number}" for number in range(AGENTS))))

    def _add_worktree(self, name: str) -> Path:
        tree = self._directory / name
        run_process(("git", "worktree", "add", "--quiet", "--detach", str(tree)), self._repository)
        return tree

    def _test_in_worktree(self, name: str) -> None:
        run_process(("make", "test"), self._add_worktree(name))
